//! Hosts the `collections` and `topics` of clients, and answers an administrator's requests (`admin`).
//!
//! This crate is a part of `mosaik`, which programs depend on instead. `mosaik` re-exports the public
//! items, and has the introduction to each module. The other items may change in any release.

#![cfg_attr(not(unix), allow(dead_code, reason = "only Unix has control sockets"))]

// For `warn!` and the other macros of `util::logging`.
#[macro_use]
extern crate mosaik_peers;

pub mod admin;
mod calls;
mod collections;
mod forwarding;
mod object;
mod registry;
mod server;
mod topics;

pub use {
    admin::{Cluster, Grants, Limit, export_backup},
    mosaik_node::cluster::{ClusterId, FeatureLevel, Role, RoleError, ServerLevel},
    mosaik_peers::util::inspection::plan::{Plan, PlanState, PlannedServer, PlannedStep},
    mosaik_state::cluster::grants::{Grant, Right},
    object::{Erasure, Error, Listing, Object, ObjectState, Selection},
    server::Server,
};
use {
    mosaik_node::control::{self, Refused, Verified},
    std::path::Path,
};

/// Implements `mosaik group verify`. Blocks, and fails once `wanted` returns `false`.
#[doc(hidden)]
pub fn verify_backup(backup: &Path, wanted: &dyn Fn() -> bool) -> Result<Verified, Refused> {
    control::verify(backup, |store| {
        topics::offline::missing_items(store, wanted)
    })
}
