//! The wire format of a call.
//!
//! ```text
//! caller     greeting: length u16 LE │ Ask │ the front of the request     then the rest of it
//! handler    reply:    load u32 LE │ Types, if the caller's differ        see `transport::links`
//!            frames:   kind u8 │ length u32 LE │ length bytes
//!                      0 answer     the return value, or one item of a stream
//!                      1 error      the application error
//!                      2 failure    code u32 LE (`transport::close`): there is no answer
//!                      3 end        the end of a stream
//! ```
//!
//! Lengths are bounded before anything is allocated.

use {
    super::trace::TraceContext,
    bytes::{Buf, BufMut, Bytes, BytesMut},
    core::time::Duration,
    iroh::endpoint::ReadExactError,
    mosaik_peers::transport::links::Reader,
    mosaik_primitives::{
        Digest, EncodeError,
        codec::{self, BoundedDecodeError},
    },
    serde::{Deserialize, Serialize},
};

/// Requests up to this size are sent as part of the handshake. The limit is small because the
/// handler reads the handshake before it has admitted the caller.
const MAX_INLINE_BYTES: usize = 8 << 10;
/// Buffer capacity for a typical request header.
const ASK_BYTES: usize = 128;
const HEADER_BYTES: usize = 5;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Ask {
    /// The remaining timeout, if any. It is relative, so clocks need not agree.
    pub(super) remaining_us: Option<u64>,
    pub(super) request_bytes: u32,
    /// A fingerprint of the function's types as the caller defines them, to detect a mismatch.
    pub(super) types: u64,
    /// An encoded description of the caller's types. Sent only if the handler has asked for it.
    pub(super) described: Option<Bytes>,
    pub(super) key: Option<Digest>,
    /// Set if an earlier request with this key may have been executed.
    pub(super) repeat: Option<Repeat>,
    pub(super) trace: Option<TraceContext>,
    /// Whether the caller expects a stream of responses.
    pub(super) many: bool,
    /// The proof of the guest for which the caller acts.
    pub(super) guest: Option<Bytes>,
    /// The W3C `tracestate`. It may exceed the size limit, so the handler truncates it.
    pub(super) trace_state: Option<String>,
}

/// The minimum time for which callers and handlers remember an idempotency key.
pub(crate) const KEY_RETENTION: Duration = Duration::from_mins(2);

/// Where the caller sent the first request with an idempotency key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Repeat {
    /// To the node that gets this request, this long ago.
    SameNode {
        ago_us: u64,
    },
    OtherNode,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum AskError {
    #[error("truncated request header")]
    Short,
    #[error("request exceeds its declared length")]
    Long,
    #[error(transparent)]
    Malformed(#[from] BoundedDecodeError),
}

impl Ask {
    /// Encodes the handshake, and returns it with the bytes to send after it. A small `request`
    /// goes inside the handshake, and a large one follows it.
    pub(super) fn encode(&self, request: &Bytes) -> Result<(Bytes, Bytes), EncodeError> {
        let front = if request.len() <= MAX_INLINE_BYTES {
            request.len()
        } else {
            0
        };
        let mut greeting = BytesMut::with_capacity(ASK_BYTES + front);
        greeting.put_u16_le(0);
        codec::serialize_into(self, &mut greeting)?;
        let len = greeting.len() - 2;
        let len = u16::try_from(len).map_err(|_| EncodeError::SerializeBufferFull)?;
        greeting[..2].copy_from_slice(&len.to_le_bytes());
        greeting.put_slice(&request[..front]);
        Ok((greeting.freeze(), request.slice(front..)))
    }

    /// Decodes a handshake into the header and the first bytes of the request.
    pub(super) fn decode(greeting: &Bytes) -> Result<(Self, Bytes), AskError> {
        let mut rest = greeting.clone();
        if rest.len() < 2 {
            return Err(AskError::Short);
        }
        let len = usize::from(rest.get_u16_le());
        if rest.len() < len {
            return Err(AskError::Short);
        }
        let ask: Self = codec::decode_bounded(&rest.split_to(len), len)?;
        if rest.len() > ask.request_bytes as usize {
            return Err(AskError::Long);
        }
        Ok((ask, rest))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Reply {
    pub(super) load: u32,
    /// The encoded schemas of the handler's types. Empty if the caller has the same types.
    pub(super) described: Bytes,
}

impl Reply {
    pub(super) fn encode(&self) -> Bytes {
        let mut bytes = BytesMut::with_capacity(4 + self.described.len());
        bytes.put_u32_le(self.load);
        bytes.put_slice(&self.described);
        bytes.freeze()
    }

    pub(super) fn decode(mut bytes: Bytes) -> Option<Self> {
        let load = bytes.try_get_u32_le().ok()?;
        Some(Self {
            load,
            described: bytes,
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Frame {
    Answer(Bytes),
    Error(Bytes),
    Failure(u32),
    End,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum FrameError {
    #[error("an answer of {len} bytes exceeds the limit of {max}")]
    TooLarge { len: usize, max: usize },
    #[error("malformed frame")]
    Malformed,
    #[error(transparent)]
    Ended(#[from] ReadExactError),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FrameHeader {
    kind: u8,
    len: usize,
}

impl FrameHeader {
    /// Decodes the first bytes of a frame, whose value may have at most `max` bytes.
    pub(super) fn decode(mut bytes: &[u8], max: usize) -> Result<Self, FrameError> {
        let (Ok(kind), Ok(len)) = (bytes.try_get_u8(), bytes.try_get_u32_le()) else {
            return Err(FrameError::Malformed);
        };
        let len = len as usize;
        match (kind, len) {
            (0 | 1, _) if len > max => Err(FrameError::TooLarge { len, max }),
            (0 | 1, _) | (2, 4) | (3, 0) => Ok(Self { kind, len }),
            _ => Err(FrameError::Malformed),
        }
    }

    fn frame(self, mut value: Bytes) -> Frame {
        match self.kind {
            0 => Frame::Answer(value),
            1 => Frame::Error(value),
            2 => Frame::Failure(value.get_u32_le()),
            _ => Frame::End,
        }
    }
}

impl Frame {
    /// Encodes the frame after the bytes in `front`, and returns two chunks to send in order. A
    /// large value becomes the second chunk, to avoid a copy. Otherwise that chunk is empty.
    pub(super) fn encode(self, mut front: BytesMut) -> [Bytes; 2] {
        let (kind, value) = match self {
            Self::Answer(value) => (0, value),
            Self::Error(value) => (1, value),
            Self::Failure(code) => (2, Bytes::copy_from_slice(&code.to_le_bytes())),
            Self::End => (3, Bytes::new()),
        };
        front.reserve(HEADER_BYTES + value.len().min(MAX_INLINE_BYTES));
        front.put_u8(kind);
        front.put_u32_le(value.len() as u32);
        if value.len() <= MAX_INLINE_BYTES {
            front.put_slice(&value);
            return [front.freeze(), Bytes::new()];
        }
        [front.freeze(), value]
    }
}

#[derive(Debug)]
pub(super) struct Frames {
    reader: Reader,
    /// The header of a partially read frame.
    head: Option<FrameHeader>,
    max_bytes: usize,
}

impl Frames {
    pub(super) fn new(reader: Reader, max_bytes: usize) -> Self {
        Self {
            reader,
            head: None,
            max_bytes,
        }
    }

    /// Reads the next frame. Cancel safe.
    pub(super) async fn next(&mut self) -> Result<Frame, FrameError> {
        next(&mut self.reader, &mut self.head, self.max_bytes).await
    }
}

/// Reads a frame whose value has at most `max` bytes. `begun` holds the header of a partly
/// read frame, so this is cancel safe as long as the next call gets the same `begun`.
pub(super) async fn next(
    reader: &mut Reader,
    begun: &mut Option<FrameHeader>,
    max: usize,
) -> Result<Frame, FrameError> {
    let head = match *begun {
        Some(head) => head,
        None => *begun.insert(FrameHeader::decode(&reader.take(HEADER_BYTES).await?, max)?),
    };
    let value = reader.take(head.len).await?;
    *begun = None;
    Ok(head.frame(value))
}

mosaik_peers::util::pinned::shapes!("call handshakes": Ask);

#[cfg(test)]
mod tests {
    use {super::*, proptest::prelude::*};

    #[test]
    fn bytes_are_pinned() {
        let value = || Bytes::from_static(b"value");
        let frames = [
            Frame::Answer(value()),
            Frame::Error(value()),
            Frame::Failure(11_500),
            Frame::End,
        ];
        let reply = Reply {
            load: 3,
            described: value(),
        };
        let samples = frames
            .into_iter()
            .flat_map(|frame| frame.encode(reply.encode().into()));
        mosaik_peers::util::pinned::bytes("call frames", samples);
    }

    fn ask(request_bytes: u32) -> Ask {
        Ask {
            remaining_us: Some(7),
            request_bytes,
            types: 8,
            described: Some(Bytes::from_static(b"types")),
            key: Some(Digest::hash(b"key")),
            repeat: Some(Repeat::SameNode { ago_us: 9 }),
            trace: Some(TraceContext::begin()),
            many: true,
            guest: None,
            trace_state: None,
        }
    }

    #[test]
    fn a_header_with_a_guest_or_a_tracestate_is_decoded_whole() {
        let (guest, state) = (Some(Bytes::from_static(b"proof")), Some("a=1".to_owned()));
        for (guest, trace_state) in [(guest.clone(), None), (guest, state.clone()), (None, state)] {
            let sent = Ask {
                guest,
                trace_state,
                ..ask(0)
            };
            let (greeting, _) = sent.encode(&Bytes::new()).unwrap();
            assert_eq!(Ask::decode(&greeting).unwrap().0, sent);
        }
    }

    #[test]
    fn only_short_requests_are_inlined_in_the_handshake() {
        for len in [0, 1, MAX_INLINE_BYTES, MAX_INLINE_BYTES + 1, 1 << 20] {
            let request = Bytes::from(vec![5; len]);
            let (greeting, rest) = ask(len as u32).encode(&request).unwrap();
            let (decoded, front) = Ask::decode(&greeting).unwrap();
            assert_eq!(decoded, ask(len as u32).with_trace(decoded.trace));
            assert_eq!(front.len() + rest.len(), len);
            assert_eq!(rest.is_empty(), len <= MAX_INLINE_BYTES);
        }
        let (greeting, _) = ask(3).encode(&Bytes::from_static(b"four")).unwrap();
        assert_eq!(Ask::decode(&greeting), Err(AskError::Long));
    }

    impl Ask {
        fn with_trace(self, trace: Option<TraceContext>) -> Self {
            Self { trace, ..self }
        }
    }

    #[test]
    fn frames_round_trip_and_oversized_ones_are_rejected() {
        for frame in [
            Frame::Answer(Bytes::from_static(b"answer")),
            Frame::Answer(Bytes::from(vec![1; MAX_INLINE_BYTES + 1])),
            Frame::Error(Bytes::new()),
            Frame::Failure(11_500),
            Frame::End,
        ] {
            let [front, value] = frame.clone().encode(BytesMut::new());
            let bytes = [front, value].concat();
            let head = FrameHeader::decode(&bytes, 1 << 20).unwrap();
            let value = Bytes::copy_from_slice(&bytes[HEADER_BYTES..]);
            assert_eq!(value.len(), head.len);
            assert_eq!(head.frame(value), frame);
        }
        let [front, _] = Frame::Answer(Bytes::from_static(b"answer")).encode(BytesMut::new());
        let refused = FrameHeader::decode(&front, 5);
        assert!(matches!(
            refused,
            Err(FrameError::TooLarge { len: 6, max: 5 })
        ));
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..100)) {
            let bytes = Bytes::from(bytes);
            let _ = FrameHeader::decode(&bytes, 64);
            let _ = Ask::decode(&bytes);
            let _ = Reply::decode(bytes);
        }
    }
}
