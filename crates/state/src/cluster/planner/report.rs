//! [`Report`]: what a server tells the others about itself.

use {
    mosaik_primitives::Digest,
    serde::{Deserialize, Serialize},
    std::collections::BTreeSet,
};

/// One server's state, for the planner. The counts leave out the placed groups, which have their own.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub struct Report {
    /// The list that all of the server's groups have, and to which the counts refer. Empty until
    /// the server has caught up with the registry.
    pub keepers: Vec<Digest>,
    /// The servers to which this one is connected, and itself.
    pub reaches: Vec<Digest>,
    /// The open groups that only a program can open.
    pub programs: BTreeSet<Digest>,
    /// Whether the server opens its clients' collections and topics.
    pub keeps_objects: bool,
    /// Why the server must not gain votes.
    pub objection: Option<String>,
    /// Whether a server of another epoch is in contact, or a later epoch has superseded this one.
    pub is_disputed: bool,
    /// Whether the server has started without data, and has not been ready yet.
    pub is_newcomer: bool,
    pub is_stopping: bool,
    /// Whether the disk hangs or has failed.
    pub is_broken: bool,
    pub is_full: bool,
    pub used_bytes: u64,
    pub free_bytes: Option<u64>,
    /// The number of groups of which the server has an up-to-date copy with all items, and the
    /// number of the others.
    pub copied: u32,
    pub behind: u32,
    /// The number of groups whose committed voters are not exactly `keepers`.
    pub moving: u32,
    /// The number of groups that may still need this server's vote, by its own logs.
    pub voting: u32,
    /// The number of groups that the server leads, and in which a voter does not answer or store.
    pub weak: u32,
    /// The number of groups whose latest recovery the server lacks.
    pub unrecovered: u32,
    /// The voters for which groups without a majority wait.
    pub awaited: BTreeSet<Digest>,
    /// The server's location, or nothing.
    pub location: String,
    pub tags: BTreeSet<Digest>,
    pub placed: Placed,
    /// From the registry's leader, what remains to be placed, and whether that has to wait.
    pub unplaced: Option<(String, bool)>,
}

/// A server's part in the groups that only some servers hold.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Placed {
    /// The number of groups that the server is to hold, and their size.
    pub groups: u32,
    pub bytes: u64,
    /// The number of those of which it has no up-to-date copy with all items.
    pub behind: u32,
    /// The number of those whose committed voters are not exactly their holders.
    pub moving: u32,
    /// The number of groups that could not lose a voter: the server votes without a complete copy, or
    /// leads without all the votes.
    pub weak: u32,
    /// The number of copies that the server keeps until their holders have confirmed theirs.
    pub surplus: u32,
}

impl Placed {
    /// Returns whether the server has no copy. Until it learns of a move, it counts that copy in `groups`.
    pub const fn is_empty(&self) -> bool {
        self.groups == 0 && self.surplus == 0
    }
}

impl Report {
    pub const fn is_complete(&self) -> bool {
        !self.keepers.is_empty() && self.behind == 0
    }
}
