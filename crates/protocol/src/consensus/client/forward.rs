//! Forwards proposals to the leader and appends them to the log.
//!
//! Each proposal gets its member's next sequence numbers. The leader appends a member's operations
//! in that order and at most once, despite lost, duplicated or reordered messages, so resending is
//! always safe. The proposer learns the outcome from the log.

use {
    crate::consensus::{
        client::proposals::{Batch, command_bytes},
        config::limits,
        core::{Core, Role, violation},
        entry::{EntryBody, encode_read_back_commands},
        ids::{Index, Member, OpRun, Origin},
        input::{Outcome, Output, Outputs, Proposal},
        message::{Body, Forward, ForwardAnswer, Verdict},
        mutants::mutant,
        window::Seen,
    },
    bytes::Bytes,
};

/// A follower forwards no more while this many proposals or bytes await the leader's answer. Its
/// acknowledgements wait behind them on the link, and the leader steps down if those are too late.
const MAX_UNANSWERED_PROPOSALS: usize = 16;
const MAX_UNANSWERED_BYTES: usize = 1 << 20;
/// The wait for an answer grows by one heartbeat interval for each multiple of this size. That
/// limits how much of a slow link the resends can use.
const RESEND_BYTES_PER_HEARTBEAT: usize = 256 << 10;

const fn answer(first: u64, count: u32, verdict: Verdict) -> Body {
    Body::ForwardAnswer(ForwardAnswer {
        first,
        count,
        verdict,
    })
}

impl Core {
    pub(crate) fn propose(&mut self, proposals: Vec<Proposal>, out: &mut Outputs) {
        for proposal in proposals {
            if let Err((id, why)) = self.proposals.add(proposal, self.now, &self.config) {
                out.push(Output::Proposal(id, Outcome::NotDone(why)));
            }
        }
        self.wake();
        self.rouse(out);
    }

    /// If heartbeats were paused for idleness, pings the leader, which may have failed unnoticed.
    pub(crate) fn rouse(&mut self, out: &mut Outputs) {
        if self.following.quiet
            && let Some(leader) = self.following.leader
        {
            self.following.quiet = false;
            self.heard_leader();
            self.send(leader, Body::Ping, out);
        }
    }

    /// Returns whether the leader may append more commands, given a limit of `entries`
    /// uncommitted entries. The leader uses a lower limit for its own proposals than for
    /// forwarded ones, because its own can wait in the local queue and be batched.
    pub(crate) fn has_capacity(&self, entries: usize) -> bool {
        !self.lineages.is_suspended() && self.has_short_backlog(entries)
    }

    pub(crate) fn has_short_backlog(&self, entries: usize) -> bool {
        self.log.last_index().distance(self.commit) < entries as u64
            && self.log.bytes_after(self.commit) < limits::BACKLOG_BYTES
    }

    /// Returns the number of uncommitted entries at which other members' commands are refused.
    pub(crate) fn backlog_entries(&self) -> usize {
        self.config.inflight_appends.saturating_mul(4)
    }

    /// As leader: puts this member's own proposals into the log.
    pub(crate) fn append_proposals(&mut self, out: &mut Outputs) {
        while self.proposals.sent < self.proposals.pending.len()
            && self.has_capacity(self.config.inflight_appends)
            && self.storing.appends_waiting() < 8
        {
            let Role::Leader(leader) = &self.role else {
                return;
            };
            if leader.transfer.is_some() || self.seal_in_log().is_some() {
                return;
            }
            let batch = self.proposals.next_batch(self.config.batch_bytes, self.now);
            let Some(batch) = batch else { return };
            let origin = Origin::Member(self.me());
            self.take_own(&batch, origin, out);
        }
    }

    fn take_own(&mut self, batch: &Batch, origin: Origin, out: &mut Outputs) {
        let term = self.storing.hard().term;
        let last = self.log.window().last(&origin);
        if batch.first > last || mutant!("forward-applied-twice") {
            let at = self.append_run(origin, batch.first, &batch.commands);
            self.proposals
                .taken(batch.first, batch.commands.len() as u64, at, term, out);
            return;
        }
        // A previous leader already appended part of this batch, so check each proposal separately.
        // A proposal never spans entries, so it is either wholly in the log or absent.
        let proposals = batch.proposals.clone();
        for at in proposals {
            let pending = &self.proposals.pending[at];
            let (first, commands) = (pending.first, pending.commands.clone());
            let count = commands.len() as u64;
            match self.log.window().seen(&origin, first) {
                Seen::New => {
                    let index = self.append_run(origin, first, &commands);
                    self.proposals.taken(first, count, index, term, out);
                }
                Seen::At(index) => self.proposals.taken(first, count, index, term, out),
                // Leave the proposal pending. Applying the log resolves it, or else it times out.
                Seen::Skipped | Seen::Forgotten => {}
            }
        }
    }

    /// Appends commands to the leader's log and returns the index of the first.
    pub(crate) fn append_commands(&mut self, runs: &[OpRun], commands: &[Bytes]) -> Index {
        let time = self.time();
        let first = self.log.end().commands.next();
        let bytes = encode_read_back_commands(time, runs, commands.iter());
        let body = EntryBody::decode(bytes.clone()).expect("a freshly encoded entry decodes");
        self.wake();
        let (_, mut cx) = self.leading().expect("only leaders append");
        cx.append(&body, bytes);
        first
    }

    /// Appends the commands of one origin, whose operation ids start at `first`.
    fn append_run(&mut self, origin: Origin, first: u64, commands: &[Bytes]) -> Index {
        let run = OpRun {
            origin,
            first,
            count: commands.len() as u32,
        };
        self.append_commands(&[run], commands)
    }

    /// As follower: sends this member's proposals to the leader.
    pub(crate) fn forward(&mut self, out: &mut Outputs) {
        if self.proposals.pending.is_empty() || !matches!(self.role, Role::Follower) {
            return;
        }
        let Some(leader) = self.following.leader else {
            return;
        };
        if self.proposals.retry_at.is_some() {
            return;
        }
        while self.proposals.sent < self.proposals.pending.len()
            && let (proposals, bytes) = self.proposals.unanswered()
            && proposals < MAX_UNANSWERED_PROPOSALS
            && bytes < MAX_UNANSWERED_BYTES
        {
            let Some(batch) = self.proposals.next_batch(self.config.batch_bytes, self.now) else {
                break;
            };
            let Batch {
                after,
                first,
                commands,
                ..
            } = batch;
            self.send(
                leader,
                Body::Forward(Forward {
                    after,
                    first,
                    commands,
                }),
                out,
            );
        }
        let (_, bytes) = self.proposals.unanswered();
        let heartbeats = 1 + bytes / RESEND_BYTES_PER_HEARTBEAT;
        let timeout = self
            .config
            .heartbeat_interval
            .saturating_mul(heartbeats as u32);
        self.proposals.resend_at = self.proposals.oldest_sent().map(|at| at + timeout);
    }

    pub(crate) fn on_forward(&mut self, from: Member, forward: &Forward, out: &mut Outputs) {
        let count = forward.commands.len() as u32;
        if forward.first == 0 || count == 0 || forward.first.checked_add(count.into()).is_none() {
            violation(from.peer, "forwarded operations with invalid ids", out);
            return;
        }
        let first = forward.first;
        let Role::Leader(leader) = &self.role else {
            let leader = self.following.leader;
            self.send(
                from,
                answer(first, count, Verdict::NotLeader { leader }),
                out,
            );
            return;
        };
        if self.surely_no_member(&from) {
            self.send(from, Body::Removed, out);
            return;
        }
        let refuse = leader.transfer.is_some()
            || self.seal_in_log().is_some()
            || command_bytes(&forward.commands) > limits::ENTRY_BYTES / 2
            || !self.has_capacity(self.backlog_entries());
        if refuse {
            self.send(from, answer(first, count, Verdict::Busy), out);
            return;
        }
        self.take_forward(from, forward, out);
    }

    fn take_forward(&mut self, from: Member, forward: &Forward, out: &mut Outputs) {
        let origin = Origin::Member(from);
        let (first, count) = (forward.first, forward.commands.len() as u64);
        let mut last = self.log.window().last(&origin);
        if mutant!("forward-applied-twice") {
            last = last.min(first - 1);
        }
        if forward.after > last {
            self.send(
                from,
                answer(first, count as u32, Verdict::Missing { last }),
                out,
            );
            return;
        }
        // If the sender is retrying, the first `known` operations have been seen before. Reply with
        // their status, and append only the rest.
        let known = (last + 1).saturating_sub(first).min(count);
        if known > 0 {
            self.answer_known(from, first, known, out);
        }
        let rest = &forward.commands[known as usize..];
        if !rest.is_empty() {
            let first = first + known;
            let at = self.append_run(origin, first, rest);
            self.send(from, answer(first, rest.len() as u32, Verdict::At(at)), out);
        }
    }

    /// Tells `from` the status of operations that it sent again. Consecutive operations with the
    /// same status share one message.
    fn answer_known(&mut self, from: Member, first: u64, count: u64, out: &mut Outputs) {
        let origin = Origin::Member(from);
        let verdict = |core: &Self, seq| match core.log.window().seen(&origin, seq) {
            Seen::At(index) => Verdict::At(index),
            Seen::Skipped => Verdict::Skipped,
            Seen::Forgotten | Seen::New => Verdict::Forgotten,
        };
        let mut at = first;
        while at < first + count {
            let start = verdict(self, at);
            let mut run = 1;
            while at + run < first + count {
                let next = verdict(self, at + run);
                let goes_on = match start {
                    Verdict::At(index) => next == Verdict::At(index.plus(run)),
                    other => next == other,
                };
                if !goes_on {
                    break;
                }
                run += 1;
            }
            self.send(from, answer(at, run as u32, start), out);
            at += run;
        }
    }

    pub(crate) fn on_forward_answer(
        &mut self,
        from: Member,
        answer: &ForwardAnswer,
        out: &mut Outputs,
    ) {
        if self.following.leader != Some(from) {
            return;
        }
        let term = self.storing.hard().term;
        let (first, count) = (answer.first, u64::from(answer.count));
        match answer.verdict {
            Verdict::At(index) => self.proposals.taken(first, count, index, term, out),
            Verdict::Missing { last } => self.proposals.requeue_after(last),
            Verdict::Busy => {
                self.proposals.retry_at = Some(self.now + self.retry_interval());
            }
            // This member learns the outcome from the log, once it has caught up.
            Verdict::Skipped | Verdict::Forgotten | Verdict::NotLeader { .. } => {}
        }
    }
}
