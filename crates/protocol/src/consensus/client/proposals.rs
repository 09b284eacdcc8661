//! The queue of local proposals that have no final outcome yet.
//!
//! Each proposal gets the member's next sequence numbers and is resent as needed. It completes when
//! the emitted log shows its outcome, or when it times out.

use {
    crate::consensus::{
        config::{Config, limits},
        ids::{Index, Member, Origin, Term},
        input::{NotDone, Outcome, Output, Outputs, Proposal, ProposalId},
        replication::delays::Deadline,
        window::{Seen, Window},
    },
    bytes::Bytes,
    core::time::Duration,
    mosaik_primitives::time::Instant,
    std::collections::VecDeque,
};

/// Returns the size that counts against byte limits. All members use this formula, so a proposal
/// that passes the local size check also passes the leader's.
pub(crate) fn command_bytes(commands: &[Bytes]) -> usize {
    commands.iter().map(|command| command.len() + 8).sum()
}

/// The number of low bits of a sequence number that count operations. The high bits count restarts.
pub(crate) const SEQUENCES_BITS: u32 = 40;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    Queued,
    /// Sent at this time, and not yet accepted.
    Sent(Instant),
    /// Appended to the current leader's log.
    Taken,
}

#[derive(Debug)]
pub(crate) struct Pending {
    pub(crate) id: ProposalId,
    pub(crate) first: u64,
    pub(crate) commands: Vec<Bytes>,
    pub(crate) bytes: usize,
    deadline: Deadline,
    pub(crate) state: State,
    /// Whether a leader may have received the proposal. If so, it might still be committed and
    /// must not be reported as `Outcome::NotDone`.
    pub(crate) exposed: bool,
    pub(crate) accepted: bool,
}

impl Pending {
    pub(crate) fn last(&self) -> u64 {
        self.first + self.commands.len() as u64 - 1
    }
}

/// Proposals without an outcome, in the order of their sequence numbers.
#[derive(Debug)]
pub(crate) struct Proposals {
    pub(crate) pending: VecDeque<Pending>,
    pub(crate) bytes: usize,
    pub(crate) next: u64,
    /// The number of proposals at the front of `pending` that have been sent.
    pub(crate) sent: usize,
    pub(crate) retry_at: Option<Instant>,
    /// When in-flight proposals are presumed lost and resent.
    pub(crate) resend_at: Option<Instant>,
}

impl Proposals {
    pub(crate) fn new(sequence: u64) -> Self {
        Self {
            pending: VecDeque::new(),
            bytes: 0,
            next: sequence + 1,
            sent: 0,
            retry_at: None,
            resend_at: None,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        let expiry = self.pending.front().map(|pending| pending.deadline.at);
        let retry = self.retry_at.filter(|_| !self.pending.is_empty());
        let resend = self.resend_at.filter(|_| !self.pending.is_empty());
        [expiry, retry, resend].into_iter().flatten().min()
    }

    /// Restarts the waits for answers and outcomes, because a slow link has held those up.
    pub(crate) fn delay(&mut self, now: Instant, timeout: Duration) {
        for pending in &mut self.pending {
            pending.deadline.extend_to(now + timeout);
            if let State::Sent(at) = &mut pending.state {
                *at = now;
            }
        }
        self.resend_at = None;
    }

    /// Queues all proposals again for a new leader.
    pub(crate) fn requeue(&mut self) {
        for pending in &mut self.pending {
            pending.state = State::Queued;
        }
        self.sent = 0;
        self.retry_at = None;
        self.resend_at = None;
    }

    pub(crate) fn requeue_after(&mut self, last: u64) {
        let from = self
            .pending
            .partition_point(|pending| pending.last() <= last);
        for pending in self.pending.range_mut(from..) {
            pending.state = State::Queued;
        }
        self.sent = self.sent.min(from);
    }

    pub(crate) fn remove_front(&mut self) -> Option<Pending> {
        let pending = self.pending.pop_front()?;
        self.bytes -= pending.bytes;
        self.sent = self.sent.saturating_sub(1);
        Some(pending)
    }

    /// Fails timed-out proposals and requeues those that are due for a retry.
    pub(crate) fn expire(&mut self, now: Instant, out: &mut Outputs) {
        while self
            .pending
            .front()
            .is_some_and(|pending| pending.deadline.at <= now)
        {
            let pending = self.remove_front().expect("the queue is not empty");
            out.push(Output::Proposal(pending.id, lost(&pending)));
        }
        let due = |at: Option<Instant>| at.is_some_and(|at| at <= now);
        if due(self.retry_at) || due(self.resend_at) {
            self.retry_at = None;
            self.resend_at = None;
            let first = self
                .pending
                .iter()
                .find(|pending| pending.state != State::Taken);
            if let Some(first) = first.map(|pending| pending.first) {
                self.requeue_after(first - 1);
            }
        }
        if self.pending.is_empty() {
            self.pending.shrink_to(16);
        }
    }

    pub(crate) fn fail(&mut self, out: &mut Outputs) {
        while let Some(pending) = self.remove_front() {
            let outcome = match lost(&pending) {
                Outcome::NotDone(_) => Outcome::NotDone(NotDone::Stopped),
                other => other,
            };
            out.push(Output::Proposal(pending.id, outcome));
        }
    }

    /// Prepares for a new lineage: proposals that were already sent end with `Outcome::Unknown`,
    /// and the rest get new sequence numbers.
    pub(crate) fn change_lineage(&mut self, out: &mut Outputs) {
        let mut kept = VecDeque::new();
        while let Some(mut pending) = self.remove_front() {
            if pending.exposed {
                out.push(Output::Proposal(pending.id, Outcome::Unknown));
                continue;
            }
            pending.first = self.next;
            self.next += pending.commands.len() as u64;
            pending.state = State::Queued;
            pending.exposed = false;
            self.bytes += pending.bytes;
            kept.push_back(pending);
        }
        self.pending = kept;
        self.sent = 0;
    }

    pub(crate) fn add(
        &mut self,
        proposal: Proposal,
        now: Instant,
        config: &Config,
    ) -> Result<(), (ProposalId, NotDone)> {
        let Proposal { id, commands } = proposal;
        let bytes = command_bytes(&commands);
        if commands.is_empty()
            || commands.len() > limits::ENTRY_COMMANDS
            || bytes > config.proposal_bytes
        {
            return Err((id, NotDone::Size));
        }
        if self.pending.len() >= limits::PENDING_PROPOSALS
            || self.bytes + bytes > config.pending_bytes
        {
            return Err((id, NotDone::Overloaded));
        }
        let first = self.next;
        self.next += commands.len() as u64;
        self.bytes += bytes;
        self.pending.push_back(Pending {
            id,
            first,
            commands,
            bytes,
            deadline: Deadline::new(now + config.forward_timeout),
            state: State::Queued,
            exposed: false,
            accepted: false,
        });
        Ok(())
    }

    /// Reports the outcome of each proposal whose fate is known from the first `emitted`
    /// commands of the log, which are committed and have been passed to the driver.
    pub(crate) fn settle(
        &mut self,
        me: Member,
        window: &Window,
        emitted: Index,
        out: &mut Outputs,
    ) {
        let origin = Origin::Member(me);
        while let Some(pending) = self.pending.front() {
            let outcome = match window.settled(&origin, pending.first, emitted) {
                Seen::New => return,
                Seen::At(first) => Outcome::Committed { first },
                // A later proposal was committed first. This one may still take effect, because a
                // member that has a copy of it can resubmit it to another lineage during a merge.
                Seen::Skipped | Seen::Forgotten => Outcome::Unknown,
            };
            let pending = self.remove_front().expect("the queue is not empty");
            out.push(Output::Proposal(pending.id, outcome));
        }
    }

    /// Returns the next queued proposals that fit one entry or message, and marks them as sent.
    pub(crate) fn next_batch(&mut self, max_bytes: usize, now: Instant) -> Option<Batch> {
        let first = self.pending.get(self.sent)?.first;
        let after = self
            .sent
            .checked_sub(1)
            .map_or(0, |before| self.pending[before].last());
        let mut batch = Batch {
            after,
            first,
            commands: Vec::new(),
            proposals: self.sent..self.sent,
        };
        let mut bytes = 0;
        while let Some(pending) = self.pending.get_mut(self.sent) {
            let contiguous = pending.first == first + batch.commands.len() as u64;
            let fits = bytes + pending.bytes <= max_bytes
                && batch.commands.len() + pending.commands.len() <= limits::ENTRY_COMMANDS;
            if !(batch.commands.is_empty() || fits && contiguous) {
                break;
            }
            bytes += pending.bytes;
            batch.commands.extend(pending.commands.iter().cloned());
            pending.state = State::Sent(now);
            pending.exposed = true;
            self.sent += 1;
            batch.proposals.end = self.sent;
        }
        Some(batch)
    }

    /// Records that the leader appended `count` commands, numbered from `first`, at index `at`.
    pub(crate) fn taken(
        &mut self,
        first: u64,
        count: u64,
        at: Index,
        term: Term,
        out: &mut Outputs,
    ) {
        let from = self
            .pending
            .partition_point(|pending| pending.first < first);
        for pending in self.pending.range_mut(from..) {
            if pending.last() >= first.saturating_add(count) {
                break;
            }
            pending.state = State::Taken;
            if !std::mem::replace(&mut pending.accepted, true) {
                let first = at.plus(pending.first - first);
                out.push(Output::Proposal(
                    pending.id,
                    Outcome::Accepted { first, term },
                ));
            }
        }
    }

    /// Returns how many of the most recently sent proposals await the leader's answer, and their bytes.
    pub(crate) fn unanswered(&self) -> (usize, usize) {
        let sent = self.pending.range(..self.sent);
        sent.rev()
            .take_while(|pending| matches!(pending.state, State::Sent(_)))
            .fold((0, 0), |(count, bytes), pending| {
                (count + 1, bytes + pending.bytes)
            })
    }

    /// Returns when the oldest unanswered proposal was sent.
    pub(crate) fn oldest_sent(&self) -> Option<Instant> {
        self.pending
            .range(..self.sent)
            .find_map(|pending| match pending.state {
                State::Sent(at) => Some(at),
                _ => None,
            })
    }
}

#[derive(Debug)]
pub(crate) struct Batch {
    pub(crate) after: u64,
    pub(crate) first: u64,
    pub(crate) commands: Vec<Bytes>,
    pub(crate) proposals: core::ops::Range<usize>,
}

fn lost(pending: &Pending) -> Outcome {
    if pending.exposed {
        Outcome::Unknown
    } else {
        Outcome::NotDone(NotDone::Offline)
    }
}
