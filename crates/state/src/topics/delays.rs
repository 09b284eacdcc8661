//! Delayed items, from when they are published until every consumer group has finished them (ADR
//! 53).
//!
//! Groups pass over such an item at its offset. Once it is due, it joins a line that each group
//! merges with the log.

use {
    super::{
        Consumers, Operation, Outcome, Place, State,
        kept::{Kept, Offsets, RETRIED, Table},
    },
    crate::ids,
    core::ops::Range,
    serde::{Deserialize, Serialize},
    std::collections::{BTreeMap, VecDeque},
};

/// The most delayed and retried items of a topic, which bounds its memory at about 1 GiB.
pub(super) const MAX_KEPT: usize = 10_000_000;
const MAX_RELEASED_PER_COMMAND: usize = 4_096;

/// An item that has become due.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Arrival {
    pub(super) handle: u64,
    /// The topic's end at that time. The item precedes the one with this offset.
    pub(super) before: u64,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Line {
    /// The arrivals that some group has not reached.
    pub(super) arrivals: VecDeque<Arrival>,
    /// The number of the first of them.
    pub(super) first: u64,
    /// The items in the log that were cancelled.
    pub(super) cancelled: Offsets,
}

impl Line {
    pub(super) fn end(&self) -> u64 {
        self.first + self.arrivals.len() as u64
    }

    pub(super) fn get(&self, number: u64) -> Option<Arrival> {
        let at = usize::try_from(number.checked_sub(self.first)?).ok()?;
        self.arrivals.get(at).copied()
    }

    /// Returns the number of the first arrival that follows the item before `offset`.
    pub(super) fn number_at(&self, offset: u64) -> u64 {
        self.first
            + self
                .arrivals
                .partition_point(|arrival| arrival.before < offset) as u64
    }
}

impl Table {
    pub(super) fn refer(&mut self, handle: u64) {
        if let Some(item) = self.get(handle).filter(|item| item.due().is_none()) {
            self.put(item.released(item.references() + 1));
        }
    }
}

impl State {
    pub fn kept(&self, handle: u64) -> Option<Kept> {
        self.kept.get(handle).copied()
    }

    /// Returns the items that are not due, from an offset on.
    pub fn delayed_from(&self, offset: u64) -> impl Iterator<Item = &Kept> {
        self.kept
            .range(offset..RETRIED)
            .filter(|item| item.due().is_some())
    }

    pub const fn delayed_count(&self) -> u64 {
        self.kept.waiting as u64
    }

    pub fn next_due(&self) -> Option<u64> {
        self.kept.next_due().filter(|_| !self.is_importing())
    }

    /// Returns whether a due item has left the line, and is kept only for the groups that are
    /// working on it. A group that has been created or reset since then must take it from the log.
    pub(super) fn has_left_line(&self, offset: u64) -> bool {
        let references = self.kept.get(offset).map_or(0, Kept::references);
        let holders = self
            .groups
            .values()
            .filter(|group| group.handle(offset) == Some(offset));
        references > 0 && holders.count() as u64 == references
    }

    /// Returns the offsets of all items that [have left the line](Self::has_left_line), in order.
    pub(super) fn beyond_line(&self) -> Vec<u64> {
        if self.kept.len == self.kept.waiting {
            return Vec::new();
        }
        let mut holders = BTreeMap::<u64, u64>::new();
        for (_, handle) in self.groups.values().flat_map(Consumers::handles) {
            *holders.entry(handle).or_default() += 1;
        }
        holders.retain(|handle, count| {
            *handle < RETRIED && self.kept.get(*handle).map(Kept::references) == Some(*count)
        });
        holders.into_keys().collect()
    }

    /// Returns whether the item with this offset is cancelled, or kept apart from the log's order.
    pub(super) fn is_apart(&self, offset: u64) -> bool {
        self.kept.get(offset).is_some() || self.line.cancelled.contains(offset)
    }

    pub(super) fn count_apart(&self, offsets: Range<u64>) -> u64 {
        self.kept.count(offsets.clone()) + self.line.cancelled.count(offsets)
    }

    /// Moves the items that have become due into the line.
    pub(super) fn release(&mut self) {
        for _ in 0..MAX_RELEASED_PER_COMMAND {
            let Some(item) = self.kept.due_by(self.now) else {
                return;
            };
            if let Some(id) = item.id() {
                self.remember_item(id, item.original(), ids::expiry(self.now));
            }
            self.kept.put(item.released(1));
            let end = self.reach();
            for group in self.groups.values_mut() {
                group.note_arrival(&item, end, self.now);
            }
            self.line.arrivals.push_back(Arrival {
                handle: item.handle,
                before: end.next.offset,
            });
        }
    }

    /// Cancels the delayed items with these ids. The outcome lists the indices of the ids that
    /// matched none.
    pub(super) fn cancel(&mut self, ids: &[u128]) -> Outcome {
        let mut unknown = Vec::new();
        for (id, index) in ids.iter().zip(0..) {
            let Some(&Kept { handle, .. }) = self.kept.with_id(*id) else {
                unknown.push(index);
                continue;
            };
            self.forget(handle);
            if handle >= self.first().offset {
                self.line.cancelled.insert(handle);
            }
        }
        Outcome::Settled(unknown)
    }

    pub(super) fn forget(&mut self, handle: u64) {
        if let Some(item) = self.kept.remove(handle) {
            self.shelves.vacate(&item);
        }
    }

    /// Forgets the items that neither the line nor a group refers to any more.
    pub(super) fn collect(&mut self) {
        if self.kept.len == self.kept.waiting && self.line.arrivals.is_empty() {
            return;
        }
        let groups = self.groups.values_mut();
        let mut handles: Vec<_> = groups.flat_map(|group| group.finished.drain(..)).collect();
        let reached = self.groups.values().map(|group| group.reach().due).min();
        while reached.is_none_or(|reached| self.line.first < reached)
            && let Some(arrival) = self.line.arrivals.pop_front()
        {
            self.line.first += 1;
            handles.push(arrival.handle);
        }
        for handle in handles {
            self.drop_reference(handle);
        }
    }

    pub(super) fn drop_reference(&mut self, handle: u64) {
        match self.kept.get(handle).map(|item| (*item, item.references())) {
            None | Some((_, 0)) => {}
            Some((_, 1)) => self.forget(handle),
            Some((item, references)) => self.kept.put(item.released(references - 1)),
        }
    }

    /// Returns whether retention could, from this operation on, remove an item without counting it
    /// as missed.
    pub fn may_miscount(&self, next: &Operation) -> bool {
        let will_drop = matches!(next, Operation::Configure(new) | Operation::Create { declared: new, .. } | Operation::Found { declared: new, .. } if new.drops_oldest());
        !self.counts_exactly && self.kept.len > 0 && (will_drop || self.settings.drops_oldest())
    }

    /// Makes each group give up the items that were published, or became due, before `end`.
    pub(super) fn drop_before(&mut self, end: Place, arrivals: u64) {
        let beyond = if self.counts_exactly {
            self.beyond_line()
        } else {
            Vec::new()
        };
        let beyond_before = |limit: u64| beyond.partition_point(|offset| *offset < limit) as u64;
        let mut groups = core::mem::take(&mut self.groups);
        for group in groups.values_mut() {
            let apart = self.count_apart(group.next.offset..end.offset);
            let owed = beyond_before(end.offset).saturating_sub(beyond_before(group.next.offset));
            group.skip(0, end, apart - owed);
            group.skip_arrivals(arrivals, self.line.number_at(arrivals));
        }
        self.groups = groups;
        self.collect();
    }
}
