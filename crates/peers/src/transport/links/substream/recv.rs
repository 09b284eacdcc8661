//! [`RecvStream`]: the receiving half of a sub-stream.

use {
    super::{
        receiver::{Receiver, Want},
        routes::Routes,
    },
    crate::util::impl_debug,
    bytes::Bytes,
    core::future::poll_fn,
    iroh::endpoint::{self as quic, ClosedStream, ReadError, ReadExactError, VarInt},
    std::sync::Arc,
};

/// The receiving half of a sub-stream. Its methods behave like those of a QUIC stream, and dropping it
/// stops the stream.
pub struct RecvStream {
    /// The sub-stream's own QUIC stream.
    main: quic::RecvStream,
    /// `None` once the stream has been stopped.
    receiver: Option<Box<Receiver>>,
}

impl RecvStream {
    pub(crate) fn new(main: quic::RecvStream, routes: &Arc<Routes>) -> Self {
        let receiver = Some(Box::new(Receiver::new(Arc::clone(routes), main.id())));
        Self { main, receiver }
    }

    /// Lets the peer use sockets and the full window for segments. Call this once it is admitted.
    pub(in crate::transport::links) fn trust(&mut self) {
        if let Some(receiver) = &mut self.receiver {
            receiver.is_trusted = true;
        }
    }

    /// Returns up to `max` bytes, or `None` at the end of the stream. Cancel safe.
    pub(crate) async fn read_chunk(&mut self, max: usize) -> Result<Option<Bytes>, ReadError> {
        match &mut self.receiver {
            None => self.main.read_chunk(max).await,
            Some(receiver) => {
                poll_fn(|cx| receiver.poll_next(&mut self.main, &mut Want::Bytes(max), cx)).await
            }
        }
    }

    /// Fills the beginning of `chunks` and returns how many it filled, or `None` at the end of the
    /// stream. Cancel safe.
    pub async fn read_many_chunks(
        &mut self,
        chunks: &mut [Bytes],
    ) -> Result<Option<usize>, ReadError> {
        let Some(receiver) = &mut self.receiver else {
            return self.main.read_many_chunks(chunks).await;
        };
        let first = poll_fn(|cx| receiver.poll_next(&mut self.main, &mut Want::Chunks(chunks), cx));
        let Some(first) = first.await? else {
            return Ok(None);
        };
        let rest = core::iter::from_fn(|| receiver.next_fetched(usize::MAX));
        let filled = chunks.iter_mut().zip([first].into_iter().chain(rest));
        Ok(Some(filled.map(|(slot, chunk)| *slot = chunk).count()))
    }

    /// Fills `buffer`. Not cancel safe.
    pub async fn read_exact(&mut self, buffer: &mut [u8]) -> Result<(), ReadExactError> {
        let mut filled = 0;
        while filled < buffer.len() {
            let chunk = self.read_chunk(buffer.len() - filled).await?;
            let chunk = chunk.ok_or(ReadExactError::FinishedEarly(filled))?;
            buffer[filled..][..chunk.len()].copy_from_slice(&chunk);
            filled += chunk.len();
        }
        Ok(())
    }

    pub fn stop(&mut self, code: VarInt) -> Result<(), ClosedStream> {
        let stopped = self.main.stop(code);
        self.receiver = None;
        stopped
    }
}

impl_debug! { RecvStream { .. } }
