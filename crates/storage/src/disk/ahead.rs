//! [`Ahead`]: a group's latest state, including journaled writes not yet in the database.

use mosaik_protocol::store::{Change, Entry, GroupState, WriteBatch};

/// A group's state including journaled writes that the database tables do not have yet. The writer
/// validates the group's next batch against it.
#[derive(Clone, Debug)]
pub(super) struct Ahead {
    pub(super) state: Option<GroupState>,
    /// The first log index whose entry may be only in the journal, and not yet in the database.
    recent_start: u64,
    /// The terms of the entries from `recent_start` on. Each run of entries with the same term
    /// is stored as `(first index, term)`, in ascending order.
    recent: Vec<(u64, u64)>,
}

impl Ahead {
    pub(super) fn new(state: Option<GroupState>) -> Self {
        let recent_start = state.as_ref().map_or(1, |state| state.last.index + 1);
        Self {
            state,
            recent_start,
            recent: Vec::new(),
        }
    }

    /// Returns the term of entry `index`, or `None` if it must be read from the database.
    pub(super) fn recent_term(&self, index: u64) -> Option<u64> {
        let run = self.recent.partition_point(|&(first, _)| first <= index);
        let (_, term) = self.recent.get(run.checked_sub(1)?)?;
        (index >= self.recent_start).then_some(*term)
    }

    pub(super) fn apply(&mut self, batch: &WriteBatch, change: Change) {
        let Some(state) = change.state else {
            *self = Self::new(None);
            return;
        };
        let before = self.state.as_ref().filter(|_| batch.create.is_none());
        let stored_through = before.map_or(0, |before| before.last.index);
        if change.kept.is_empty() {
            self.recent.clear();
            self.recent_start = state.base.index + 1;
        } else if *change.kept.end() < stored_through {
            let end = *change.kept.end();
            self.recent.retain(|&(first, _)| first <= end);
            self.recent_start = self.recent_start.min(end + 1);
        }
        let base = state.base.index;
        for Entry { index, term, .. } in batch.append.iter().filter(|entry| entry.index > base) {
            if self.recent.last().is_none_or(|&(_, last)| last != *term) {
                self.recent.push((*index, *term));
            }
        }
        // Forget the terms whose entries have all been compacted, that is, are at or before `base`.
        let gone = self
            .recent
            .partition_point(|&(first, _)| first <= base + 1)
            .saturating_sub(1);
        if gone > 0 {
            self.recent.drain(..gone);
            self.recent_start = self.recent[0].0;
        }
        self.state = Some(state);
    }
}
