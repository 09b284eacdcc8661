//! [`Cache`]: a bounded map that forgets unused entries. Losing one costs only a lookup.

use {
    core::{hash::Hash, num::NonZeroUsize, time::Duration},
    lru::LruCache,
    parking_lot::Mutex,
    std::sync::Arc,
    tokio::time::Instant,
};

const CAPACITY: NonZeroUsize = NonZeroUsize::new(4_096).unwrap();
pub(crate) const IDLE_TIME: Duration = Duration::from_mins(1);

pub(crate) struct Cache<K, V>(Mutex<LruCache<K, (Arc<V>, Instant)>>);

impl<K: Eq + Hash, V> Cache<K, V> {
    pub(crate) fn new() -> Self {
        Self(Mutex::new(LruCache::sparse(CAPACITY)))
    }

    pub(crate) fn get(&self, key: &K) -> Option<Arc<V>> {
        let mut entries = self.0.lock();
        let (value, used) = entries.get_mut(key)?;
        *used = Instant::now();
        Some(Arc::clone(value))
    }

    /// Returns the key's value, which is another one if a concurrent request was first.
    pub(crate) fn insert(&self, key: K, value: V) -> Arc<V> {
        let new = || (Arc::new(value), Instant::now());
        Arc::clone(&self.0.lock().get_or_insert(key, new).0)
    }

    /// Removes this value, but none that has replaced it.
    pub(crate) fn remove(&self, key: &K, value: &Arc<V>) {
        let mut entries = self.0.lock();
        if entries
            .peek(key)
            .is_some_and(|(cached, _)| Arc::ptr_eq(cached, value))
        {
            entries.pop(key);
        }
    }

    pub(crate) fn sweep(&self) {
        self.0
            .lock()
            .retain(|_, (value, used)| used.elapsed() < IDLE_TIME || Arc::strong_count(value) > 1);
    }

    pub(crate) fn clear(&self) {
        self.0.lock().clear();
    }
}
