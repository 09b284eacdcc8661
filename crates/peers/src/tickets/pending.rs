//! Waits for a verdict that depends on an answer which the peer is still producing.

use {
    super::{Denial, Policy, policy::Verdict},
    crate::peer::PeerInfo,
    mosaik_primitives::Limits,
    tokio::time::{Instant, timeout_at},
};

impl Denial {
    /// The peer's answer is pending. A validator that returns this reports a
    /// [change](super::TicketValidator::changes) when the answer arrives.
    #[doc(hidden)]
    pub const PENDING: Self = Self::fixed(
        "unproven",
        "the peer's attestation of this connection is pending",
    );
}

impl Policy {
    /// Like [`Policy::admit`], but waits while the verdict is [`Denial::PENDING`], because a
    /// refusal would make the peer back off for longer than its answer takes.
    ///
    /// Waits for at most half of the time in which the peer expects a reply. Afterwards, check that
    /// the request's connection is still open: a validator closes connections that it rejects.
    pub async fn admit_when_decided(&self, peer: &PeerInfo, limits: &Limits) -> Verdict {
        let deadline = Instant::now() + limits.handshake_timeout / 2;
        let mut updates = self.updates();
        loop {
            let verdict = self.admit(peer).await;
            if verdict != Err(Denial::PENDING) || Instant::now() >= deadline {
                return verdict;
            }
            let Ok(Ok(())) = timeout_at(deadline, updates.changed()).await else {
                return verdict;
            };
        }
    }
}
