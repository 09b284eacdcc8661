//! [`Index`]: finds the position of a key in a queue, in 6 to 10 bytes for each key.
//!
//! The keys are numbered as they arrive. A bucket holds the numbers of its newest keys in one cache
//! line, so the search for an unknown key usually reads nothing else. A number that has left the
//! queue counts as a free slot, so removing the oldest key touches no bucket.

use {
    super::Key,
    core::{hash::BuildHasher, ops::Range},
    std::hash::RandomState,
};

const SLOTS: usize = 12;
/// The average in a full index. With more, most searches would go on to further buckets.
const MAX_KEYS_PER_BUCKET: usize = 10;
/// An index that is less than this fraction full is rebuilt, to free its memory.
const SPARSE_FRACTION: usize = 4;

#[derive(Clone, Copy, Debug, Default)]
#[repr(align(64))]
struct Bucket {
    /// The newest first.
    numbers: [u32; SLOTS],
    /// One byte of each key's hash.
    tags: [u8; SLOTS],
    /// The number of the newest key that found this bucket full, and went on to the next.
    passed: u32,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Index {
    buckets: Vec<Bucket>,
    /// The numbers of the keys in the queue. They start at 1, so a new bucket is empty.
    numbers: Range<u32>,
    /// Random, because clients choose the keys, and could otherwise fill one bucket. No result
    /// depends on them.
    factors: [u64; 4],
}

impl Index {
    pub(super) fn with_capacity(keys: usize) -> Self {
        let random = RandomState::new();
        Self {
            buckets: vec![Bucket::default(); keys.div_ceil(MAX_KEYS_PER_BUCKET)],
            numbers: 1..1,
            factors: core::array::from_fn(|nth| random.hash_one(nth)),
        }
    }

    const fn capacity(&self) -> usize {
        MAX_KEYS_PER_BUCKET * self.buckets.len()
    }

    /// Returns whether the index lacks a slot or a number for another key.
    pub(super) fn is_full(&self) -> bool {
        self.numbers.len() >= self.capacity() || self.numbers.end == u32::MAX
    }

    pub(super) fn is_sparse(&self) -> bool {
        self.buckets.len() > 1 && self.numbers.len() < self.capacity() / SPARSE_FRACTION
    }

    /// Returns the key's first bucket and its tag. The hash multiplies and shifts, so that any two
    /// keys rarely share a bucket.
    fn locate(&self, key: Key) -> (usize, u8) {
        let [start, factors @ ..] = self.factors;
        let words = key.0.as_chunks().0.iter();
        let sum = words.zip(factors).fold(start, |sum, (word, factor)| {
            sum.wrapping_add(factor.wrapping_mul(u32::from_le_bytes(*word).into()))
        });
        let hash = sum >> 32;
        let bucket = (hash * self.buckets.len() as u64) >> 32;
        (bucket as usize, hash as u8)
    }

    /// Loads the buckets of `keys` into the processor's cache. The loads overlap here, whereas each
    /// later search would wait for its own.
    pub(super) fn prefetch(&self, keys: impl Iterator<Item = Key>) {
        let first_and_next = |key| self.buckets.iter().skip(self.locate(key).0).take(2);
        let buckets = keys.flat_map(first_and_next);
        core::hint::black_box(buckets.fold(0, |sum, bucket| sum ^ bucket.passed));
    }

    /// Calls `check` with the positions at which `key` may be, until it returns a value.
    pub(super) fn find<T>(&self, key: Key, check: impl Fn(usize) -> Option<T>) -> Option<T> {
        let (first, tag) = self.locate(key);
        let (before, from_first) = self.buckets.split_at(first);
        for bucket in from_first.iter().chain(before) {
            for (other, number) in bucket.tags.iter().zip(&bucket.numbers) {
                if *other == tag
                    && let Some(position) = number.checked_sub(self.numbers.start)
                    && let Some(found) = check(position as usize)
                {
                    return Some(found);
                }
            }
            if bucket.passed < self.numbers.start {
                break;
            }
        }
        None
    }

    /// Adds the newest key. The index must not be full.
    pub(super) fn push(&mut self, key: Key) {
        let ((mut at, tag), number) = (self.locate(key), self.numbers.end);
        self.numbers.end += 1;
        while self.buckets[at].numbers[SLOTS - 1] >= self.numbers.start {
            self.buckets[at].passed = number;
            at = (at + 1) % self.buckets.len();
        }
        let Bucket { numbers, tags, .. } = &mut self.buckets[at];
        numbers.copy_within(..SLOTS - 1, 1);
        tags.copy_within(..SLOTS - 1, 1);
        (numbers[0], tags[0]) = (number, tag);
    }

    /// Removes the oldest key.
    pub(super) const fn pop(&mut self) {
        self.numbers.start += 1;
    }
}

#[test]
fn keys_that_share_a_bucket_are_found_until_the_numbers_run_out() {
    const LEN: usize = 49;
    // With the second factors, all keys start at the last bucket, and have the same tag.
    for factors in [None, Some([u64::MAX, 0, 0, 0])] {
        let mut index = Index::with_capacity(LEN + 1);
        index.factors = factors.unwrap_or(index.factors);
        index.numbers = u32::MAX - 400..u32::MAX - 400;
        for newest in 0..400_usize {
            assert!(!index.is_full());
            if newest >= LEN {
                index.pop();
            }
            index.push(Key::from(newest as u128));
            for (position, id) in ((newest + 1).saturating_sub(LEN)..=newest).enumerate() {
                let is_wanted = |candidate| (candidate == position).then_some(());
                assert!(index.find(Key::from(id as u128), is_wanted).is_some());
            }
        }
        assert!(index.is_full());
    }
}
