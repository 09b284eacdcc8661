//! Executes the consensus core's outputs.

use {
    super::{io::Io, member::Member, permits::Request, proposing::awaited_in},
    crate::{error::Halted, event::Event, status::peer_id},
    mosaik_peers::{discovery::Presence, util::PeerId},
    mosaik_primitives::Digest,
    mosaik_protocol::consensus::{self, Input, Outcome, Output, Outputs},
};

impl Member {
    /// Executes the outputs in order, without feeding input to the core.
    pub(super) fn execute_outputs(&mut self, outputs: &mut Outputs, io: &mut Io) {
        let mut committed = self.requests.awaiting_results(outputs);
        for output in outputs.drain(..) {
            match output {
                Output::Send(mut message) => {
                    if !self.is_cut_off() && self.rewrite_for_merge(&mut message, io) {
                        self.send_throttled(message, io.now);
                    }
                }
                Output::Persist { token, writes } => {
                    self.persist(token, writes, io);
                }
                Output::Apply(entries) => {
                    let awaited = awaited_in(&entries, &committed);
                    self.note_load(&entries, io);
                    self.apply(entries, awaited, io.now);
                }
                Output::Fetch {
                    from,
                    upto,
                    max_bytes,
                } => {
                    self.fetch_throttled((from, upto), max_bytes, io);
                }
                Output::FetchSnapshot { meta, source } => {
                    self.log.compaction.want(meta.clone());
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
                Output::RecordGenesis(genesis) => self.shared.propose(genesis),
                Output::ClaimSeat(incarnation) => self.shared.claim_seat(incarnation),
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
                warn!(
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
                warn!(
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
            CoreEvent::LastCopy
                if self
                    .machine
                    .carrier()
                    .is_some_and(|carrier| carrier.is_idle()) =>
            {
                return;
            }
            CoreEvent::LastCopy => {
                warn!(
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
            CoreEvent::Left => return self.on_left(),
            CoreEvent::Violation { peer, what } => {
                self.on_violation(peer, what, io);
                return;
            }
            CoreEvent::Stopped(why) => {
                if self.end_reason.is_none() {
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
        let before = self.shared.leader();
        if leader.is_some() && leader != before {
            metrics.leader_changes.increment(1);
        }
        if leader == Some(local) {
            metrics.elections.increment(1);
        }
    }
}
