//! Tracks whether other members refuse this node's tickets.
//!
//! A refused node must not bootstrap a second group, or acknowledge writes in one that it
//! bootstrapped earlier. Any peer can send a refusal, so a refusal counts only if the peer's own
//! hello has proven the key and its tickets pass our validators.

use {
    super::{io::Io, member::Member},
    crate::util::PeerId,
    mosaik_protocol::consensus::Input,
};

/// The results of handshakes with a peer on the current lanes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Evidence {
    /// We accepted the peer's latest hello.
    pub(super) is_proven: bool,
    /// The peer's latest reply was `NotAllowed`.
    pub(super) refuses_us: bool,
    /// We rejected the peer's proof or tickets.
    pub(super) is_rejected: bool,
    /// The nonce of the last hello whose tickets we refused, so that we send our proof only once.
    pub(super) answered: u64,
}

impl Member {
    /// Notifies the core and the application of whether this node is refused.
    pub(super) fn review_refusals(&mut self, io: &mut Io) {
        if !self.admission.needs_tickets() {
            return;
        }
        let refuser = self
            .bonds
            .values()
            .filter(|bond| bond.evidence.is_proven && bond.evidence.refuses_us)
            .map(|bond| bond.peer)
            .find(|peer| self.refusal_counts(peer, io));
        if self.is_refused != refuser.is_some() {
            self.is_refused = refuser.is_some();
            self.handle(Input::Refused(self.is_refused), io);
            if let Some(peer) = refuser {
                tracing::warn!(
                    group = ?self.config.group_id(), peer = %peer.fmt_short(),
                    "NotAllowed: a member of the group accepts none of this node's tickets; add a \
                     valid one with `Discovery::add_ticket`",
                );
            }
        }
        // Report the refusal only if no member admits this node: the refuser may have stale keys.
        let is_shut_out = self.bonds.values().all(|bond| bond.up.is_none());
        self.shared.set_refused(refuser.filter(|_| is_shut_out));
    }

    /// Returns whether to act on the peer's refusal. A refusal by an observer or read-only peer
    /// counts only until this node has joined or bootstrapped a group.
    fn refusal_counts(&self, peer: &PeerId, io: &Io) -> bool {
        let Some(info) = io.discovery.entry(peer) else {
            return false;
        };
        let may_write = match self.admission.of(&info) {
            Some(Ok(rights)) => rights.may_write(),
            Some(Err(_)) => return false,
            // The cached validation has expired, so use the last known rights.
            None => self.could_write(peer),
        };
        may_write && !info.observes(self.config.group_id()) || self.core.status().lineage.is_none()
    }
}
