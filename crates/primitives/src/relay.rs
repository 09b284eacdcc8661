//! Protocol definitions shared by nodes and relays.

use crate::Digest;

/// Derives the pass that identifies a node's network to a relay.
///
/// Anyone who knows the network id can compute the pass, but the pass does not reveal the id.
pub fn pass(network: &Digest) -> Digest {
    network.derive("mosaik relay pass")
}

/// The HTTP path to which a node posts a new ticket, as a bearer token with a [`TICKET_PROOF`]
/// header.
pub const TICKET_PATH: &str = "/ticket";
/// The HTTP header that carries the node's public key and its signature of the [`ticket`] digest,
/// both in hexadecimal.
pub const TICKET_PROOF: &str = "x-mosaik-proof";

/// Returns the digest that a node signs to prove that it is the one presenting `ticket`.
pub fn ticket(ticket: &str) -> Digest {
    Digest::from(ticket).derive("mosaik relay ticket")
}
