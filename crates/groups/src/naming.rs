//! The names that the layers below collections need: earlier groups with the same name, and the
//! tags and functions that their nodes publish.

use {mosaik_peers::util::GroupId, mosaik_primitives::Digest};

/// The functions through which handles without a replica reach collections.
pub const CALL: &str = "mosaik.clients.call";
pub const SCAN: &str = "mosaik.clients.scan";

/// Precedes a machine's name in the function through which its members serve it.
pub const MACHINE_PREFIX: &str = "mosaik.machines.";

/// The function that every keeper serves.
pub const KEEPERS: &str = "mosaik.keepers";
/// The function through which all topics are used.
pub const TOPICS: &str = "mosaik.clients.topics";
/// The function that takes several requests to topics at once.
pub const BUNDLES: &str = "mosaik.clients.topics.bundles";
/// The function through which servers ask each other about their disks and files.
pub const DISKS: &str = "mosaik.servers.disks";
/// The function through which servers ask each other about their clusters.
pub const CLUSTER: &str = "mosaik.servers.cluster";
/// The function through which servers ask each other for the reports from which they plan repairs.
pub const SURVEY: &str = "mosaik.servers.survey";
/// The function through which servers ask each other about their copies of placed groups.
pub const HOLDINGS: &str = "mosaik.servers.holdings";
/// The functions through which a server has an object's holders serve an administrator.
pub const ERRANDS: &str = "mosaik.servers.errands";
pub const RELAYED_EXPORT: &str = "mosaik.servers.errands.export";
/// The function through which servers offer each other the leadership of groups.
pub const LEADERS: &str = "mosaik.servers.leaders";
/// The function through which a server gathers the backup of a spread cluster.
pub const BACKUPS: &str = "mosaik.servers.backups";
/// The functions through which objects are listed, dropped, imported and exported.
pub const ADMIN: &str = "mosaik.servers.admin";
pub const EXPORT: &str = "mosaik.servers.export";
/// The file in a data directory that says which generation of each group the store has.
pub const GENERATIONS_FILE: &str = "generations";
pub use mosaik_state::cluster::registry::TOPIC_PREFIX;

#[derive(Clone, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Naming {
    /// A digest of a collection's name and kind, without its types or settings.
    pub key: Option<Digest>,
    /// Whether the group is a lock that this node would vote in, but may not found across machines.
    pub lacks_founder: bool,
    /// Whether the group is the registry, and the operator has asked for a new cluster.
    pub is_new_cluster: bool,
    /// The `key`, if the node's data directory records it.
    pub name: Option<Digest>,
    /// The collection's key in the servers' registry, unless the collection is exempt from servers.
    pub on_servers: Option<Digest>,
    /// Guesses earlier descriptions from the current one, for data that was stored without its
    /// name.
    pub earlier_kinds: Option<fn(&str) -> Vec<String>>,
    /// The descriptions that the collection has for compatible versions of its value type.
    pub alternatives: Vec<String>,
    /// Whether a server or a migration has opened the group. Both expect other groups of the same
    /// name.
    pub is_internal: bool,
    /// Whether the group stays out of the node's discovery entry, because its members are those of
    /// the keepers' registry.
    pub is_unlisted: bool,
    /// The fingerprint of the value type with which this node's program writes, or 0 for none.
    /// Members announce it to each other, so that none stores a value that another cannot read.
    pub value_type: u32,
    /// The groups that the program is to migrate from.
    pub predecessors: Vec<GroupId>,
}

/// Returns the tag that a node publishes while its replica of `group` is sealed, awaits a
/// migration, or is superseded by another group of the same name.
pub fn closed_tag(group: &GroupId) -> Digest {
    group.derive("closed")
}
