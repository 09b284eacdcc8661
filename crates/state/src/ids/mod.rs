//! [`Ids`]: the memory by which topics and collections recognise a repeated id.
//!
//! An id stays for [`WINDOW_MS`] of committed time, and after that while it is among the latest
//! [`MIN_COUNT`]. No id is evicted early, so the owner must refuse new ids while the memory
//! [is full](Ids::is_full). These limits decide what a command does, which makes them part of the
//! stored formats.
//!
//! The owner also decides what a repeat returns, and whether its content matches.

mod chunks;
mod index;
mod queue;
#[cfg(test)]
mod tests;

pub use queue::Queue;
use {
    index::Index,
    serde::{Deserialize, Serialize, de::DeserializeOwned},
    std::io,
};

pub const WINDOW_MS: u64 = 120_000;
pub const MIN_COUNT: usize = 100_000;
/// Older ids stay only while the values own at most this many bytes.
pub const MAX_OLD_HEAP_BYTES: u64 = 16 << 20;
/// Room for 8.9 million ids of a topic's items: two minutes at 74,000 a second.
pub const BUDGET_BYTES: u64 = 256 << 20;
/// Expiry times are rounded up to this, so that the ids of one interval share one.
const RESOLUTION_MS: u64 = 1_000;

/// What is remembered with an id.
pub trait Value: Clone + Serialize + DeserializeOwned {
    /// The memory that an id takes with its value and its share of the index. This is a stated
    /// number, so that it is equal on all platforms.
    const BYTES: u64;

    /// Returns the size of what the value owns in addition.
    fn heap_bytes(&self) -> u64 {
        0
    }
}

/// The first 96 bits of an id's hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Key([u8; 12]);

impl From<[u8; 16]> for Key {
    fn from([key @ .., _, _, _, _]: [u8; 16]) -> Self {
        Self(key)
    }
}

impl From<u128> for Key {
    fn from(id: u128) -> Self {
        id.to_le_bytes().into()
    }
}

/// Returns the time until which an id stays if it is recorded at `now`.
pub const fn expiry(now: u64) -> u64 {
    now.saturating_add(WINDOW_MS + RESOLUTION_MS) / RESOLUTION_MS * RESOLUTION_MS
}

#[derive(Clone, Debug)]
pub struct Ids<V> {
    queue: Queue<V>,
    index: Index,
}

impl<V> Default for Ids<V> {
    fn default() -> Self {
        Self {
            queue: Queue::default(),
            index: Index::default(),
        }
    }
}

impl<V: Value> Ids<V> {
    /// Returns the ids without their index. That is all there is to save, and it is cheap to clone.
    pub const fn queue(&self) -> &Queue<V> {
        &self.queue
    }

    /// Reads what [`Queue::write`] wrote.
    pub fn read(from: &mut dyn io::Read) -> io::Result<Self> {
        let mut ids = Self {
            queue: Queue::read(from)?,
            index: Index::default(),
        };
        ids.reindex();
        Ok(ids)
    }

    pub const fn len(&self) -> usize {
        self.queue.len()
    }

    pub const fn memory_bytes(&self) -> u64 {
        self.len() as u64 * V::BYTES + self.queue.heap_bytes()
    }

    /// Returns whether new ids must be refused.
    pub const fn is_full(&self) -> bool {
        self.memory_bytes() >= BUDGET_BYTES
    }

    /// Returns whether some ids stay only because of their time.
    pub const fn has_surplus(&self) -> bool {
        self.len() > MIN_COUNT || self.queue.heap_bytes() > MAX_OLD_HEAP_BYTES
    }

    /// Returns the time at which [`expire`](Self::expire) removes the whole surplus, if there is one.
    pub fn surplus_ends_at(&self) -> Option<u64> {
        self.queue.last_expiry().filter(|_| self.has_surplus())
    }

    /// Returns the ids, the oldest first.
    pub fn keys(&self) -> impl Iterator<Item = Key> {
        self.queue.entries().map(|(key, _)| *key)
    }

    /// Speeds up the following searches for these ids.
    pub fn prefetch(&self, ids: impl Iterator<Item: Into<Key>>) {
        self.index.prefetch(ids.map(Into::into));
    }

    pub fn get(&self, id: impl Into<Key>) -> Option<&V> {
        let key = id.into();
        self.index.find(key, |position| {
            let (other, value) = self.queue.at(position);
            (*other == key).then_some(value)
        })
    }

    /// Adds an unknown id, which stays at least until `expiry`. With 0, only the count keeps it.
    pub fn insert(&mut self, id: impl Into<Key>, value: V, expiry: u64) {
        let key = id.into();
        self.queue.push(key, value, expiry);
        if self.index.is_full() {
            self.reindex();
        } else {
            self.index.push(key);
        }
        self.evict();
    }

    /// Removes the ids that neither their time nor the count keeps at `now`.
    pub fn expire(&mut self, now: u64) {
        self.queue.expire(now);
        self.evict();
        if self.index.is_sparse() {
            self.reindex();
        }
    }

    /// Removes the ids whose values are lost, whatever their age.
    pub fn forget(&mut self, is_lost: impl Fn(&V) -> bool) {
        self.index = Index::default();
        for (key, value, expiry) in core::mem::take(&mut self.queue).drain() {
            if !is_lost(&value) {
                self.queue.push(key, value, expiry);
            }
        }
        self.reindex();
    }

    fn evict(&mut self) {
        while self.has_surplus() && self.queue.pop_expired() {
            self.index.pop();
        }
    }

    fn reindex(&mut self) {
        // Free the old index first, so that both never take memory together.
        self.index = Index::default();
        // A batch can exceed the budget, so the index always has some room.
        let len = self.len();
        let most = ((BUDGET_BYTES / V::BYTES) as usize).max(len + len / 64);
        self.index = Index::with_capacity(most.min(len + len / 2));
        for (key, _) in self.queue.entries() {
            self.index.push(*key);
        }
    }
}
