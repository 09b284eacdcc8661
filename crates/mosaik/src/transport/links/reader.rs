//! [`Reader`]: takes a sub-stream in pieces of known lengths.

use {
    bytes::{Bytes, BytesMut},
    iroh::endpoint::{ReadError, ReadExactError, RecvStream},
};

/// Maximum size of one read. iroh returns at most one packet's payload.
const PIECE_BYTES: usize = 64 << 10;
/// Chunks fetched per read for large values.
const PIECES: usize = 64;
/// Maximum preallocation, regardless of the declared length.
const AHEAD_BYTES: usize = 64 << 10;

/// Reads one sub-stream, without copying values that lie within a single chunk.
#[derive(Debug)]
pub(crate) struct Reader {
    recv: RecvStream,
    /// Unconsumed chunks, in reverse order.
    pieces: Vec<Bytes>,
    /// The received prefix of a value that spans chunks.
    partial: BytesMut,
}

impl Reader {
    pub(crate) fn new(recv: RecvStream) -> Self {
        Self {
            recv,
            pieces: Vec::new(),
            partial: BytesMut::new(),
        }
    }

    /// The next `len` bytes, which the caller has bounded.
    ///
    /// Dropping the future loses nothing, if the same length is asked for next.
    pub(crate) async fn take(&mut self, len: usize) -> Result<Bytes, ReadExactError> {
        loop {
            if let Some(taken) = self.taken(len) {
                return Ok(taken);
            }
            if !self.fetch(len - self.partial.len()).await? {
                return Err(ReadExactError::FinishedEarly(self.partial.len()));
            }
        }
    }

    /// Returns the next `len` bytes if they are already buffered.
    fn taken(&mut self, len: usize) -> Option<Bytes> {
        if len == 0 {
            return Some(Bytes::new());
        }
        while let Some(mut piece) = self.pieces.pop() {
            let missing = len - self.partial.len();
            let part = piece.split_to(missing.min(piece.len()));
            if !piece.is_empty() {
                self.pieces.push(piece);
            }
            if part.len() == len {
                return Some(part);
            }
            if self.partial.capacity() < self.partial.len() + part.len() {
                let arrived = self.partial.len() + part.len();
                self.partial.reserve(missing.min(arrived.max(AHEAD_BYTES)));
            }
            self.partial.extend_from_slice(&part);
            if self.partial.len() == len {
                return Some(core::mem::take(&mut self.partial).freeze());
            }
        }
        None
    }

    /// Waits for more data. Returns `false` at the end of the stream.
    async fn fetch(&mut self, missing: usize) -> Result<bool, ReadError> {
        if missing <= PIECE_BYTES {
            let piece = self.recv.read_chunk(PIECE_BYTES).await?;
            let more = piece.is_some();
            self.pieces.extend(piece);
            return Ok(more);
        }
        let mut pieces = vec![Bytes::new(); PIECES];
        let Some(count) = self.recv.read_many_chunks(&mut pieces).await? else {
            return Ok(false);
        };
        pieces.truncate(count);
        pieces.reverse();
        self.pieces = pieces;
        Ok(true)
    }
}
