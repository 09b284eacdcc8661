//! Marks a handshake with the node that it is meant for.
//!
//! iroh sends a handshake to every address that a peer has had. Containers take over each other's
//! addresses, and if another node answers first, the handshake fails. A node therefore ignores a
//! handshake whose list of protocols names another addressee.

use {crate::util::PeerId, mosaik_primitives::Digest};

const PREFIX: &[u8] = b"/mosaik/to/";
const SALT_BYTES: usize = 8;

/// Returns the protocol name for `peer`. It is salted, because anyone on the path can read it.
pub(super) fn mark(peer: &PeerId) -> Vec<u8> {
    salted(&Digest::random().as_bytes()[..SALT_BYTES], peer)
}

pub(super) fn names_another(protocol: &[u8], local: &PeerId) -> bool {
    let salt = protocol
        .strip_prefix(PREFIX)
        .and_then(|rest| rest.get(..SALT_BYTES));
    salt.is_some_and(|salt| salted(salt, local) != protocol)
}

fn salted(salt: &[u8], peer: &PeerId) -> Vec<u8> {
    let hash = Digest::hash(&[salt, peer.as_bytes()].concat());
    [PREFIX, salt, &hash.as_bytes()[..2]].concat()
}
