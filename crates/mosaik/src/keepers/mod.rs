//! Servers, and the roles that separate them from their clients. [`Cluster`] lists, drops, exports
//! and imports their objects.
//!
//! Without a role, every writer of a group or collection votes. With roles, a fixed set of
//! *keepers* votes, and *clients* start and stop without affecting any quorum. A role is part of no
//! id, so an existing installation can adopt roles with all of its data.
//!
//! ```
//! use mosaik::{Network, collections::Map, keepers::{Role, Server}};
//! # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let (name, directory) = (mosaik::Digest::random(), tempfile::tempdir()?);
//! # let builder = || Network::builder(name).with_preset(mosaik::network::Preset::Local);
//! let keeper = builder().with_role(Role::Keeper { of: 1 });
//! let keeper = keeper.with_data_dir(directory.path()).build().await?;
//! tokio::spawn(async move { Server::new().run(&keeper).await });
//!
//! let client = builder().with_role(Role::Client).build().await?;
//! let prices = Map::<String, u64>::writer(&client, "prices");
//! prices.when().online().await;
//! prices.insert("tea".to_owned(), 250).await?;
//! # Ok(()) }
//! ```

pub(crate) mod admin;
mod calls;
mod collections;
mod forwarding;
mod object;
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
