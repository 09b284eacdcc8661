//! [`Admission`]: derives a peer's rights in a group from its tickets.

use {
    crate::config::GroupConfig,
    core::time::Duration,
    iroh::endpoint::ApplicationClose,
    mosaik_peers::{
        peer::PeerInfo,
        tickets::{Denial, Expiration, Policy},
        transport::close::groups::NotAllowed,
        util::{NetworkId, inspection::Probes},
    },
    mosaik_primitives::Limits,
};

#[derive(Clone)]
pub(crate) struct Admission {
    members: Policy,
    writers: Policy,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Rights {
    /// When membership expires.
    until: Expiration,
    /// When write access expires. `None` for a read-only peer.
    writes: Option<Expiration>,
}

impl Admission {
    pub(crate) fn new(network: &NetworkId, config: &GroupConfig) -> Self {
        Self {
            members: Policy::new(network, "a group", |_| true, config.auth()),
            writers: Policy::of_writers(network, "a group's writers", config.writers()),
        }
    }

    /// Records for inspection which peers are denied membership.
    pub(crate) fn recording(mut self, probes: &Probes, config: &GroupConfig) -> Self {
        self.members = self.members.recording(probes, "group", config.subject());
        self
    }

    pub(crate) fn needs_tickets(&self) -> bool {
        self.members.needs_tickets() || self.writers.needs_tickets()
    }

    /// Returns a peer's rights or why it is denied. Returns `None` if the validators must run
    /// first, see [`Admission::validate`].
    pub(crate) fn of(&self, peer: &PeerInfo) -> Option<Result<Rights, Denial>> {
        let writes = self.writers.known(peer);
        let until = match self.members.known(peer)? {
            Ok(until) => until,
            Err(why) => return Some(Err(why)),
        };
        let writes = writes?.ok();
        Some(Ok(Rights { until, writes }))
    }

    /// Waits until the peer's tickets have been validated.
    pub(crate) async fn validate(&self, peer: &PeerInfo) {
        let (members, writers) = (self.members.admit(peer), self.writers.admit(peer));
        // Discard the results: the policies cache them, and `Admission::of` reads them from there.
        drop(tokio::join!(members, writers));
    }

    /// Like [`Admission::validate`], but also waits a few seconds for a challenge to be answered.
    pub(crate) async fn validate_after_challenge(&self, peer: &PeerInfo, limits: &Limits) {
        let members = self.members.admit_when_decided(peer, limits);
        drop(tokio::join!(members, self.writers.admit(peer)));
    }

    /// Returns how long until the tickets must be checked again.
    pub(crate) fn revalidate_after(&self, rights: &Rights) -> Option<Duration> {
        if !self.needs_tickets() {
            return None;
        }
        let writes = self
            .writers
            .recheck_after(rights.writes.unwrap_or(Expiration::Never));
        Some(self.members.recheck_after(rights.until).min(writes) + Duration::from_millis(1))
    }
}

impl Rights {
    pub(crate) const fn may_write(&self) -> bool {
        self.writes.is_some()
    }
}

/// Converts a denial to the close reason that the application sees.
pub(crate) fn not_allowed(why: &Denial) -> ApplicationClose {
    let mut reason = ApplicationClose::from(NotAllowed);
    reason.reason = format!("{NotAllowed}: {why}").into();
    reason
}
