//! Discovery's decoders, for `crate::fuzzing`.

use {
    super::io::wire::{Datagram, Greeting},
    bytes::Bytes,
};

pub fn greeting(bytes: &[u8]) -> bool {
    let bytes = Bytes::copy_from_slice(bytes);
    let Some(greeting) = Greeting::decode(&bytes) else {
        return false;
    };
    assert_eq!(greeting.encode(), bytes, "the round trip changed the bytes");
    true
}

pub fn datagram(bytes: &[u8]) -> bool {
    let Some(datagram) = Datagram::decode(bytes) else {
        return false;
    };
    assert_eq!(datagram.encode(), bytes, "the round trip changed the bytes");
    true
}

pub fn record(bytes: &[u8]) -> bool {
    super::bootstrap::dht::fuzz_record(bytes)
}

#[cfg(unix)]
pub fn note(bytes: &[u8]) -> bool {
    super::bootstrap::rendezvous::fuzz_note(bytes)
}

#[cfg(not(unix))]
pub fn note(_: &[u8]) -> bool {
    false
}
