//! Lists and maps that keep only their newest items.

use std::{
    collections::{HashMap, VecDeque},
    hash::Hash,
};

/// Appends `item`. If `list` has `max` items, first drops the oldest.
pub fn push_bounded<T>(list: &mut VecDeque<T>, item: T, max: usize) {
    if list.len() == max {
        list.pop_front();
    }
    list.push_back(item);
}

/// A map of at most `MAX` keys. A new key displaces the one that was added first.
#[derive(Debug)]
pub(crate) struct BoundedMap<K, V, const MAX: usize> {
    values: HashMap<K, V>,
    oldest: VecDeque<K>,
}

impl<K, V, const MAX: usize> Default for BoundedMap<K, V, MAX> {
    fn default() -> Self {
        Self {
            values: HashMap::new(),
            oldest: VecDeque::new(),
        }
    }
}

impl<K: Copy + Eq + Hash, V, const MAX: usize> BoundedMap<K, V, MAX> {
    pub(crate) fn get(&self, key: &K) -> Option<&V> {
        self.values.get(key)
    }

    pub(crate) fn insert(&mut self, key: K, value: V) {
        if self.values.insert(key, value).is_some() {
            return;
        }
        self.oldest.push_back(key);
        if self.oldest.len() > MAX
            && let Some(oldest) = self.oldest.pop_front()
        {
            self.values.remove(&oldest);
        }
    }
}
