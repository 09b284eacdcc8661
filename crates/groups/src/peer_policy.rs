//! [`PeerPolicy`]: with which peers a member under keepers bonds, and which of their commands it
//! accepts (ADR 49).

use {
    mosaik_state::cluster::{Level, Stamp},
    serde::{Deserialize, Serialize},
};

/// What a node with a role says about itself in a group's handshake.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Side {
    pub is_keeper: bool,
    /// `None` until the node knows its cluster. A client may know that without knowing the epoch.
    pub stamp: Option<Stamp>,
}

/// What a peer wants to do in a group, ordered by the rights that it needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Intent {
    Read,
    /// To hold a copy without knowing its generation.
    Copy,
    Migrate,
    Write,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "the rules are independent")]
pub struct PeerPolicy {
    pub side: Side,
    /// The highest intent that a non-keeper's commands may have without the server's approval.
    pub allowed: Intent,
    /// Whether peers that state no [`Side`] may bond.
    pub admits_any: bool,
    /// Whether logs from a separate bootstrap are refused. They may be of a dropped generation, or
    /// a seal would discard their content.
    pub refuses_merges: bool,
    /// Whether this member refuses commands and strong reads.
    pub is_suspended: bool,
    /// Whether other servers hold the group. A program's member then stays open, but has no bonds.
    pub is_dormant: bool,
    /// The feature level that other keepers need. An older one would skip that level's commands.
    pub keepers_level: Option<Level>,
    /// For the registry, the only cluster that this keeper joins.
    pub pinned: Option<u64>,
    /// Makes a member with credentials review its bonds when the grants have changed.
    pub grants: Option<mosaik_peers::credentials::Version>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Bond,
    Later,
    Never,
}

impl PeerPolicy {
    pub const fn of(side: Side) -> Self {
        Self {
            side,
            allowed: Intent::Write,
            admits_any: true,
            refuses_merges: false,
            is_suspended: false,
            is_dormant: false,
            keepers_level: None,
            pinned: None,
            grants: None,
        }
    }

    /// Decides on a bond in the registry. Only a pinned cluster restricts these bonds, because a
    /// blank keeper learns its cluster through them, and two registries must meet to report a fork.
    pub(super) fn bond_verdict_in_registry(&self, theirs: Option<Side>) -> Verdict {
        match (self.pinned, theirs.and_then(|side| side.stamp)) {
            (Some(pinned), Some(theirs)) if theirs.cluster != pinned => Verdict::Never,
            (Some(_), None) if self.side.stamp.is_none() => Verdict::Later,
            _ => Verdict::Bond,
        }
    }

    /// Decides on a bond in any other group. A bond that already `exists` stays while only one side
    /// knows the cluster, or its new epoch.
    pub(super) fn bond_verdict(&self, theirs: Option<Side>, exists: bool) -> Verdict {
        let bond_if = |condition| {
            if condition {
                Verdict::Bond
            } else {
                Verdict::Later
            }
        };
        if self.is_dormant {
            return Verdict::Later;
        }
        let Some(theirs) = theirs else {
            return bond_if(!self.is_suspended && (self.admits_any || exists));
        };
        let are_keepers = self.side.is_keeper && theirs.is_keeper;
        match (self.side.stamp, theirs.stamp) {
            (Some(ours), Some(theirs))
                if (ours.cluster, ours.generation) != (theirs.cluster, theirs.generation) =>
            {
                Verdict::Never
            }
            _ if self.is_suspended && !are_keepers => Verdict::Later,
            (Some(ours), Some(theirs)) => {
                let epochs = [ours.epoch.id, theirs.epoch.id];
                bond_if(
                    epochs[0] == epochs[1] || epochs.contains(&0) || exists && self.side.is_keeper,
                )
            }
            (ours, theirs) => bond_if(ours == theirs || exists),
        }
    }
}
