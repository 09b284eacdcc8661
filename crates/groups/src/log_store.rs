//! [`Storage`]: where a member keeps the group's commands, in order.
//!
//! This is the log as state machines see it: only committed commands, by their index. Votes and
//! entries that are not committed yet are kept elsewhere.

use {
    super::{
        cursor::Cursor,
        index::{Index, IndexRange, Term},
        machine::Command,
    },
    mosaik_primitives::time::UnixMillis,
    std::collections::VecDeque,
};

/// Keeps a group's commands by index, without gaps.
///
/// [`Storage::available`] gives the range of commands that are held. The earliest ones may be
/// missing after [`Storage::prune_prefix`] or [`Storage::reset_to`].
pub trait Storage<C: Command>: Send + 'static {
    /// Appends a command that a leader accepted in `term` at the next index, and returns that
    /// index.
    fn append(&mut self, command: C, term: Term) -> Index;

    /// Like [`Storage::append`], but also takes the time at which the leader accepted the
    /// command. A store may ignore the time if the state machine does not use it.
    fn append_at(&mut self, command: C, term: Term, _time: UnixMillis) -> Index {
        self.append(command, term)
    }

    /// The first and last index held. If the store is empty, the first is one higher than the last.
    fn available(&self) -> IndexRange;

    /// Returns the command at `index` and its term, if it is held.
    fn get(&self, index: Index) -> Option<(C, Term)>;

    /// Returns the commands in `range` that are held, in order.
    fn get_range(&self, range: &IndexRange) -> Vec<(Term, Index, C)>;

    /// Removes the command at `at` and all later ones. Indices of pruned commands are not used
    /// again.
    fn truncate(&mut self, at: Index);

    /// Returns the position of the last command that was appended and not truncated, even if it has
    /// been pruned. Returns zero if there is none.
    fn last(&self) -> Cursor;

    /// Returns the term of the command at `index`, if it is held.
    fn term_at(&self, index: Index) -> Option<Term> {
        self.get(index).map(|(_, term)| term)
    }

    /// Returns the time at which the leader accepted the command at `index`, if the command is
    /// held and the store keeps timestamps.
    fn time_at(&self, _index: Index) -> Option<UnixMillis> {
        None
    }

    /// Removes the commands up to and including `up_to`. If that is the last command or a later
    /// one, the store becomes empty, and [`Storage::last`] does not change.
    fn prune_prefix(&mut self, up_to: Index);

    /// Removes everything. The next command to be appended follows `cursor`, and [`Storage::last`]
    /// returns `cursor` until then.
    ///
    /// The default implementation can only remove commands. Stores that prune, or that have to
    /// continue after a snapshot, must implement this: if the store does not end at `cursor`
    /// afterwards, the group stops on this node.
    fn reset_to(&mut self, cursor: Cursor) {
        self.truncate(Index::one());
        self.prune_prefix(cursor.index());
    }
}

/// Keeps the commands in memory. They are lost when the process ends.
#[derive(Debug)]
pub struct InMemoryLogStore<C: Command> {
    entries: VecDeque<StoredCommand<C>>,
    /// The position just before the first stored command.
    base: Cursor,
}

#[derive(Debug)]
struct StoredCommand<C> {
    command: C,
    term: Term,
    time: UnixMillis,
}

impl<C: Command> Default for InMemoryLogStore<C> {
    fn default() -> Self {
        Self {
            entries: VecDeque::new(),
            base: Cursor::zero(),
        }
    }
}

impl<C: Command> InMemoryLogStore<C> {
    fn offset(&self, index: Index) -> Option<usize> {
        let offset = index.as_u64().checked_sub(self.base.index().as_u64() + 1)?;
        usize::try_from(offset)
            .ok()
            .filter(|offset| *offset < self.entries.len())
    }

    fn held(&self, index: Index) -> Option<&StoredCommand<C>> {
        self.entries.get(self.offset(index)?)
    }

    fn last_index(&self) -> Index {
        self.base.index() + self.entries.len()
    }
}

impl<C: Command> Storage<C> for InMemoryLogStore<C> {
    fn append(&mut self, command: C, term: Term) -> Index {
        self.append_at(command, term, UnixMillis::default())
    }

    fn append_at(&mut self, command: C, term: Term, time: UnixMillis) -> Index {
        self.entries.push_back(StoredCommand {
            command,
            term,
            time,
        });
        self.last_index()
    }

    fn available(&self) -> IndexRange {
        self.base.index().next()..=self.last_index()
    }

    fn get(&self, index: Index) -> Option<(C, Term)> {
        let held = self.held(index)?;
        Some((held.command.clone(), held.term))
    }

    fn get_range(&self, range: &IndexRange) -> Vec<(Term, Index, C)> {
        let first = (*range.start()).max(self.base.index().next());
        let last = (*range.end()).min(self.last_index());
        let (Some(from), Some(upto)) = (self.offset(first), self.offset(last)) else {
            return Vec::new();
        };
        if range.is_empty() {
            return Vec::new();
        }
        let held = self.entries.range(from..=upto).zip(first.as_u64()..);
        held.map(|(held, index)| (held.term, Index::from(index), held.command.clone()))
            .collect()
    }

    fn truncate(&mut self, at: Index) {
        let kept = at.prev() - self.base.index();
        self.entries.truncate(kept.as_usize());
    }

    fn last(&self) -> Cursor {
        self.entries
            .back()
            .map_or(self.base, |held| Cursor::new(held.term, self.last_index()))
    }

    fn term_at(&self, index: Index) -> Option<Term> {
        self.held(index).map(|held| held.term)
    }

    fn time_at(&self, index: Index) -> Option<UnixMillis> {
        self.held(index).map(|held| held.time)
    }

    fn prune_prefix(&mut self, up_to: Index) {
        let up_to = up_to.min(self.last_index());
        let Some(term) = self.term_at(up_to) else {
            return;
        };
        let removed = up_to.distance(&self.base.index()) as usize;
        self.entries.drain(..removed);
        self.entries.shrink_to(2 * self.entries.len());
        self.base = Cursor::new(term, up_to);
    }

    fn reset_to(&mut self, cursor: Cursor) {
        *self = Self {
            entries: VecDeque::new(),
            base: cursor,
        };
    }
}

#[cfg(test)]
mod tests;
