//! [`Receiver`]: follows the sender's directives, and reads a sub-stream's bytes from where they are.

use {
    super::{
        chunks,
        directive::{self, Decoder, Directive, Malformed},
        routes::Routes,
        segment::SEGMENT_BYTES,
        socket::{self, SocketReader},
    },
    crate::transport::{close::ProtocolViolation, links::table::close},
    bytes::Bytes,
    core::{
        pin::{Pin, pin},
        task::{Context, Poll, ready},
    },
    iroh::endpoint::{self as quic, ConnectionError, ReadError},
    mosaik_primitives::Limits,
    std::{collections::VecDeque, sync::Arc},
    tokio::sync::oneshot,
};

/// How much a read takes from a QUIC stream. Taking more than the caller wants would let the peer
/// exceed the window.
pub(super) enum Want<'w> {
    Bytes(usize),
    /// As many chunks as fit into this scratch space.
    Chunks(&'w mut [Bytes]),
}

impl Want<'_> {
    /// Appends data from `stream` to `queue`, and returns its length or `None` at the stream's end.
    fn poll_fetch(
        &mut self,
        stream: &mut quic::RecvStream,
        queue: &mut VecDeque<Bytes>,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Option<usize>, ReadError>> {
        let mut push = |chunk: Bytes| {
            let len = chunk.len();
            queue.extend((len > 0).then_some(chunk));
            len
        };
        Poll::Ready(Ok(match self {
            Self::Bytes(max) => {
                let max = max.saturating_add(directive::MAX_BYTES);
                ready!(pin!(stream.read_chunk(max)).poll(cx))?.map(push)
            }
            Self::Chunks(scratch) => {
                let count = ready!(pin!(stream.read_many_chunks(scratch)).poll(cx))?;
                let take = |chunk: &mut Bytes| push(core::mem::take(chunk));
                count.map(|count| scratch[..count].iter_mut().map(take).sum())
            }
        }))
    }
}

/// Where the next bytes come from.
enum Route {
    /// The next directive will name the route.
    Undecided,
    /// This many bytes are next in the main stream.
    Inline(u64),
    Segment(Segment),
    Socket(Socket),
    /// A segment was reset. The main stream will report the reason, and its data is discarded.
    Broken,
}

struct Segment {
    index: u64,
    stream: Option<quic::RecvStream>,
    read: u64,
    len: u64,
    /// The directive that follows. It is read early because it may cut this segment short.
    next: Option<Directive>,
}

struct Socket {
    link: SocketLink,
    read: u64,
    /// The bytes that may still be read after the main stream has ended.
    grace_bytes: usize,
}

enum SocketLink {
    Connecting(oneshot::Receiver<SocketReader>),
    Open(Box<SocketReader>),
    /// The sender will notice, and resume on the main stream.
    Failed,
}

/// The receiving half of a sub-stream.
pub(super) struct Receiver {
    routes: Arc<Routes>,
    id: quic::StreamId,
    pub(super) is_trusted: bool,
    route: Route,
    /// Data from the main stream that has not been parsed.
    unparsed: VecDeque<Bytes>,
    /// Data from a segment or a socket, which comes before anything in `unparsed`.
    carried: VecDeque<Bytes>,
    decoder: Decoder,
    /// Inline bytes to discard, because they repeat what was read from a socket.
    repeated: u64,
    offers: u64,
    offered: Option<oneshot::Receiver<SocketReader>>,
}

impl Receiver {
    pub(super) fn new(routes: Arc<Routes>, id: quic::StreamId) -> Self {
        Self {
            routes,
            id,
            is_trusted: false,
            route: Route::Undecided,
            unparsed: VecDeque::new(),
            carried: VecDeque::new(),
            decoder: Decoder::default(),
            repeated: 0,
            offers: 0,
            offered: None,
        }
    }

    pub(super) fn poll_next(
        &mut self,
        main: &mut quic::RecvStream,
        want: &mut Want<'_>,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Option<Bytes>, ReadError>> {
        let max = match want {
            Want::Bytes(max) => *max,
            Want::Chunks(_) => usize::MAX,
        };
        loop {
            if let Some(chunk) = self.next_fetched(max) {
                return Poll::Ready(Ok(Some(chunk)));
            }
            let has_more = match self.route {
                Route::Segment(_) => ready!(self.poll_segment(main, want, cx))?,
                Route::Socket(_) => ready!(self.poll_socket(main, want, cx))?,
                Route::Undecided | Route::Inline(_) => {
                    ready!(want.poll_fetch(main, &mut self.unparsed, cx))?.is_some()
                }
                Route::Broken => {
                    let fetched = ready!(want.poll_fetch(main, &mut self.unparsed, cx))?;
                    // Data is missing, so this must not look like the end of the stream.
                    fetched.map(|_| true).ok_or(ReadError::ClosedStream)?
                }
            };
            if !has_more {
                return Poll::Ready(Ok(None));
            }
        }
    }

    /// Returns up to `max` of the bytes already fetched, after following the directives that
    /// precede them.
    pub(super) fn next_fetched(&mut self, max: usize) -> Option<Bytes> {
        loop {
            if let Some(chunk) = chunks::pop(&mut self.carried, max) {
                return Some(chunk);
            }
            let followed = match &mut self.route {
                Route::Inline(left) => {
                    let is_repeated = self.repeated > 0;
                    let limit = if is_repeated {
                        self.repeated
                    } else {
                        max as u64
                    };
                    let limit = usize::try_from(limit.min(*left)).unwrap_or(usize::MAX);
                    let chunk = chunks::pop(&mut self.unparsed, limit)?;
                    *left -= chunk.len() as u64;
                    if *left == 0 {
                        self.route = Route::Undecided;
                    }
                    if !is_repeated {
                        return Some(chunk);
                    }
                    self.repeated -= chunk.len() as u64;
                    Ok(())
                }
                Route::Segment(segment) if segment.read >= segment.len => self.end_segment(),
                Route::Segment(Segment { next: Some(_), .. }) => return None,
                Route::Broken => {
                    self.unparsed.clear();
                    return None;
                }
                Route::Undecided | Route::Segment(_) | Route::Socket(_) => {
                    let byte = chunks::pop_byte(&mut self.unparsed)?;
                    let directive = self.decoder.push(byte).transpose();
                    directive.map_or(Ok(()), |directive| self.follow(directive?))
                }
            };
            if followed.is_err() {
                close(&self.routes.connection, ProtocolViolation::REASON);
                self.route = Route::Broken;
            }
        }
    }

    fn follow(&mut self, directive: Directive) -> Result<(), Malformed> {
        match (&mut self.route, directive) {
            (Route::Segment(segment), Directive::Cut(len)) => segment.len = len.min(segment.len),
            (Route::Segment(segment), next) => segment.next = Some(next),
            (Route::Socket(socket), Directive::Resume(offset)) => {
                self.repeated = socket.read.checked_sub(offset).ok_or(Malformed)?;
                self.route = Route::Undecided;
            }
            (Route::Undecided, Directive::Inline(len)) => self.route = Route::Inline(len),
            (Route::Undecided, Directive::Segment(index)) => {
                self.route = Route::Segment(Segment {
                    index,
                    stream: None,
                    read: 0,
                    len: SEGMENT_BYTES as u64,
                    next: None,
                });
            }
            (Route::Undecided, Directive::Offer(port)) => {
                let accept = || socket::accept_offer(&self.routes, self.id, self.offers, port);
                self.offered = self.is_trusted.then(accept).flatten();
                self.offers += 1;
            }
            (Route::Undecided, Directive::Socket) => {
                let connecting = self.offered.take().ok_or(Malformed)?;
                self.route = Route::Socket(Socket {
                    link: SocketLink::Connecting(connecting),
                    read: 0,
                    grace_bytes: Limits::DEFAULT.substream_window_bytes as usize,
                });
            }
            _ => return Err(Malformed),
        }
        Ok(())
    }

    /// Tells the sender that the segment has been read, and follows the next directive.
    fn end_segment(&mut self) -> Result<(), Malformed> {
        let Route::Segment(segment) = core::mem::replace(&mut self.route, Route::Undecided) else {
            unreachable!("only called while a segment is the route");
        };
        if let Some(mut stream) = segment.stream {
            let code = self.is_trusted.then(|| self.routes.arrivals.grant());
            // Fails only if the sender has shut down and finished the segment.
            let _ = stream.stop(code.unwrap_or_default());
        }
        segment.next.map_or(Ok(()), |next| self.follow(next))
    }

    /// Fetches from the segment, or else the directive after it. Returns `false` at the stream's end.
    fn poll_segment(
        &mut self,
        main: &mut quic::RecvStream,
        want: &mut Want<'_>,
        cx: &mut Context<'_>,
    ) -> Poll<Result<bool, ReadError>> {
        let Route::Segment(segment) = &mut self.route else {
            unreachable!("only called while a segment is the route");
        };
        let Some(stream) = &mut segment.stream else {
            segment.stream = ready!(self.routes.arrivals.poll_take(segment.index, self.id, cx));
            if segment.stream.is_none() {
                self.route = Route::Broken;
            }
            return Poll::Ready(Ok(true));
        };
        match want.poll_fetch(stream, &mut self.carried, cx) {
            Poll::Ready(Ok(Some(len))) => segment.read += len as u64,
            // The sender has shut down before filling the segment.
            Poll::Ready(Ok(None)) => return Poll::Ready(Ok(false)),
            Poll::Ready(Err(_)) => self.route = Route::Broken,
            Poll::Pending if segment.next.is_some() => return Poll::Pending,
            Poll::Pending => {
                if ready!(want.poll_fetch(main, &mut self.unparsed, cx))?.is_none() {
                    return Poll::Pending;
                }
            }
        }
        Poll::Ready(Ok(true))
    }

    /// Fetches from the main stream, or else from the socket. Returns `false` at the stream's end.
    fn poll_socket(
        &mut self,
        main: &mut quic::RecvStream,
        want: &mut Want<'_>,
        cx: &mut Context<'_>,
    ) -> Poll<Result<bool, ReadError>> {
        let Route::Socket(socket) = &mut self.route else {
            unreachable!("only called while a socket is the route");
        };
        // Poll the main stream first, so that a socket never outlives its link.
        let end = match want.poll_fetch(main, &mut self.unparsed, cx) {
            Poll::Pending => None,
            Poll::Ready(Ok(Some(_))) => return Poll::Ready(Ok(true)),
            // As on a QUIC stream, what the peer sent before it closed the connection can be read.
            Poll::Ready(
                end @ (Ok(None)
                | Err(ReadError::ConnectionLost(ConnectionError::ApplicationClosed(_)))),
            ) if socket.grace_bytes > 0 => Some(end.map(|_| false)),
            Poll::Ready(end) => return Poll::Ready(end.map(|_| false)),
        };
        let Poll::Ready(record) = socket.link.poll_read(cx) else {
            return end.map_or(Poll::Pending, Poll::Ready);
        };
        if end.is_some() {
            socket.grace_bytes = socket.grace_bytes.saturating_sub(record.len());
        }
        socket.read += record.len() as u64;
        self.carried.push_back(record);
        Poll::Ready(Ok(true))
    }
}

impl SocketLink {
    /// Returns the next record. Stays pending once the socket has failed.
    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<Bytes> {
        loop {
            *self = match self {
                Self::Connecting(connected) => ready!(Pin::new(connected).poll(cx))
                    .map_or(Self::Failed, |reader| Self::Open(Box::new(reader))),
                Self::Open(reader) => match ready!(reader.poll_read(cx)) {
                    Ok(record) => return Poll::Ready(record),
                    Err(reason) => {
                        trace!(%reason, "a socket has ended");
                        Self::Failed
                    }
                },
                Self::Failed => return Poll::Pending,
            };
        }
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        if let Route::Segment(_) = self.route {
            self.routes.arrivals.stop_waiting(self.id);
        }
    }
}
