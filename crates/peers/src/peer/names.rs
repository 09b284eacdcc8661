//! [`Names`]: human-readable stream names in a peer's entry.
//!
//! A peer may publish the text that a stream id was hashed from. Readers rehash the name, so a peer
//! can withhold a name but cannot forge one.

use {
    crate::util::StreamId,
    serde::{Deserialize, Serialize},
    std::collections::BTreeSet,
};

/// Maximum number of names written to or read from an entry.
const MAX_NAMES: usize = 16;
/// Maximum length of a stream name. Longer names are not published.
const MAX_NAME_BYTES: usize = 64;

/// The names from which stream ids were derived.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Names(BTreeSet<String>);

impl Names {
    /// Adds a name, and returns whether it was added. If the set is full, first removes the
    /// names for whose stream id `is_used` returns `false`.
    pub(crate) fn add(&mut self, name: &str, is_used: impl Fn(&StreamId) -> bool) -> bool {
        if !is_printable(name) || self.0.contains(name) {
            return false;
        }
        if self.0.len() >= MAX_NAMES {
            self.0.retain(|name| is_used(&id(name)));
        }
        self.0.len() < MAX_NAMES && self.0.insert(name.to_owned())
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &str> {
        let names = self.0.iter().take(MAX_NAMES).map(String::as_str);
        names.filter(|name| is_printable(name))
    }

    pub(crate) fn of(&self, stream: &StreamId) -> Option<&str> {
        self.iter().find(|name| id(name) == *stream)
    }
}

/// Returns the stream id for a name or type path.
fn id(name: &str) -> StreamId {
    StreamId::hash(name.as_bytes())
}

/// Returns whether a name is safe to print to a terminal.
fn is_printable(name: &str) -> bool {
    !name.is_empty() && name.len() <= MAX_NAME_BYTES && !name.chars().any(char::is_control)
}

crate::util::pinned::shapes!("published names": Names);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_valid_names_that_match_the_stream_id_are_returned() {
        let mut names = Names::default();
        assert!(names.add("readings", |_| true) && !names.add("readings", |_| true));
        assert_eq!(names.of(&StreamId::from("readings")), Some("readings"));
        assert_eq!(names.of(&StreamId::from("others")), None);
        for unfit in [
            "",
            "two\nlines",
            "\u{1b}[2J",
            &"x".repeat(MAX_NAME_BYTES + 1),
        ] {
            assert!(!names.add(unfit, |_| true), "{unfit:?}");
            let published = Names([unfit.to_owned()].into());
            assert_eq!(published.of(&StreamId::from(unfit)), None, "{unfit:?}");
        }
    }

    #[test]
    fn unused_stream_names_are_evicted_when_full() {
        let mut names = Names::default();
        for n in 0..MAX_NAMES {
            assert!(names.add(&n.to_string(), |_| true));
        }
        assert!(!names.add("new", |_| true));
        let first = StreamId::from("0");
        assert!(names.add("new", |stream| *stream == first));
        assert_eq!(names.of(&first), Some("0"));
        assert_eq!(names.of(&StreamId::from("1")), None);
    }
}
