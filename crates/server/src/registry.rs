//! Copies values out of a keeper's registry, so that callers do not hold its lock.

use {mosaik_node::cluster::Keeper, mosaik_peers::util::GroupId};

/// Returns the ids of all objects that have a description, in ascending order.
pub(super) fn described_ids(keeper: &Keeper) -> Vec<GroupId> {
    keeper.state.borrow().descriptions.keys().copied().collect()
}

/// Returns an object's encoded description.
pub(super) fn description_of(keeper: &Keeper, id: &GroupId) -> Option<Vec<u8>> {
    keeper.state.borrow().descriptions.get(id).cloned()
}
