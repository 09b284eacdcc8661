//! The facade's own decoders, for fuzz targets; built with `--cfg fuzzing` only.
//!
//! Each accepts arbitrary bytes, must not panic, and returns whether they decoded.

use {
    crate::{
        discovery::fuzzing as discovery,
        functions::fuzzing as functions,
        groups::fuzzing as groups,
        peer::SignedPeerEntry,
        streams::fuzzing as streams,
        transport::links::header::{Answer, Header},
    },
    bytes::Bytes,
    mosaik_primitives::{Limits, codec::decode_bounded},
};

/// The header that opens a sub-stream.
pub fn header(bytes: &[u8]) -> bool {
    Header::decode(&Bytes::copy_from_slice(bytes)).is_ok()
}

/// The answer to a sub-stream's header.
pub fn answer(bytes: &[u8]) -> bool {
    Answer::decode(&Bytes::copy_from_slice(bytes)).is_some()
}

/// A discovery entry with its signature.
pub fn signed_entry(bytes: &[u8]) -> bool {
    decode_bounded::<SignedPeerEntry>(bytes, Limits::DEFAULT.entry_bytes).is_ok()
}

/// The handshake of a discovery sub-stream.
pub fn discovery_greeting(bytes: &[u8]) -> bool {
    discovery::greeting(bytes)
}

/// A probe or its answer.
pub fn discovery_datagram(bytes: &[u8]) -> bool {
    discovery::datagram(bytes)
}

/// A note in the rendezvous directory.
pub fn note(bytes: &[u8]) -> bool {
    discovery::note(bytes)
}

/// A record in the DHT.
pub fn record(bytes: &[u8]) -> bool {
    discovery::record(bytes)
}

/// The handshake of a subscription.
pub fn subscribe(bytes: &[u8]) -> bool {
    streams::subscribe(bytes)
}

/// The reply to a subscription.
pub fn subscribed(bytes: &[u8]) -> bool {
    streams::subscribed(bytes)
}

/// Decodes the frames of a subscription. The first byte selects the chunk size.
pub fn frames(bytes: &[u8]) -> bool {
    streams::frames(bytes)
}

/// The request header of a call.
pub fn ask(bytes: &[u8]) -> bool {
    functions::ask(bytes)
}

/// A handler's initial reply to a call.
pub fn call_reply(bytes: &[u8]) -> bool {
    functions::reply(bytes)
}

/// The header of a response frame.
pub fn call_frame(bytes: &[u8]) -> bool {
    functions::frame(bytes)
}

/// The handshake of a lane between group members.
pub fn lane_greeting(bytes: &[u8]) -> bool {
    groups::greeting(bytes)
}

/// Decodes the frames of a lane, including hellos. The first byte selects the chunk size.
pub fn lane(bytes: &[u8]) -> bool {
    groups::lane(bytes)
}

/// The messages of a log's replay, and the commands in them.
pub fn replay(bytes: &[u8]) -> bool {
    groups::replay(bytes)
}
