//! The reading side of a lane: parses a sub-stream's chunks into frames.

use {
    super::frame::{CONTROL_BYTES, Frame, FrameError, PREFIX_BYTES},
    bytes::{Buf, Bytes, BytesMut},
    core::time::Duration,
    iroh::endpoint::{ReadError, VarInt},
    mosaik_peers::transport::links::RecvStream,
    mosaik_protocol::consensus::limits,
    tokio::time::Instant,
};

/// Maximum chunks per read. Over QUIC, each is one packet's payload.
const MAX_CHUNKS_PER_READ: usize = 64;
/// Frames up to this size are copied, so that a long-lived frame does not pin the receive buffer.
/// Larger frames share that buffer.
const COPY_BYTES: usize = 16 << 10;
/// The capacity, in bytes, that the parser's buffer may keep allocated while it is empty.
const KEPT_BYTES: usize = 64 << 10;
/// Maximum payload frame size until the peer has proven that it holds a group key.
const UNPROVEN_BYTES: usize = 4 << 10;
/// The most capacity that is reserved for a frame before it has arrived.
const RESERVED_BYTES: usize = 512 << 10;
/// How often a frame that takes long to arrive is reported.
pub(crate) const DELAY_INTERVAL: Duration = Duration::from_millis(25);
const PAYLOAD_BYTES: usize = limits::MESSAGE_BYTES + 64;

#[derive(Debug, thiserror::Error)]
pub(crate) enum ReaderError {
    #[error(transparent)]
    Transport(#[from] ReadError),
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error("the lane ended within a frame")]
    Truncated,
}

impl ReaderError {
    /// Describes the peer's protocol violation, if that caused the error.
    pub(crate) fn violation(&self) -> Option<String> {
        match self {
            Self::Frame(error) => Some(error.to_string()),
            Self::Transport(_) | Self::Truncated => None,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Read {
    Frames,
    /// A frame has been incomplete for a while, but more of it has arrived.
    Delayed,
    /// The next frame is too large to accept until the peer proves that it holds a group key.
    NeedsProof,
    Finished,
}

#[derive(Debug)]
pub(crate) struct Reader {
    recv: RecvStream,
    chunks: Vec<Bytes>,
    parser: Parser,
}

impl Reader {
    pub(crate) fn new(recv: RecvStream) -> Self {
        Self {
            recv,
            chunks: Vec::new(),
            parser: Parser::default(),
        }
    }

    /// Appends all available frames to `frames`, waiting if there are none.
    pub(crate) async fn read(
        &mut self,
        frames: &mut Vec<Frame>,
        proven: bool,
    ) -> Result<Read, ReaderError> {
        let mut partial_since = None;
        loop {
            let complete = self.parser.parse(frames, proven)?;
            if !frames.is_empty() {
                return Ok(Read::Frames);
            }
            if !complete {
                return Ok(Read::NeedsProof);
            }
            if proven
                && !self.parser.buffer.is_empty()
                && partial_since.get_or_insert_with(Instant::now).elapsed() >= DELAY_INTERVAL
            {
                return Ok(Read::Delayed);
            }
            // This allocates only on the first read. Later reads reuse the same vector.
            self.chunks.resize(MAX_CHUNKS_PER_READ, Bytes::new());
            match self.recv.read_many_chunks(&mut self.chunks).await? {
                Some(count) => {
                    for chunk in &mut self.chunks[..count] {
                        // Move the chunk out of the vector, so that iroh's buffer is freed after
                        // the copy.
                        let chunk = std::mem::take(chunk);
                        self.parser.buffer.extend_from_slice(&chunk);
                    }
                }
                None if self.parser.buffer.is_empty() => return Ok(Read::Finished),
                None => return Err(ReaderError::Truncated),
            }
        }
    }

    /// Asks the peer to stop sending.
    pub(crate) fn stop(&mut self, code: u32) {
        // Fails only when the stream has ended already.
        let _ = self.recv.stop(VarInt::from_u32(code));
    }
}

/// Splits received bytes into frames. An announced length allocates at most `RESERVED_BYTES`.
#[derive(Debug, Default)]
struct Parser {
    buffer: BytesMut,
}

impl Parser {
    /// Parses all complete frames. Returns `false` if the next frame is too large to accept
    /// until the peer has proven that it holds a group key.
    fn parse(&mut self, frames: &mut Vec<Frame>, proven: bool) -> Result<bool, FrameError> {
        while let Some((head, _)) = self.buffer.split_first_chunk::<PREFIX_BYTES>() {
            let len = u32::from_be_bytes([head[0], head[1], head[2], head[3]]) as usize;
            let max = if Frame::is_payload(head[4]) {
                PAYLOAD_BYTES
            } else {
                CONTROL_BYTES
            };
            if len > max {
                return Err(FrameError::TooLarge { len, max });
            }
            if len > UNPROVEN_BYTES && !proven {
                return Ok(false);
            }
            if self.buffer.len() < 4 + len {
                // Growing with each chunk would copy a large frame several times.
                if len > COPY_BYTES {
                    let missing = 4 + len - self.buffer.len();
                    self.buffer.reserve(missing.min(RESERVED_BYTES));
                }
                break;
            }
            self.buffer.advance(4);
            let body = if len <= COPY_BYTES {
                let body = Bytes::copy_from_slice(&self.buffer[..len]);
                self.buffer.advance(len);
                body
            } else {
                self.buffer.split_to(len).freeze()
            };
            frames.push(Frame::decode(body)?);
        }
        if self.buffer.is_empty() && self.buffer.capacity() > KEPT_BYTES {
            self.buffer = BytesMut::new();
        }
        Ok(true)
    }
}

/// Parses `bytes` in chunks, as if from an authenticated peer, and returns whether all of it was
/// valid. Asserts that each frame round-trips.
#[cfg(fuzzing)]
pub(crate) fn reparse(bytes: &[u8], chunk_bytes: usize) -> bool {
    let mut parser = Parser::default();
    let mut frames = Vec::new();
    let parsed = bytes.chunks(chunk_bytes).all(|chunk| {
        parser.buffer.extend_from_slice(chunk);
        parser.parse(&mut frames, true).is_ok()
    });
    for frame in frames {
        let limit = frame.len();
        let (head, payload) = frame.clone().encode();
        let again = Bytes::from([head, payload.unwrap_or_default()].concat());
        assert!(
            again.len() <= limit,
            "the encoded frame exceeds `Frame::len`"
        );
        assert_eq!(Frame::decode(again.slice(4..)), Ok(frame));
    }
    parsed
}

#[cfg(test)]
mod tests {
    use {super::*, proptest::prelude::*};

    fn framed(frames: &[Frame]) -> Vec<u8> {
        let mut bytes = Vec::new();
        for frame in frames {
            let (head, payload) = frame.clone().encode();
            bytes.extend_from_slice(&head);
            bytes.extend_from_slice(&payload.unwrap_or_default());
        }
        bytes
    }

    fn core(len: usize) -> Frame {
        Frame::Core {
            slot: 3,
            message: vec![7; len].into(),
        }
    }

    proptest! {
        #[test]
        fn frames_parse_across_any_chunk_boundaries(
            lens in proptest::collection::vec(0usize..40_000, 0..10),
            sizes in proptest::collection::vec(1usize..20_000, 1..20),
        ) {
            let frames: Vec<_> = lens.into_iter().map(core).collect();
            let bytes = framed(&frames);
            let mut parser = Parser::default();
            let mut seen = Vec::new();
            let mut sizes = sizes.iter().cycle();
            let mut rest = &bytes[..];
            while !rest.is_empty() {
                let size = (*sizes.next().unwrap()).min(rest.len());
                parser.buffer.extend_from_slice(&rest[..size]);
                rest = &rest[size..];
                prop_assert!(parser.parse(&mut seen, true).unwrap());
            }
            prop_assert_eq!(seen, frames);
            prop_assert!(parser.buffer.is_empty());
        }

        #[test]
        fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..500)) {
            let mut parser = Parser { buffer: BytesMut::from(&bytes[..]) };
            let _ = parser.parse(&mut Vec::new(), true);
        }
    }

    #[test]
    fn oversized_length_prefix_is_rejected_without_allocating() {
        let mut parser = Parser::default();
        parser
            .buffer
            .extend_from_slice(&[0x7f, 0xff, 0xff, 0xff, 0]);
        let refused = parser.parse(&mut Vec::new(), true);
        assert!(matches!(refused, Err(FrameError::TooLarge { .. })));
    }

    #[test]
    fn unauthenticated_peers_are_limited_to_small_frames() {
        let mut parser = Parser::default();
        let frames = [core(10), core(UNPROVEN_BYTES)];
        parser.buffer.extend_from_slice(&framed(&frames));
        let mut seen = Vec::new();
        assert_eq!(parser.parse(&mut seen, false), Ok(false));
        assert_eq!(seen, frames[..1]);
        assert_eq!(parser.parse(&mut seen, true), Ok(true));
        assert_eq!(seen, frames);
    }
}
