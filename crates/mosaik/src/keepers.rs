//! Roles, which separate the nodes that keep data from those that use it.
//!
//! Without a role, every writer of a group or collection votes. With roles, a fixed set of *keepers*
//! votes, and *clients* start and stop without affecting any quorum. A role is part of no id, so an
//! existing installation can adopt roles with all of its data.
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

pub use crate::{
    collections::server::Server,
    network::keepers::{Role, RoleError},
};
use {
    crate::{
        collections::server::keeper,
        network::{
            Network,
            control::{self, Refused, Verified},
        },
        topics,
    },
    core::convert::Infallible,
    std::path::Path,
};

impl Server {
    /// Keeps the collections and topics until the future is dropped. Fails if the node is no keeper, or already
    /// runs a server, and when the registry stops on this node. Restart the process then.
    #[mosaik_macros::precompiled]
    pub async fn run(self, network: &Network) -> Result<Infallible, RoleError> {
        let keeper = keeper(network)?;
        let topics = topics::keeper::run(network, keeper, &self.validators.0, self.max_collections);
        tokio::select! {
            biased;
            failed = self.clone().keep_collections(network) => failed,
            failed = topics => failed,
            never = keeper.log_readiness() => match never {},
        }
    }
}

/// Implements `mosaik group verify`. Blocks, and fails once `wanted` returns `false`.
#[doc(hidden)]
pub fn verify_backup(backup: &Path, wanted: &dyn Fn() -> bool) -> Result<Verified, Refused> {
    control::verify(backup, |store| {
        topics::keeper::stored::missing_items(store, wanted)
    })
}
