//! Exposes this crate's private decoders to fuzz targets. Built only with `--cfg fuzzing`.
//!
//! Each accepts arbitrary bytes, must not panic, and returns whether they decoded.

use {
    crate::deployments::fuzzing as deployments,
    bytes::Bytes,
    mosaik_groups::fuzzing as groups,
    mosaik_messaging::{functions::fuzzing as functions, streams::fuzzing as streams},
    mosaik_peers::{
        discovery::fuzzing as discovery,
        peer::SignedPeerEntry,
        transport::links::{
            self,
            header::{Answer, Header},
        },
    },
    mosaik_primitives::{Limits, codec::decode_bounded},
};

/// Decodes the header that opens a sub-stream.
pub fn header(bytes: &[u8]) -> bool {
    Header::decode(&Bytes::copy_from_slice(bytes)).is_ok()
}

/// Decodes the reply to the header that opens a sub-stream.
pub fn answer(bytes: &[u8]) -> bool {
    Answer::decode(&Bytes::copy_from_slice(bytes)).is_some()
}

/// Decodes the directives that say where a sub-stream's bytes are.
pub fn directives(bytes: &[u8]) -> bool {
    links::decode_directives(bytes)
}

/// Decodes a discovery entry with its signature.
pub fn signed_entry(bytes: &[u8]) -> bool {
    decode_bounded::<SignedPeerEntry>(bytes, Limits::DEFAULT.entry_bytes).is_ok()
}

/// Decodes the handshake of a discovery sub-stream.
pub fn discovery_greeting(bytes: &[u8]) -> bool {
    discovery::greeting(bytes)
}

/// Decodes a liveness probe or its acknowledgement.
pub fn discovery_datagram(bytes: &[u8]) -> bool {
    discovery::datagram(bytes)
}

/// Decodes a file through which nodes on the same machine discover each other.
pub fn note(bytes: &[u8]) -> bool {
    discovery::note(bytes)
}

/// Decodes the record that a node publishes in the DHT.
pub fn record(bytes: &[u8]) -> bool {
    discovery::record(bytes)
}

/// Decodes a consumer's request to subscribe to a stream.
pub fn subscribe(bytes: &[u8]) -> bool {
    streams::subscribe(bytes)
}

/// Decodes a producer's reply to a subscription request.
pub fn subscribed(bytes: &[u8]) -> bool {
    streams::subscribed(bytes)
}

/// Decodes a subscription's frames. The first byte sets how the rest is split into reads.
pub fn frames(bytes: &[u8]) -> bool {
    streams::frames(bytes)
}

/// Decodes the request header of a function call.
pub fn ask(bytes: &[u8]) -> bool {
    functions::ask(bytes)
}

/// Decodes a handler's initial reply to a function call.
pub fn call_reply(bytes: &[u8]) -> bool {
    functions::reply(bytes)
}

/// Decodes the header of a frame in a function call's response.
pub fn call_frame(bytes: &[u8]) -> bool {
    functions::frame(bytes)
}

/// Decodes the handshake of a stream that carries group traffic between two nodes.
pub fn lane_greeting(bytes: &[u8]) -> bool {
    groups::greeting(bytes)
}

/// Decodes the frames of group traffic. The first byte sets how the rest is split into reads.
pub fn lane(bytes: &[u8]) -> bool {
    groups::lane(bytes)
}

/// Decodes the messages that replay a log to a lagging member, and the commands in them.
pub fn replay(bytes: &[u8]) -> bool {
    groups::replay(bytes)
}

/// Decodes a deployment's advert or a successor record.
pub fn advert(bytes: &[u8]) -> bool {
    deployments::advert(bytes)
}

/// Decodes a topic's requests, replies and records, and publishes a batch.
pub fn topic(bytes: &[u8]) -> bool {
    mosaik_topics::fuzzing::topic(bytes)
}

/// Decodes the messages of collections' clients, of keepers and of `Cluster`, and applies commands to a registry.
pub fn servers(bytes: &[u8]) -> bool {
    [
        mosaik_collections::wire::fuzz(bytes),
        mosaik_node::cluster::fuzz(bytes),
        mosaik_server::admin::fuzzing::wire(bytes),
    ]
    .contains(&true)
}

/// Decodes a machine's messages, and gives a replica a command, a query, an entry and a snapshot.
pub fn machine(bytes: &[u8]) -> bool {
    crate::machines::fuzzing::decode(bytes).contains(&true)
}

/// Reads an export after its first line, and imports its commands.
pub fn export(bytes: &[u8]) -> bool {
    mosaik_server::admin::fuzzing::export(bytes)
}

/// Credentials files, their tickets, and the notices of servers.
pub fn credentials(bytes: &[u8]) -> bool {
    mosaik_peers::credentials::fuzz(bytes)
}
