//! Plays a node's [`Role`] in all of its groups (ADR 32).
//!
//! The keepers replicate the `registry`, and each `keeper` steers its groups by that state. A `client`
//! is no member of the registry, and reaches it through one function (`wire`, `requests`). Every node finds servers through its `locator`.
//! Under the role `server:N`, `planning` repairs the cluster from each server's `survey`.
//! The servers themselves are in the top-level folder `keepers`, because they build on collections and topics.

mod client;
mod cluster;
mod copies;
mod describing;
mod erasing;
mod grants;
mod keeper;
mod level;
mod locator;
mod noting;
mod objects;
pub(super) mod offsite;
mod operator;
pub(crate) mod orders;
mod plan;
mod planning;
mod problems;
mod readiness;
mod recoveries;
mod registry;
mod requests;
mod rivals;
mod role;
mod spreading;
mod survey;
mod wire;

use {
    super::inspect::Inspector,
    crate::groups::{Groups, Overview, patrol::Scope},
    core::time::Duration,
    std::sync::Arc,
};

pub(crate) use {
    client::Client,
    keeper::Keeper,
    locator::{Located, Locator},
    registry::stored_registry,
    requests::Host,
    wire::{Named, Obstacle},
};
pub use {
    cluster::ClusterId,
    level::{FeatureLevel, ServerLevel},
    operator::{KeeperNode, KeepersOverview, KeptGroup},
    role::{Role, RoleError},
};
pub(super) use {copies::Copies, role::Settings, wire::function};

#[cfg(any(test, fuzzing))]
pub(crate) use wire::fuzz;

/// How often groups are reviewed, and failed requests repeated.
const INTERVAL: Duration = Duration::from_millis(500);

/// Starts the tasks of the node's role, if it has one.
pub(super) fn start(
    settings: &Settings,
    node: &Arc<Inspector>,
    locator: &Arc<Locator>,
    stored: Copies,
) -> (Option<Arc<Keeper>>, Option<Arc<Client>>) {
    let Some(role) = settings.role else {
        return (None, None);
    };
    for advert in role.adverts() {
        node.discovery.add_ticket(advert);
    }
    if role == Role::Client {
        return (None, Some(client::start(node, locator, stored)));
    }
    (
        Some(Keeper::start(node, role, settings, locator, stored)),
        None,
    )
}

/// Returns the running groups that are under keepers.
fn kept(groups: &Groups) -> Vec<Overview> {
    kept_of(groups, &Scope::All)
}

fn kept_of(groups: &Groups, scope: &Scope) -> Vec<Overview> {
    let mut joined = groups.overview_of(scope);
    joined.retain(|group| group.shared.kept.is_some() && !*group.shared.ended.borrow());
    joined
}
