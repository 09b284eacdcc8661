//! Remembers the text from which recent digests were made, so that reports can show names.
//!
//! Programs turn names into ids long before the library sees them, so only the conversion itself
//! knows the name. The table never affects a result other than [`Digest::name`].

use {
    crate::Digest,
    std::{
        collections::BTreeMap,
        sync::{Arc, Mutex, MutexGuard, PoisonError},
    },
};

/// A name is kept until at least this many others have been used after it.
const GENERATION: usize = 2_048;
/// Longer text is probably data, not a name.
const MAX_BYTES: usize = 256;

static NAMES: Mutex<Names> = Mutex::new(Names::new());

struct Names {
    new: BTreeMap<Digest, Arc<str>>,
    old: BTreeMap<Digest, Arc<str>>,
}

impl Names {
    const fn new() -> Self {
        Self {
            new: BTreeMap::new(),
            old: BTreeMap::new(),
        }
    }

    fn get(&mut self, id: Digest) -> Option<Arc<str>> {
        if let Some(name) = self.new.get(&id) {
            return Some(Arc::clone(name));
        }
        let name = self.old.remove(&id)?;
        self.insert(id, Arc::clone(&name));
        Some(name)
    }

    fn insert(&mut self, id: Digest, name: Arc<str>) {
        if self.new.len() >= GENERATION {
            self.old = std::mem::take(&mut self.new);
        }
        self.new.insert(id, name);
    }
}

fn names() -> MutexGuard<'static, Names> {
    NAMES.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Digest {
    /// Gives this id a name for reports, unless it has one.
    #[doc(hidden)]
    #[must_use]
    pub fn named(self, name: &str) -> Self {
        if name.len() <= MAX_BYTES {
            let mut names = names();
            if names.get(self).is_none() {
                names.insert(self, name.into());
            }
        }
        self
    }

    /// Forgets the text from which this digest was made, because it is a secret.
    #[doc(hidden)]
    #[must_use]
    pub fn unnamed(self) -> Self {
        let mut names = names();
        names.new.remove(&self);
        names.old.remove(&self);
        self
    }

    /// Returns the text from which this process has recently made this id.
    ///
    /// Call this only for ids that the program has used as names. The text of a key is a secret.
    #[doc(hidden)]
    pub fn name(&self) -> Option<Arc<str>> {
        names().get(*self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_remembered_but_secrets_hex_ids_and_data_are_not() {
        assert_eq!(Digest::from("prices").name().as_deref(), Some("prices"));
        let renamed = Digest::from("prices").named("other");
        assert_eq!(renamed.name().as_deref(), Some("prices"));
        assert_eq!(Digest::from("a password").unnamed().name(), None);
        assert_eq!(Digest::from("ab".repeat(32).as_str()).name(), None);
        assert_eq!(
            Digest::from("x".repeat(MAX_BYTES + 1).as_str()).name(),
            None
        );
    }

    #[test]
    fn the_table_is_bounded_and_keeps_names_that_are_in_use() {
        let (mut names, used) = (Names::new(), Digest::hash(b"used"));
        names.insert(used, "used".into());
        for n in 0..10 * GENERATION {
            names.insert(Digest::from_usize(n), "once".into());
            if n % (GENERATION / 2) == 0 {
                assert!(names.get(used).is_some());
            }
        }
        assert!(names.new.len() + names.old.len() <= 2 * GENERATION);
        assert_eq!(names.get(Digest::from_usize(0)), None);
    }
}
