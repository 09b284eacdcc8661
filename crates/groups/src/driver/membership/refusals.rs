//! Tracks whether other members refuse this node's tickets.
//!
//! A refused node must not bootstrap a second copy of the group, or acknowledge writes in a
//! copy that it bootstrapped earlier. Anyone can send a refusal, so a refusal counts only
//! if its sender has proven that it knows the group key and has tickets that this node
//! accepts.

use {
    crate::driver::{io::Io, member::Member},
    mosaik_peers::{discovery::TicketVersion, util::PeerId},
};

/// Records whether this node and a peer accepted each other's handshakes. Reset when a
/// stream between the two nodes breaks.
#[derive(Clone, Debug, Default)]
pub(crate) struct Evidence {
    /// Whether this node accepted the peer's latest hello message as proof of membership.
    pub(crate) is_proven: bool,
    /// This node's tickets when it began the latest handshake.
    pub(crate) offered: TicketVersion,
    /// The tickets that the peer refused, if its latest reply was `NotAllowed`.
    pub(crate) refuses_us: Option<TicketVersion>,
    /// Whether this node rejected the peer's tickets or its proof of knowing the group key.
    pub(crate) is_rejected: bool,
    /// The nonce of the peer's last hello that this node refused because of invalid tickets, or
    /// 0 if there is none. If a hello repeats this nonce, this node sends no hello in reply.
    pub(crate) refused_nonce: u64,
    /// Why this node and the peer would misread each other's commands.
    pub(crate) conflict: Option<String>,
}

impl Member {
    /// Checks whether a member refuses to admit this node, and tells consensus and the application.
    pub(crate) fn review_refusals(&mut self, io: &mut Io) {
        if self.membership.has_conflict {
            self.review_conflicts(io);
        }
        let needs_tickets = self.membership.admission.needs_tickets();
        // The registry is checked even without validators. The admission rule for keepers is not
        // part of any id, so the other keepers may have a rule that this node lacks.
        if !needs_tickets && !self.config.is_registry() {
            return;
        }
        let is_keeper = |peer| self.shared.lists_keeper(peer);
        let (refuser, tickets) = self
            .membership
            .bonds
            .values()
            .filter(|bond| bond.evidence.is_proven && (needs_tickets || is_keeper(&bond.peer)))
            .filter_map(|bond| Some((bond.peer, bond.evidence.refuses_us.clone()?)))
            .filter(|(peer, _)| self.refusal_counts(peer, io))
            .min_by_key(|(_, tickets)| tickets.is_outdated())
            .unzip();
        if self.membership.is_refused != refuser.is_some() {
            self.membership.is_refused = refuser.is_some();
            self.review_founding(io);
            if let Some(peer) = refuser {
                warn!(
                    group = ?self.config.group_id(), peer = %peer.fmt_short(),
                    "NotAllowed: a member of the group accepts none of this node's tickets; add a \
                     valid one with `Discovery::add_ticket`",
                );
            }
        }
        // Tell the application only if no member admits this node. A single member that refuses it
        // may just be validating tickets with outdated keys.
        let is_shut_out = self.membership.is_alone();
        // After a new ticket, calls wait for the members' next answer, unless this node could
        // commit them on its own in the meantime.
        let tickets = tickets.filter(|_| !self.could_continue_alone());
        self.shared
            .set_refused(refuser.filter(|_| is_shut_out), tickets);
    }

    /// Returns whether this node is the only voter, or could become it by removing a silent one.
    fn could_continue_alone(&self) -> bool {
        let status = self.core.status();
        status.membership.is_voter(&status.me) && status.membership.voters().len() <= 2
    }

    /// Returns whether to act on the peer's refusal. A refusal by an observer or read-only peer
    /// counts only until this node has joined or bootstrapped a group.
    fn refusal_counts(&self, peer: &PeerId, io: &Io) -> bool {
        let Some(info) = io.discovery.entry(peer) else {
            return false;
        };
        let may_write = match self.membership.admission.of(&info) {
            Some(Ok(rights)) => rights.may_write(),
            Some(Err(_)) => return false,
            // There is no current ticket check for the peer, so use its last known permission.
            None => self.could_write(peer),
        };
        may_write && !info.observes(self.config.group_id()) || self.core.status().lineage.is_none()
    }
}
