//! [`Gaps`]: ranges of a table in which scans have found only removed keys.
//!
//! Without them, a program that takes the first row and removes it would pass all earlier removals
//! each time. They are a cache, which no result depends on.

use {super::key::successor, crate::planted, std::collections::BTreeMap};

const MAX_GAPS: usize = 1_024;

/// The end of each gap, which is not part of it, by its start. Gaps do not overlap.
#[derive(Clone, Default)]
pub(super) struct Gaps(BTreeMap<Vec<u8>, Vec<u8>>);

impl Gaps {
    /// Returns the start and the end of the gap that contains `key`.
    pub(super) fn around(&self, key: &[u8]) -> Option<(&[u8], &[u8])> {
        use core::ops::Bound::{Included, Unbounded};
        let (start, end) = (self.0.range::<[u8], _>((Unbounded, Included(key)))).next_back()?;
        (key < &**end).then_some((start, end))
    }

    /// Notes that no key from `start` up to `end` has a row.
    pub(super) fn add(&mut self, mut start: Vec<u8>, mut end: Vec<u8>) {
        if let Some((earlier, _)) = self.around(&start) {
            start = earlier.to_vec();
        }
        for (_, inner) in self.0.extract_if(start.clone()..=end.clone(), |_, _| true) {
            end = end.max(inner);
        }
        self.insert(start, end);
    }

    fn insert(&mut self, start: Vec<u8>, end: Vec<u8>) {
        if start < end {
            // The gaps at both ends of the table stay, because those serve queues and stacks.
            if self.0.len() >= MAX_GAPS
                && let Some(middle) = self.0.keys().nth(MAX_GAPS / 2)
            {
                self.0.remove(&middle.clone());
            }
            self.0.insert(start, end);
        }
    }

    /// Notes that `key` has a row.
    #[inline]
    pub(super) fn split(&mut self, key: &[u8]) {
        if !self.0.is_empty()
            && let Some((start, end)) = self.around(key)
            && !planted("keeps-filled-gaps")
        {
            let (start, end) = (start.to_vec(), end.to_vec());
            self.0.remove(&start);
            self.insert(start, key.to_vec());
            self.insert(successor(key), end);
        }
    }
}
