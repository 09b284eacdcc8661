//! Enforces a group's [`PeerPolicy`](crate::peer_policy::PeerPolicy) on bonds and messages.

use {
    crate::{
        driver::{io::Io, member::Member},
        peer_policy::{Intent, Side, Verdict},
    },
    mosaik_peers::{peer::PeerEntry, transport::close::groups::GroupNotFound, util::PeerId},
    mosaik_protocol::consensus::{Body, Message, PeerKey},
};

/// The total size of the commands that a group holds back. Further ones are dropped, and their
/// senders repeat them.
const MAX_HELD_BYTES: usize = 256 << 10;

#[derive(Default)]
pub(super) struct Screening {
    /// Whether the peer has shown that its log, if any, is not from another founding.
    has_passed: bool,
    held: Vec<(Intent, Message, usize)>,
}

impl Member {
    pub(crate) fn is_suspended(&self) -> bool {
        self.shared
            .peer_policy()
            .is_some_and(|peer_policy| peer_policy.is_suspended)
    }

    /// Returns whether to believe a peer that advertises the group, or has its key.
    pub(super) fn heeds(&self, peer: &PeerEntry) -> bool {
        self.shared.grants().is_none_or(|grants| grants.heeds(peer))
    }

    fn verdict(&self, theirs: Option<Side>, exists: bool) -> Verdict {
        match self.shared.peer_policy() {
            None if self.shared.kept.is_some() => Verdict::Later,
            None => Verdict::Bond,
            Some(peer_policy) if self.config.is_registry() => {
                peer_policy.bond_verdict_in_registry(theirs)
            }
            Some(peer_policy) => peer_policy.bond_verdict(theirs, exists),
        }
    }

    pub(super) fn validate_side(&self, peer: &PeerEntry, theirs: Option<Side>) -> Verdict {
        if let Some(refusal @ (Verdict::Later | Verdict::Never)) = self
            .shared
            .grants()
            .map(|grants| grants.bond_verdict(peer, theirs))
        {
            return refusal;
        }
        if let Some(kept) = self.shared.kept.as_ref().filter(|_| theirs.is_none()) {
            kept.request(*peer.id(), Intent::Copy);
        }
        self.verdict(theirs, false)
    }

    pub(crate) fn review_peer_policy(&mut self, io: &mut Io) {
        self.review_dormancy(io);
        if self.shared.grants().is_some() {
            self.publish_stall(io);
        }
        let bonds: Vec<_> = self
            .membership
            .bonds
            .iter()
            .map(|(key, bond)| (*key, bond.side, bond.up.is_some()))
            .collect();
        let allowed = self
            .shared
            .peer_policy()
            .map_or(Intent::Read, |peer_policy| peer_policy.allowed);
        for (key, side, is_up) in bonds {
            if !is_up {
                if !self.membership.is_dormant {
                    self.send_hello(key, io);
                }
            } else if self.verdict(side, true) == Verdict::Bond {
                if self.shared.grants().is_some() {
                    self.check_ticket(key, io);
                }
                self.release_held_commands(key, allowed, io);
            } else {
                self.close_bond(key, GroupNotFound::REASON.code, io);
            }
        }
    }

    /// Returns whether this member may send messages to the peer. A peer with the log of a dropped
    /// generation would begin to merge on receiving one.
    pub(super) fn is_screened(&self, key: &PeerKey) -> bool {
        !self
            .shared
            .peer_policy()
            .is_some_and(|peer_policy| peer_policy.refuses_merges)
            || self.membership.bonds.get(key).is_some_and(|bond| {
                bond.side.is_some_and(|side| side.is_keeper)
                    || bond.up.as_ref().is_some_and(|up| up.screening.has_passed)
            })
    }

    /// Returns the message, unless it is from a dropped generation, or has commands that must wait.
    pub(super) fn screen(
        &mut self,
        peer: PeerId,
        message: Message,
        bytes: usize,
        io: &mut Io,
    ) -> Option<Message> {
        // A peer that is admitted now stays admitted when the policy changes.
        if matches!(message.body, Body::Hello(_))
            && self.is_screened(&message.from.peer)
            && let Some(up) = self.membership.up_mut(&message.from.peer)
        {
            up.screening.has_passed = true;
        }
        let Some(peer_policy) = self
            .shared
            .peer_policy()
            .filter(|policy| policy.refuses_merges || policy.allowed < Intent::Write)
        else {
            return Some(message);
        };
        let key = message.from.peer;
        let ups = self
            .membership
            .bonds
            .values()
            .filter_map(|bond| bond.up.as_ref());
        let held_bytes: usize = ups
            .flat_map(|up| &up.screening.held)
            .map(|(.., bytes)| bytes)
            .sum();
        let bond = self.membership.bonds.get_mut(&key)?;
        let states_role = bond.side.is_some_and(|side| side.is_keeper);
        if states_role && self.shared.kept.as_ref()?.lists(&peer) {
            return Some(message);
        }
        let refuses_merges = peer_policy.refuses_merges && !states_role;
        let screening = &mut bond.up.as_mut()?.screening;
        if refuses_merges && let Body::Hello(hello) = &message.body {
            let root = Some(hello.profile.ancestry.root)
                .filter(|root| !root.is_none())
                .unwrap_or(message.lineage);
            screening.has_passed = root.is_none() || root == self.core.origin();
            if !screening.has_passed {
                bond.evidence.is_rejected = true;
                self.close_bond(key, GroupNotFound::REASON.code, io);
                return None;
            }
        }
        if refuses_merges && !screening.has_passed {
            return None;
        }
        let (Body::Forward(forward), Some(carrier)) = (&message.body, self.machine.carrier())
        else {
            return Some(message);
        };
        let intent = if forward
            .commands
            .iter()
            .all(|command| carrier.is_transition(command))
        {
            Intent::Migrate
        } else {
            Intent::Write
        };
        if intent <= peer_policy.allowed {
            return Some(message);
        }
        if held_bytes < MAX_HELD_BYTES {
            screening.held.push((intent, message, bytes));
        }
        self.shared.kept.as_ref()?.request(peer, intent);
        None
    }

    /// Passes the held commands that are `allowed` to the core, and discards the others.
    pub(crate) fn release_held_commands(&mut self, key: PeerKey, allowed: Intent, io: &mut Io) {
        let up = self.membership.up_mut(&key);
        for (intent, message, bytes) in
            up.map_or_default(|up| core::mem::take(&mut up.screening.held))
        {
            if intent <= allowed {
                self.receive_paced(message, bytes, io);
            }
        }
    }
}
