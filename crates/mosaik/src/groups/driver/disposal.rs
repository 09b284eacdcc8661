//! Decides whether a group's stored data can be erased when this node stops using it.

use super::member::Member;

impl Member {
    /// Returns whether the group's stored data may be erased. `can_discard` must return `true`,
    /// and this node must always have been the only member. Any other member could come back
    /// and would then wait for this node's vote.
    pub(super) fn is_disposable(&self) -> bool {
        let Some(can_discard) = self.shared.can_discard.get() else {
            return false;
        };
        let status = self.core.status();
        let is_sole_founder = status.membership_index.0 <= 1 && status.membership.len() <= 1;
        is_sole_founder && can_discard(status.last_command.into())
    }
}
