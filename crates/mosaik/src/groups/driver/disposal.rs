//! Decides whether a group's stored data can be erased when this node stops using it.

use super::{holders::holds_state, io::Io, member::Member};

/// What happens to a group's state when this node has left the group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Disposal {
    Keep,
    /// This node's copy is erased.
    Erase,
    /// The only copy of a guarded group is erased on purpose, so it may be bootstrapped again.
    Release,
}

#[derive(Debug)]
pub(super) struct Leaving {
    /// Whether the member keeps its data and membership, to resume after a restart.
    pub(super) keeps_membership: bool,
    /// Whether the application left the group, as opposed to closing the network.
    pub(super) is_deliberate: bool,
    /// Whether the core has finished leaving, as opposed to running out of time or peers.
    pub(super) is_confirmed: bool,
}

impl Member {
    pub(super) fn disposal(&self, io: &Io) -> Disposal {
        let status = self.core.status();
        let leaving = self.leaving.as_ref();
        let keeps = leaving.is_none_or(|leaving| leaving.keeps_membership);
        let can_discard = self.shared.can_discard.get();
        let is_unused = || can_discard.is_some_and(|can| can(status.last_command.into()));
        let erase_if = |erases| {
            if erases {
                Disposal::Erase
            } else {
                Disposal::Keep
            }
        };
        if io.warden.is_none() {
            // This node must always have been the only member. Any other member could come back
            // and would then wait for this node's vote.
            let is_sole_founder = status.membership_index.0 <= 1 && status.membership.len() <= 1;
            return erase_if(!keeps || is_sole_founder && is_unused());
        }
        let Some(leaving) = leaving.filter(|leaving| leaving.is_deliberate) else {
            return erase_if(!keeps);
        };
        let is_last_voter = status.membership.voters() == [status.me];
        let is_alone = is_last_voter && status.membership.len() == 1;
        if is_alone && (!keeps || is_unused()) || self.core.has_unused_permit() {
            return Disposal::Release;
        }
        // The last member may erase a disposable group. A copy that was left behind would then wait
        // for voters that no longer exist.
        let is_spare = leaving.is_confirmed && !is_last_voter || !holds_state(&status);
        erase_if(!keeps || can_discard.is_some() && is_spare)
    }
}
