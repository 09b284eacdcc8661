//! [`Timed`]: a connection that fails if a request's head arrives too slowly, or if a response is not read.

use {
    crate::limits::CLIENT_TIMEOUT,
    core::{
        pin::Pin,
        sync::atomic::{AtomicU64, Ordering::Relaxed},
        task::{Context, Poll, ready},
    },
    std::{
        io::{self, IoSlice},
        sync::Arc,
    },
    tokio::{
        io::{AsyncRead, AsyncWrite, ReadBuf},
        time::{Sleep, sleep},
    },
};

/// Counts the beginnings and ends of a connection's requests, and so is even between them.
#[derive(Default)]
pub(crate) struct Phase(AtomicU64);

impl Phase {
    pub(crate) fn advance(&self) {
        self.0.fetch_add(1, Relaxed);
    }
}

pub(crate) struct Timed<S> {
    pub(crate) stream: S,
    phase: Arc<Phase>,
    /// The phase in which a head has begun to arrive, and its deadline.
    head: Option<(u64, Pin<Box<Sleep>>)>,
    stall: Option<Pin<Box<Sleep>>>,
    pub(crate) is_head_late: bool,
    pub(crate) is_stalled: bool,
}

impl<S> Timed<S> {
    pub(crate) const fn new(stream: S, phase: Arc<Phase>) -> Self {
        Self {
            stream,
            phase,
            head: None,
            stall: None,
            is_head_late: false,
            is_stalled: false,
        }
    }

    fn written<T>(
        &mut self,
        cx: &mut Context<'_>,
        poll: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if poll.is_ready() {
            self.stall = None;
            return poll;
        }
        let stall = self
            .stall
            .get_or_insert_with(|| Box::pin(sleep(CLIENT_TIMEOUT)));
        ready!(stall.as_mut().poll(cx));
        self.is_stalled = true;
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Timed<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let phase = self.phase.0.load(Relaxed);
        self.head.take_if(|(begun, _)| *begun != phase);
        if let Some((_, deadline)) = &mut self.head
            && deadline.as_mut().poll(cx).is_ready()
        {
            self.is_head_late = true;
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
        if phase.is_multiple_of(2) && self.head.is_none() {
            self.head = Some((phase, Box::pin(sleep(CLIENT_TIMEOUT))));
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Timed<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let poll = Pin::new(&mut self.stream).poll_write_vectored(cx, slices);
        self.written(cx, poll)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // A flush that has nothing to do is no progress of a blocked write.
        match Pin::new(&mut self.stream).poll_flush(cx) {
            Poll::Pending => self.written(cx, Poll::Pending),
            flushed @ Poll::Ready(_) => flushed,
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let poll = Pin::new(&mut self.stream).poll_shutdown(cx);
        self.written(cx, poll)
    }
}
