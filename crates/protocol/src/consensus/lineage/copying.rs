//! Copies a peer's log while there is no leader, so that the group continues from the best log.
//!
//! The source may be a read-only member. No committed entry is lost, because a member copies only a
//! log more up to date than its own. Copied entries are not acknowledged, so no quorum counts them.

use {
    crate::consensus::{
        config::limits,
        core::{Core, violation},
        entry::Entry,
        ids::{LogIndex, Member, Position, Term},
        input::Outputs,
        message::Body,
        mutants::mutant,
        replication::fetches::Purpose,
        state::SnapshotMeta,
    },
    mosaik_primitives::time::Instant,
};

#[derive(Clone, Copy, Debug)]
pub(crate) struct Copying {
    source: Member,
    /// The last entry known to match the source's log.
    matched: Position,
    ask_at: Instant,
}

impl Core {
    /// Returns the trusted peer with the most up-to-date log, if that is ahead of this member's.
    pub(crate) fn better_copy(&self) -> Option<Member> {
        // A member restored from a backup copies nothing, because that would undo the restore.
        if self.storing.hard().history.restored_at != 0 && !mutant!("restore-catches-up") {
            return None;
        }
        let ahead = self
            .fellows()
            .filter(|report| report.trusted().is_some() && report.hello.last > self.log.last());
        ahead
            .max_by_key(|report| report.hello.last)
            .map(|report| report.member)
    }

    /// Requests the next log entries from `source`, unless a request is already in flight.
    pub(crate) fn copy_from(&mut self, source: Member, out: &mut Outputs) {
        let committed = self.log.mark(self.commit).unwrap_or_default().at;
        let Some(state) = &mut self.lineages.leaderless else {
            return;
        };
        state
            .copying
            .take_if(|copying| copying.source != source || copying.matched.index < committed.index);
        let copying = state.copying.get_or_insert(Copying {
            source,
            matched: committed,
            ask_at: self.now,
        });
        if self.now >= copying.ask_at {
            copying.ask_at = self.now + self.config.election_timeout / 2;
            let after = copying.matched;
            self.send(source, Body::CopyRequest { after }, out);
        }
    }

    pub(crate) fn on_copy_request(&mut self, from: Member, after: Position, out: &mut Outputs) {
        if after.index >= self.log.last_index() {
            return;
        }
        if after.index < self.log.base().at.index {
            if let Some(meta) = self.snapshot.clone() {
                self.send(from, Body::CopySnapshot(meta), out);
            }
            return;
        }
        match self.log.term(after.index) {
            Some(term) if term == after.term => self.send_copy(from, after, out),
            Some(_) => {}
            None => self.fetch_copy(after.index, from, after, out),
        }
    }

    fn fetch_copy(&mut self, index: LogIndex, to: Member, after: Position, out: &mut Outputs) {
        self.fetches
            .give_up(|purpose| matches!(purpose, Purpose::Copy(other, _) if other.peer == to.peer));
        // If too many reads are pending, the request is dropped and the peer retries.
        self.fetches.ask(
            index,
            Purpose::Copy(to, after),
            &self.log,
            &self.config,
            out,
        );
    }

    /// Sends the entries after `prev`. The log must contain `prev`.
    fn send_copy(&mut self, to: Member, prev: Position, out: &mut Outputs) {
        let next = prev.index.next();
        if next < self.log.first_cached() {
            return self.fetch_copy(next, to, prev, out);
        }
        let entries = self
            .log
            .slice(next, self.config.append_bytes, limits::APPEND_ENTRIES);
        self.send_entries(to, prev, entries, out);
    }

    pub(crate) fn on_fetched_to_copy(
        &mut self,
        to: Member,
        prev: Position,
        entries: &[Entry],
        out: &mut Outputs,
    ) {
        let entries = match entries {
            [only] if only.position() == prev => return self.send_copy(to, prev, out),
            [first, rest @ ..] if first.position() == prev => rest,
            [first, ..] if first.index == prev.index.next() => entries,
            _ => return,
        };
        let entries = entries
            .iter()
            .take(limits::APPEND_ENTRIES)
            .cloned()
            .collect();
        self.send_entries(to, prev, entries, out);
    }

    fn send_entries(&mut self, to: Member, prev: Position, entries: Vec<Entry>, out: &mut Outputs) {
        let copy = Body::Copy {
            prev,
            commit: self.commit,
            entries,
        };
        self.send(to, copy, out);
    }

    /// Returns the progress of copying a log from `from`, if that peer still has the newest log.
    fn copying_from(&self, from: Member) -> Option<Copying> {
        let copying = self.lineages.leaderless.as_ref()?.copying?;
        (copying.source == from && self.better_copy() == Some(from)).then_some(copying)
    }

    /// Raises the current term to at least `term`. A member's term must never be lower than
    /// the term of an entry in its log.
    fn reach_term(&mut self, term: Term, out: &mut Outputs) {
        self.become_follower(term.max(self.storing.hard().term), None, out);
    }

    pub(crate) fn on_copy(
        &mut self,
        from: Member,
        (prev, commit): (Position, LogIndex),
        entries: Vec<Entry>,
        out: &mut Outputs,
    ) {
        let expected = self
            .copying_from(from)
            .is_some_and(|copying| copying.matched == prev);
        let Some(matched) = entries.last().map(Entry::position).filter(|_| expected) else {
            return;
        };
        if !entries.is_sorted_by_key(|entry| entry.term) {
            return violation(from.peer, "sent entries with invalid terms", out);
        }
        self.reach_term(matched.term, out);
        if let Err(what) = self.take_entries(entries, out) {
            return violation(from.peer, what, out);
        }
        self.commit_to(commit.min(matched.index), out);
        if let Some(state) = &mut self.lineages.leaderless {
            state.copying = Some(Copying {
                source: from,
                matched,
                ask_at: self.now,
            });
            state.look_at = self.now;
        }
    }

    pub(crate) fn on_copy_snapshot(
        &mut self,
        from: Member,
        meta: Box<SnapshotMeta>,
        out: &mut Outputs,
    ) {
        if self.copying_from(from).is_some() {
            self.reach_term(meta.last.term, out);
            self.on_snapshot(from, meta, out);
        }
    }
}
