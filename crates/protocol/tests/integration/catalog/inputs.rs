//! Builds inputs that several tests send to a catalog.

use {
    super::world::{Keys, key},
    mosaik_primitives::{Digest, codec::Versioned},
    mosaik_protocol::catalog::{Authority, Gossip, Input, Message, NodeKey, Suspicion, Version},
};

pub(super) fn message_from(from: usize, message: &Message) -> Input {
    Input::Message {
        from: key(from),
        bytes: message.to_versioned().unwrap(),
    }
}

/// Builds the gossip message in which `reporter` says that it suspects `peer` to be dead.
pub(super) fn report(
    network: &Digest,
    peer: NodeKey,
    version: Version,
    incarnation: u64,
    reporter: NodeKey,
) -> Gossip {
    let text = Suspicion::statement(network, &peer, version, incarnation, &reporter);
    Gossip::Suspicion(Suspicion {
        peer,
        version,
        incarnation,
        reporter,
        signature: Keys(reporter).sign(&text),
    })
}
