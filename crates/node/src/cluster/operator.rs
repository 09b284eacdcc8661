//! The public types of a keeper's view of the registry.

use {
    mosaik_peers::util::inspection::{plan::Plan, report::Subject},
    mosaik_primitives::Digest,
    serde::{Deserialize, Serialize},
};

/// The registry, as one keeper sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeepersOverview {
    /// The keepers, and the running nodes that could be added.
    pub nodes: Vec<KeeperNode>,
    /// The groups that are recorded or open on this keeper, and those of known nodes without a
    /// role.
    pub groups: Vec<KeptGroup>,
    /// Why the registry is unavailable, in which case the lists may be outdated.
    pub problem: Option<String>,
    /// Whether the problem is that running keepers refuse this one, so that a recovery would fork
    /// the registry.
    pub is_refused: bool,
    /// The cluster's id, once the keeper has joined one.
    #[serde(default)]
    pub cluster: Option<String>,
    /// Whether the keeper refuses clients because a later epoch has served.
    #[serde(default)]
    pub is_superseded: bool,
    /// The registry's own group.
    #[serde(default)]
    pub registry: Option<Digest>,
    /// How the servers are repairing themselves, if this one has the role `server:N`.
    #[serde(default)]
    pub plan: Option<Plan>,
    /// The objects without a majority that only other servers hold.
    #[serde(default)]
    pub stalled_elsewhere: Vec<StalledObject>,
}

/// An object whose group has no leader, because most of its servers are missing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StalledObject {
    /// The object's id and name.
    pub object: Subject,
    /// The names of its servers that are running.
    pub survivors: Vec<String>,
}

/// A node that has the role of a keeper.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeeperNode {
    /// The node's id and name.
    pub node: Subject,
    /// Whether the registry lists the node as a keeper.
    pub is_listed: bool,
    /// Whether the node is connected.
    pub is_running: bool,
}

/// A group under keepers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeptGroup {
    /// The group's id, and its name if the group is open.
    pub group: Subject,
    /// The kind and types, or `None` if the group is not open on this keeper.
    pub kind: Option<String>,
    /// Whether the group has been founded or adopted.
    pub exists: bool,
    /// Whether the group has a leader.
    pub has_leader: bool,
    /// Whether exactly the keepers vote, and for a topic, have all of its items.
    pub is_settled: bool,
}
