//! [`Index`]: finds the position of a key in a queue, in 6 to 9 bytes for each key.
//!
//! The keys are numbered as they arrive. Each bucket has the number of its newest key, and each key
//! that of the bucket's previous one. A search ends at a number that has left the queue, so removing
//! the oldest key touches no bucket.

use {
    super::Key,
    core::hash::BuildHasher,
    std::{collections::VecDeque, hash::RandomState},
};

const MAX_KEYS_PER_BUCKET: usize = 2;
/// An index that is less than this fraction full is rebuilt, to free its memory.
const SPARSE_FRACTION: usize = 4;
const MIN_BUCKETS: usize = 4;

#[derive(Clone, Debug, Default)]
pub(super) struct Index {
    buckets: Vec<u32>,
    previous: VecDeque<u32>,
    /// The number of the oldest key. Numbers wrap, and a stale one that thereby becomes valid again
    /// only adds candidates.
    first: u32,
    /// Random, because clients choose the keys, and could otherwise fill one bucket. No result
    /// depends on them.
    factors: [u64; 4],
}

impl Index {
    /// Returns an empty index with room for half as many keys again as `len`.
    pub(super) fn for_len(len: usize) -> Self {
        if len == 0 {
            return Self::default();
        }
        let buckets = (len + len / 2).div_ceil(MAX_KEYS_PER_BUCKET);
        let random = RandomState::new();
        Self {
            buckets: vec![u32::MAX; buckets.max(MIN_BUCKETS)],
            previous: VecDeque::new(),
            first: 0,
            factors: core::array::from_fn(|nth| random.hash_one(nth)),
        }
    }

    const fn capacity(&self) -> usize {
        MAX_KEYS_PER_BUCKET * self.buckets.len()
    }

    pub(super) fn is_full(&self) -> bool {
        self.previous.len() >= self.capacity()
    }

    pub(super) fn is_sparse(&self) -> bool {
        self.buckets.len() > MIN_BUCKETS && self.previous.len() < self.capacity() / SPARSE_FRACTION
    }

    /// Hashes by multiplying and shifting, so that any two keys rarely share a bucket.
    fn bucket(&self, key: Key) -> usize {
        let [start, factors @ ..] = self.factors;
        let words = key.0.as_chunks().0.iter();
        let sum = words.zip(factors).fold(start, |sum, (word, factor)| {
            sum.wrapping_add(factor.wrapping_mul(u32::from_le_bytes(*word).into()))
        });
        (((sum >> 32) * self.buckets.len() as u64) >> 32) as usize
    }

    /// Returns the positions at which `key` may be, the newest first.
    pub(super) fn candidates(&self, key: Key) -> impl Iterator<Item = usize> {
        let position = |number: u32, limit: usize| {
            Some(number.wrapping_sub(self.first) as usize).filter(|position| *position < limit)
        };
        let newest = self.buckets.get(self.bucket(key));
        let newest = newest.and_then(|number| position(*number, self.previous.len()));
        core::iter::successors(newest, move |later| position(self.previous[*later], *later))
    }

    /// Adds the newest key. The index must not be full.
    pub(super) fn push(&mut self, key: Key) {
        let len = self.previous.len();
        // Left alone, the deque would double its capacity.
        self.previous.reserve_exact(self.capacity() - len);
        let (bucket, number) = (self.bucket(key), self.first.wrapping_add(len as u32));
        let previous = core::mem::replace(&mut self.buckets[bucket], number);
        self.previous.push_back(previous);
    }

    /// Removes the oldest key.
    pub(super) fn pop(&mut self) {
        self.previous.pop_front();
        self.first = self.first.wrapping_add(1);
    }
}

#[test]
fn keys_are_found_while_their_numbers_wrap() {
    const LEN: usize = 50;
    let mut index = Index::for_len(LEN);
    index.first = u32::MAX - 100;
    for newest in 0..400_usize {
        if newest >= LEN {
            index.pop();
        }
        index.push(Key::from(newest as u128));
        for (position, id) in ((newest + 1).saturating_sub(LEN)..=newest).enumerate() {
            let mut candidates = index.candidates(Key::from(id as u128));
            assert!(candidates.any(|candidate| candidate == position));
        }
    }
}
