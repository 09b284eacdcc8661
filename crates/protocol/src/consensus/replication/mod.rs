//! Log replication: the leader and follower roles, persistence, snapshots and applying entries.

pub(super) mod apply;
pub(super) mod delays;
pub(super) mod fetches;
mod follower;
pub(super) mod leader;
pub(super) mod log;
pub(super) mod progress;
mod replicate;
mod snapshots;
pub(super) mod storing;
