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
/// Chunks of at least this size are kept until their value is complete, so that each is copied only
/// once. Smaller chunks are copied at once, because they could keep a much larger buffer alive.
const KEPT_CHUNK_BYTES: usize = 16 << 10;

/// Reads one sub-stream, without copying values that lie within a single chunk.
#[derive(Debug)]
pub struct Reader {
    source: Source,
    /// Unconsumed chunks, in reverse order.
    chunks: Vec<Bytes>,
    /// Boxed, because every call has a reader, and few need this.
    partial: Option<Box<Partial>>,
}

/// The received prefix of a value that spans chunks.
#[derive(Debug, Default)]
struct Partial {
    parts: Vec<Bytes>,
    /// Copies of the small chunks that follow `parts`.
    tail: BytesMut,
    len: usize,
}

impl Partial {
    /// Adds the next part of a value that still lacks `missing` bytes.
    fn push(&mut self, part: Bytes, missing: usize) {
        self.len += part.len();
        if part.len() >= KEPT_CHUNK_BYTES {
            // The tail keeps its spare capacity for later small chunks.
            self.parts.extend([self.tail.split().freeze(), part]);
            return;
        }
        if self.tail.capacity() < self.tail.len() + part.len() {
            self.tail
                .reserve(missing.min(self.len.max(MAX_PREALLOCATION)));
        }
        self.tail.extend_from_slice(&part);
    }

    fn join(mut self) -> Bytes {
        if self.parts.is_empty() {
            return self.tail.freeze();
        }
        self.parts.push(self.tail.freeze());
        self.parts.concat().into()
    }
}

#[derive(Debug)]
enum Source {
    Remote(RecvStream),
    Pipe(PipeReader),
}

impl Reader {
    pub fn new(recv: RecvStream) -> Self {
        Self::of(Source::Remote(recv))
    }

    pub(super) fn of_pipe(pipe: PipeReader) -> Self {
        Self::of(Source::Pipe(pipe))
    }

    fn of(source: Source) -> Self {
        Self {
            source,
            chunks: Vec::new(),
            partial: None,
        }
    }

    /// Reads the next `len` bytes. The caller must bound `len`.
    ///
    /// Cancel safe if the next call passes the same length.
    pub async fn take(&mut self, len: usize) -> Result<Bytes, ReadExactError> {
        loop {
            if let Some(taken) = self.taken(len) {
                return Ok(taken);
            }
            if !self.fetch(len - self.arrived()).await? {
                return Err(ReadExactError::FinishedEarly(self.arrived()));
            }
        }
    }

    /// Returns how many bytes of the current value have arrived.
    fn arrived(&self) -> usize {
        self.partial.as_ref().map_or(0, |partial| partial.len)
    }

    /// Returns the next `len` bytes if they are already buffered.
    fn taken(&mut self, len: usize) -> Option<Bytes> {
        if len == 0 {
            return Some(Bytes::new());
        }
        while let Some(mut chunk) = self.chunks.pop() {
            let missing = len - self.arrived();
            let part = chunk.split_to(missing.min(chunk.len()));
            if !chunk.is_empty() {
                self.chunks.push(chunk);
            }
            if part.len() == len {
                return Some(part);
            }
            self.partial.get_or_insert_default().push(part, missing);
            if let Some(whole) = self.partial.take_if(|partial| partial.len == len) {
                return Some(whole.join());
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

#[cfg(test)]
proptest::proptest! {
    #[test]
    fn small_and_large_chunks_join_in_order(
        sizes in proptest::collection::vec(0..2 * KEPT_CHUNK_BYTES, 0..12),
    ) {
        let chunks: Vec<Bytes> = sizes.iter().zip(0..).map(|(len, byte)| vec![byte; *len].into()).collect();
        let (whole, mut partial) = (chunks.concat(), Partial::default());
        for chunk in chunks {
            partial.push(chunk, whole.len() - partial.len);
        }
        assert_eq!(partial.join(), whole);
    }
}
