//! [`Producer`]: the handle that sends.

use {
    super::{
        builder::ProducerConfig,
        error::Error,
        fanout::FrameSource,
        shared::{Pushed, Shared, State, with_scratch},
        tally::{Delivered, Undelivered},
    },
    crate::streams::{
        Streams, frame,
        status::{ChannelInfo, When},
        types::Offered,
    },
    bytes::BytesMut,
    core::{
        pin::Pin,
        sync::atomic::Ordering,
        task::{Context, Poll, Waker},
    },
    futures::{FutureExt, Sink, future::BoxFuture, ready},
    mosaik_peers::{
        discovery::waiting::Waiting,
        primitives::{Datum, encoding::EncodeError},
        util::{StreamId, impl_debug},
    },
    parking_lot::MutexGuard,
    std::{
        sync::Arc,
        time::{Duration, Instant},
    },
    sync_wrapper::SyncWrapper,
    tokio::sync::mpsc::UnboundedSender,
};

/// Sends the items of one stream to every consumer that has subscribed.
///
/// Consumers that existed before the producer get everything from its first item on, if they
/// subscribe within 5 seconds of its going online. While one of them is still expected and the
/// buffer is full, `send` waits. The producer learns of consumers from discovery, and allows 200 ms
/// for their announcements, or up to 3 s while its node is starting. To wait for a known number of
/// consumers instead, use [`online_when`](super::Builder::online_when).
///
/// Clones send to the same stream, and the items of each clone stay in order. When the last clone
/// is dropped, consumers get the accepted items and then the end of the stream, as described for
/// [`disconnect_lagging`](super::Builder::disconnect_lagging). Closing or dropping the network also
/// waits for that, as long as consumers keep taking items. [`Producer::finish`] returns whether
/// they got everything.
///
/// As a [`Sink`]: `send` waits while the producer is offline or its buffer is full, and resolves
/// when the buffer has accepted the item. `flush` does nothing more. `close` waits until the
/// remaining consumers have confirmed everything that was accepted. It fails with [`Error::Closed`]
/// if a consumer is missing items. With `disconnect_lagging(true)`, loss is expected, and only
/// [`Producer::finish`] reports it.
///
/// # Cancel safety
/// If `send` or `feed` is cancelled, the item was not sent, and is dropped with the future. To keep
/// it, send a clone or use [`Producer::try_send`]. Once `close` or `finish` has been polled,
/// cancelling it only stops the wait: accepted items are still delivered.
pub struct Producer<D: Datum> {
    pub(super) core: Arc<Core<D>>,
    when: When,
    /// Set by `close`, after which this clone rejects items.
    closed: bool,
    /// The future with which `poll_close` waits for consumers to confirm all items.
    closing: Option<SyncWrapper<BoxFuture<'static, bool>>>,
    /// When this handle first woke a task that writes to the network. Cleared whenever the
    /// sending task yields. See `YIELD_AFTER`.
    woke: Option<Instant>,
}

/// How long a sending task may keep running after it wakes a task that writes to the network. It
/// then yields, because the woken task may be queued on the same Tokio worker and would starve.
const YIELD_AFTER: Duration = Duration::from_micros(30);

/// Shared by a producer's clones. Dropping it closes the producer.
pub(super) struct Core<D: Datum> {
    shared: Arc<Shared>,
    streams: Streams,
    undelivered: Option<UnboundedSender<D>>,
    pub(super) offered: Arc<Offered>,
    max_frame_bytes: usize,
}

/// Whether queuing an item woke a task that writes items to a consumer.
struct Woke(bool);

impl<D: Datum> Core<D> {
    pub(super) fn new(
        shared: Arc<Shared>,
        streams: Streams,
        undelivered: Option<UnboundedSender<D>>,
        offered: Arc<Offered>,
    ) -> Self {
        let max_frame_bytes = streams.0.links.limits().frame_bytes;
        Self {
            shared,
            streams,
            undelivered,
            offered,
            max_frame_bytes,
        }
    }

    /// Encodes an item and queues it. `admit` can refuse the item by returning a function that
    /// wraps the item in an error.
    fn push(
        &self,
        item: D,
        admit: impl FnOnce(&mut State) -> Option<fn(D) -> Error<D>>,
    ) -> Result<Woke, Error<D>> {
        with_scratch(|scratch| {
            let start = match self.encode(&item, scratch) {
                Ok(start) => start,
                Err(error) => {
                    warn!(why = %self.offered.why_refused(&item), "failed to encode an item");
                    return Err(Error::Encoding(item, error));
                }
            };
            let mut wake = Vec::<Waker>::new();
            let pushed = {
                let mut state: MutexGuard<'_, State> = self.shared.state.lock();
                if state.fanout.is_closed() {
                    return Err(Error::Closed(Some(item)));
                }
                if let Some(refusal) = admit(&mut state) {
                    return Err(refusal(item));
                }
                let mut frame = FrameSource::new(scratch, start);
                self.shared.push(&mut state, &item, &mut frame, &mut wake)
            };
            let woke = Woke(!wake.is_empty());
            wake.into_iter().for_each(Waker::wake);
            if let (Pushed::Unwanted, Some(sink)) = (pushed, &self.undelivered) {
                // Discard the item if the receiver was dropped.
                let _ = sink.send(item);
            }
            Ok(woke)
        })
    }

    fn encode(&self, item: &D, scratch: &mut BytesMut) -> Result<usize, EncodeError> {
        frame::begin_item(scratch);
        self.offered.encode(item, scratch)?;
        if scratch.len() - frame::MAX_PREFIX > self.max_frame_bytes {
            return Err(EncodeError::SerializeBufferFull);
        }
        Ok(frame::finish_item(scratch))
    }
}

impl<D: Datum> Drop for Core<D> {
    fn drop(&mut self) {
        self.shared.close();
        let stream_id = self.shared.config.stream_id;
        // Unregister the producer now only if it has nothing left to deliver to its consumers.
        if self.shared.is_over() {
            self.streams.retire(&self.shared);
        }
        self.streams.update_advertised(&stream_id);
        self.shared.meter.active.decrement(1.0);
    }
}

impl<D: Datum> Producer<D> {
    pub(super) fn new(core: Arc<Core<D>>) -> Self {
        let when = When::new(
            core.shared.online.subscribe(),
            core.shared.channels.subscribe(),
        )
        .explained_by(Waiting::for_consumers(
            &core.streams.0.discovery,
            core.shared.config.stream_id,
            core.shared.online.subscribe(),
        ));
        Self {
            core,
            when,
            closed: false,
            closing: None,
            woke: None,
        }
    }

    fn should_yield(&mut self) -> bool {
        let due = self.woke.is_some_and(|woke| woke.elapsed() >= YIELD_AFTER);
        if due {
            self.woke = None;
        }
        due
    }

    /// Returns the stream's id.
    pub fn stream_id(&self) -> &StreamId {
        &self.core.shared.config.stream_id
    }

    /// Lets you wait until the producer is online, offline or subscribed to.
    pub const fn when(&self) -> &When {
        &self.when
    }

    /// The settings of the producer.
    pub fn config(&self) -> &ProducerConfig {
        &self.core.shared.config
    }

    /// Whether the condition set with `online_when` is met.
    pub fn is_online(&self) -> bool {
        self.when.is_online()
    }

    /// The connected consumers.
    pub fn consumers(&self) -> impl Iterator<Item = ChannelInfo> {
        let channels = self.core.shared.channels.snapshot();
        channels.values().cloned().collect::<Vec<_>>().into_iter()
    }

    /// Closes the producer for all its clones, and waits until every consumer has confirmed
    /// everything that was accepted for it.
    ///
    /// This includes consumers that existed before the producer and have not subscribed yet. With
    /// [`disconnect_lagging`](super::Builder::disconnect_lagging), the producer gives up on a
    /// consumer that takes nothing for 5 seconds. Otherwise it waits as long as the consumer is
    /// connected, and for the [resume window](super::Builder::with_resume_window) if the connection
    /// breaks.
    pub async fn finish(self) -> Result<Delivered, Undelivered> {
        let shared = Arc::clone(&self.core.shared);
        shared.close();
        drop(self);
        shared.drained().await;
        shared.outcome()
    }

    /// Closes the producer for all its clones and marks the stream as incomplete.
    ///
    /// Consumers still get the accepted items, but
    /// [`Source::is_whole`](crate::streams::consumer::Source::is_whole) is `false`, as after a
    /// crash.
    pub fn end_early(self) {
        let shared = &self.core.shared;
        shared.ends_early.store(true, Ordering::Release);
        shared.close();
    }

    /// Sends an item if that is possible without waiting. Otherwise the error returns the item.
    ///
    /// ```
    #[doc = mosaik_peers::util::example!(two_nodes)]
    /// let producer = network.streams().produce::<u32>();
    /// assert!(producer.try_send(1).is_err()); // There is no consumer yet.
    ///
    /// let mut consumer = other.streams().consume::<u32>();
    /// producer.when().online().await;
    /// producer.try_send(2)?;
    /// assert_eq!(consumer.recv().await, Some(2));
    /// # Ok(()) }
    /// ```
    pub fn try_send(&self, item: D) -> Result<(), Error<D>> {
        if self.closed {
            return Err(Error::Closed(Some(item)));
        }
        let admit = |state: &mut State| -> Option<fn(D) -> Error<D>> {
            if self.core.shared.check_ready(state) {
                None
            } else if state.is_online() {
                Some(Error::Full)
            } else {
                Some(Error::Offline)
            }
        };
        self.core.push(item, admit).map(|_| ())
    }
}

impl<D: Datum> Clone for Producer<D> {
    fn clone(&self) -> Self {
        let core = Arc::clone(&self.core);
        Self {
            core,
            when: self.when.clone(),
            closed: self.closed,
            closing: None,
            woke: None,
        }
    }
}

impl_debug! {
    [D: Datum] Producer<D> {
        stream_id: .stream_id(),
        online: .is_online(),
        consumers: .core.shared.channels.snapshot().len(),
        ..
    }
}

impl<D: Datum> Sink<D> for Producer<D> {
    type Error = Error<D>;

    fn poll_ready(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<(), Error<D>>> {
        if self.closed {
            return Poll::Ready(Err(Error::Closed(None)));
        }
        if self.should_yield() {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let capacity = self.core.shared.poll_capacity(cx);
        if capacity.is_pending() {
            self.when.begins();
        }
        capacity.map_err(|()| Error::Closed(None))
    }

    /// Queues the item, even if another clone has filled the buffer since `poll_ready`.
    fn start_send(mut self: Pin<&mut Self>, item: D) -> Result<(), Error<D>> {
        if self.closed {
            return Err(Error::Closed(Some(item)));
        }
        let Woke(woke) = self.core.push(item, |_| None)?;
        if woke && self.woke.is_none() {
            self.woke = Some(Instant::now());
        }
        Ok(())
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Result<(), Error<D>>> {
        Poll::Ready(Ok(()))
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<(), Error<D>>> {
        self.closed = true;
        let shared = Arc::clone(&self.core.shared);
        let closing = self.closing.get_or_insert_with(|| {
            SyncWrapper::new(async move { shared.confirmed().await }.boxed())
        });
        let is_delivered = ready!(closing.get_mut().poll_unpin(cx));
        self.closing = None;
        let config = self.config();
        if !is_delivered && !config.disconnect_lagging {
            // Log the cause, because the error cannot carry it.
            warn!(stream = %self.core.shared.subject.label(), "closed, but a consumer is missing items");
            return Poll::Ready(Err(Error::Closed(None)));
        }
        Poll::Ready(Ok(()))
    }
}
