//! Keeps a member's data from reaching an evicted guest through a member that uses an older
//! manifest.
//!
//! On the zone's network, a member publishes a new manifest at once, and [`UpToDate`] gives its
//! peers a moment to adopt it. On the parent network, where senders read it, the member publishes
//! it only when it is [`enforced`].

use {
    super::trust::Trust,
    chrono::TimeDelta,
    core::time::Duration,
    mosaik_peers::{
        discovery::Discovery,
        peer::{PeerEntry, TicketClass},
        tickets::{Changes, Denial, Expiration, InvalidTicket, TicketValidator},
        util::blocking,
    },
    mosaik_primitives::UniqueId,
};

/// How long peers have to take a new manifest. Without this, every eviction would break all streams
/// and groups of the zone. It is part of the 5 s within which an eviction takes effect.
const FOLLOW_TIMEOUT: TimeDelta = TimeDelta::seconds(3);
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The validator of a zone's network. Admits the guests that satisfy the newest manifest and use
/// it.
pub(super) struct UpToDate(pub(super) Trust);

impl UpToDate {
    /// Returns the peer's deadline for adopting the new manifest.
    fn deadline_for(&self, peer: &PeerEntry) -> Option<Expiration> {
        let (previous, at) = self.0.current()?.replaced.lock().clone()?;
        let deadline = Expiration::At(at + FOLLOW_TIMEOUT);
        (!deadline.is_expired() && self.0.is_enforced_by(peer, &previous)?).then_some(deadline)
    }
}

impl TicketValidator for UpToDate {
    fn class(&self) -> TicketClass {
        self.0.class()
    }

    fn signature(&self) -> UniqueId {
        self.0.signature()
    }

    fn validate(&self, ticket: &[u8], peer: &PeerEntry) -> Result<Expiration, InvalidTicket> {
        self.judge(ticket, peer).map_err(|_| InvalidTicket)
    }

    fn judge(&self, ticket: &[u8], peer: &PeerEntry) -> Result<Expiration, Denial> {
        let until = self.0.judge(ticket, peer)?;
        if self.0.is_up_to_date(peer) == Some(true) {
            return Ok(until);
        }
        Ok(until.min(self.deadline_for(peer).ok_or(Denial::OUTDATED)?))
    }

    fn changes(&self) -> Option<Changes> {
        self.0.changes()
    }
}

/// Resolves when no evicted or outdated peer is connected on the `zone`'s network, or can connect.
pub(super) async fn enforced(trust: Trust, zone: Discovery) {
    while let Some(current) = trust.current() {
        let (checking, peers) = (trust.clone(), zone.admitted_peers());
        let have_followed = blocking(move || {
            peers
                .iter()
                .all(|peer| checking.is_up_to_date(peer) == Some(true))
                && peers.iter().all(|peer| checking.admits(peer).is_ok())
        });
        if !have_followed.await {
            tokio::time::sleep(CHECK_INTERVAL).await;
            continue;
        }
        if current.replaced.lock().take().is_none() {
            return;
        }
        // An outdated peer could have connected until now, so check once more.
        trust.revalidate();
    }
}
