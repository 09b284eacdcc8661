//! [`Reader`]: reads values of known length from a sub-stream.

use {
    super::{pipe::PipeReader, substream::RecvStream},
    bytes::{Bytes, BytesMut},
    iroh::endpoint::{ReadError, ReadExactError},
};

/// Maximum size of one read.
const CHUNK_BYTES: usize = 64 << 10;
/// Maximum number of chunks taken from the sub-stream at once when reading a large value.
const MAX_CHUNKS: usize = 64;
/// Maximum bytes reserved up front for a value, however long the peer claims that it is.
const MAX_PREALLOCATION: usize = 64 << 10;

/// Reads one sub-stream, without copying values that lie within a single chunk.
#[derive(Debug)]
pub(crate) struct Reader {
    source: Source,
    /// Unconsumed chunks, in reverse order.
    chunks: Vec<Bytes>,
    /// The received prefix of a value that spans chunks.
    partial: BytesMut,
}

#[derive(Debug)]
enum Source {
    Remote(RecvStream),
    Pipe(PipeReader),
}

impl Reader {
    pub(crate) fn new(recv: RecvStream) -> Self {
        Self::of(Source::Remote(recv))
    }

    pub(super) fn of_pipe(pipe: PipeReader) -> Self {
        Self::of(Source::Pipe(pipe))
    }

    fn of(source: Source) -> Self {
        Self {
            source,
            chunks: Vec::new(),
            partial: BytesMut::new(),
        }
    }

    /// Reads the next `len` bytes. The caller must bound `len`.
    ///
    /// Cancel safe if the next call passes the same length.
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
        while let Some(mut chunk) = self.chunks.pop() {
            let missing = len - self.partial.len();
            let part = chunk.split_to(missing.min(chunk.len()));
            if !chunk.is_empty() {
                self.chunks.push(chunk);
            }
            if part.len() == len {
                return Some(part);
            }
            if self.partial.capacity() < self.partial.len() + part.len() {
                let arrived = self.partial.len() + part.len();
                self.partial
                    .reserve(missing.min(arrived.max(MAX_PREALLOCATION)));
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
        let chunk = match &mut self.source {
            Source::Pipe(pipe) => pipe.read().await?,
            Source::Remote(recv) if missing <= CHUNK_BYTES => recv.read_chunk(CHUNK_BYTES).await?,
            Source::Remote(recv) => {
                let mut chunks = vec![Bytes::new(); MAX_CHUNKS];
                let Some(count) = recv.read_many_chunks(&mut chunks).await? else {
                    return Ok(false);
                };
                chunks.truncate(count);
                chunks.reverse();
                self.chunks = chunks;
                return Ok(true);
            }
        };
        let more = chunk.is_some();
        self.chunks.extend(chunk);
        Ok(more)
    }
}
