//! Executes the consensus core's outputs.

use {
    super::{
        inbox::Command,
        io::{Io, peer_key},
        member::{EndReason, Member},
        permits::Request,
        timers::Timer,
    },
    crate::{
        discovery::Presence,
        groups::{
            error::Halted,
            event::Event,
            lanes::Frame,
            results::{Awaited, ResultSlot},
            status::peer_id,
            store::{self, Store},
        },
        transport::close::ProtocolViolation,
        util::PeerId,
    },
    bytes::Bytes,
    mosaik_primitives::{Digest, time::Instant},
    mosaik_protocol::consensus::{
        self, Authority, Body, CommittedEntry, Input, LogIndex, Message, Outcome, Output, Outputs,
        ProposalId, ReadId, ReadOutcome, Token, Write,
    },
    std::{collections::VecDeque, sync::Arc},
};

/// A committed proposal, the index of its command, and the place for that command's result.
type Awaiting = (ProposalId, consensus::Index, ResultSlot);

/// Returns those of `committed` whose commands are in `entries`.
fn awaited_in(entries: &[CommittedEntry], committed: &VecDeque<Awaiting>) -> Awaited {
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

impl Member {
    /// Executes the outputs in order, without feeding input to the core.
    pub(super) fn execute_outputs(&mut self, outputs: &mut Outputs, io: &mut Io) {
        let mut committed = self.awaiting_results(outputs);
        for output in outputs.drain(..) {
            match output {
                Output::Send(mut message) => {
                    if !self.is_cut_off() && self.prepare(&mut message, io) {
                        self.send(message, io.now);
                    }
                }
                Output::Persist { token, writes } => {
                    self.persist(token, writes, io);
                }
                Output::Apply(entries) => {
                    let awaited = awaited_in(&entries, &committed);
                    self.apply(entries, awaited, io.now);
                }
                Output::Fetch {
                    from,
                    upto,
                    max_bytes,
                } => {
                    self.fetch((from, upto), max_bytes, io);
                }
                Output::FetchSnapshot { meta, source } => {
                    self.compaction.want(meta.clone());
                    self.machine.synchronise(*meta, source);
                }
                Output::Proposal(id, outcome) => {
                    if matches!(outcome, Outcome::Committed { .. }) {
                        // Later entries with the same index would belong to another lineage.
                        committed.pop_front_if(|(next, ..)| *next == id);
                    }
                    self.resolve(id, outcome, io);
                }
                Output::Read(id, outcome) => self.answer(id, outcome),
                Output::Event(event) => self.on_event(&event, io),
                Output::CheckProcess { member, process } => {
                    if let Some(running) = Presence::is_running(process) {
                        self.inputs.push_back(Input::Process { member, running });
                    }
                }
                Output::SetAside => self.set_aside(io),
                Output::AskPermit { permit, token } => io.ask_permit(Request {
                    slot: self.slot,
                    group: *self.config.group_id(),
                    permit,
                    token,
                }),
                other => unreachable!("unhandled consensus output: {other:?}"),
            }
        }
    }

    /// Returns the proposals that `outputs` report as committed and whose results are awaited. The
    /// core reports a proposal after the entries that contain it, as part of the same outputs.
    fn awaiting_results(&self, outputs: &Outputs) -> VecDeque<Awaiting> {
        let awaiting = outputs.iter().filter_map(|output| {
            let &Output::Proposal(id, Outcome::Committed { first }) = output else {
                return None;
            };
            let slot = self.proposals.get(id as usize)?.reply.result()?;
            Some((id, first, slot.clone()))
        });
        awaiting.collect()
    }

    /// Queues a message for a peer. The message is dropped if the send queue is full or the
    /// peer is disconnected. That is safe, because the consensus core retransmits.
    fn send(&mut self, message: Message, now: Instant) {
        let up = self
            .bonds
            .get(&message.to.peer)
            .and_then(|bond| bond.up.as_ref());
        let Some(up) = up else {
            return;
        };
        let readable = if up.lane.is_legacy() {
            message.for_legacy_peer()
        } else {
            Some(message)
        };
        let Some(message) = readable else {
            return;
        };
        if matches!(message.body, Body::Snapshot(_) | Body::CopySnapshot(_)) {
            self.compaction.note_offer(now);
        }
        self.pacing.note_sent(&message);
        let message = message.encode();
        let len = message.len() as u64;
        let slot = up.slot;
        let metrics = &self.shared.metrics;
        if up.lane.send(Frame::Core { slot, message }).is_ok() {
            metrics.messages_sent.increment(1);
            metrics.bytes_sent.increment(len);
        } else {
            metrics.messages_dropped.increment(1);
        }
    }

    fn persist(&mut self, token: Token, writes: Vec<Write>, io: &mut Io) {
        match (&mut self.store, &mut io.disk) {
            (Store::Memory(log), _) => {
                log.persist(writes);
                self.confirm = self.confirm.max(Some(token));
            }
            (Store::Disk(log), Some(disk)) => disk.persist(log, token, writes, io.now),
            (Store::Disk(_), None) => unreachable!("a durable member requires a disk store"),
        }
    }

    /// Reads log entries. Disk reads run on a blocking thread.
    fn fetch(&mut self, range: (LogIndex, LogIndex), max_bytes: usize, io: &Io) {
        let from = range.0;
        match (&self.store, &io.disk) {
            (Store::Memory(log), _) => {
                let entries = log.fetch(from, range.1, max_bytes);
                self.inputs.push_back(Input::Fetched { from, entries });
            }
            (Store::Disk(log), Some(disk)) => {
                let (mut reader, group, slot) = (disk.reader(), log.group(), self.slot);
                let inbox = Arc::clone(&io.inbox);
                io.spawn_blocking(move || {
                    let entries = store::fetch(&mut reader, group, range, max_bytes);
                    // An open handle keeps the store from closing, so drop ours before replying.
                    drop(reader);
                    inbox.notify(Command::Fetched {
                        slot,
                        from,
                        entries,
                    });
                });
            }
            (Store::Disk(_), None) => unreachable!("a durable member requires a disk store"),
        }
    }

    fn apply(&mut self, entries: Vec<CommittedEntry>, awaited: Awaited, now: Instant) {
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else {
            return;
        };
        if first.entry.index <= self.dispatched {
            self.start_over();
        }
        self.dispatched = last.entry.index;
        self.compaction.marks.note(&entries);
        let bytes = entries.iter().map(|committed| committed.entry.body.len());
        self.pacing.note_committed(bytes.sum(), now);
        let dispatched = last.before.0 + u64::from(last.count);
        let applied = u64::from(self.shared.progress.borrow().committed);
        let metrics = &self.shared.metrics;
        metrics.committed.set(dispatched as f64);
        metrics
            .apply_lag
            .record(dispatched.saturating_sub(applied) as f64);
        self.machine.apply(entries, awaited);
    }

    fn resolve(&mut self, id: ProposalId, outcome: Outcome, io: &Io) {
        let id = id as usize;
        if let Outcome::Accepted { first, term } = outcome {
            if let Some(waiting) = self.proposals.get_mut(id) {
                waiting.reply.accept(term, first);
            }
            return;
        }
        let Some(waiting) = self.proposals.try_remove(id) else {
            return;
        };
        if matches!(outcome, Outcome::Committed { .. }) {
            self.linger.note_answered(io.now);
            let took = io.now.since(waiting.since);
            self.shared.metrics.commit_latency.record(took);
        }
        self.machine.resolve(waiting.reply, outcome);
    }

    fn answer(&mut self, id: ReadId, outcome: ReadOutcome) {
        let Some(question) = self.reads.try_remove(id as usize) else {
            return;
        };
        match outcome {
            ReadOutcome::Ready(_) => self.machine.answer(question),
            other => self.machine.refuse(question, other),
        }
    }

    fn on_event(&mut self, event: &consensus::Event, io: &mut Io) {
        use consensus::Event as CoreEvent;
        let digest = |lineage: consensus::Lineage| Digest::from_bytes(lineage.0);
        let shown = match *event {
            CoreEvent::Leader { leader, term } => {
                let leader = leader.as_ref().and_then(peer_id);
                self.count_leader(leader, io.local());
                let term = term.into();
                Event::Leader { leader, term }
            }
            CoreEvent::Membership(_) => Event::Membership,
            CoreEvent::Continued {
                from,
                into,
                complete,
            }
            | CoreEvent::Followed {
                from,
                into,
                complete,
            } => self.continue_as(from, into, complete),
            CoreEvent::Lineage(lineage) => {
                self.machine.change_lineage(digest(lineage));
                Event::Lineage(digest(lineage))
            }
            CoreEvent::Sealed {
                lineage,
                winner,
                commands,
            } => {
                tracing::warn!(
                    group = ?self.config.group_id(), %lineage, %winner, %commands,
                    "the group has forked; merging this side into the other",
                );
                return;
            }
            CoreEvent::Merged {
                from,
                into,
                commands,
                resubmitted,
                dropped,
            } => {
                self.finish_handover((from, into), commands.0, resubmitted, dropped);
                self.report_merge(resubmitted, dropped, io.now);
                self.shared.metrics.merges.increment(1);
                self.start_over();
                Event::Merged {
                    from: digest(from),
                    into: digest(into),
                    commands: commands.into(),
                    resubmitted,
                    dropped,
                }
            }
            CoreEvent::Reborn { was, now } => {
                tracing::warn!(
                    group = ?self.config.group_id(), was = was.incarnation, now = now.incarnation,
                    "this node's data looks like a backup or a copy, or was damaged, and may lack \
                     commands that the node has acknowledged: it rejoins as a new member, and \
                     counts as a voter again once it has caught up with the others",
                );
                return;
            }
            CoreEvent::Stalled(ref stall) => return self.on_stall(stall.as_ref(), io),
            CoreEvent::LastCopy if io.warden.is_some() && io.disk.is_some() => {
                // This is a zone's register, which the owner restores from the disks.
                return;
            }
            CoreEvent::LastCopy if self.machine.carrier().is_some_and(|it| it.is_idle()) => return,
            CoreEvent::LastCopy => {
                tracing::warn!(
                    group = ?self.config.group_id(),
                    "the group's state ends with this node: it has no data directory, and no \
                     connected member holds a full copy",
                );
                return;
            }
            CoreEvent::Conflict { leader, index } => return self.on_conflict(leader, index),
            CoreEvent::Reset => return self.start_over(),
            CoreEvent::Repaired => return self.on_repaired(io),
            CoreEvent::Apart(lineage) => Event::Apart(digest(lineage)),
            CoreEvent::Removed => Event::Removed,
            CoreEvent::Left => {
                if let Some(leaving) = &mut self.leaving {
                    leaving.is_confirmed = true;
                }
                self.over.get_or_insert(EndReason::Left);
                return;
            }
            CoreEvent::Violation { peer, what } => {
                self.on_violation(peer, what, io);
                return;
            }
            CoreEvent::Stopped(why) => {
                if self.over.is_none() {
                    self.halt(Halted::Other(why.into()));
                }
                return;
            }
            _ => return,
        };
        self.events.push(shown);
    }

    fn count_leader(&self, leader: Option<PeerId>, local: PeerId) {
        let metrics = &self.shared.metrics;
        let before = self.shared.leadership.borrow().leader;
        if leader.is_some() && leader != before {
            metrics.leader_changes.increment(1);
        }
        if leader == Some(local) {
            metrics.elections.increment(1);
        }
    }

    fn on_violation(&mut self, key: consensus::PeerKey, what: &'static str, io: &Io) {
        let Ok(peer) = PeerId::from_bytes(&key.0) else {
            return;
        };
        self.report_violation(peer, what.to_owned());
        // Disconnect the peer later: the consensus core takes no input while we handle its outputs.
        io.close_bond(self.slot, peer, ProtocolViolation::REASON.code);
    }

    pub(super) fn report_violation(&self, peer: PeerId, what: String) {
        tracing::warn!(
            group = ?self.config.group_id(), peer = %peer.fmt_short(), what,
            "peer violated the protocol",
        );
        self.shared.metrics.violations.increment(1);
        self.shared.notify(Event::Violation { peer, what });
    }

    /// Handles a peer's consensus message. The error describes a protocol violation.
    pub(super) fn on_message(
        &mut self,
        peer: PeerId,
        message: Bytes,
        io: &mut Io,
    ) -> Result<(), &'static str> {
        let key = peer_key(&peer);
        let bonded = self.bonds.get(&key).is_some_and(|bond| bond.up.is_some());
        if !bonded {
            // The peer may have sent this just before it was disconnected, so it is no violation.
            return Ok(());
        }
        let metrics = &self.shared.metrics;
        metrics.messages_received.increment(1);
        metrics.bytes_received.increment(message.len() as u64);
        let bytes = message.len();
        if !self.compaction.try_reserve(bytes) {
            metrics.messages_dropped.increment(1);
            return Ok(());
        }
        let mut message = Message::decode(message).map_err(|_| "malformed consensus message")?;
        if message.from.peer != key {
            return Err("message with a forged sender");
        }
        if self.lacks_space_for(&message.body) {
            metrics.messages_dropped.increment(1);
            return Ok(());
        }
        if !self.may_send(key, peer, &mut message) {
            return Ok(());
        }
        let next = self.pacing.take(message, bytes, io.now);
        self.receive(next, io);
        Ok(())
    }

    /// Returns whether the authenticated peer is allowed to send this message.
    fn may_send(&mut self, key: consensus::PeerKey, peer: PeerId, message: &mut Message) -> bool {
        let bond = self.bonds.get_mut(&key);
        let Some(up) = bond.and_then(|bond| bond.up.as_mut()) else {
            return false;
        };
        if up.state.may_write() {
            return true;
        }
        message.distrust();
        let authority = message.authority();
        if authority == Authority::OnlyWriter {
            self.shared.metrics.not_allowed.increment(1);
            if !std::mem::replace(&mut up.write_attempted, true) {
                tracing::warn!(
                    group = ?self.config.group_id(), peer = %peer.fmt_short(),
                    "ignored a write from a member without a writer ticket",
                );
                self.shared.notify(Event::NotAllowed(peer));
            }
        }
        authority == Authority::Member
    }

    /// Passes `next` to the consensus core, then any acknowledgements that were delayed to slow
    /// down a non-voter's catch-up and are now due.
    fn receive(&mut self, mut next: Option<Message>, io: &mut Io) {
        while let Some(message) = next {
            self.handle(Input::Receive(message), io);
            next = self.pacing.next(io.now);
        }
        let (timer, at) = (Timer::Pacing(self.slot), self.pacing.wake_at(io.now));
        io.timers.set(timer, &mut self.pacing.timer, at);
    }

    pub(super) fn on_pacing_timer(&mut self, io: &mut Io) {
        self.pacing.timer = None;
        let next = self.pacing.next(io.now);
        self.receive(next, io);
    }

    pub(super) fn on_sync(&self, peer: PeerId, message: Bytes) {
        let bond = self.bonds.get(&peer_key(&peer));
        if bond.is_some_and(|bond| bond.up.is_some()) {
            self.machine.receive(peer, message);
        }
    }

    pub(super) fn send_sync(&self, peer: PeerId, message: Bytes, io: &mut Io) {
        let bond = self.bonds.get(&peer_key(&peer));
        let Some(up) = bond.and_then(|bond| bond.up.as_ref()) else {
            return;
        };
        if self.is_left_behind(&peer_key(&peer)) {
            return;
        }
        let frame = Frame::Sync {
            slot: up.slot,
            message,
        };
        if !io.peers.send_bulk(peer, frame) {
            self.shared.metrics.messages_dropped.increment(1);
        }
    }
}
