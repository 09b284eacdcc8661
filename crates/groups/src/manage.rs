//! Removes members from a group and recovers a stalled one, and waits for the result.

use {
    super::{
        driver::Action, handle::Group, machine::StateMachine, stall::Stall, status::GroupStatus,
    },
    core::time::Duration,
    mosaik_peers::util::PeerId,
    tokio::time::{Instant, sleep},
};

/// How often a pending change is checked, and requested again.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Extra time for which the status is polled beyond the consensus timeouts. A stall appears
/// in the status only after a few seconds, and this lets the error report it.
const STALL_REPORT_DELAY: Duration = Duration::from_secs(10);

/// Why removing a member, or leaving, deleting or recovering a collection failed.
///
/// Except for [`ManageError::Unknown`] and [`ManageError::Ended`], nothing has changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ManageError {
    /// The group has lost its majority.
    #[error("{0}")]
    Stalled(Box<Stall>),
    /// No leader answered in time.
    #[error("no leader of the group answered in time")]
    Offline,
    /// The change was requested but not confirmed in time. It may still happen.
    #[error("the change was not confirmed in time, and may still happen")]
    Unknown,
    /// The group has ended on this node, or the network is closed.
    #[error("the group has ended on this node")]
    Ended,
    /// This node has no valid ticket, or the handle's fencing token is outdated.
    #[error("this node is not allowed to change the group")]
    NotAllowed,
    /// The peer is not in the group.
    #[error("the peer is not a member of the group")]
    NotAMember,
    /// The member to be removed is this node or is connected to it, so it would join again.
    #[error("the member is still running: stop it first, or have it leave")]
    StillRunning,
    /// This node is the collection's last voter, so leaving would destroy the collection's content.
    #[error("this node is the collection's last voter: start another writer first, or delete it")]
    LastVoter,
    /// Too few of the other voters are connected to continue without this node.
    #[error("the other voters would have no majority: start or remove the missing ones first")]
    NeededVoter,
    /// A lock is held, or other nodes are members of a collection that cannot be emptied.
    #[error("the collection is in use")]
    InUse,
    /// The collection holds values of another type than the handle's.
    #[error("the collection holds values of another type")]
    OtherType,
    /// The group has a leader, so recovering would split it.
    #[error("the group has a leader and needs no recovery")]
    NotStalled,
    /// This node is not a voter, so it cannot recover the group and become its leader.
    #[error("only a writer that votes can recover the group: open one, and recover there")]
    CannotVote,
    /// The group is in a trust zone, where recovery takes an order from the zone's owner.
    #[error("only the zone's owner can recover the group, with `mosaik zone recover`")]
    OwnerOnly,
    /// The node is a keeper, which cannot leave a single group.
    #[error("a keeper votes in all groups: use `mosaik keeper replace` or `mosaik keeper retire`")]
    Keeper,
    /// This node lacks a grant or valid [credentials](mosaik_peers::credentials). The text has the reason
    /// and the remedy.
    #[error("{0}")]
    Denied(String),
}

impl ManageError {
    /// Returns whether the change was made, or `None` if that is unknown.
    ///
    /// After `Some(false)`, it is safe to try again.
    pub const fn has_run(&self) -> Option<bool> {
        match self {
            Self::Unknown | Self::Ended => None,
            Self::Stalled(..)
            | Self::Offline
            | Self::NotAllowed
            | Self::Denied(_)
            | Self::NotAMember
            | Self::StillRunning
            | Self::LastVoter
            | Self::NeededVoter
            | Self::InUse
            | Self::OtherType
            | Self::NotStalled
            | Self::CannotVote
            | Self::OwnerOnly
            | Self::Keeper => Some(false),
        }
    }
}

impl<M: StateMachine> Group<M> {
    /// Removes a member that is gone for good, so that it no longer counts towards majorities.
    /// Resolves once the removal is committed. Any member that may write can call this.
    ///
    /// The group needs a majority to do so; without one, see [`Group::recover`]. Removal is not a
    /// ban: a member that starts again rejoins. Gives up after about 20 s with the default timing.
    pub async fn remove_member(&self, peer: PeerId) -> Result<(), ManageError> {
        if peer == self.0.local {
            return Err(ManageError::StillRunning);
        }
        if self.0.shared.lists_keeper(&peer) {
            return Err(ManageError::Keeper);
        }
        let mut was_member = false;
        let mut timed_out = ManageError::Offline;
        let removed = self.poll_status(|status| {
            let is_member = status.members.iter().any(|member| member.peer == peer);
            let has_asked = timed_out == ManageError::Unknown;
            was_member |= is_member;
            if status.leader.is_none() {
                return obstacle(status).filter(|_| !has_asked).map(Err);
            }
            if !is_member {
                let is_certain = status.is_membership_committed && !status.members.is_empty();
                return is_certain.then(|| was_member.then_some(()).ok_or(ManageError::NotAMember));
            }
            // Request the removal only once the member is disconnected, since a running member
            // would rejoin. Until then keep polling, because it takes seconds to notice a crash.
            if !self.bonds().contains_peer(&peer) {
                self.send_action(Action::Remove(peer));
                timed_out = ManageError::Unknown;
            } else if !has_asked {
                timed_out = ManageError::StillRunning;
            }
            None
        });
        let removed = removed.await;
        removed.unwrap_or(Err(timed_out))
    }

    /// Polls the status until `decide` returns a result, or returns `None` on timeout. The timeout
    /// allows for finding the group, detecting a dead voter and electing a leader.
    async fn poll_status<T>(
        &self,
        mut decide: impl FnMut(&GroupStatus) -> Option<Result<T, ManageError>>,
    ) -> Option<Result<T, ManageError>> {
        let timing = self.config().consensus();
        let death = timing
            .heartbeat_interval
            .saturating_mul(timing.max_missed_heartbeats);
        let wait_limit = [death, timing.election_timeout, timing.bootstrap_delay]
            .into_iter()
            .fold(STALL_REPORT_DELAY, Duration::saturating_add);
        let started = Instant::now();
        while started.elapsed() < wait_limit {
            if self.0.shared.has_ended() {
                return Some(Err(ManageError::Ended));
            }
            if let Some(result) = decide(&self.status()) {
                return Some(result);
            }
            sleep(POLL_INTERVAL).await;
        }
        None
    }
}

#[doc(hidden)]
impl<M: StateMachine> Group<M> {
    /// Like [`Group::recover`], but only if the group is stalled, and waits for the result.
    pub async fn recover_stalled(&self) -> Result<(), ManageError> {
        if self.0.is_guarded {
            return Err(ManageError::OwnerOnly);
        }
        let stalled = self.poll_status(|status| match obstacle(status) {
            Some(ManageError::Stalled(_)) => Some(Ok(())),
            Some(other) => Some(Err(other)),
            None => status.leader.map(|_| Err(ManageError::NotStalled)),
        });
        stalled.await.unwrap_or(Err(ManageError::Offline))?;
        if self.0.shared.is_non_voting_client(&self.0.local) {
            return Err(ManageError::CannotVote);
        }
        self.recover();
        let led = self.poll_status(|status| {
            (status.leader.is_some() && status.stall.is_none()).then_some(Ok(()))
        });
        led.await.unwrap_or(Err(ManageError::Unknown))
    }

    /// Waits until this member is online. Fails if it cannot come online.
    pub async fn await_online(&self) -> Result<(), ManageError> {
        let online = self.poll_status(|status| {
            let is_online = self.0.shared.is_online();
            obstacle(status).map(Err).or(is_online.then_some(Ok(())))
        });
        online.await.unwrap_or(Err(ManageError::Offline))
    }

    /// Waits until the stored state is loaded, then returns whether this node is a voter.
    pub async fn is_voter(&self) -> Result<bool, ManageError> {
        let votes = self.poll_status(|status| {
            let votes = status.voters().any(|voter| voter.peer == self.0.local);
            (status.incarnation != 0).then_some(Ok(votes))
        });
        votes.await.unwrap_or(Err(ManageError::Offline))
    }
}

fn obstacle(status: &GroupStatus) -> Option<ManageError> {
    let refused = status.refused_by.map(|_| ManageError::NotAllowed);
    // A full disk is no reason to recover the group, and must not keep a member from leaving it.
    let stall = status
        .stall
        .clone()
        .filter(|stall| stall.needed_bytes.is_none());
    refused.or_else(|| stall.map(Box::new).map(ManageError::Stalled))
}
