//! The functions' decoders, for `crate::fuzzing`.

use {
    super::{
        requirements::Variants,
        types::{Shapes, Types},
        wire::{Ask, FrameHeader, Reply},
    },
    bytes::Bytes,
    mosaik_primitives::Limits,
};

pub fn ask(bytes: &[u8]) -> bool {
    Ask::decode(&Bytes::copy_from_slice(bytes)).is_ok()
}

pub fn reply(bytes: &[u8]) -> bool {
    let own = Types::of::<(u8, String), Vec<u32>, ()>(Shapes::default());
    let is_inquiry_reply = Variants::decode(bytes).is_ok();
    Reply::decode(Bytes::copy_from_slice(bytes))
        .is_some_and(|reply| own.readings(&reply.described).is_ok())
        || is_inquiry_reply
}

pub fn frame(bytes: &[u8]) -> bool {
    FrameHeader::decode(bytes, Limits::DEFAULT.frame_bytes).is_ok()
}
