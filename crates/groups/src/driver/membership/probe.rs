//! Probes detect nodes that use the same key with different group configurations.
//!
//! The configuration is part of the group id, so such nodes never start a handshake. A member that
//! finds no peers probes members of other groups, with a proof that reveals nothing to nodes
//! without the key. If the keys match, both sides report which settings differ.

use {
    crate::{
        GroupKey, Link,
        driver::{inbox::Slot, io::Io, member::Member, run::Driver, timers::Timer},
        event::{Event, Mismatch},
        lanes::{ConfigDigests, Frame, Probe},
    },
    core::time::Duration,
    mosaik_peers::util::{
        Backoff, PeerId,
        inspection::{Cause, Probes},
    },
    mosaik_primitives::{Digest, time::Instant},
    std::sync::LazyLock,
};

/// Delay before the first round of probes. Doubles each round.
const INITIAL_DELAY: Duration = Duration::from_secs(2);
const MAX_DELAY: Duration = Duration::from_mins(1);
const PEERS_PER_ROUND: usize = 16;

/// Replaces the group id in a probe's proof, because the two nodes' group ids may differ.
static PROBE_GROUP_ID: LazyLock<Digest> = LazyLock::new(|| Digest::from("mosaik/groups/probe"));

/// The schedule on which a member that has found no peers looks for nodes that have the
/// same group key but different settings.
#[derive(Debug, Default)]
pub(crate) struct Probing {
    timer: Option<Instant>,
    rounds: u32,
    /// The differences that were logged, so that each kind is logged once.
    logged: Vec<Vec<Mismatch>>,
}

fn proof(key: &GroupKey, link: &Link, peer: PeerId) -> Digest {
    key.generate_proof(link, peer, *PROBE_GROUP_ID)
}

impl Member {
    /// If the member has no peers, schedules a search for nodes with its key but other settings.
    pub(crate) fn schedule_probe(&mut self, io: &mut Io) {
        let alone = self.membership.listed.peers.is_empty() && self.leaving.is_none();
        let wait = Backoff::new(INITIAL_DELAY, MAX_DELAY).after(self.membership.probing.rounds);
        // Servers compare groups of the same name by content, and tell their clients. A single
        // server is expected to have no peers.
        let is_served = self.shared.kept.as_ref().is_some_and(|kept| {
            kept.is_client || self.config.naming.is_internal || self.config.naming.is_unlisted
        });
        let at = (alone && !is_served).then(|| io.now + wait);
        let timer = Timer::Probe(self.slot);
        io.timers.set(timer, &mut self.membership.probing.timer, at);
    }

    pub(crate) fn stop_probing(&mut self, io: &mut Io) {
        let timer = Timer::Probe(self.slot);
        io.timers
            .set(timer, &mut self.membership.probing.timer, None);
    }

    /// Builds a probe that proves this member has the group key. The proof is valid only on `link`.
    fn probe(&self, link: &Link, local: PeerId, answer: bool) -> Frame {
        Frame::Probe(Probe {
            answer,
            proof: proof(self.config.key(), link, local),
            config_digests: self.config_digests(),
        })
    }

    fn config_digests(&self) -> ConfigDigests {
        ConfigDigests {
            consensus: self.config.consensus().digest(),
            machine: *self.config.machine_signature(),
            sync: *self.config.sync_signature(),
            auth: self.config.auth_signature(),
        }
    }

    /// Reports the settings in which `peer`, which has the same group key, differs from this node.
    fn on_mismatch(
        &mut self,
        peer: PeerId,
        theirs: &ConfigDigests,
        machine: Option<&str>,
        probes: &Probes,
    ) {
        let ours = self.config_digests();
        let differs: Vec<_> = [
            (ours.consensus != theirs.consensus, Mismatch::Consensus),
            (ours.machine != theirs.machine, Mismatch::StateMachine),
            (ours.sync != theirs.sync, Mismatch::StateSync),
            (ours.auth != theirs.auth, Mismatch::TicketValidators),
        ]
        .into_iter()
        .filter_map(|(differs, what)| differs.then_some(what))
        .collect();
        if differs.is_empty() {
            // The peer is in the same group, but its discovery entry does not show that yet.
            return;
        }
        let is_predecessor = |kind| {
            self.shared
                .predecessors
                .lock()
                .contains(&self.config.id_as(kind))
        };
        if self.config.naming.is_internal && !self.shared.is_keeper()
            || machine.is_some_and(is_predecessor)
        {
            return;
        }
        if differs.contains(&Mismatch::StateMachine)
            && let Some(machine) = machine
        {
            *self.shared.other_machine.lock() = Some(machine.to_owned());
        }
        // If the group has other members, it works, and the newcomer has the wrong type.
        let of_types = if self.membership.listed.peers.is_empty() {
            Cause::OurType
        } else {
            Cause::TheirType
        };
        let (cause, reason) = match machine {
            Some(theirs) if differs.contains(&Mismatch::StateMachine) => {
                let ours = self.config.kind();
                (
                    of_types,
                    format!("it has a {theirs}, but this node has a {ours}"),
                )
            }
            _ => (
                Cause::Settings,
                format!("it has the key, but differs in {differs:?}"),
            ),
        };
        probes.refused(&peer, ("group", &self.config.subject()), cause, &reason);
        if !self.membership.probing.logged.contains(&differs) {
            self.membership.probing.logged.push(differs.clone());
            warn!(
                group = ?self.config.group_id(), peer = %peer.fmt_short(), ?differs, machine,
                "a peer uses this group's key with different settings",
            );
        }
        self.shared.notify(Event::Mismatch { peer, differs });
    }
}

impl Driver {
    /// Asks members of other groups whether they hold the key of the group in `slot`.
    pub(crate) fn on_probe_timer(&mut self, slot: Slot) {
        let Some(member) = self.members.get_mut(&slot) else {
            return;
        };
        member.membership.probing.timer = None;
        member.membership.probing.rounds += 1;
        member.schedule_probe(&mut self.io);
        if member.membership.listed.peers.is_empty() {
            let others = self.io.discovery.infos().into_iter();
            for info in others
                .filter(|info| !info.groups().is_empty())
                .take(PEERS_PER_ROUND)
            {
                self.io.peers.probe(*info.id(), slot);
                // Send the probe now if another group is already connected to the peer.
                self.send_probes(*info.id());
            }
        }
    }

    /// Sends the probes queued for `peer`, if the stream for group messages to it is open.
    pub(crate) fn send_probes(&mut self, peer: PeerId) {
        for (slot, answer) in self.io.peers.take_probes(&peer) {
            let Some((lane, link)) = self.io.peers.main(&peer) else {
                return;
            };
            if let Some(member) = self.members.get(&slot) {
                // If the queue is full, a later round probes again.
                let _ = lane.send(member.probe(link, self.io.local(), answer));
            }
        }
        self.io.peers.close_unused(&peer);
    }

    /// Checks a peer's probe against the keys of this node's groups.
    pub(crate) fn on_probe(&mut self, peer: PeerId, probe: &Probe) {
        if !self.io.peers.may_probe(&peer, self.io.now) {
            return;
        }
        let Some(link) = self.io.peers.incoming(&peer) else {
            return;
        };
        let info = self.io.discovery.entry(&peer);
        let machine = info
            .as_ref()
            .and_then(|info| info.stream_name(&probe.config_digests.machine));
        let holders: Vec<Slot> = self
            .members
            .iter()
            .filter(|(_, member)| {
                let key = member.config.key();
                key.validate_proof(link, probe.proof, *PROBE_GROUP_ID)
                    && info
                        .as_ref()
                        .map_or(member.shared.grants().is_none(), |info| member.heeds(info))
            })
            .map(|(slot, _)| *slot)
            .collect();
        for slot in holders {
            if let Some(member) = self.members.get_mut(&slot) {
                member.on_mismatch(
                    peer,
                    &probe.config_digests,
                    machine,
                    self.io.discovery.links().probes(),
                );
            }
            if !probe.answer {
                self.io.peers.answer_probe(peer, slot);
            }
        }
        self.send_probes(peer);
    }
}
