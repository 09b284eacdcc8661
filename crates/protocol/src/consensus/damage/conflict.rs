//! A member whose leader contradicts an entry that the member has committed.
//!
//! Raft rules this out, so some voter has lost data without noticing. The leader has a majority, and
//! may have acknowledged further commands. The member therefore gives way: it stops serving, has its
//! store copied for the operator, and joins again without its state.

use crate::consensus::{
    core::Core,
    entry::Entry,
    ids::{LogIndex, Member, Position},
    input::{Event, Output, Outputs},
    mutants::mutant,
};

impl Core {
    /// Returns whether a log that has an entry at `at` must lack one of the committed entries.
    pub(crate) fn contradicts_commit(&self, at: Position) -> bool {
        if at.index > self.commit || mutant!("loss-trusts-commit") {
            return false;
        }
        match self.log.term(at.index) {
            Some(term) => term != at.term,
            // Terms never decrease along a log, which bounds those that are no longer in memory.
            None => (self.log.term(self.log.first_cached().prev())).is_some_and(|it| it < at.term),
        }
    }

    /// Returns the first index at which an append contradicts the committed entries.
    pub(crate) fn first_conflict(&self, prev: Position, entries: &[Entry]) -> Option<LogIndex> {
        if self.contradicts_commit(prev) {
            return Some(prev.index);
        }
        let mut known = entries.iter().take_while(|it| it.index <= self.commit);
        let conflict = known.find(|entry| self.contradicts_commit(entry.position()));
        conflict.map(|entry| entry.index)
    }

    pub(crate) fn on_conflict(&mut self, leader: Member, index: LogIndex, out: &mut Outputs) {
        self.step_down(out);
        self.reads.change_lineage();
        self.installing = None;
        self.damage.conflict = Some(leader);
        out.push(Output::Event(Event::Conflict { leader, index }));
        if self.config.process.is_none() {
            out.push(Output::SetAside);
        } else {
            self.leave_conflict(out);
        }
    }

    /// Drops the conflicting state, if there is one, and asks the leader to be admitted again.
    pub(crate) fn leave_conflict(&mut self, out: &mut Outputs) {
        if let Some(leader) = self.damage.conflict.take() {
            self.join_afresh(self.lineage(), Some(leader), out);
            out.push(Output::Event(Event::Reset));
        }
    }
}
