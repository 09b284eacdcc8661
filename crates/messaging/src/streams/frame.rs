//! The frames that a producer writes after accepting a subscription.
//!
//! ```text
//! item      varint(length + 1) │ length bytes
//! control   varint(0) │ kind u8 │ …
//!             1 missed   varint(count)    items of this subscription that the consumer missed;
//!                                     0 means an unknown number, possibly none
//!             2 end      varint(code)     no more items, for this reason (`transport::close`)
//! ```
//!
//! To disconnect a consumer, the producer resets the sub-stream instead; see [`Reset`].
//!
//! Varints are LEB128, at most five bytes. The length is bounded before anything is allocated.

use {
    bytes::{BufMut, Bytes, BytesMut},
    mosaik_primitives::varint,
};

/// Maximum size of an item's length prefix.
pub(super) const MAX_PREFIX: usize = 5;

const MISSED: u8 = 1;
const END: u8 = 2;

/// Reserves space for a length prefix. Append the encoded item, then call [`finish_item`].
pub(super) fn begin_item(buffer: &mut BytesMut) {
    buffer.clear();
    buffer.put_slice(&[0; MAX_PREFIX]);
}

/// Writes the length prefix that [`begin_item`] reserved, and returns the frame's start offset. The
/// item must be shorter than `u32::MAX` bytes.
pub(super) fn finish_item(buffer: &mut BytesMut) -> usize {
    let prefix = (buffer.len() - MAX_PREFIX) as u64 + 1;
    let start = MAX_PREFIX - varint::len(prefix);
    varint::encode(prefix, &mut buffer[start..]);
    start
}

pub(super) fn prefix_len(framed: &[u8]) -> usize {
    let continued = framed.iter().take_while(|byte| **byte & 0x80 != 0);
    1 + continued.count()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Control {
    /// The number of items that the consumer missed, or 0 if unknown.
    Missed(u32),
    /// The stream has ended, for the reason that this code identifies.
    End(u32),
}

impl Control {
    pub(super) fn encode(self) -> BytesMut {
        let mut buffer = BytesMut::with_capacity(2 + MAX_PREFIX);
        let (kind, value) = match self {
            Self::Missed(count) => (MISSED, count),
            Self::End(code) => (END, code),
        };
        buffer.put_u8(0);
        buffer.put_u8(kind);
        varint::put(&mut buffer, value.into());
        buffer
    }
}

/// The QUIC reset code with which a producer disconnects a consumer. A reset is used because,
/// unlike a frame, it reaches a consumer that has stopped reading.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Reset {
    /// The reason for disconnecting, as one of the codes defined in `transport::close`.
    pub(super) code: u32,
    /// The subscription's final item count, if the producer has closed.
    end: Option<u32>,
}

impl Reset {
    /// The final item count is sent modulo this value, so that it fits in the reset code. The
    /// consumer can still compute how many items it missed, because it is never more than a
    /// buffer behind, and no buffer holds this many items.
    const MODULUS: u64 = (1 << 30) - 1;

    /// Creates a reset. `end` is the subscription's final item count, including undelivered items.
    pub(super) fn new(code: u32, end: Option<u64>) -> Self {
        let end = end.map(|end| (end % Self::MODULUS) as u32);
        Self { code, end }
    }

    /// Packs a 62-bit QUIC error code: the reason in the low 32 bits, the final count above.
    pub(super) fn to_code(self) -> u64 {
        let end = self.end.map_or(0, |end| u64::from(end) + 1);
        end << 32 | u64::from(self.code)
    }

    pub(super) fn from_code(code: u64) -> Self {
        let end = (code >> 32).checked_sub(1);
        Self {
            code: code as u32,
            end: end.map(|end| (end % Self::MODULUS) as u32),
        }
    }

    /// Returns how many items a consumer missed, given the number `received`. Returns `None` if
    /// the producer is still open, in which case the producer reports the number on reconnect.
    pub(super) fn missed(self, received: u64) -> Option<u64> {
        let end = u64::from(self.end?);
        Some((end + Self::MODULUS - received % Self::MODULUS) % Self::MODULUS)
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Frame<'b> {
    Item(&'b [u8]),
    Control(Control),
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Parsed<'b> {
    /// A frame, and how many bytes it takes.
    Frame(Frame<'b>, usize),
    /// An incomplete frame of at least this many bytes.
    Incomplete(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum FrameError {
    #[error("item of {len} bytes exceeds the limit of {max}")]
    TooLarge { len: usize, max: usize },
    #[error("length is not a varint of 32 bits")]
    Varint,
    #[error("control frame {0} is unknown")]
    Control(u8),
}

/// A varint at the front of `bytes` and its length; `None` when it is incomplete.
fn varint(bytes: &[u8]) -> Result<Option<(u32, usize)>, FrameError> {
    match varint::decode(bytes) {
        Ok(decoded) => Ok(Some(decoded)),
        Err(varint::Error::Truncated) => Ok(None),
        Err(varint::Error::Overflow) => Err(FrameError::Varint),
    }
}

/// Parses the frame at the front of `bytes`; an item may have at most `max` bytes.
pub(super) fn parse(bytes: &[u8], max: usize) -> Result<Parsed<'_>, FrameError> {
    let Some((first, at)) = varint(bytes)? else {
        return Ok(Parsed::Incomplete(bytes.len() + 1));
    };
    if first == 0 {
        return parse_control(bytes, at);
    }
    let len = first as usize - 1;
    if len > max {
        return Err(FrameError::TooLarge { len, max });
    }
    match bytes.get(at..at + len) {
        Some(item) => Ok(Parsed::Frame(Frame::Item(item), at + len)),
        None => Ok(Parsed::Incomplete(at + len)),
    }
}

/// Splits `bytes` into their whole frames.
pub(super) fn split(mut bytes: Bytes) -> impl Iterator<Item = Bytes> {
    core::iter::from_fn(move || match parse(&bytes, usize::MAX) {
        Ok(Parsed::Frame(_, len)) => Some(bytes.split_to(len)),
        _ => None,
    })
}

fn parse_control(bytes: &[u8], at: usize) -> Result<Parsed<'_>, FrameError> {
    let Some(kind) = bytes.get(at).copied() else {
        return Ok(Parsed::Incomplete(at + 2));
    };
    let control = match kind {
        MISSED => Control::Missed,
        END => Control::End,
        _ => return Err(FrameError::Control(kind)),
    };
    let Some((value, len)) = varint(&bytes[at + 1..])? else {
        return Ok(Parsed::Incomplete(bytes.len() + 1));
    };
    Ok(Parsed::Frame(Frame::Control(control(value)), at + 1 + len))
}

#[cfg(test)]
mod tests {
    use {super::*, proptest::prelude::*};

    #[test]
    fn bytes_are_pinned() {
        let samples = [
            item(&[7; 200]),
            Control::Missed(300).encode().to_vec(),
            Control::End(10_413).encode().to_vec(),
            Reset::new(10_413, Some(9)).to_code().to_string().into(),
        ];
        mosaik_peers::util::pinned::bytes("stream frames", samples);
    }

    fn item(payload: &[u8]) -> Vec<u8> {
        let mut buffer = BytesMut::new();
        begin_item(&mut buffer);
        buffer.extend_from_slice(payload);
        let start = finish_item(&mut buffer);
        buffer[start..].to_vec()
    }

    #[test]
    fn items_of_every_length_class_round_trip() {
        for len in [0, 1, 126, 127, 128, 16_382, 16_383, 16_384, 300_000] {
            let payload = vec![7; len];
            let frame = item(&payload);
            assert_eq!(
                parse(&frame, len),
                Ok(Parsed::Frame(Frame::Item(&payload), frame.len())),
                "{len}"
            );
            assert_eq!(prefix_len(&frame), frame.len() - len, "{len}");
        }
    }

    #[test]
    fn an_item_over_the_limit_is_refused_from_its_length_alone() {
        let frame = item(&[0; 200]);
        assert_eq!(
            parse(&frame[..2], 199),
            Err(FrameError::TooLarge { len: 200, max: 199 })
        );
    }

    #[test]
    fn control_frames_round_trip_and_unknown_ones_are_refused() {
        for control in [
            Control::Missed(u32::MAX),
            Control::End(10_413),
            Control::Missed(0),
        ] {
            let bytes = control.encode();
            assert_eq!(
                parse(&bytes, 0),
                Ok(Parsed::Frame(Frame::Control(control), bytes.len()))
            );
            for cut in 0..bytes.len() {
                assert!(matches!(parse(&bytes[..cut], 0), Ok(Parsed::Incomplete(n)) if n > cut));
            }
        }
        assert_eq!(parse(&[0, 9, 0], 0), Err(FrameError::Control(9)));
        assert_eq!(parse(&[0xff; 5], 0), Err(FrameError::Varint));
    }

    #[test]
    fn reset_code_carries_the_missed_item_count() {
        for end in [0, 1, 64, u64::from(u32::MAX), 1 << 40] {
            let reset = Reset::from_code(Reset::new(10_413, Some(end)).to_code());
            assert_eq!(reset.code, 10_413);
            assert_eq!(reset.missed(end), Some(0));
            assert_eq!(reset.missed(end.saturating_sub(63)), Some(end.min(63)));
        }
        let goes_on = Reset::from_code(Reset::new(10_413, None).to_code());
        assert_eq!((goes_on.code, goes_on.missed(7)), (10_413, None));
        // Extreme values from a peer must not overflow.
        assert!(Reset::from_code((1 << 62) - 1).missed(u64::MAX).is_some());
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic_or_overrun_the_input(
            bytes in proptest::collection::vec(any::<u8>(), 0..300),
        ) {
            match parse(&bytes, 256) {
                Ok(Parsed::Frame(_, len)) => prop_assert!(len <= bytes.len() && len > 0),
                Ok(Parsed::Incomplete(len)) => prop_assert!(len > bytes.len()),
                Err(_) => {}
            }
        }
    }
}
