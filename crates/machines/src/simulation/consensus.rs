//! Drives a process's consensus core, and applies what it commits to the replica.

use {
    super::{
        Promise,
        clocks::MAX_SKEW_MS,
        disk::Record,
        member::{Happening, Process, Synced, instant, node_of},
        report::{Broken, Checked},
        service::Pending,
        tasks::Answer,
        upgrade::Activation,
        world::World,
    },
    crate::{Error, Place, Reply},
    bytes::Bytes,
    core::time::Duration,
    mosaik_primitives::Digest,
    mosaik_protocol::consensus::{
        CommittedEntry, EntryBody, Event, Input, Outcome, Output, Outputs, Proposal, ReadOutcome,
    },
};

/// A proposal whose commit is reported later than this many entries has no result.
const MAX_REPLIES: usize = 64;

/// Who waits for a proposal.
pub(super) enum Waiter {
    Duty,
    Client(Pending),
    Task(Answer<Result<Reply, Error>>),
    /// The exporter's run with this number.
    Note(u64),
    Activation,
    Nobody,
}

/// Who waits for a strong read.
#[derive(Clone, Copy)]
pub(super) enum Reading {
    Reader,
    Export(u64),
}

impl Process {
    pub(super) fn propose(&mut self, entry: Bytes, waiter: Waiter) {
        self.requests += 1;
        self.proposals.insert(self.requests, waiter);
        let proposal = Proposal {
            id: self.requests,
            commands: vec![entry],
        };
        match self.inbox.back_mut() {
            Some(Input::Propose(proposals)) => proposals.push(proposal),
            _ => self.inbox.push_back(Input::Propose(vec![proposal])),
        }
    }

    pub(super) fn read(&mut self, reading: Reading) {
        self.requests += 1;
        self.reads.insert(self.requests, reading);
        self.inbox.push_back(Input::Read(self.requests));
    }

    /// Handles the timer that was set for `at`. The deadline has usually moved since.
    pub(super) fn tick(&mut self, at: Duration, now: Duration) {
        let is_due = |deadline| deadline <= instant(now);
        if self.tick_at.take_if(|set| *set == at).is_some()
            && self.core.next_deadline().is_some_and(is_due)
        {
            self.inbox.push_back(Input::Tick);
        }
    }

    pub(super) fn read_leadership(&mut self) {
        let status = self.core.status();
        let voters = status.membership.voters().iter();
        self.voters = voters.map(|it| Digest::from_bytes(it.peer.0)).collect();
        self.leader = status.leader.map(|leader| node_of(leader.peer));
        self.leads = self.core.is_leader().then_some(status.term.0);
        self.has_changed = true;
        self.duties.is_due = true;
    }

    fn take_reply(&mut self, index: u64) -> Option<Reply> {
        let nth = self.replies.iter().rposition(|reply| reply.0 == index)?;
        self.replies.remove(nth).map(|(_, reply)| reply)
    }
}

impl World<'_> {
    /// Runs a process until it has nothing left to do at this time.
    pub(super) fn drive(&mut self, process: &mut Process) -> Checked {
        let (now, mut outputs) = (self.now(), core::mem::take(&mut self.outputs));
        loop {
            while let Some(input) = process.inbox.pop_front() {
                process.core.handle(instant(now), input, &mut outputs);
                self.execute(process, &mut outputs)?;
            }
            self.review(process)?;
            if process.inbox.is_empty() && !process.has_changed {
                break;
            }
        }
        self.outputs = outputs;
        if let Some(deadline) = process.core.next_deadline() {
            let delay = deadline.since(instant(now)).max(Duration::from_micros(100));
            let at = now + delay;
            if process.tick_at.is_none_or(|set| at < set) {
                process.tick_at = Some(at);
                self.later(process, delay, Happening::Tick(at));
            }
        }
        Ok(())
    }

    pub(super) fn execute(&mut self, process: &mut Process, outputs: &mut Outputs) -> Checked {
        for output in outputs.drain(..) {
            match output {
                Output::Send(message) => self.transmit(process, message),
                Output::Persist { token, writes } => {
                    let count = writes.len();
                    for write in writes {
                        self.members[process.node].disk.write(Record::Core(write));
                    }
                    self.sync(process, Synced::Writes(token, count));
                }
                Output::Apply(entries) => {
                    process.committed.extend(entries);
                    self.apply(process)?;
                }
                Output::Fetch {
                    from,
                    upto,
                    max_bytes,
                } => {
                    let entries = self.members[process.node].disk.read(from, upto, max_bytes);
                    let (fetched, delay) = (Input::Fetched { from, entries }, self.latency());
                    self.later(process, delay, Happening::Input(fetched));
                }
                Output::FetchSnapshot { meta, .. } => {
                    let delay = self.random.millis(1..60);
                    self.later(process, delay, Happening::FetchSnapshot(meta.last));
                }
                Output::Proposal(id, outcome) => self.proposal_ended(process, id, outcome)?,
                Output::Read(id, outcome) => {
                    let is_ready = matches!(outcome, ReadOutcome::Ready(_));
                    match process.reads.remove(&id) {
                        Some(Reading::Reader) if is_ready => self.read_tail(process)?,
                        Some(Reading::Export(run)) => self.publish(process, run, is_ready),
                        _ => {}
                    }
                }
                Output::Event(event) => {
                    self.check_event(process, &event)?;
                    process.read_leadership();
                }
                other => return Err(unexpected(process, &other)),
            }
        }
        Ok(())
    }

    /// The faults never destroy a majority's data, so the group has one history.
    fn check_event(&mut self, process: &Process, event: &Event) -> Checked {
        let is_expected = match event {
            Event::Lineage(lineage) => {
                lineage.is_none() || self.lineage.get_or_insert(*lineage) == lineage
            }
            Event::Merged { .. }
            | Event::Conflict { .. }
            | Event::Violation { .. }
            | Event::Stopped(_) => false,
            _ => true,
        };
        if is_expected {
            return Ok(());
        }
        Err(unexpected(process, event))
    }

    /// Schedules the end of a sync. Writes during one sync share the next.
    pub(super) fn sync(&mut self, process: &mut Process, synced: Synced) {
        let now = self.now();
        let takes = self.random.micros(100..self.habits.max_sync_us);
        process.synced_at = process.synced_at.max(now + takes);
        let delay = process.synced_at.saturating_sub(now);
        self.later(process, delay, Happening::Synced(synced));
    }

    pub(super) fn synced(&mut self, process: &mut Process, synced: Synced) -> Checked {
        let disk = &mut self.members[process.node].disk;
        match synced {
            Synced::Writes(token, count) => {
                disk.sync(count);
                process.inbox.push_back(Input::Persisted(token));
            }
            Synced::Saved(snapshot, upto) => {
                disk.sync(1);
                process.saved(&snapshot, upto);
            }
            Synced::Fetched(snapshot) => {
                disk.sync(1);
                self.install(process, &snapshot)?;
            }
        }
        Ok(())
    }

    /// Applies the committed entries, as far as the member has a state and room for its files.
    pub(super) fn apply(&mut self, process: &mut Process) -> Checked {
        let before = process.applied;
        while let Some(committed) = process.committed.pop_front() {
            if committed.count > 0 && !self.apply_commands(process, &committed)? {
                process.committed.push_front(committed);
                break;
            }
            process.applied = committed.entry.index;
        }
        if process.applied != before {
            process.inbox.push_back(Input::Applied(process.applied));
        }
        Ok(())
    }

    /// Returns whether the replica has all of the entry's commands.
    fn apply_commands(
        &mut self,
        process: &mut Process,
        committed: &CommittedEntry,
    ) -> Checked<bool> {
        let CommittedEntry { entry, before, .. } = committed;
        if process.replica.loss().is_some() || process.replica.is_backlogged() {
            return Ok(false);
        }
        let Ok(EntryBody::Commands(commands)) = entry.decode() else {
            return Err(unexpected(process, entry));
        };
        let place = Place {
            term: entry.term.0,
            time_ms: commands.time.0,
        };
        process.has_changed = true;
        for command in commands.iter().skip((process.position - before.0) as usize) {
            process.position += 1;
            let latest_ms = self.true_time_ms() + MAX_SKEW_MS;
            let Some(reply) = self.oracle.apply(process, &command, place, latest_ms)? else {
                return Ok(false);
            };
            let reply = process.replica.disclose(reply);
            if process.replies.len() == MAX_REPLIES {
                process.replies.pop_front();
            }
            process.replies.push_back((process.replica.index(), reply));
        }
        Ok(true)
    }

    fn proposal_ended(&mut self, process: &mut Process, id: u64, outcome: Outcome) -> Checked {
        let unknown = || Error::Unknown("the member has no result".to_owned());
        let reply = match outcome {
            Outcome::Accepted { .. } => return Ok(()),
            Outcome::Committed { first } => process.take_reply(first.0).ok_or_else(unknown),
            Outcome::NotDone(_) => Err(Error::Unavailable("the member has no leader".to_owned())),
            _ => Err(unknown()),
        };
        match process.proposals.remove(&id) {
            Some(Waiter::Nobody) => {}
            Some(Waiter::Duty) => process.duties.pending -= 1,
            Some(Waiter::Client(pending)) => self.executed(process, pending, reply),
            Some(Waiter::Task(answer)) => answer.give(reply),
            Some(Waiter::Note(run)) => self.noted(process, run, reply.is_ok()),
            Some(Waiter::Activation) => {
                if let Ok(Reply::Roll(roll)) = reply {
                    self.activate(process, Activation::Await(roll, self.now()))?;
                }
            }
            None => return Err(unexpected(process, &outcome)),
        }
        Ok(())
    }
}

fn unexpected(process: &Process, what: &dyn core::fmt::Debug) -> Broken {
    let facts = format!("the core of {} reports {what:?}", process.name());
    Broken(Promise::Consensus, facts)
}
