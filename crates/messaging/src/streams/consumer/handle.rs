//! [`Consumer`]: the handle that receives.

use {
    super::{
        builder::{ConsumerConfig, Shared},
        event::Events,
        gap::Gap,
        queue::Queue,
        sources::Source,
    },
    crate::streams::status::{ChannelInfo, Stats, When},
    core::{
        pin::Pin,
        task::{Context, Poll, ready},
    },
    futures::{Stream, StreamExt},
    mosaik_peers::{
        primitives::Datum,
        util::{StreamId, impl_debug},
    },
    std::{collections::VecDeque, sync::Arc},
    sync_wrapper::SyncWrapper,
    tokio::sync::mpsc::error::TryRecvError,
    tokio_util::task::AbortOnDropHandle,
};

/// Receives the items of one stream from every producer that it has subscribed to.
///
/// Items of one producer arrive in order; the items of several producers are interleaved fairly.
/// Items that the program has not taken yet are buffered, up to a limit in number and bytes. Beyond
/// that, each producer either waits or disconnects this consumer, depending on how it was built.
///
/// If items of a lossless producer are lost, the consumer logs an error and ends at that place.
/// Check [`Consumer::take_gap`] whenever it ends.
///
/// Dropping the consumer ends its subscriptions.
///
/// # Cancel safety
/// `recv`, `recv_until_end` and `next` are cancel safe: a cancelled call has taken no item.
pub struct Consumer<D: Datum> {
    pub(super) shared: Arc<Shared>,
    queue: Arc<Queue<D>>,
    when: When,
    /// Items moved out of the queue but not yet returned to the application. `SyncWrapper`
    /// makes the consumer `Sync` without requiring `D: Sync`.
    taken: SyncWrapper<VecDeque<D>>,
    _coordinator: AbortOnDropHandle<()>,
}

impl<D: Datum> Consumer<D> {
    pub(super) fn new(
        shared: Arc<Shared>,
        queue: Arc<Queue<D>>,
        when: When,
        coordinator: AbortOnDropHandle<()>,
    ) -> Self {
        Self {
            shared,
            queue,
            when,
            taken: SyncWrapper::new(VecDeque::new()),
            _coordinator: coordinator,
        }
    }

    /// Returns the stream's id.
    pub fn stream_id(&self) -> &StreamId {
        &self.shared.config.stream_id
    }

    /// Lets you wait until the consumer is online, offline or subscribed.
    pub const fn when(&self) -> &When {
        &self.when
    }

    /// Whether the condition set with `online_when` is met.
    pub fn is_online(&self) -> bool {
        self.when.is_online()
    }

    /// The settings of the consumer.
    pub fn config(&self) -> &ConsumerConfig {
        &self.shared.config
    }

    /// Returns the counts of received and missed items.
    pub fn stats(&self) -> &Stats {
        &self.shared.stats
    }

    /// Subscribes to future events, such as connections and lost items.
    pub fn events(&self) -> Events {
        Events::new(self.shared.listen())
    }

    /// The producers this consumer is connected to or connecting to.
    pub fn producers(&self) -> impl Iterator<Item = ChannelInfo> {
        let channels = self.shared.channels.snapshot();
        channels.values().cloned().collect::<Vec<_>>().into_iter()
    }

    /// Receives the next item, or `None` at a [gap](Consumer::take_gap), and once the network is
    /// closed and the buffer is empty.
    ///
    /// Dropping the future loses no item.
    pub async fn recv(&mut self) -> Option<D> {
        self.next().await
    }

    /// Like [`Consumer::recv`], but also returns `None` once all known producers have ended or are
    /// lost and the buffer is empty. Waits indefinitely for the first producer.
    ///
    /// [`Consumer::sources`] then tells how each producer ended. If a producer's connection breaks,
    /// the consumer waits some 10 seconds for it to come back. Dropping the future loses no item.
    ///
    /// ```
    #[doc = mosaik_peers::util::example!(two_nodes)]
    /// use mosaik::futures::SinkExt;
    ///
    /// let mut producer = network.streams().produce::<u32>();
    /// let mut consumer = other.streams().consume::<u32>();
    /// producer.send(7).await?;
    /// let finished = tokio::spawn(producer.finish());
    ///
    /// assert_eq!(consumer.recv_until_end().await, Some(7));
    /// assert_eq!(consumer.recv_until_end().await, None);
    /// finished.await??;
    /// # Ok(()) }
    /// ```
    pub async fn recv_until_end(&mut self) -> Option<D> {
        match self.try_recv() {
            Ok(item) => return Some(item),
            Err(TryRecvError::Disconnected) => return None,
            Err(TryRecvError::Empty) => {}
        }
        let shared = Arc::clone(&self.shared);
        tokio::select! {
            biased;
            item = self.next() => item,
            // Check the queue again: the last items may have arrived just before the end.
            () = shared.sources.over() => self.try_recv().ok(),
        }
    }

    /// Returns the gap at which the consumer has ended, and lets it continue with the items after
    /// the gap. Returns `None` if there is no gap, or items before it are still unread.
    ///
    /// A lossless producer leaves a gap if the consumer was away for longer than the
    /// [resume window](crate::streams::producer::Builder::with_resume_window), subscribed too late
    /// for the first items, or had stalled when the producer's network closed. The losses of a
    /// producer that disconnects lagging consumers are only [events](Consumer::events), and
    /// [`Consumer::sources`] tells of a producer that has crashed.
    ///
    /// ```no_run
    /// # async fn example(network: &mosaik::Network) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut consumer = network.streams().consume::<u32>();
    /// while let Some(number) = consumer.recv().await {
    ///     println!("{number}");
    /// }
    /// if let Some(gap) = consumer.take_gap() {
    ///     return Err(gap.into());
    /// }
    /// # Ok(()) }
    /// ```
    pub fn take_gap(&mut self) -> Option<Gap> {
        if !self.taken.get_mut().is_empty() {
            return None;
        }
        self.queue.take_gap()
    }

    /// The producers that this consumer has dealt with, and how much each has delivered. If there
    /// are very many, only the latest 4,096 are kept.
    pub fn sources(&self) -> Vec<Source> {
        self.shared.sources.all()
    }

    /// The next item, if one is available now. Fails with `Disconnected` where `recv` returns
    /// `None`.
    pub fn try_recv(&mut self) -> Result<D, TryRecvError> {
        let taken = self.taken.get_mut();
        if taken.is_empty() {
            match self.queue.poll_take(taken, None) {
                Poll::Ready(Some(())) => {}
                Poll::Ready(None) => return Err(TryRecvError::Disconnected),
                Poll::Pending => return Err(TryRecvError::Empty),
            }
        }
        self.shared.taken.add();
        taken.pop_front().ok_or(TryRecvError::Empty)
    }
}

impl_debug! {
    [D: Datum] Consumer<D> {
        stream_id: .stream_id(),
        online: .is_online(),
        producers: .shared.channels.snapshot().len(),
        stats: .stats(),
        ..
    }
}

// Nothing in a consumer is pinned.
impl<D: Datum> Unpin for Consumer<D> {}

impl<D: Datum> Stream for Consumer<D> {
    type Item = D;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<D>> {
        let this = &mut *self;
        let taken = this.taken.get_mut();
        if taken.is_empty() && ready!(this.queue.poll_take(taken, Some(cx))).is_none() {
            return Poll::Ready(None);
        }
        this.shared.taken.add();
        Poll::Ready(taken.pop_front())
    }
}
