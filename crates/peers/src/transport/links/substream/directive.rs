//! Directives, which tell the receiver of a sub-stream where its next bytes are.
//!
//! A directive is one LEB128 varint: the kind in the lowest three bits, and a value above them.

use {
    bytes::{Bytes, BytesMut},
    mosaik_primitives::varint,
};

const KIND_BITS: u32 = 3;
/// Maximum length of an encoded directive, which leaves 60 bits for the value.
pub(super) const MAX_BYTES: usize = 9;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Directive {
    /// This many bytes follow the directive.
    Inline(u64),
    /// The next bytes are in the segment with this index among the sender's unidirectional streams.
    Segment(u64),
    /// The last segment is not full, and ends after this many bytes.
    Cut(u64),
    /// The sender listens on this TCP port. The receiver may connect.
    Offer(u16),
    /// The next bytes are on the socket that was offered last.
    Socket,
    /// The socket has ended. The inline bytes that follow repeat its bytes from this offset on.
    Resume(u64),
}

/// The peer sent something that no version of mosaik sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Malformed;

impl Directive {
    pub(super) fn encode(self) -> Bytes {
        let (kind, value) = match self {
            Self::Inline(len) => (0, len),
            Self::Segment(index) => (1, index),
            Self::Cut(len) => (2, len),
            Self::Offer(port) => (3, port.into()),
            Self::Socket => (4, 0),
            Self::Resume(offset) => (5, offset),
        };
        let mut bytes = BytesMut::with_capacity(MAX_BYTES);
        varint::put(&mut bytes, value << KIND_BITS | kind);
        bytes.freeze()
    }

    fn decode(number: u64) -> Result<Self, Malformed> {
        Ok(match (number % (1 << KIND_BITS), number >> KIND_BITS) {
            (0, len @ 1..) => Self::Inline(len),
            (1, index) => Self::Segment(index),
            (2, len) => Self::Cut(len),
            (3, port) => Self::Offer(port.try_into().map_err(|_| Malformed)?),
            (4, 0) => Self::Socket,
            (5, offset) => Self::Resume(offset),
            _ => return Err(Malformed),
        })
    }
}

/// Decodes directives byte by byte, because one may span packets.
#[derive(Debug, Default)]
pub(super) struct Decoder {
    number: u64,
    len: usize,
}

impl Decoder {
    /// Returns the directive that `byte` completes, if any.
    pub(super) fn push(&mut self, byte: u8) -> Result<Option<Directive>, Malformed> {
        if self.len == MAX_BYTES {
            return Err(Malformed);
        }
        self.number |= u64::from(byte & 0x7f) << (7 * self.len);
        self.len += 1;
        if byte & 0x80 != 0 {
            return Ok(None);
        }
        Directive::decode(core::mem::take(self).number).map(Some)
    }
}

/// Returns whether `bytes` consist of valid directives, of which the last may be incomplete.
#[cfg(fuzzing)]
pub fn decode_all(bytes: &[u8]) -> bool {
    let mut decoder = Decoder::default();
    bytes.iter().all(|byte| decoder.push(*byte).is_ok())
}

#[cfg(test)]
mod tests {
    use {super::*, proptest::prelude::*};

    #[test]
    fn bytes_are_pinned() {
        use Directive::*;
        let samples = [Inline(300), Segment(2), Cut(3), Offer(4), Socket, Resume(5)];
        let samples = samples.map(Directive::encode);
        crate::util::pinned::bytes("directives", samples);
    }

    proptest! {
        #[test]
        fn directives_round_trip(value in 1u64..1 << 60, shift in 0u32..60, port: u16) {
            let value = (value >> shift).max(1);
            let mut decoder = Decoder::default();
            for directive in [
                Directive::Inline(value),
                Directive::Segment(value),
                Directive::Cut(value),
                Directive::Offer(port),
                Directive::Socket,
                Directive::Resume(value),
            ] {
                let bytes = directive.encode();
                let (last, first) = bytes.split_last().unwrap();
                for byte in first {
                    prop_assert_eq!(decoder.push(*byte), Ok(None));
                }
                prop_assert_eq!(decoder.push(*last), Ok(Some(directive)));
            }
        }
    }
}
