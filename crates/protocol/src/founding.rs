//! The rule for founding: a node founds nothing that may exist (ADR 76).
//!
//! A driver looks for each of a subject's [bars](Subject::bars), and passes the first that it finds to the consensus core.
//! No bar keeps a member from joining a group that exists, or from opening stored data. What the running members
//! of a group tell each other is left to the core.

/// What a member would found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    /// A group, collection or machine without servers.
    Group,
    /// A lock without servers, on a node that has no data directory or has not stated how many voters found it.
    Lock,
    /// The servers' registry.
    Cluster,
    /// The servers' registry, on a node whose operator has asked for a new cluster.
    NewCluster,
    /// An object on servers, whose registry records one founding.
    Object,
    /// A group in a zone, whose register permits one founding.
    Guarded,
    /// A group that only the servers' registry knows of.
    Unlisted,
}

/// A reason not to found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bar {
    /// A member of the group refuses this node, or would misread its commands.
    Refused,
    /// This node's data directory, or a voter, has the name under another id.
    Namesake,
    /// A node of another release or key may hold the data.
    Incompatible,
    /// This machine knows that servers keep the name, or they refuse this node.
    KeptByServers,
    /// Another data directory on this machine holds the name, or a cluster of the network.
    StoredElsewhere,
    /// Other machines could found the lock too, and each would give it a holder. The member leaves founding to others.
    NoFounder,
    /// No majority of the seeds answers.
    SilentSeeds,
}

impl Subject {
    /// Returns what bars the founding of this subject, in the order in which users should hear of it.
    pub const fn bars(self) -> &'static [Bar] {
        use Bar::{
            Incompatible, KeptByServers, Namesake, NoFounder, Refused, SilentSeeds, StoredElsewhere,
        };
        match self {
            Self::Group => &[
                Refused,
                Namesake,
                Incompatible,
                KeptByServers,
                StoredElsewhere,
                SilentSeeds,
            ],
            Self::Lock => &[
                Refused,
                Namesake,
                Incompatible,
                KeptByServers,
                StoredElsewhere,
                NoFounder,
                SilentSeeds,
            ],
            Self::Cluster => &[Refused, Incompatible, StoredElsewhere, SilentSeeds],
            Self::NewCluster => &[Refused, Incompatible, SilentSeeds],
            Self::Object => &[Refused, Namesake, Incompatible, StoredElsewhere],
            Self::Guarded => &[Refused, Namesake, Incompatible],
            Self::Unlisted => &[Refused],
        }
    }
}

/// Returns whether too few of a node's seeds have answered. A node that is its own seed counts as an answer.
pub const fn are_seeds_silent(listed: usize, answered: usize) -> bool {
    listed > 0 && 2 * answered <= listed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_sides_of_a_partition_never_both_have_enough_seeds() {
        for listed in 1..10 {
            assert!(!are_seeds_silent(listed, listed));
            for near in 0..=listed {
                assert!(are_seeds_silent(listed, near) || are_seeds_silent(listed, listed - near));
            }
        }
        assert!(!are_seeds_silent(0, 0) && !are_seeds_silent(3, 2));
    }
}
