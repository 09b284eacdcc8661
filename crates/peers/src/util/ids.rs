//! The identifiers that all layers share.

use mosaik_primitives::{Digest, UniqueId};

/// Identifies a network. Text is turned into an id by hashing (see [`Digest`]).
pub type NetworkId = Digest;

/// Identifies a node: its ed25519 public key.
pub type PeerId = iroh::EndpointId;

/// Identifies a stream.
pub type StreamId = Digest;

/// Identifies a function.
pub type FunctionId = UniqueId;

/// The id of a group, derived from its key and from everything that members must agree on.
pub type GroupId = Digest;

/// Returns the first `N` bytes of `digest`.
pub fn prefix<const N: usize>(digest: &Digest) -> [u8; N] {
    let bytes = digest.as_bytes().first_chunk();
    *bytes.expect("a digest has 32 bytes")
}

/// Returns a random number, for a seed or an id.
pub fn random_u64() -> u64 {
    u64::from_le_bytes(prefix(&Digest::random()))
}
