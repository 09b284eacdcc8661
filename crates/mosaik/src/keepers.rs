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

#[doc(hidden)]
pub use mosaik_server::verify_backup;
pub use mosaik_server::{
    Cluster, ClusterId, Erasure, Error, FeatureLevel, Grant, Grants, Limit, Listing, Object,
    ObjectState, Plan, PlanState, PlannedServer, PlannedStep, Right, Role, RoleError, Selection,
    Server, ServerLevel, export_backup,
};
