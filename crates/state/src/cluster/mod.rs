//! The rules by which servers own their data (ADR 49).
//!
//! `identity` says which servers are the same cluster, and `locator` chooses one of them. The
//! `registry` lists the objects and their `logs`, `names` decides which object has a name, and `shares`
//! divides a server among its clients. The `level` says which formats are in use. The `planner` replaces
//! servers, from their roles in the `roster`, and changes the `placement` of objects. `spreading` moves leaders.

pub mod grants;
mod identity;
mod level;
mod locator;
pub mod logs;
mod machine;
pub mod names;
pub mod namesakes;
pub mod placement;
pub mod planner;
mod recoveries;
pub mod registry;
mod revocations;
pub mod roster;
mod shard;
mod shares;
#[cfg(all(test, feature = "planted"))]
mod simulation;
pub mod spreading;

pub use {
    identity::{Distrust, Epoch, Generation, History, Identity, Relation, Stamp, Trust},
    level::Level,
    locator::{Input, Output, Rank, Search, Timing},
    machine::MachineDescription,
    registry::Fate,
    revocations::Revocations,
    shard::{MAX_SHARDS, Shard},
    shares::Shares,
};
