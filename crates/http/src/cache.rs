//! [`Cache`]: a bounded map that forgets unused entries. Losing one costs only a lookup.

use {
    core::{hash::Hash, time::Duration},
    parking_lot::Mutex,
    std::{collections::HashMap, sync::Arc},
    tokio::time::Instant,
};

const CAPACITY: usize = 4_096;
pub(crate) const IDLE_TIME: Duration = Duration::from_mins(1);

pub(crate) struct Cache<K, V>(Mutex<HashMap<K, (Arc<V>, Instant)>>);

impl<K: Clone + Eq + Hash, V> Cache<K, V> {
    pub(crate) fn new() -> Self {
        Self(Mutex::default())
    }

    pub(crate) fn get(&self, key: &K) -> Option<Arc<V>> {
        let mut entries = self.0.lock();
        let (value, used) = entries.get_mut(key)?;
        *used = Instant::now();
        Some(Arc::clone(value))
    }

    /// Returns the key's value, which is another one if a concurrent request was first.
    pub(crate) fn insert(&self, key: K, value: V) -> Arc<V> {
        let mut entries = self.0.lock();
        if entries.len() >= CAPACITY {
            let oldest = entries.iter().min_by_key(|(_, (_, used))| *used);
            if let Some(oldest) = oldest.map(|(key, _)| key.clone()) {
                entries.remove(&oldest);
            }
        }
        let new = || (Arc::new(value), Instant::now());
        Arc::clone(&entries.entry(key).or_insert_with(new).0)
    }

    /// Removes this value, but none that has replaced it.
    pub(crate) fn remove(&self, key: &K, value: &Arc<V>) {
        let mut entries = self.0.lock();
        if entries.get(key).is_some_and(|it| Arc::ptr_eq(&it.0, value)) {
            entries.remove(key);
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
