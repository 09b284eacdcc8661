//! The writing side of a lane: a bounded queue, and the task that empties it in large writes.

use {
    super::frame::{Frame, PREFIX_BYTES},
    crate::Link,
    bytes::{Bytes, BytesMut},
    core::{
        future::{Future, poll_fn},
        pin::pin,
        task::{Context, Poll, Waker},
        time::Duration,
    },
    iroh::endpoint::VarInt,
    mosaik_peers::transport::links::SendStream,
    mosaik_primitives::time::Instant,
    mosaik_state::cluster::Level,
    parking_lot::Mutex,
    std::sync::Arc,
    tokio::sync::Notify,
};

/// Payloads up to this size are coalesced into one write. Larger ones are passed on uncopied.
const COPY_BYTES: usize = 16 << 10;
/// Size at which the buffer of coalesced frames is queued as a chunk and a new one is started.
const SEAL_BYTES: usize = 64 << 10;
/// Deferred frames wait until this long after their lane's previous write.
const MAX_DEFERRAL: Duration = Duration::from_millis(4);

/// The frame was not queued because the peer reads too slowly.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Full;

#[derive(Debug, Default)]
struct Queue {
    sealed: Vec<Bytes>,
    open: BytesMut,
    /// Bytes queued but not yet written to the stream.
    bytes: usize,
    /// Whether the lane is in [`Flushes`].
    is_listed: bool,
    /// Whether all frames since the last flush are deferred.
    is_deferred: bool,
    flushed_at: Instant,
    /// New frames are rejected, but queued frames are still written.
    finished: bool,
    /// If set, the stream is reset immediately with this code.
    abort: Option<u32>,
}

impl Queue {
    fn push(&mut self, frame: Frame, tail: Bytes) {
        let before = self.open.len();
        let copied = [frame.len(), tail.len()].into_iter();
        self.open
            .reserve(PREFIX_BYTES + copied.filter(|len| *len <= COPY_BYTES).sum::<usize>());
        let payload = frame.encode_into(&mut self.open, tail.len());
        self.bytes += self.open.len() - before;
        for payload in payload.into_iter().chain([tail]) {
            self.bytes += payload.len();
            if payload.len() <= COPY_BYTES {
                self.open.extend_from_slice(&payload);
            } else {
                self.seal();
                self.sealed.push(payload);
            }
        }
        if self.open.len() >= SEAL_BYTES {
            self.seal();
        }
    }

    fn is_empty(&self) -> bool {
        self.open.is_empty() && self.sealed.is_empty()
    }

    fn seal(&mut self) {
        if !self.open.is_empty() {
            self.sealed.push(std::mem::take(&mut self.open).freeze());
        }
    }
}

#[derive(Debug, Default)]
struct Pipe {
    stream: Option<SendStream>,
    chunks: Vec<Bytes>,
    written: usize,
    bytes: usize,
}

#[derive(Debug)]
struct Shared {
    queue: Mutex<Queue>,
    /// Lock order: `pipe`, then `queue`.
    pipe: Mutex<Pipe>,
    wake: Notify,
    max_bytes: usize,
    flushes: Option<Flushes>,
}

/// The stream no longer accepts writes.
#[derive(Debug)]
struct Lost;

impl Shared {
    /// Writes queued frames until the stream would block.
    fn poll_flush(&self, pipe: &mut Pipe, cx: &mut Context<'_>) -> Poll<Result<(), Lost>> {
        loop {
            if pipe.written == pipe.chunks.len() {
                pipe.chunks.clear();
                pipe.written = 0;
                let mut queue = self.queue.lock();
                queue.bytes -= std::mem::take(&mut pipe.bytes);
                queue.seal();
                if queue.sealed.is_empty() {
                    return Poll::Ready(Ok(()));
                }
                std::mem::swap(&mut queue.sealed, &mut pipe.chunks);
                pipe.bytes = pipe.chunks.iter().map(Bytes::len).sum();
            }
            let Some(stream) = &mut pipe.stream else {
                return Poll::Ready(Ok(()));
            };
            let mut rest = &mut pipe.chunks[pipe.written..];
            let written = pin!(stream.write_many_chunks(&mut rest)).poll(cx);
            let left = rest.len();
            pipe.written = pipe.chunks.len() - left;
            match written {
                Poll::Ready(Ok(_)) => {}
                Poll::Ready(Err(_)) => return Poll::Ready(Err(Lost)),
                Poll::Pending => return Poll::Pending,
            }
        }
    }

    /// Writes from the caller's task without blocking, and leaves the rest to the writer task.
    fn flush(&self) {
        let done = self.pipe.try_lock().is_some_and(|mut pipe| {
            let mut cx = Context::from_waker(Waker::noop());
            pipe.stream.is_some()
                && matches!(self.poll_flush(&mut pipe, &mut cx), Poll::Ready(Ok(())))
        });
        if !done {
            self.wake.notify_one();
        }
    }
}

/// Lanes with unflushed frames. The driver writes the frames itself after each pass of its loop,
/// which avoids switching to the lanes' writer tasks.
#[derive(Clone, Debug, Default)]
pub(crate) struct Flushes(Arc<Mutex<Vec<Arc<Shared>>>>);

impl Flushes {
    /// Returns when the frames that stay deferred are due.
    pub(crate) fn flush(&self, now: Instant) -> Option<Instant> {
        let (mut lanes, mut next) = (self.0.lock(), None);
        lanes.retain(|lane| {
            let mut queue = lane.queue.lock();
            let due = queue.flushed_at + MAX_DEFERRAL;
            if queue.is_deferred && now < due {
                next = Some(next.map_or(due, |next| due.min(next)));
                return true;
            }
            (queue.is_listed, queue.flushed_at) = (false, now);
            drop(queue);
            lane.flush();
            false
        });
        next
    }
}

/// Queues frames for one lane without waiting. Dropping the sender finishes the lane.
#[derive(Debug)]
pub(crate) struct LaneSender {
    shared: Arc<Shared>,
    level: Level,
}

impl LaneSender {
    /// Creates a sender that queues at most `max_bytes`, and its writer. If `flushes` is given,
    /// queued frames wait until the driver flushes that list of lanes.
    pub(crate) fn new(max_bytes: usize, flushes: Option<Flushes>) -> (Self, Writer) {
        let shared = Arc::new(Shared {
            queue: Mutex::default(),
            pipe: Mutex::default(),
            wake: Notify::new(),
            max_bytes,
            flushes,
        });
        let writer = Writer(Arc::clone(&shared));
        (
            Self {
                shared,
                level: Level::NEWEST,
            },
            writer,
        )
    }

    /// Returns the newest feature level that the peer supports.
    pub(crate) const fn level(&self) -> Level {
        self.level
    }

    pub(super) const fn with_level(mut self, level: Level) -> Self {
        self.level = level;
        self
    }

    /// Queues a frame.
    ///
    /// An eighth of the capacity is reserved for control frames, which are rare and never resent.
    pub(crate) fn send(&self, frame: Frame) -> Result<(), Full> {
        self.queue(frame, Bytes::new(), false)
    }

    /// Queues a core message that comes in two parts. If it `can_wait`, it may wait briefly for the
    /// lane's next write. Frames keep their order.
    pub(crate) fn send_core(
        &self,
        slot: u32,
        [message, tail]: [Bytes; 2],
        can_wait: bool,
    ) -> Result<(), Full> {
        self.queue(Frame::Core { slot, message }, tail, can_wait)
    }

    fn queue(&self, frame: Frame, tail: Bytes, is_deferred: bool) -> Result<(), Full> {
        let payload = matches!(frame, Frame::Core { .. } | Frame::Sync { .. });
        let mut queue = self.shared.queue.lock();
        let capacity = self.shared.max_bytes
            - if payload {
                self.shared.max_bytes / 8
            } else {
                0
            };
        // An empty queue accepts even an oversized frame.
        if queue.bytes > 0 && queue.bytes + frame.len() + tail.len() > capacity {
            return Err(Full);
        }
        let idle = queue.is_empty();
        queue.push(frame, tail);
        let was_listed = core::mem::replace(&mut queue.is_listed, true);
        queue.is_deferred = is_deferred && (queue.is_deferred || !was_listed);
        drop(queue);
        match &self.shared.flushes {
            Some(flushes) if !was_listed => flushes.0.lock().push(Arc::clone(&self.shared)),
            None if idle => self.shared.wake.notify_one(),
            _ => {}
        }
        Ok(())
    }

    /// Resets the stream, discarding queued frames.
    pub(crate) fn abort(&self, code: u32) {
        self.shared.queue.lock().abort = Some(code);
        self.shared.wake.notify_one();
    }
}

impl Drop for LaneSender {
    fn drop(&mut self) {
        self.shared.queue.lock().finished = true;
        self.shared.wake.notify_one();
    }
}

/// The task that writes any frames of a [`LaneSender`] that the driver did not write
/// itself.
#[derive(Debug)]
pub(crate) struct Writer(Arc<Shared>);

impl Writer {
    /// Writes until the sender is dropped or the lane is lost, keeping the link alive.
    pub(crate) async fn run(self, send: SendStream, link: Link) {
        let stopped = send.stopped();
        tokio::pin!(stopped);
        self.0.pipe.lock().stream = Some(send);
        let finished = loop {
            let flushed = tokio::select! {
                biased;
                // The peer has stopped reading.
                _ = &mut stopped => break false,
                flushed = poll_fn(|cx| self.0.poll_flush(&mut self.0.pipe.lock(), cx)) => flushed,
                // Another task tried to flush, or the lane was aborted.
                () = self.0.wake.notified() => {
                    if self.is_aborted() {
                        break false;
                    }
                    continue;
                }
            };
            if flushed.is_err() || self.is_aborted() {
                break false;
            }
            {
                let queue = self.0.queue.lock();
                if queue.finished && queue.is_empty() {
                    break true;
                }
            }
            tokio::select! {
                biased;
                _ = &mut stopped => break false,
                () = self.0.wake.notified() => {}
            }
        };
        let Some(mut send) = self.0.pipe.lock().stream.take() else {
            return;
        };
        if finished && send.finish().is_ok() {
            // Dropping `link` may close the connection, so first wait until the peer has received
            // all data or has disconnected.
            let _ = stopped.await;
        } else if let Some(code) = self.0.queue.lock().abort {
            // Fails only when the stream has ended already.
            let _ = send.reset(VarInt::from_u32(code));
        }
        drop(link);
    }

    fn is_aborted(&self) -> bool {
        self.0.queue.lock().abort.is_some()
    }
}

const _: () = assert!(PREFIX_BYTES < COPY_BYTES, "a prefix is always copied");

#[cfg(test)]
mod tests {
    use super::*;

    fn core(len: usize) -> Frame {
        Frame::Core {
            slot: 1,
            message: Bytes::from(vec![0; len]),
        }
    }

    const BYE: Frame = Frame::Bye { slot: 1, code: 2 };

    #[test]
    fn full_queue_refuses_payloads_before_control_frames() {
        let (sender, writer) = LaneSender::new(8_000, None);
        assert_eq!(sender.send(core(6_500)), Ok(()));
        assert_eq!(sender.send(core(1_000)), Err(Full));
        let mut byes = 0;
        while sender.send(BYE).is_ok() {
            byes += 1;
        }
        assert!((5..1_000).contains(&byes), "{byes}");
        assert!(writer.0.queue.lock().bytes <= 8_000);
    }

    #[test]
    fn oversized_frame_is_queued_alone() {
        let (sender, _writer) = LaneSender::new(1_000, None);
        assert_eq!(sender.send(core(50_000)), Ok(()));
        assert_eq!(sender.send(core(0)), Err(Full));
    }

    #[test]
    fn only_deferred_frames_wait_and_only_on_a_busy_lane() {
        let flushes = Flushes::default();
        let (sender, _writer) = LaneSender::new(1 << 20, Some(flushes.clone()));
        let mut now = Instant::from_millis(1_000);
        let send = |can_wait| {
            let sent = sender.send_core(1, <[Bytes; 2]>::default(), can_wait);
            sent.expect("room");
        };
        send(true);
        assert_eq!(flushes.flush(now), None, "the lane was idle");
        for _ in 0..3 {
            send(true);
            assert_eq!(flushes.flush(now), Some(now + MAX_DEFERRAL));
        }
        now += MAX_DEFERRAL;
        assert_eq!(flushes.flush(now), None, "the frames were due");
        for urgent in 0..3 {
            (0..3).for_each(|index| send(index != urgent));
            assert_eq!(flushes.flush(now), None, "frame {urgent} was urgent");
        }
    }

    #[test]
    fn a_message_in_parts_makes_the_same_frame_as_a_whole_one() {
        for len in [0, 1, COPY_BYTES, COPY_BYTES + 1] {
            let parts = [Bytes::from("head"), vec![7; len].into()];
            let whole = [parts.concat().into(), Bytes::new()];
            let [in_parts, whole] = [parts, whole].map(|parts| {
                let (sender, writer) = LaneSender::new(1 << 20, None);
                sender.send_core(1, parts, false).expect("room");
                let mut queue = writer.0.queue.lock();
                queue.seal();
                (queue.bytes, queue.sealed.concat())
            });
            assert_eq!(in_parts, whole);
            assert_eq!(whole.0, whole.1.len());
        }
    }

    #[test]
    fn small_frames_are_coalesced_and_large_ones_are_not_copied() {
        let flushes = Flushes::default();
        let (sender, writer) = LaneSender::new(1 << 20, Some(flushes.clone()));
        for _ in 0..100 {
            sender.send(core(100)).expect("room");
        }
        sender.send(core(COPY_BYTES + 1)).expect("room");
        sender.send(BYE).expect("room");
        assert_eq!(flushes.0.lock().len(), 1, "a lane is written once");
        assert_eq!(flushes.flush(Instant::ZERO), None);
        let mut queue = writer.0.queue.lock();
        queue.seal();
        let lens: Vec<_> = queue.sealed.iter().map(Bytes::len).collect();
        assert_eq!(lens, [101 * 9 + 10_000, COPY_BYTES + 1, 13]);
    }
}
