//! The sentinels in a topic's commands, rules, notes and refusals.

use {
    crate::topics::{Operation, Rules, Segment},
    mosaik_primitives::Digest,
    std::collections::BTreeSet,
};

/// Starts a note without an origin. It is a text of one byte that is not UTF-8.
pub(crate) const NO_ORIGIN: [u8; 2] = [1, 0xff];
/// Stands for the slowest group's name when delayed items fill a topic.
pub(crate) const DELAYED_ITEMS: &str = "";
/// Stands for the slowest group's name when a full topic has no group. No name ends with a space.
pub(crate) const NO_GROUP: &str = " ";
/// Starts a saved topic that has timed ids. Other states start with their version, which is never
/// encoded like this.
pub(crate) const TIMED_IDS: [u8; 10] = [0xff; 10];
/// Replaces the end of a validator's signature in a rule for workers.
const WORKER_MARK: &[u8; 8] = b"\0worker\0";

/// Returns whether delayed items fill a topic, given the name of the group that is said to block it.
pub fn is_delayed_items(slowest: &str) -> bool {
    slowest == DELAYED_ITEMS
}

/// Returns whether a full topic has no consumer group, given the name of the group that is said to block it.
pub fn is_no_group(slowest: &str) -> bool {
    slowest == NO_GROUP
}

/// Returns whether a `Buried` for this group accepts a loss. No group has an empty name, so no earlier log has one.
pub(crate) const fn is_loss(group: &str) -> bool {
    group.is_empty()
}

impl Operation {
    /// Removes these segments, of which no copy is left. Clients leave the list to the keeper. The outcome is
    /// `Published`, with the offsets that were given up.
    pub fn accept_loss(lost: impl IntoIterator<Item = Segment>) -> Self {
        Self::loss(
            lost.into_iter()
                .map(|segment| (segment.start.offset, segment.end.offset))
                .collect(),
        )
    }

    pub(crate) const fn loss(files: Vec<(u64, u64)>) -> Self {
        Self::Buried(String::new(), files)
    }

    pub fn is_accept_loss(&self) -> bool {
        matches!(self, Self::Buried(group, _) if is_loss(group))
    }
}

impl Rules {
    /// Marks a signature as a rule for workers.
    pub fn for_workers(signature: &Digest) -> Digest {
        let mut bytes = *signature.as_bytes();
        bytes[32 - WORKER_MARK.len()..].copy_from_slice(WORKER_MARK);
        Digest::from_bytes(bytes)
    }

    /// Returns the rules for readers and workers alike, and those for workers only.
    pub fn readers_and_workers(&self) -> (BTreeSet<Digest>, BTreeSet<Digest>) {
        self.readers
            .iter()
            .partition(|signature| !signature.as_bytes().ends_with(WORKER_MARK))
    }
}
