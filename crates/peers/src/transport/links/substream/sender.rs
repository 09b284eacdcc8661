//! [`Sender`]: chooses the route for a sub-stream's bytes, and writes them there.

use {
    super::{
        chunks,
        directive::Directive,
        load::{Demand, Load},
        routes::{Distance, Routes},
        schedule::{Position, STEP_BYTES},
        segment::{NoSegment, SEGMENT_BYTES, Unread},
        socket::{Offers, SocketWriter},
    },
    bytes::{Buf, Bytes},
    core::{
        pin::pin,
        task::{Context, Poll, Waker, ready},
    },
    iroh::endpoint::{self as quic, ClosedStream, VarInt, WriteError},
    std::{sync::Arc, time::Instant},
};

/// Where the next bytes go.
enum Route {
    /// The next write chooses the route.
    Undecided,
    /// `left` more bytes go to the main stream, after the rest of their directive.
    Inline {
        directive: Bytes,
        left: usize,
    },
    /// `left` more bytes go to the last segment. Its directive follows its first bytes, so that the
    /// receiver never waits for a segment that stays empty.
    Segment {
        index: u64,
        left: usize,
    },
    Socket(Box<SocketWriter>),
}

/// The sending half of a sub-stream. The program's writes drive it through
/// [`Sender::poll_write`], and a task through [`Sender::poll_background`].
pub(super) struct Sender {
    pub(super) routes: Arc<Routes>,
    /// The sub-stream's own QUIC stream.
    pub(super) main: quic::SendStream,
    route: Route,
    /// Directives and repeated bytes, which the main stream must take before anything else is written.
    backlog: Vec<Bytes>,
    segments: Unread,
    offers: Offers,
    /// A socket that takes over as soon as the route is undecided.
    next_socket: Option<Box<SocketWriter>>,
    load: Load,
    position: Position,
    /// The bytes that were given a route since `position` was assigned to the main stream.
    step_bytes: usize,
    end: Option<End>,
    /// The writer, if it waits for the background task.
    writer: Option<Waker>,
    /// Whether there is new work for the background task.
    pub(super) has_new_work: bool,
    scratch: Vec<Bytes>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    /// The main stream is finished once the other routes have delivered everything. The receiver's
    /// acknowledgement of that end then covers all bytes, as it does on a plain QUIC stream.
    Finishing,
    Ended,
}

impl Sender {
    pub(super) fn new(main: quic::SendStream, routes: Arc<Routes>) -> Self {
        Self {
            routes,
            main,
            route: Route::Undecided,
            backlog: Vec::new(),
            segments: Unread::default(),
            offers: Offers::default(),
            next_socket: None,
            load: Load::new(Instant::now()),
            position: Position::default(),
            step_bytes: 0,
            end: None,
            writer: None,
            has_new_work: false,
            scratch: Vec::new(),
        }
    }

    /// Writes the beginning of `data`, which is not empty, and returns its length.
    pub(super) fn poll_write(
        &mut self,
        data: &[Bytes],
        cx: &mut Context<'_>,
    ) -> Poll<Result<usize, WriteError>> {
        let written = self.poll_route(data, cx);
        match written {
            Poll::Ready(Ok(len)) => self.load.wrote(len),
            Poll::Ready(Err(_)) => {}
            Poll::Pending => self.load.blocked(),
        }
        written
    }

    fn poll_route(
        &mut self,
        data: &[Bytes],
        cx: &mut Context<'_>,
    ) -> Poll<Result<usize, WriteError>> {
        if self.end.is_some() {
            return Poll::Ready(Err(WriteError::ClosedStream));
        }
        loop {
            // Poll without a waker. A QUIC stream wakes only one task, and for the backlog that
            // must be the background task.
            let mut unwoken = Context::from_waker(Waker::noop());
            if self.poll_backlog(&mut unwoken)?.is_pending() {
                self.has_new_work = true;
                return self.wait(cx);
            }
            let (len, left) = match &mut self.route {
                Route::Undecided => {
                    if self.choose_for(data) {
                        continue;
                    }
                    return self.wait(cx);
                }
                Route::Socket(socket) => {
                    let len = socket.write(data);
                    self.has_new_work |= !socket.is_flushed();
                    return if len == 0 {
                        self.wait(cx)
                    } else {
                        Poll::Ready(Ok(len))
                    };
                }
                Route::Inline { directive, left } => {
                    // Write the directive and the data together, or the directive could get a
                    // packet of its own.
                    self.scratch.push(directive.clone());
                    self.scratch.extend(chunks::front(data, *left));
                    let len = ready!(write(&mut self.main, &mut self.scratch, cx))?;
                    let own = len.min(directive.len());
                    directive.advance(own);
                    (len - own, left)
                }
                Route::Segment { index, left } => {
                    // The segment is gone if the receiver has stopped reading in the middle of it,
                    // or the connection has ended.
                    let Some(segment) = self.segments.last() else {
                        return Poll::Ready(Err(match pin!(self.main.stopped()).poll(cx) {
                            Poll::Ready(Err(lost)) => lost.into(),
                            _ => WriteError::Stopped(VarInt::default()),
                        }));
                    };
                    self.scratch.extend(chunks::front(data, *left));
                    let len = ready!(write(segment, &mut self.scratch, cx))?;
                    if *left == SEGMENT_BYTES {
                        self.backlog.push(Directive::Segment(*index).encode());
                        self.has_new_work = true;
                    }
                    (len, left)
                }
            };
            *left -= len;
            if *left == 0 {
                self.route = Route::Undecided;
                self.has_new_work |= self.next_socket.is_some();
            }
            if len > 0 {
                return Poll::Ready(Ok(len));
            }
        }
    }

    fn wait<T>(&mut self, cx: &Context<'_>) -> Poll<T> {
        self.writer = Some(cx.waker().clone());
        Poll::Pending
    }

    fn wake_writer(&mut self) {
        if let Some(writer) = self.writer.take() {
            writer.wake();
        }
    }

    /// Chooses a route. Returns `false` if the writer has to wait until the receiver has read a
    /// segment.
    fn choose_for(&mut self, data: &[Bytes]) -> bool {
        if self.use_next_socket() {
            return true;
        }
        let is_step = self.step_bytes >= STEP_BYTES;
        let demand = self.load.demand(Instant::now());
        let demand = demand.filter(|demand| is_step || *demand == Demand::Chatty);
        match demand.and_then(|demand| Some((demand, self.routes.distance()?))) {
            Some((demand, Distance::Near(ip))) => {
                if let Some(port) = self.offers.make(&self.routes, self.main.id(), ip, demand) {
                    self.backlog.push(Directive::Offer(port).encode());
                    self.has_new_work = true;
                }
            }
            Some((Demand::Bulk, Distance::Far { congestion_window })) => {
                let position = self.routes.schedule.after(self.position, SEGMENT_BYTES);
                match self
                    .segments
                    .open(&self.routes, congestion_window, position)
                {
                    Ok(index) => {
                        let left = SEGMENT_BYTES;
                        self.route = Route::Segment { index, left };
                        (self.position, self.has_new_work) = (position, true);
                        return true;
                    }
                    Err(NoSegment::Wait) => return false,
                    Err(NoSegment::Unavailable) => {}
                }
            }
            Some((Demand::Chatty, Distance::Far { .. })) | None => {}
        }
        // While segments are unread, the main stream holds their directives and must stay ahead of them.
        if is_step && self.segments.is_empty() {
            self.position = self.routes.schedule.next_inline(self.position);
            // Fails only if the stream has ended, which the write reports.
            let _ = self.main.set_priority(self.position.priority());
        }
        let left = chunks::len(data, STEP_BYTES);
        self.step_bytes = left + if is_step { 0 } else { self.step_bytes };
        let directive = Directive::Inline(left as u64).encode();
        self.route = Route::Inline { directive, left };
        true
    }

    fn use_next_socket(&mut self) -> bool {
        let Some(socket) = self.next_socket.take() else {
            return false;
        };
        self.backlog.push(Directive::Socket.encode());
        (self.route, self.has_new_work) = (Route::Socket(socket), true);
        true
    }

    /// Leaves the socket, and repeats over QUIC what the receiver has not acknowledged.
    fn close_socket(&mut self) {
        let Route::Socket(socket) = core::mem::replace(&mut self.route, Route::Undecided) else {
            unreachable!("only called while a socket is the route");
        };
        let (acked, unacked) = socket.close();
        self.offers.ended(acked);
        self.backlog.push(Directive::Resume(acked).encode());
        let len: usize = unacked.iter().map(Bytes::len).sum();
        if len > 0 {
            self.backlog.push(Directive::Inline(len as u64).encode());
            self.backlog.extend(unacked);
        }
    }

    fn poll_backlog(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), WriteError>> {
        while !self.backlog.is_empty() {
            let mut rest = self.backlog.as_mut_slice();
            ready!(pin!(self.main.write_many_chunks(&mut rest)).poll(cx))?;
            let left = rest.len();
            self.backlog.drain(..self.backlog.len() - left);
        }
        self.backlog = Vec::new();
        Poll::Ready(Ok(()))
    }

    /// Does the work that must go on while the program is not writing. Resolves when none is left.
    pub(super) fn poll_background(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let mut may_write = self.segments.poll_read(&self.routes, cx);
        if let Some(socket) = self.offers.poll_accepted(cx) {
            self.next_socket = Some(Box::new(socket));
        }
        if matches!(self.route, Route::Undecided) {
            may_write |= self.use_next_socket();
        }
        while let Route::Socket(socket) = &mut self.route
            && let Poll::Ready(progress) = socket.poll_progress(cx)
        {
            may_write = true;
            if let Err(reason) = progress {
                trace!(%reason, "returning from a socket to QUIC");
                self.close_socket();
            }
        }
        if !self.backlog.is_empty() {
            match self.poll_backlog(cx) {
                Poll::Ready(Ok(())) => may_write = true,
                Poll::Ready(Err(_)) => self.on_stopped(),
                Poll::Pending => {}
            }
        }
        if may_write {
            self.wake_writer();
        }
        self.has_new_work = false;
        if !self.is_settled() {
            return Poll::Pending;
        }
        self.finish_main();
        Poll::Ready(())
    }

    /// Returns whether everything that was written is in the main stream or has been read.
    fn is_settled(&self) -> bool {
        let has_socket = matches!(self.route, Route::Socket(_)) || self.offers.port().is_some();
        !has_socket && self.backlog.is_empty() && self.segments.is_empty()
    }

    fn finish_main(&mut self) {
        if self.end == Some(End::Finishing) {
            self.end = Some(End::Ended);
            // Fails only if the stream has ended already.
            let _ = self.main.finish();
        }
    }

    pub(super) fn finish(&mut self) -> Result<(), ClosedStream> {
        if self.end.is_some() {
            return Err(ClosedStream::default());
        }
        self.end = Some(End::Finishing);
        self.has_new_work |= !self.is_settled();
        self.offers.withdraw();
        self.next_socket = None;
        match self.route {
            Route::Socket(_) => self.close_socket(),
            Route::Segment {
                left: SEGMENT_BYTES,
                ..
            } => self.segments.reset_last(),
            Route::Segment { left, .. } => {
                let len = (SEGMENT_BYTES - left) as u64;
                self.backlog.push(Directive::Cut(len).encode());
            }
            Route::Undecided | Route::Inline { .. } => {}
        }
        if self.is_settled() {
            self.finish_main();
        } else {
            self.has_new_work = true;
        }
        Ok(())
    }

    pub(super) fn reset(&mut self, code: VarInt) -> Result<(), ClosedStream> {
        let reset = self.main.reset(code);
        // Lets the background task end.
        self.has_new_work |= !self.is_settled();
        self.on_stopped();
        self.end = Some(End::Ended);
        reset
    }

    /// Discards what has not been delivered, after the main stream was stopped, reset or lost. Later
    /// writes go to the main stream, which reports the reason.
    pub(super) fn on_stopped(&mut self) {
        self.segments.reset();
        self.leave_routes();
    }

    /// Ends the sub-stream without waiting, because the background task was cancelled.
    pub(super) fn on_shutdown(&mut self) {
        self.end = Some(End::Ended);
        self.segments = Unread::default();
        self.leave_routes();
    }

    fn leave_routes(&mut self) {
        self.offers.withdraw();
        (self.route, self.next_socket) = (Route::Undecided, None);
        self.backlog = Vec::new();
        self.load = Load::new(Instant::now());
        self.wake_writer();
    }

    #[cfg(test)]
    pub(super) const fn is_inline(&self) -> bool {
        matches!(self.route, Route::Inline { .. })
    }

    #[cfg(test)]
    pub(super) fn offered_port(&self) -> Option<u16> {
        self.offers.port()
    }

    #[cfg(test)]
    pub(super) fn socket(&self) -> Option<&SocketWriter> {
        match &self.route {
            Route::Socket(socket) => Some(socket),
            _ => None,
        }
    }
}

/// Writes as much of `chunks` as the stream takes, and empties the list.
fn write(
    stream: &mut quic::SendStream,
    chunks: &mut Vec<Bytes>,
    cx: &mut Context<'_>,
) -> Poll<Result<usize, WriteError>> {
    let written = pin!(stream.write_many_chunks(&mut chunks.as_mut_slice())).poll(cx);
    chunks.clear();
    written
}
