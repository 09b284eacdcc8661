//! Exposes this crate's private decoders to fuzz targets. Built only with `--cfg fuzzing`.
//!
//! Each accepts arbitrary bytes, must not panic, and returns whether they decoded.

use {
    bytes::Bytes,
    mosaik_peers::{
        peer::SignedPeerEntry,
        transport::links::header::{Answer, Header},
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
pub use mosaik_peers::transport::links::decode_directives as directives;

/// Decodes a discovery entry with its signature.
pub fn signed_entry(bytes: &[u8]) -> bool {
    decode_bounded::<SignedPeerEntry>(bytes, Limits::DEFAULT.entry_bytes).is_ok()
}

/// Decodes the handshake of a discovery sub-stream.
pub use mosaik_peers::discovery::fuzzing::greeting as discovery_greeting;

/// Decodes a liveness probe or its acknowledgement.
pub use mosaik_peers::discovery::fuzzing::datagram as discovery_datagram;

/// Decodes a file through which nodes on the same machine discover each other.
pub use mosaik_peers::discovery::fuzzing::note;

/// Decodes the record that a node publishes in the DHT.
pub use mosaik_peers::discovery::fuzzing::record;

/// Decodes a consumer's request to subscribe to a stream.
pub use mosaik_messaging::streams::fuzzing::subscribe;

/// Decodes a producer's reply to a subscription request.
pub use mosaik_messaging::streams::fuzzing::subscribed;

/// Decodes a subscription's frames. The first byte sets how the rest is split into reads.
pub use mosaik_messaging::streams::fuzzing::frames;

/// Decodes the request header of a function call.
pub use mosaik_messaging::functions::fuzzing::ask;

/// Decodes a handler's initial reply to a function call.
pub use mosaik_messaging::functions::fuzzing::reply as call_reply;

/// Decodes the header of a frame in a function call's response.
pub use mosaik_messaging::functions::fuzzing::frame as call_frame;

/// Decodes the handshake of a stream that carries group traffic between two nodes.
pub use mosaik_groups::fuzzing::greeting as lane_greeting;

/// Decodes the frames of group traffic. The first byte sets how the rest is split into reads.
pub use mosaik_groups::fuzzing::lane;

/// Decodes the messages that replay a log to a lagging member, and the commands in them.
pub use mosaik_groups::fuzzing::replay;

/// Decodes a deployment's advert or a successor record.
pub fn advert(bytes: &[u8]) -> bool {
    crate::deployments::fuzzing::advert(bytes)
}

/// Decodes a topic's requests, replies and records, and publishes a batch.
pub use mosaik_topics::fuzzing::topic;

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
pub use mosaik_server::admin::fuzzing::export;

/// Credentials files, their tickets, and the notices of servers.
pub use mosaik_peers::credentials::fuzz as credentials;
