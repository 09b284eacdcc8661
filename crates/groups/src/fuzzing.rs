//! The groups' decoders, for `crate::fuzzing`.

use {
    super::{
        LogReplaySyncMessage,
        lanes::{Greeting, reparse},
    },
    mosaik_primitives::codec::{Versioned, deserialize, try_serialize},
};

/// Decodes the handshake of a lane.
pub fn greeting(bytes: &[u8]) -> bool {
    Greeting::from_versioned(bytes, 64).is_ok()
}

/// Parses `bytes[1..]` as a stream of frames, fed to the parser in chunks of `bytes[0] + 1` bytes.
pub fn lane(bytes: &[u8]) -> bool {
    let Some((size, rest)) = bytes.split_first() else {
        return false;
    };
    reparse(rest, usize::from(*size) + 1)
}

/// Decodes a log replay message and checks that it round-trips.
pub fn replay(bytes: &[u8]) -> bool {
    type Message = LogReplaySyncMessage<(u32, String)>;
    let Ok(message) = deserialize::<Message>(bytes) else {
        return false;
    };
    let encoded = try_serialize(&message).expect("a decoded message encodes");
    let again = deserialize::<Message>(&encoded).expect("an encoded message decodes");
    let once_more = try_serialize(&again).expect("a decoded message encodes");
    assert_eq!(encoded, once_more, "the round trip changed the message");
    true
}
