//! Segments: pieces of a sub-stream that travel in unidirectional QUIC streams of their own.
//!
//! iroh closes a connection if a QUIC stream holds too many unread pieces, so a stream's window
//! must stay small (ADR 3). With several segments in flight, a sub-stream still has a large window.
//!
//! A segment holds [`SEGMENT_BYTES`] and is never finished. The receiver *stops* it after reading
//! it, which tells the sender that it may send another. The stop code is one more than the number
//! of unread segments that the receiver allows on the connection, or 0 to leave that number
//! unchanged. The sender resets the unread segments of a sub-stream that ends early.

use {
    super::{routes::Routes, schedule::Position},
    crate::transport::links::window::ReceiveWindow,
    core::{
        sync::atomic::{AtomicUsize, Ordering},
        task::{Context, Poll, Waker},
    },
    futures::{FutureExt, future::BoxFuture},
    iroh::endpoint::{self as quic, ReadError, VarInt},
    mosaik_primitives::Limits,
    parking_lot::Mutex,
    std::{
        collections::{HashMap, VecDeque},
        sync::Arc,
    },
};

pub(super) const SEGMENT_BYTES: usize = 256 << 10;
/// Segments that a sender may use before the receiver has named its limit. They fit into a
/// connection's initial receive window.
const INITIAL_SEGMENTS: usize = 4;
/// A sub-stream may have this many congestion windows unread. While a lost packet is sent again, the
/// receiver can read nothing, and that can take several round trips.
const CONGESTION_WINDOWS: u64 = 3;
/// A sub-stream's own window is as large as this many segments, so fewer gain nothing.
const MIN_SEGMENTS: usize = 3;

/// The segments that the sub-streams of one connection may send.
#[derive(Debug)]
pub(super) struct Budget {
    own_limit: usize,
    peer_limit: AtomicUsize,
    used: AtomicUsize,
}

impl Budget {
    pub(super) fn new(limits: &Limits) -> Arc<Self> {
        Arc::new(Self {
            own_limit: limits.bulk_window_bytes as usize / SEGMENT_BYTES,
            peer_limit: AtomicUsize::new(INITIAL_SEGMENTS),
            used: AtomicUsize::new(0),
        })
    }

    fn take(self: &Arc<Self>) -> Option<Slot> {
        let limit = self.own_limit.min(self.peer_limit.load(Ordering::Relaxed));
        let add = |used| (used < limit).then_some(used + 1);
        let taken = (self.used).try_update(Ordering::Relaxed, Ordering::Relaxed, add);
        taken.is_ok().then(|| Slot(Arc::clone(self)))
    }

    #[cfg(test)]
    pub(super) fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }
}

struct Slot(Arc<Budget>);

impl Drop for Slot {
    fn drop(&mut self) {
        self.0.used.fetch_sub(1, Ordering::Relaxed);
    }
}

struct Sent {
    stream: quic::SendStream,
    /// Resolves with the code of the receiver's stop.
    read: BoxFuture<'static, Option<VarInt>>,
    position: Position,
    _slot: Slot,
}

pub(super) enum NoSegment {
    /// A segment can be opened once the receiver has read one of this sub-stream's segments.
    Wait,
    /// The sub-stream has to send inline.
    Unavailable,
}

/// The segments of one sub-stream that the receiver has not read, oldest first.
#[derive(Default)]
pub(super) struct Unread(VecDeque<Sent>);

impl Unread {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Opens a segment at `position`, and returns its index.
    pub(super) fn open(
        &mut self,
        routes: &Routes,
        congestion_window: u64,
        position: Position,
    ) -> Result<u64, NoSegment> {
        let useful = congestion_window.saturating_mul(CONGESTION_WINDOWS) / SEGMENT_BYTES as u64;
        // Half of the budget at most, so that one stalled reader does not take all of it.
        let limit = useful.min(routes.budget.own_limit as u64 / 2) as usize;
        let has_capacity = limit >= MIN_SEGMENTS && self.0.len() < limit;
        let slot = has_capacity.then(|| routes.budget.take());
        let opened = slot.flatten().and_then(|slot| {
            let stream = routes.connection.open_uni().now_or_never()?.ok()?;
            Some((slot, stream))
        });
        let Some((slot, stream)) = opened else {
            // Do not send inline while segments are unread. That data would keep the main stream's
            // high priority, and get ahead of other sub-streams.
            return Err(if self.is_empty() {
                NoSegment::Unavailable
            } else {
                NoSegment::Wait
            });
        };
        // Fails only if the connection is lost, which the first write reports.
        let _ = stream.set_priority(position.priority());
        let index = stream.id().index();
        self.0.push_back(Sent {
            read: stream.stopped().map(|code| code.ok().flatten()).boxed(),
            stream,
            position,
            _slot: slot,
        });
        Ok(index)
    }

    pub(super) fn last(&mut self) -> Option<&mut quic::SendStream> {
        self.0.back_mut().map(|sent| &mut sent.stream)
    }

    /// Frees the segments that the receiver has read. Returns whether there were any.
    pub(super) fn poll_read(&mut self, routes: &Routes, cx: &mut Context<'_>) -> bool {
        let before = self.0.len();
        while let Some(first) = self.0.front_mut()
            && let Poll::Ready(code) = first.read.poll_unpin(cx)
        {
            if let Some(limit) = code.and_then(|code| code.into_inner().checked_sub(1)) {
                let limit = usize::try_from(limit).unwrap_or(usize::MAX);
                routes.budget.peer_limit.store(limit, Ordering::Relaxed);
            }
            routes.schedule.sent(first.position);
            self.0.pop_front();
        }
        self.0.len() < before
    }

    pub(super) fn reset_last(&mut self) {
        if let Some(mut sent) = self.0.pop_back() {
            // Fails only if the segment has ended already.
            let _ = sent.stream.reset(VarInt::default());
        }
    }

    pub(super) fn reset(&mut self) {
        while !self.is_empty() {
            self.reset_last();
        }
    }
}

/// The peer's segments that no sub-stream has begun to read. QUIC's limit on streams bounds their number.
#[derive(Debug)]
pub(super) struct Arrivals {
    window: Arc<ReceiveWindow>,
    window_bytes: u32,
    state: Mutex<Arrived>,
}

#[derive(Debug, Default)]
struct Arrived {
    streams: HashMap<u64, quic::RecvStream>,
    /// QUIC hands over streams in order, so no segment below this index is still to come.
    next: u64,
    /// The readers that wait for a segment, by the id of their own QUIC stream.
    waiting: HashMap<quic::StreamId, Waker>,
}

impl Arrivals {
    pub(super) fn new(window: Arc<ReceiveWindow>, limits: &Limits) -> Self {
        Self {
            window,
            window_bytes: limits.bulk_window_bytes,
            state: Mutex::default(),
        }
    }

    pub(super) fn add(&self, stream: quic::RecvStream) {
        let index = stream.id().index();
        self.state.lock().streams.insert(index, stream);
        self.expect(index + 1);
    }

    pub(super) fn close(&self) {
        self.expect(u64::MAX);
    }

    fn expect(&self, next: u64) {
        let mut state = self.state.lock();
        state.next = next;
        let waiting = core::mem::take(&mut state.waiting);
        drop(state);
        waiting.into_values().for_each(Waker::wake);
    }

    /// Takes a segment. Returns `None` if it was reset or can no longer arrive.
    pub(super) fn poll_take(
        &self,
        index: u64,
        reader: quic::StreamId,
        cx: &Context<'_>,
    ) -> Poll<Option<quic::RecvStream>> {
        let mut state = self.state.lock();
        if index < state.next {
            return Poll::Ready(state.streams.remove(&index));
        }
        state.waiting.insert(reader, cx.waker().clone());
        Poll::Pending
    }

    pub(super) fn stop_waiting(&self, reader: quic::StreamId) {
        self.state.lock().waiting.remove(&reader);
    }

    pub(super) fn drop_abandoned(&self) {
        self.state.lock().streams.retain(|_, stream| {
            let read = stream.read_chunk(0).now_or_never();
            !matches!(read, Some(Err(ReadError::Reset(_))))
        });
    }

    /// Reserves receive window for this node's limit of segments, and returns the stop code that
    /// announces the limit.
    pub(super) fn grant(&self) -> VarInt {
        self.window.reserve_for_segments(self.window_bytes);
        VarInt::from_u32(1 + self.window_bytes / SEGMENT_BYTES as u32)
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.state.lock().streams.len()
    }
}
