//! [`Requests`]: the program's proposals and reads, from the call to their outcome.

mod linger;
pub(crate) mod results;

use {
    super::{
        inbox::{ErasedQuery, Propose, Reply},
        io::Io,
        member::Member,
        setup::Machine,
    },
    core::time::Duration,
    linger::{Batch, Linger},
    mosaik_primitives::time::Instant,
    mosaik_protocol::consensus::{
        self, CommittedEntry, Input, NotDone, Outcome, Output, Outputs, Proposal, ProposalId,
        ReadId, ReadOutcome,
    },
    results::{Awaited, ResultSlot},
    slab::Slab,
    std::collections::VecDeque,
};

#[derive(Debug)]
struct Waiting {
    reply: Reply,
    since: Instant,
}

/// A committed proposal, the index of its command, and the slot for that command's result.
type Awaiting = (ProposalId, consensus::Index, ResultSlot);

/// Returns those of `committed` whose commands are in `entries`.
pub(super) fn awaited_in(entries: &[CommittedEntry], committed: &VecDeque<Awaiting>) -> Awaited {
    let (Some(first), Some(last)) = (entries.first(), entries.last()) else {
        return Awaited::new();
    };
    let indices = first.before.plus(1)..=last.before.plus(u64::from(last.count));
    let mut awaited = Awaited::new();
    for (_, index, slot) in committed.iter().filter(|(_, at, _)| indices.contains(at)) {
        // If two proposals have one index, the second belongs to a lineage that is applied later.
        let place = awaited.entry((*index).into());
        place.or_insert_with(|| slot.clone());
    }
    awaited
}

#[derive(Default)]
pub(super) struct Requests {
    proposals: Slab<Waiting>,
    reads: Slab<ErasedQuery>,
    /// Proposals to submit at the end of the round (one iteration of the driver's loop).
    batch: Vec<Proposal>,
    linger: Linger,
    /// Whether a proposal of this member has ever been committed.
    pub(super) has_written: bool,
}

impl Requests {
    pub(super) const fn has_batch(&self) -> bool {
        !self.batch.is_empty()
    }

    pub(super) fn wants_yield(&mut self) -> bool {
        self.has_batch() && self.linger.wants_yield()
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.linger.until().filter(|_| self.has_batch())
    }

    pub(super) fn note_stored(&mut self, took: Duration) {
        self.linger.note_stored(took);
    }

    /// Returns whether to delay the current batch so that more proposals can join it.
    fn should_linger(&mut self, now: Instant) -> bool {
        let batch = Batch {
            calls: self.batch.len(),
            commands: self.batch.iter().map(|one| one.commands.len()).sum(),
            in_flight: self.proposals.len().saturating_sub(self.batch.len()),
        };
        self.linger.should_wait(batch, now)
    }

    /// Returns the proposals that `outputs` report as committed and whose results are awaited. The
    /// core reports a proposal after the entries that contain it, as part of the same outputs.
    pub(super) fn awaiting_results(&self, outputs: &Outputs) -> VecDeque<Awaiting> {
        let awaiting = outputs.iter().filter_map(|output| {
            let &Output::Proposal(id, Outcome::Committed { first }) = output else {
                return None;
            };
            let slot = self.proposals.get(id as usize)?.reply.result()?;
            Some((id, first, slot.clone()))
        });
        awaiting.collect()
    }

    /// Fails the proposals that never reached the core, and so were certainly not executed.
    pub(super) fn fail_batch(&mut self, machine: &dyn Machine) {
        for held in self.batch.drain(..) {
            if let Some(waiting) = self.proposals.try_remove(held.id as usize) {
                machine.resolve(waiting.reply, Outcome::NotDone(NotDone::Stopped));
            }
        }
    }

    pub(super) fn fail_proposed(&mut self, machine: &dyn Machine) {
        for waiting in self.proposals.drain() {
            machine.resolve(waiting.reply, Outcome::Unknown);
        }
    }
}

impl Member {
    pub(super) fn is_batch_due(&mut self, now: Instant) -> bool {
        // Each batch that a follower forwards becomes an entry, and costs every member an fsync.
        let may_linger = self.leaving.is_none() && (self.core.is_leader() || self.log.is_durable());
        self.requests.has_batch() && !(may_linger && self.requests.should_linger(now))
    }

    pub(super) fn propose(&mut self, propose: Propose, now: Instant) {
        if self.log.is_stateless() || self.shared.has_diverged() {
            // Reject the proposal, because reporting its outcome needs a sound state machine.
            propose.reply.send(Outcome::NotDone(NotDone::Stopped));
            return;
        }
        if self.refuses_commands() || self.is_suspended() {
            propose.reply.send(Outcome::NotDone(NotDone::Offline));
            return;
        }
        let id = self.requests.proposals.insert(Waiting {
            reply: propose.reply,
            since: now,
        });
        self.requests.batch.push(Proposal {
            id: id as u64,
            commands: propose.commands,
        });
    }

    pub(super) fn read(&mut self, question: ErasedQuery, io: &mut Io) {
        let id = self.requests.reads.insert(question);
        if self.is_suspended() {
            return self.answer(id as u64, ReadOutcome::Offline);
        }
        self.handle(Input::Read(id as u64), io);
    }

    pub(super) fn propose_batch(&mut self, io: &mut Io) {
        let batch = std::mem::take(&mut self.requests.batch);
        let commands: usize = batch.iter().map(|one| one.commands.len()).sum();
        self.shared.metrics.batch_commands.record(commands as f64);
        self.handle(Input::Propose(batch), io);
    }

    pub(super) fn resolve(&mut self, id: ProposalId, outcome: Outcome, io: &Io) {
        let id = id as usize;
        if let Outcome::Accepted { first, term } = outcome {
            if let Some(waiting) = self.requests.proposals.get_mut(id) {
                waiting.reply.accept(term, first);
            }
            return;
        }
        let Some(waiting) = self.requests.proposals.try_remove(id) else {
            return;
        };
        if matches!(outcome, Outcome::Committed { .. }) {
            self.requests.has_written = true;
            self.requests.linger.note_answered(io.now);
            let took = io.now.since(waiting.since);
            self.shared.metrics.commit_latency.record(took);
        }
        self.machine.resolve(waiting.reply, outcome);
    }

    pub(super) fn answer(&mut self, id: ReadId, outcome: ReadOutcome) {
        let Some(question) = self.requests.reads.try_remove(id as usize) else {
            return;
        };
        match outcome {
            ReadOutcome::Ready(_) => {
                match question.downcast::<tokio::sync::oneshot::Sender<()>>() {
                    // `Overview::confirmed_term` needs no state machine, and may have been
                    // cancelled.
                    Ok(confirmed) => confirmed.send(()).unwrap_or_default(),
                    Err(question) => self.machine.answer(question),
                }
            }
            other => self.machine.refuse(question, other),
        }
    }
}
