//! Plays a node's [`Role`] in all of its groups (ADR 32).
//!
//! The keepers replicate the `registry`, and each `keeper` steers its groups by that state. A `client`
//! is no member of the registry, and reaches it through one function (`wire`, `requests`).

mod client;
mod keeper;
mod operator;
mod problems;
mod readiness;
mod registry;
mod requests;
mod role;
mod wire;

use {
    super::{Error, inspect::Inspector, store::Opened},
    crate::{
        groups::{Groups, Overview, has_history},
        util::GroupId,
    },
    core::time::Duration,
    mosaik_storage::{LogStore, StoreError},
    std::{io, sync::Arc},
};

pub(crate) use {
    client::Client, keeper::Keeper, registry::stored_registry, requests::Host, wire::Obstacle,
};
pub use {
    operator::{KeeperNode, KeepersOverview, KeptGroup},
    role::{Role, RoleError},
};
pub(super) use {role::Settings, wire::function};

/// How often groups are reviewed, and failed requests repeated.
const INTERVAL: Duration = Duration::from_millis(500);

/// Returns the groups whose history a node with a role has on disk, opened or not. The registry must
/// know them, or keepers could found them again.
pub(super) async fn stored_groups(
    settings: &Settings,
    disk: Option<&Opened>,
) -> Result<Vec<GroupId>, Error> {
    let Some(mut store) = settings.role.and(disk).map(|disk| disk.store.clone()) else {
        return Ok(Vec::new());
    };
    let read = crate::util::spawn_blocking(move || {
        let mut stored = Vec::new();
        for group in store.groups()? {
            if has_history(&mut store, group)? {
                stored.push(group);
            }
        }
        Ok::<_, StoreError>(stored)
    });
    let read = read.await.map_err(|error| Error::DataDir(error.into()))?;
    read.map_err(|error| Error::DataDir(io::Error::other(error)))
}

/// Starts the tasks of the node's role, if it has one.
pub(super) fn start(
    settings: &Settings,
    node: &Arc<Inspector>,
    stored: Vec<GroupId>,
) -> (Option<Arc<Keeper>>, Option<Arc<Client>>) {
    let Some(role) = settings.role else {
        return (None, None);
    };
    node.discovery.add_ticket(role.advert());
    if role == Role::Client {
        return (None, Some(client::start(node, &settings.rules(), stored)));
    }
    (
        Some(Keeper::start(node, role, &settings.rules(), stored)),
        None,
    )
}

/// Returns the running groups that are under keepers.
fn kept(groups: &Groups) -> Vec<Overview> {
    let mut joined = groups.overview();
    joined.retain(|group| group.shared.kept.is_some() && !*group.shared.ended.borrow());
    joined
}
