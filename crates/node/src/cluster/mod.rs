//! Plays a node's [`Role`] in all of its groups (ADR 32).
//!
//! The `client` finds servers and sends them requests. The `keeper` replicates the `registry`, and
//! steers the node's groups by its state. `wire` has the messages between the two, and
//! `positional` encodes those of all servers' protocols. `copies`
//! records which generation of each object this node stores. The rules are in `mosaik_state`.
//! Topics, collections and administration are answered in `mosaik-server`; see
//! `docs/internals/servers.md`.

#[doc(hidden)]
pub mod client;
mod copies;
mod keeper;
mod operator;
#[doc(hidden)]
pub mod positional;
#[doc(hidden)]
pub mod refusals;
mod registry;
mod role;
#[doc(hidden)]
mod wire;

use {
    super::subsystems::Subsystems,
    core::time::Duration,
    mosaik_groups::{Groups, Overview, sweep::Scope},
    std::sync::Arc,
};

pub use {
    client::{Located, Locator, Registrar},
    keeper::{CollectionHost, Keeper},
    refusals::Refusal,
    registry::stored_registry,
    wire::{Named, Order, Outcome},
};
pub(super) use {
    copies::Copies,
    keeper::{offsite, revocations},
    role::Settings,
    wire::function,
};
pub use {
    keeper::{ClusterId, FeatureLevel, ServerLevel},
    operator::{KeeperNode, KeepersOverview, KeptGroup, StalledObject},
    role::{Role, RoleError},
};

#[cfg(any(fuzzing, feature = "testing"))]
pub use wire::fuzz;

/// How often groups are reviewed, and failed requests repeated.
const INTERVAL: Duration = Duration::from_millis(500);

/// Starts the tasks of the node's role, if it has one.
pub(super) fn start(
    settings: &Settings,
    node: &Arc<Subsystems>,
    locator: &Arc<Locator>,
    stored: Copies,
) -> (Option<Arc<Keeper>>, Option<Arc<Registrar>>) {
    if matches!(settings.role, None | Some(Role::Client))
        && let Some(notes) = node.groups.notes()
    {
        notes.forget_lost_cluster();
    }
    let Some(role) = settings.role else {
        return (None, None);
    };
    node.discovery.add_ticket(role.advert());
    if role == Role::Client {
        if let Some(access) = node.discovery.access().cloned() {
            let locator = Arc::clone(locator);
            node.discovery.tasks().spawn(async move {
                client::follow_permits(&access, |questions| locator.verdicts(questions)).await;
            });
        }
        return (None, Some(client::start(node, locator, stored)));
    }
    (
        Some(Keeper::start(node, role, settings, locator, stored)),
        None,
    )
}

/// Returns the running groups whose votes belong to keepers.
fn kept(groups: &Groups) -> Vec<Overview> {
    kept_of(groups, &Scope::All)
}

fn kept_of(groups: &Groups, scope: &Scope) -> Vec<Overview> {
    let mut joined = groups.overview_of(scope);
    joined.retain(|group| group.shared.kept.is_some() && !group.shared.has_ended());
    joined
}
