//! Keeps timers from running out while a large message holds up a slow link.
//!
//! Heartbeats and answers wait behind such a message, also those of other groups. Its bytes show that
//! the peer is alive, so an election or a resend would only add to the load. No quorum depends on this.

use {
    crate::consensus::{
        core::{Core, Role},
        ids::PeerKey,
        mutants::mutant,
    },
    core::time::Duration,
    mosaik_primitives::time::Instant,
};

/// The most time that delays add to a wait. The bytes may be those of another group, beside a member
/// that has stopped.
const MAX_DELAY: Duration = Duration::from_secs(30);

/// The deadline of a proposal or a read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Deadline {
    pub(crate) at: Instant,
    latest: Instant,
}

impl Deadline {
    pub(crate) fn new(at: Instant) -> Self {
        Self {
            at,
            latest: at + MAX_DELAY,
        }
    }

    pub(crate) fn extend_to(&mut self, time: Instant) {
        self.at = time.clamp(self.at, self.latest);
    }
}

/// For how long a member's silence has been put down to its link.
#[derive(Debug, Default)]
pub(crate) struct Excuse {
    since: Instant,
    latest: Option<Instant>,
}

impl Excuse {
    /// Returns whether the member counts as heard `now`. It was last `heard` by a message or an excuse.
    fn covers(&mut self, heard: Instant, now: Instant) -> bool {
        if self.latest != Some(heard) {
            self.since = heard;
        }
        let is_covered = now.since(self.since) < MAX_DELAY;
        if is_covered {
            self.latest = Some(now);
        }
        is_covered
    }
}

impl Core {
    /// Returns whether a timer depends on messages from `peer`, so that [`Input::Delayed`](crate::consensus::Input::Delayed) matters.
    pub fn waits_for(&self, peer: &PeerKey) -> bool {
        match &self.role {
            Role::Leader(leader) => !leader.quiet,
            Role::Follower => {
                let leader = self.following.leader;
                !self.following.quiet && leader.is_some_and(|leader| leader.peer == *peer)
            }
            _ => false,
        }
    }

    pub(crate) fn on_delayed(&mut self, peer: PeerKey) {
        if !self.waits_for(&peer) || !self.links.contains(&peer) || mutant!("ignores-delays") {
            return;
        }
        let now = self.now;
        if let Role::Leader(leader) = &mut self.role {
            let mut peers = leader.peers.iter_mut();
            let Some((member, progress)) = peers.find(|(member, _)| member.peer == peer) else {
                return;
            };
            if !progress.excuse.covers(progress.heard, now) {
                return;
            }
            progress.heard = now;
            if !self.log.membership().is_voter(member) {
                return;
            }
        } else if self.following.excuse.covers(self.following.heard, now) {
            self.heard_leader();
        } else {
            return;
        }
        self.proposals.delay(now, self.config.forward_timeout);
        self.reads.delay_to(now + self.config.query_timeout);
    }
}
