//! Strong reads with `ReadIndex` (Ongaro's dissertation, §6.4).
//!
//! A leader that has committed in its term records its commit index and confirms its leadership
//! with one heartbeat round, which serves all waiting reads. Followers request the index and read
//! locally. If the follower and the leader form a majority, the request itself is the confirmation.

use {
    crate::consensus::{
        config::limits,
        core::{Core, Role},
        ids::{LogIndex, Member, Term},
        input::{Output, Outputs, ReadId, ReadOutcome},
        message::Body,
        mutants::mutant,
        replication::{delays::Deadline, leader::electorate},
    },
    mosaik_primitives::time::Instant,
    std::collections::VecDeque,
};

/// Maximum number of heartbeat rounds (on a leader) or read index requests (on a follower) in
/// flight. Further reads wait in a queue.
const MAX_IN_FLIGHT: usize = 4;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Waiting {
    id: ReadId,
    deadline: Deadline,
}

/// Strong reads of this member's callers.
#[derive(Debug, Default)]
pub(crate) struct Reads {
    /// Reads whose index has not been requested yet.
    queue: VecDeque<Waiting>,
    /// Requests sent to the leader: sequence number, reads and retry time.
    asked: VecDeque<(u64, Vec<Waiting>, Instant)>,
    /// Reads that have their read index, and wait until the driver has the entries up to it.
    ready: VecDeque<(LogIndex, Waiting)>,
    seq: u64,
}

/// The leader's reads, grouped by the heartbeat round that will confirm them.
#[derive(Debug, Default)]
pub(crate) struct Rounds {
    pending: VecDeque<Round>,
    /// Followers' requests that wait for the next round.
    questions: Vec<(Member, u64)>,
}

#[derive(Debug)]
struct Round {
    number: u64,
    index: LogIndex,
    own: Vec<Waiting>,
    questions: Vec<(Member, u64)>,
}

impl Rounds {
    pub(crate) fn is_empty(&self) -> bool {
        self.pending.is_empty() && self.questions.is_empty()
    }

    /// Cancels all heartbeat rounds. Drops followers' requests and returns the leader's own reads.
    pub(crate) fn drain(&mut self) -> Vec<Waiting> {
        self.questions.clear();
        self.pending.drain(..).flat_map(|round| round.own).collect()
    }
}

impl Reads {
    /// Creates an empty queue. Requests are numbered after `sequence`, which differs for each
    /// start, so that a late response from before a restart cannot match a new request.
    pub(crate) fn new(sequence: u64) -> Self {
        Self {
            seq: sequence,
            ..Self::default()
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.queue.is_empty() && self.asked.is_empty() && self.ready.is_empty()
    }

    /// Returns when the next read times out or, if `can_ask`, a request to the leader is resent.
    pub(crate) fn deadline(&self, can_ask: bool) -> Option<Instant> {
        let queue = self.queue.front().map(|waiting| waiting.deadline.at);
        let asked = self.asked.front().and_then(|(_, waiting, retry)| {
            let expiry = waiting.first().map(|waiting| waiting.deadline.at);
            let retry = can_ask.then_some(*retry);
            expiry.into_iter().chain(retry).min()
        });
        let ready = self.ready.front().map(|(_, waiting)| waiting.deadline.at);
        [queue, asked, ready].into_iter().flatten().min()
    }

    pub(crate) fn delay_to(&mut self, time: Instant) {
        let asked = self.asked.iter_mut().flat_map(|(_, waiting, _)| waiting);
        let ready = self.ready.iter_mut().map(|(_, waiting)| waiting);
        for waiting in self.queue.iter_mut().chain(asked).chain(ready) {
            waiting.deadline.extend_to(time);
        }
    }

    /// Queues the unanswered reads again for a new leader.
    pub(crate) fn requeue(&mut self) {
        while let Some((_, waiting, _)) = self.asked.pop_back() {
            self.take_back(waiting);
        }
    }

    /// Restarts all pending reads, because their read indices refer to the previous lineage's log.
    pub(crate) fn change_lineage(&mut self) {
        self.requeue();
        if mutant!("read-outlives-lineage") {
            return;
        }
        let ready = self.ready.drain(..).map(|(_, waiting)| waiting).collect();
        self.take_back(ready);
    }

    pub(crate) fn take_back(&mut self, reads: Vec<Waiting>) {
        for waiting in reads.into_iter().rev() {
            self.queue.push_front(waiting);
        }
    }

    pub(crate) fn expire(&mut self, now: Instant, out: &mut Outputs) {
        let mut offline = |waiting: &Waiting| {
            let live = waiting.deadline.at > now;
            if !live {
                out.push(Output::Read(waiting.id, ReadOutcome::Offline));
            }
            live
        };
        if self
            .queue
            .front()
            .is_some_and(|waiting| waiting.deadline.at <= now)
        {
            self.queue.retain(&mut offline);
        }
        if self
            .ready
            .front()
            .is_some_and(|(_, waiting)| waiting.deadline.at <= now)
        {
            self.ready.retain(|(_, waiting)| offline(waiting));
        }
        for (_, waiting, _) in &mut self.asked {
            if waiting
                .first()
                .is_some_and(|waiting| waiting.deadline.at <= now)
            {
                waiting.retain(&mut offline);
            }
        }
        self.asked.retain(|(_, waiting, _)| !waiting.is_empty());
    }

    pub(crate) fn fail(&mut self, out: &mut Outputs) {
        self.requeue();
        let ready = self.ready.drain(..).map(|(_, waiting)| waiting);
        for waiting in self.queue.drain(..).chain(ready) {
            out.push(Output::Read(waiting.id, ReadOutcome::Offline));
        }
    }

    /// Completes the reads whose index is at most `emitted`, the last entry passed to the driver.
    pub(crate) fn release(&mut self, emitted: LogIndex, out: &mut Outputs) {
        while let Some((index, waiting)) = self.ready.pop_front_if(|(at, _)| *at <= emitted) {
            out.push(Output::Read(waiting.id, ReadOutcome::Ready(index)));
        }
    }

    fn allow(&mut self, index: LogIndex, reads: Vec<Waiting>) {
        let index = index.max(
            self.ready
                .back()
                .map_or(LogIndex::ZERO, |(index, _)| *index),
        );
        self.ready
            .extend(reads.into_iter().map(|waiting| (index, waiting)));
    }

    fn len(&self) -> usize {
        let asked: usize = self.asked.iter().map(|(_, waiting, _)| waiting.len()).sum();
        self.queue.len() + self.ready.len() + asked
    }
}

impl Core {
    pub(crate) fn read(&mut self, id: ReadId, out: &mut Outputs) {
        if self.reads.len() >= limits::PENDING_READS {
            out.push(Output::Read(id, ReadOutcome::Overloaded));
            return;
        }
        let deadline = Deadline::new(self.now + self.config.query_timeout);
        self.reads.queue.push_back(Waiting { id, deadline });
        self.wake();
        self.rouse(out);
        self.ask_to_read(out);
    }

    /// As follower: requests a read index, and repeats overdue requests.
    pub(crate) fn ask_to_read(&mut self, out: &mut Outputs) {
        let Some(leader) = self.leader_to_read_from() else {
            return;
        };
        let retry = self.now + self.config.heartbeat_interval;
        let mut questions = Vec::new();
        for (seq, _, at) in &mut self.reads.asked {
            if *at <= self.now {
                *at = retry;
                questions.push(*seq);
            }
        }
        if !self.reads.queue.is_empty() && self.reads.asked.len() < MAX_IN_FLIGHT {
            self.reads.seq += 1;
            let waiting = self.reads.queue.drain(..).collect();
            self.reads.asked.push_back((self.reads.seq, waiting, retry));
            questions.push(self.reads.seq);
        }
        for seq in questions {
            self.send(leader, Body::ReadIndex { seq }, out);
        }
    }

    /// Returns this follower's leader, once their logs are known to match. Until then, an index of
    /// the leader's could refer to other entries here.
    pub(crate) fn leader_to_read_from(&self) -> Option<Member> {
        let matches = !self.following.matched.is_zero() || mutant!("loss-reads-unchecked");
        let leader = self.following.leader;
        leader.filter(|_| matches && matches!(self.role, Role::Follower))
    }

    pub(crate) fn on_read_index(&mut self, from: Member, term: Term, seq: u64, out: &mut Outputs) {
        let known = self.log.membership().standing(&from).is_some();
        self.wake();
        if self.is_vouched_for(from, term) {
            let index = Some(self.commit);
            self.send(from, Body::ReadIndexAnswer { seq, index }, out);
            return;
        }
        match &mut self.role {
            Role::Leader(leader)
                if known && leader.rounds.questions.len() < limits::PENDING_READS =>
            {
                leader.rounds.questions.push((from, seq));
            }
            _ => self.send(from, Body::ReadIndexAnswer { seq, index: None }, out),
        }
    }

    /// Returns whether the request alone confirms leadership, so that no heartbeat round is needed.
    ///
    /// The request shows that the sender was still in this term after its reads began. If the
    /// sender and this leader form a majority, no newer leader can have existed at that time.
    fn is_vouched_for(&self, from: Member, term: Term) -> bool {
        let Role::Leader(leader) = &self.role else {
            return false;
        };
        let me = self.me();
        let majority = electorate(self.log.membership(), &self.links)
            .is_quorum(|voter| *voter == me || *voter == from);
        term == self.storing.hard().term
            && leader.is_ready(self.commit)
            && (majority || mutant!("one-asker-suffices"))
    }

    pub(crate) fn on_read_answer(&mut self, from: Member, seq: u64, index: Option<LogIndex>) {
        if self.following.leader != Some(from) {
            return;
        }
        let at = self
            .reads
            .asked
            .iter()
            .position(|(asked, _, _)| *asked == seq);
        if let (Some(at), Some(index)) = (at, index)
            && let Some((_, waiting, _)) = self.reads.asked.remove(at)
        {
            self.reads.allow(index, waiting);
        }
    }

    /// As leader: sends heartbeats to confirm leadership for new reads, and answers confirmed ones.
    pub(crate) fn serve_reads(&mut self, out: &mut Outputs) {
        self.start_round(out);
        self.finish_rounds(out);
    }

    fn start_round(&mut self, out: &mut Outputs) {
        let queue = &mut self.reads.queue;
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        let nothing = queue.is_empty() && leader.rounds.questions.is_empty();
        let ready = leader.is_ready(self.commit) || mutant!("read-before-own-term");
        if nothing || !ready || leader.rounds.pending.len() >= MAX_IN_FLIGHT {
            return;
        }
        let own = queue.drain(..).collect();
        let questions = std::mem::take(&mut leader.rounds.questions);
        let index = self.commit;
        let number = leader.round + 1;
        leader.rounds.pending.push_back(Round {
            number,
            index,
            own,
            questions,
        });
        if let Some((leader, mut cx)) = self.leading() {
            leader.heartbeat(false, &mut cx, out);
        }
    }

    fn finish_rounds(&mut self, out: &mut Outputs) {
        loop {
            let Some((leader, cx)) = self.leading() else {
                return;
            };
            let Some(round) = leader.rounds.pending.front().map(|round| round.number) else {
                return;
            };
            let me = cx.me();
            let confirmed = electorate(cx.log.membership(), cx.links).is_quorum(|voter| {
                *voter == me
                    || leader
                        .peers
                        .get(voter)
                        .is_some_and(|p| p.acked_round >= round)
            });
            if !confirmed && !mutant!("stale-read") {
                return;
            }
            let Some(round) = leader.rounds.pending.pop_front() else {
                return;
            };
            let Round {
                index,
                own,
                questions,
                ..
            } = round;
            self.reads.allow(index, own);
            for (member, seq) in questions {
                let index = Some(index);
                self.send(member, Body::ReadIndexAnswer { seq, index }, out);
            }
            self.reads.release(self.applying.emitted(), out);
        }
    }
}
