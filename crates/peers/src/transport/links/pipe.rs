//! One direction of an in-memory sub-stream, for requests that a node sends to itself.
//!
//! A pipe behaves like a QUIC stream and reports the same errors, so the protocols above it need no
//! second implementation: a full window blocks the writer, dropping the writer finishes the stream,
//! dropping the reader stops it, and a reset discards unread data.

use {
    super::substream::SendStream,
    bytes::Bytes,
    iroh::endpoint::{ReadError, VarInt, WriteError},
    std::collections::VecDeque,
    tokio::sync::watch,
};

/// Bytes that each chunk counts for in addition to its length, to bound the number of small chunks.
const CHUNK_OVERHEAD: usize = 64;

#[derive(Debug, Default)]
struct State {
    chunks: VecDeque<Bytes>,
    bytes: usize,
    end: Option<End>,
    is_stopped: bool,
}

#[derive(Clone, Copy, Debug)]
enum End {
    Finished,
    Reset(VarInt),
}

impl State {
    fn discard(&mut self) {
        (self.chunks, self.bytes) = (VecDeque::new(), 0);
    }
}

/// Creates a pipe that accepts a chunk whenever fewer than `window_bytes` are unread.
pub(super) fn pipe(window_bytes: usize) -> (PipeWriter, PipeReader) {
    let state = watch::Sender::new(State::default());
    let writer = PipeWriter {
        state: state.clone(),
        window_bytes,
    };
    (writer, PipeReader(state))
}

async fn until(state: &watch::Sender<State>, holds: impl Fn(&State) -> bool) {
    // The channel cannot close while `state` is borrowed.
    drop(state.subscribe().wait_for(holds).await);
}

#[derive(Debug)]
pub struct PipeWriter {
    state: watch::Sender<State>,
    window_bytes: usize,
}

impl PipeWriter {
    async fn write(&self, chunk: Bytes) -> Result<(), WriteError> {
        let has_capacity = |state: &State| state.bytes < self.window_bytes;
        until(&self.state, has_capacity).await;
        let mut written = Ok(());
        self.state.send_modify(|state| {
            if state.end.is_some() {
                written = Err(WriteError::ClosedStream);
            } else if state.is_stopped {
                written = Err(WriteError::Stopped(VarInt::from_u32(0)));
            } else {
                state.bytes += chunk.len() + CHUNK_OVERHEAD;
                state.chunks.push_back(chunk);
            }
        });
        written
    }

    /// Ends the stream, unless it has ended already.
    fn end(&self, end: End) {
        self.state.send_modify(|state| {
            if let End::Reset(_) = state.end.get_or_insert(end) {
                state.discard();
            }
        });
    }
}

impl Drop for PipeWriter {
    fn drop(&mut self) {
        self.end(End::Finished);
    }
}

#[derive(Debug)]
pub(super) struct PipeReader(watch::Sender<State>);

impl PipeReader {
    /// Returns the next chunk, or `None` at the end of the stream. Cancel safe.
    pub(super) async fn read(&self) -> Result<Option<Bytes>, ReadError> {
        let is_ready = |state: &State| !state.chunks.is_empty() || state.end.is_some();
        until(&self.0, is_ready).await;
        let mut read = Ok(None);
        self.0.send_modify(|state| {
            if let Some(chunk) = state.chunks.pop_front() {
                state.bytes -= chunk.len() + CHUNK_OVERHEAD;
                read = Ok(Some(chunk));
            } else if let Some(End::Reset(code)) = state.end {
                read = Err(ReadError::Reset(code));
            }
        });
        read
    }
}

impl Drop for PipeReader {
    fn drop(&mut self) {
        self.0.send_modify(|state| {
            state.is_stopped = true;
            state.discard();
        });
    }
}

/// The sending half of a sub-stream that carries requests or responses.
#[derive(Debug)]
pub enum Writer {
    Remote(SendStream),
    Pipe(PipeWriter),
}

impl Writer {
    pub async fn write_all(&mut self, chunks: &mut [Bytes]) -> Result<(), WriteError> {
        match self {
            Self::Remote(send) => send.write_all_chunks(chunks).await,
            Self::Pipe(pipe) => {
                for chunk in chunks.iter_mut().filter(|chunk| !chunk.is_empty()) {
                    pipe.write(core::mem::take(chunk)).await?;
                }
                Ok(())
            }
        }
    }

    /// Ends the stream, and resolves when the other side has all of it or has stopped reading.
    pub async fn finish(&mut self) {
        match self {
            Self::Remote(send) => {
                if send.finish().is_ok() {
                    // An error only means that the peer has stopped listening.
                    let _ = send.stopped().await;
                }
            }
            Self::Pipe(pipe) => pipe.end(End::Finished),
        }
    }

    /// Ends the stream and discards what the other side has not read.
    pub fn reset(&mut self, code: VarInt) {
        match self {
            // Fails only if the stream has already ended.
            Self::Remote(send) => drop(send.reset(code)),
            Self::Pipe(pipe) => pipe.end(End::Reset(code)),
        }
    }

    /// Resolves when the other side stops reading.
    pub fn stopped(&self) -> impl Future<Output = ()> + Send + 'static + use<> {
        let watched = match self {
            Self::Remote(send) => Ok(send.stopped()),
            Self::Pipe(pipe) => Err(pipe.state.clone()),
        };
        async move {
            match watched {
                // Any result means that the peer has stopped reading.
                Ok(stopped) => drop(stopped.await),
                Err(state) => until(&state, |state| state.is_stopped).await,
            }
        }
    }
}
