//! [`Changes`]: notifies listeners that earlier validation results may be stale.

use {
    core::{
        fmt,
        sync::atomic::{AtomicU64, Ordering},
    },
    parking_lot::Mutex,
    std::sync::{Arc, Weak},
};

/// A change callback. It runs on the thread that makes the change and must not block.
pub type Listener = dyn Fn() + Send + Sync;

/// Notifies listeners when a source, such as a key set or revocation list, changes. Clones share
/// their state.
///
/// First make the change, then call [`Changes::tell`].
#[derive(Clone)]
pub struct Changes(Arc<[Arc<Source>]>);

#[derive(Default)]
struct Source {
    count: AtomicU64,
    listeners: Mutex<Vec<Weak<Listener>>>,
}

impl Changes {
    /// Creates a notifier with a change count of zero.
    pub fn new() -> Self {
        Self(Arc::new([Arc::default()]))
    }

    /// Creates a notifier that never fires.
    pub fn never() -> Self {
        Self(Arc::new([]))
    }

    /// Returns a notifier that fires whenever `self` or `other` does.
    #[must_use]
    pub fn and(&self, other: &Self) -> Self {
        Self(self.0.iter().chain(&*other.0).cloned().collect())
    }

    /// Records a change and calls all listeners.
    pub fn tell(&self) {
        for source in &*self.0 {
            source.count.fetch_add(1, Ordering::AcqRel);
            // Release the lock before the calls, because a listener may register listeners.
            let listeners = source.listeners.lock().clone();
            for listener in listeners.iter().filter_map(Weak::upgrade) {
                listener();
            }
        }
    }

    /// Returns the number of changes so far.
    pub fn count(&self) -> u64 {
        let counts = self.0.iter();
        counts.fold(0, |sum, source| {
            sum.wrapping_add(source.count.load(Ordering::Acquire))
        })
    }

    /// Calls `listener` after each change, until its last `Arc` is dropped.
    pub fn listen(&self, listener: &Arc<Listener>) {
        for source in &*self.0 {
            let mut listeners = source.listeners.lock();
            if listeners.len() == listeners.capacity() {
                listeners.retain(|listener| listener.strong_count() > 0);
            }
            listeners.push(Arc::downgrade(listener));
        }
    }
}

impl Default for Changes {
    fn default() -> Self {
        Self::new()
    }
}

impl fmt::Debug for Changes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Changes").field(&self.count()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listeners_are_notified_of_each_change_until_dropped() {
        let (one, other) = (Changes::new(), Changes::new());
        let both = one.and(&other);
        let told = Arc::new(AtomicU64::new(0));
        let listener: Arc<Listener> = {
            let (told, both) = (Arc::clone(&told), both.clone());
            Arc::new(move || {
                told.store(both.count(), Ordering::Release);
            })
        };
        both.listen(&listener);
        one.tell();
        assert_eq!(
            told.load(Ordering::Acquire),
            1,
            "the count shows the change"
        );
        other.clone().tell();
        assert_eq!(told.load(Ordering::Acquire), 2);
        drop(listener);
        one.tell();
        assert_eq!((told.load(Ordering::Acquire), both.count()), (2, 3));
        assert_eq!(Changes::never().count(), 0);
    }

    #[test]
    fn dropped_listeners_are_pruned() {
        let changes = Changes::new();
        for _ in 0..1_000 {
            let listener: Arc<Listener> = Arc::new(|| {});
            changes.listen(&listener);
        }
        assert!(changes.0[0].listeners.lock().len() < 10);
    }
}
