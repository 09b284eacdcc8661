//! Selects the entries that a catalog comparison covers.
//!
//! In a large network each node has a different partial view. Two nodes therefore compare only the
//! entries with a topic that both share, and the *landmarks*: the few peers with the lowest hashed
//! keys. Every node keeps the landmarks and estimates the network's size from their density, so the
//! estimate rests on signed entries.

use {
    super::types::{NodeKey, Topic},
    mosaik_primitives::Digest,
};

/// Returns how many peers every node keeps as a sample for estimating the network's size. All nodes
/// must use the same number. With 64 such peers, the estimate's error is about 12%.
pub(super) fn landmarks(crowd_above: usize) -> usize {
    (crowd_above / 16).clamp(8, 64)
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    All,
    Shared {
        /// The topics to compare, in ascending order.
        topics: Box<[Topic]>,
        /// Peers whose key hash is at most this value are included whatever their topics.
        landmarks: u64,
    },
}

impl Scope {
    /// Returns whether the scope includes a peer with the key hash `position` and the topics `of`.
    pub(super) fn holds(&self, position: u64, of: &[Topic]) -> bool {
        match self {
            Self::All => true,
            Self::Shared { topics, landmarks } => position <= *landmarks || share(topics, of),
        }
    }
}

/// Hashes a peer's key. Every node keeps the peers with the lowest hashes, called landmarks.
pub(super) fn landmark_position(peer: &NodeKey) -> u64 {
    let hash = Digest::from_parts(&[b"mosaik/catalog/landmark/1".as_slice(), &peer.0]);
    let bytes = hash.as_bytes().first_chunk();
    u64::from_le_bytes(*bytes.expect("a digest has 32 bytes"))
}

/// Returns whether two sorted lists have a topic in common.
pub(super) fn share(one: &[Topic], other: &[Topic]) -> bool {
    let (few, many) = if one.len() < other.len() {
        (one, other)
    } else {
        (other, one)
    };
    few.iter().any(|topic| many.binary_search(topic).is_ok())
}

/// Returns the sorted intersection of two sorted lists.
pub(super) fn common(one: &[Topic], other: &[Topic]) -> Vec<Topic> {
    let both = one
        .iter()
        .filter(|topic| other.binary_search(topic).is_ok());
    both.copied().collect()
}
