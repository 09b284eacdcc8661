//! [`Reader`]: takes a sub-stream in pieces of known lengths.

use {
    bytes::{Bytes, BytesMut},
    iroh::endpoint::{ReadError, ReadExactError, RecvStream},
};

/// Taken from the transport at a time; it gives no more than a packet's payload.
const PIECE_BYTES: usize = 64 << 10;
/// Packets taken at a time of what is longer than a few of them.
const PIECES: usize = 64;
/// Room that is made for what has yet to arrive, whatever its length is said to be.
const AHEAD_BYTES: usize = 64 << 10;

/// Reads one sub-stream. What is in one piece is not copied.
#[derive(Debug)]
pub(crate) struct Reader {
    recv: RecvStream,
    /// Arrived and not taken yet, the last first.
    pieces: Vec<Bytes>,
    /// The front of what is being taken. Grows with what arrives.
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

    /// Takes from what has arrived.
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

    /// Waits for more; `false` where there is none.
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
