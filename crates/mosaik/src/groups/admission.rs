//! [`Admission`]: what a peer's tickets let it do in a group.

use {
    super::config::GroupConfig,
    crate::{
        peer::PeerInfo,
        tickets::{Denial, Expiration, LOOK_AGAIN, Policy},
        transport::close::groups::NotAllowed,
        util::NetworkId,
    },
    core::time::Duration,
    iroh::endpoint::ApplicationClose,
};

/// Who may be a member, and who of them may write.
#[derive(Clone)]
pub(crate) struct Admission {
    members: Policy,
    writers: Policy,
}

/// What a peer may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Rights {
    /// Until when it is a member.
    until: Expiration,
    /// Until when it may write, if it may.
    writes: Option<Expiration>,
}

impl Admission {
    pub(crate) fn new(network: &NetworkId, config: &GroupConfig) -> Self {
        Self {
            members: Policy::new(network, "a group", |_| true, config.auth()),
            writers: Policy::of_writers(network, "a group's writers", config.writers()),
        }
    }

    /// Whether tickets decide about anything.
    pub(crate) fn needs_tickets(&self) -> bool {
        self.members.needs_tickets() || self.writers.needs_tickets()
    }

    /// What a peer may do, or why it may not even be a member. `None` if the program's code has to be
    /// asked first, which [`Admission::asked`] waits for.
    pub(crate) fn of(&self, peer: &PeerInfo) -> Option<Result<Rights, Denial>> {
        let writes = self.writers.known(peer);
        let until = match self.members.known(peer)? {
            Ok(until) => until,
            Err(why) => return Some(Err(why)),
        };
        let writes = writes?.ok();
        Some(Ok(Rights { until, writes }))
    }

    /// Resolves when it is known what a peer may do.
    pub(crate) async fn asked(&self, peer: &PeerInfo) {
        let (members, writers) = (self.members.admit(peer), self.writers.admit(peer));
        // What they say is known from now on.
        drop(tokio::join!(members, writers));
    }

    /// When a peer that has these rights has to be looked at again. Wall clocks are set, machines sleep, and
    /// tickets are revoked: never late.
    pub(crate) fn look_again(&self, rights: &Rights) -> Option<Duration> {
        if !self.needs_tickets() {
            return None;
        }
        let ends = [Some(rights.until), rights.writes].into_iter().flatten();
        let left = ends.filter_map(|end| Some(end.remaining()?.to_std().unwrap_or_default()));
        Some(left.fold(LOOK_AGAIN, Duration::min) + Duration::from_millis(1))
    }
}

impl Rights {
    pub(crate) const fn may_write(&self) -> bool {
        self.writes.is_some()
    }
}

/// What a program is told of a peer that has no right to be a member.
pub(crate) fn not_allowed(why: &Denial) -> ApplicationClose {
    let mut reason = ApplicationClose::from(NotAllowed);
    reason.reason = format!("{NotAllowed}: {why}").into();
    reason
}
