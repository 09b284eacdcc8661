//! Orders writes and messages: batches each step's writes and holds back dependent messages.
//!
//! Nothing that depends on a write is sent or counted before the write is confirmed. While a change
//! to the hard state, such as a vote or term, is unconfirmed, all messages wait. Entries are
//! acknowledged, or counted by the leader for itself, only up to [`Storing::durable`].

use {
    crate::consensus::{
        config::limits,
        entry::Entry,
        ids::{Lineage, LogIndex, Member, Position, Term, Token},
        input::{Output, Outputs, Write},
        message::{Body, Message},
        mutants::mutant,
        state::HardState,
    },
    core::time::Duration,
    mosaik_primitives::time::Instant,
    std::collections::VecDeque,
};

#[derive(Debug, Default)]
pub(crate) struct Storing {
    /// The latest hard state, which may not be persisted yet.
    hard: HardState,
    hard_dirty: bool,
    /// The token of the write that contains the latest hard state.
    hard_token: Token,
    issued: Token,
    confirmed: Token,
    writes: Vec<Write>,
    /// For each append that the store has not confirmed yet, its token and its last entry's index.
    appends: VecDeque<(Token, LogIndex)>,
    durable: LogIndex,
    held: VecDeque<(Token, Message)>,
    /// Commit index when the hard state was last written.
    commit_stored: LogIndex,
    /// Whether to store the commit index even if nothing else is written.
    saves_commit: bool,
    /// Since when writes have been pending without any being confirmed.
    waiting_since: Option<Instant>,
}

/// How many entries the stored commit index may lag behind the current one. Once the lag is
/// this large, the commit index is saved along with the next write.
const COMMIT_HINT_EVERY: u64 = 1_024;

impl Storing {
    pub(crate) fn new(hard: HardState, durable: LogIndex) -> Self {
        let commit_stored = hard.commit;
        Self {
            hard,
            durable,
            commit_stored,
            ..Self::default()
        }
    }

    pub(crate) fn hard(&self) -> &HardState {
        &self.hard
    }

    /// Marks the hard state as dirty and returns it for modification.
    pub(crate) fn change(&mut self) -> &mut HardState {
        self.hard_dirty = true;
        &mut self.hard
    }

    /// Updates the commit index in memory. A later write saves it, but never saves a value beyond
    /// the last log entry that is already on disk.
    pub(crate) fn note_commit(&mut self, commit: LogIndex) {
        self.hard.commit = commit;
    }

    /// Stores the commit index now, without holding messages back. After a restart, the member can
    /// then tell if a leader contradicts its latest commits.
    pub(crate) fn save_commit(&mut self) {
        self.saves_commit = true;
    }

    pub(crate) fn hard_stored(&self) -> bool {
        !self.hard_dirty && self.hard_token <= self.confirmed
    }

    /// Returns the last persisted entry that no pending write will remove.
    pub(crate) fn durable(&self) -> LogIndex {
        self.durable
    }

    /// Returns whether any writes are queued or unconfirmed.
    pub(crate) fn is_busy(&self) -> bool {
        self.confirmed < self.issued || !self.writes.is_empty() || self.hard_dirty
    }

    /// Starts to time the pending writes, unless they are being timed.
    pub(crate) fn time_writes(&mut self, now: Instant) {
        if self.is_busy() {
            self.waiting_since.get_or_insert(now);
        }
    }

    /// Returns for how long the store has confirmed none of the pending writes.
    pub(crate) fn stuck_for(&self, now: Instant) -> Duration {
        now.since(self.waiting_since.unwrap_or(now))
    }

    pub(crate) fn appends_waiting(&self) -> usize {
        self.appends.len()
    }

    pub(crate) fn append(&mut self, entry: Entry) {
        let (token, last) = (self.issued.next(), entry.index);
        match self.writes.last_mut() {
            Some(Write::Append(entries)) => entries.push(entry),
            _ => self.writes.push(Write::Append(vec![entry])),
        }
        match self.appends.back_mut() {
            Some(back) if back.0 == token => back.1 = last,
            _ => self.appends.push_back((token, last)),
        }
    }

    pub(crate) fn truncate(&mut self, from: LogIndex) {
        self.writes.push(Write::Truncate(from));
        self.durable = self.durable.min(from.prev());
        for (_, last) in &mut self.appends {
            *last = (*last).min(from.prev());
        }
        self.withdraw(from.prev());
    }

    /// Discards unsent acknowledgements of entries after `last`, as those entries are being
    /// removed.
    fn withdraw(&mut self, last: LogIndex) {
        self.held.retain(|(_, message)| match message.body {
            Body::AppendAck { matched } | Body::HeartbeatAck { matched, .. } => matched <= last,
            _ => true,
        });
    }

    /// Empties the log. Entries up to `after` count as durable, because a snapshot covers them.
    pub(crate) fn reset(&mut self, after: Position) {
        self.writes.push(Write::Reset(after));
        self.appends.clear();
        self.durable = after.index;
        self.withdraw(after.index);
    }

    pub(crate) fn compact(&mut self, upto: LogIndex) {
        self.writes.push(Write::Compact(upto));
    }

    /// Sends a message, or holds it back until the hard state is persisted.
    pub(crate) fn send(&mut self, to: Member, body: Body, out: &mut Outputs) {
        let message = self.message(self.hard.lineage, self.hard.term, to, body);
        self.post(message, out);
    }

    /// Sends a message to a member of a Raft history (`lineage`) that this node has not joined yet.
    pub(crate) fn send_to_lineage(
        &mut self,
        lineage: Lineage,
        to: Member,
        body: Body,
        out: &mut Outputs,
    ) {
        self.post(self.message(lineage, Term::ZERO, to, body), out);
    }

    /// Sends a message at shutdown without waiting for pending writes. It must not depend on them.
    pub(crate) fn send_immediately(&self, to: Member, body: Body, out: &mut Outputs) {
        let message = self.message(self.hard.lineage, Term::ZERO, to, body);
        out.push(Output::Send(message));
    }

    const fn message(&self, lineage: Lineage, term: Term, to: Member, body: Body) -> Message {
        Message {
            lineage,
            from: self.hard.member,
            to,
            term,
            body,
        }
    }

    fn post(&mut self, message: Message, out: &mut Outputs) {
        if self.hard_stored() || mutant!("vote-not-stored") {
            out.push(Output::Send(message));
        } else if self.held.len() < limits::HELD_MESSAGES {
            let token = if self.hard_dirty {
                self.issued.next()
            } else {
                self.hard_token
            };
            self.held.push_back((token, message));
        }
    }

    /// Drops the held messages, which belong to a previous lineage or incarnation.
    pub(crate) fn drop_held(&mut self) {
        self.held.clear();
    }

    /// Passes the queued writes, if any, to the store as one `Output::Persist`.
    pub(crate) fn flush(&mut self, out: &mut Outputs) {
        // Cap the stored commit index at `durable`. Otherwise, a crash that loses the pending
        // writes could leave stale entries marked as committed.
        let commit = self.hard.commit.min(self.durable);
        let is_wanted = std::mem::take(&mut self.saves_commit) && commit > self.commit_stored;
        let lags = is_wanted || commit.distance(self.commit_stored) >= COMMIT_HINT_EVERY;
        if self.writes.is_empty() && !self.hard_dirty && !is_wanted {
            return;
        }
        self.issued = self.issued.next();
        let mut writes = std::mem::take(&mut self.writes);
        if self.hard_dirty || lags {
            self.commit_stored = commit;
            // Write the hard state before any log changes. Otherwise a crash could leave entries
            // newer than the stored term, or an emptied log with the member's old incarnation.
            let mut hard = self.hard.clone();
            hard.commit = commit;
            hard.vote = hard.vote.filter(|_| !mutant!("vote-not-stored"));
            writes.insert(0, Write::HardState(hard.encode()));
        }
        if self.hard_dirty {
            self.hard_token = self.issued;
            self.hard_dirty = false;
        }
        out.push(Output::Persist {
            token: self.issued,
            writes,
        });
    }

    /// Confirms the writes up to `token` and releases their messages. Returns `false` for a stale
    /// or unknown token.
    pub(crate) fn confirm(&mut self, token: Token, out: &mut Outputs) -> bool {
        if token <= self.confirmed || token > self.issued {
            return false;
        }
        self.confirmed = token;
        self.waiting_since = None;
        while let Some((_, last)) = self.appends.pop_front_if(|(at, _)| *at <= token) {
            self.durable = self.durable.max(last);
        }
        while let Some((_, message)) = self.held.pop_front_if(|(at, _)| *at <= token) {
            out.push(Output::Send(message));
        }
        true
    }
}
