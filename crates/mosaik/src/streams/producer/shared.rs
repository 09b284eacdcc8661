//! State shared by a producer's handles and background tasks.

use {
    super::{
        absence::{Absences, FilteredSubscription, Missed},
        admission::Admissions,
        builder::ProducerConfig,
        fanout::{Batch, Capacity, Fanout, FrameSource, SubscriptionId, WriterState},
        opening::Arrivals,
        place::MAX_LONG_PLACES,
        tally::{Delivered, Loss, Tally, Undelivered},
        writer::Ended,
    },
    crate::{
        primitives::Datum,
        streams::{
            greeting::{Resume, Since},
            status::{ChannelConditions, ChannelsSender, Online},
            types::Offered,
        },
        tickets::Policy,
        transport::close::Reason,
        util::{
            self, PeerId,
            inspection::{Lasting, report::Subject},
        },
    },
    bytes::{Bytes, BytesMut},
    core::{
        any::Any,
        sync::atomic::{AtomicBool, Ordering},
        task::{Context, Poll, Waker},
    },
    mosaik_protocol::subscription::{Criteria, Selector},
    parking_lot::Mutex,
    std::{
        collections::{HashMap, VecDeque},
        sync::Arc,
        time::{Duration, Instant},
    },
    tokio::sync::{Notify, Semaphore, watch},
};

/// How long a closing producer waits for a stalled consumer, unless the producer is lossless.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(5);
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Evaluates a filter on an encoded item.
pub(super) type Matches = Box<dyn Fn(&mut Selector, &[u8]) -> bool + Send + Sync>;

/// A producer's entry in the node's registry of producers. It hides the item type, and does
/// not keep the producer open.
#[derive(Clone)]
pub(in crate::streams) struct Registered {
    pub(in crate::streams) shared: Arc<Shared>,
    /// A type-erased `Weak<Core<D>>`. Code that knows the item type `D` downcasts it to the
    /// producer.
    pub(super) core: Arc<dyn Any + Send + Sync>,
    pub(super) offered: Arc<Offered>,
}

impl Registered {
    pub(in crate::streams) fn close(&self) {
        self.shared.close();
    }
}

pub(in crate::streams) struct Shared {
    pub(in crate::streams) config: ProducerConfig,
    pub(super) subject: Subject,
    pub(super) offline: Lasting,
    pub(super) policy: Policy,
    pub(super) session: u64,
    pub(super) state: Mutex<State>,
    /// Whether the last push left the producer online and with capacity. It saves `poll_capacity` the
    /// lock, and is written only under that lock.
    has_capacity: AtomicBool,
    pub(super) channels: ChannelsSender,
    pub(super) admissions: Arc<Admissions>,
    pub(super) online: Online,
    conditions: ChannelConditions,
    /// When the producer was built.
    pub(super) since: Instant,
    pub(super) arrivals: Arrivals,
    was_online: watch::Sender<bool>,
    /// Set during network shutdown, when even lossless producers drop stalled consumers.
    pub(super) shutting_down: watch::Sender<bool>,
    /// Set by `Producer::end_early` to mark the stream as incomplete.
    pub(super) ends_early: AtomicBool,
    /// Limits the number of disconnected consumers that are waited for beyond the default time.
    pub(super) long_places: Semaphore,
    /// Has a receiver for each handle that waits in [`Shared::confirmed`].
    flushes: watch::Sender<()>,
    /// Notified when a consumer has confirmed all its items.
    confirmed: Notify,
    /// Notified when a sender finds the queue full.
    pub(super) refused: Notify,
    ended: Notify,
    closing: Notify,
    pub(super) matches: Matches,
    pub(super) meter: Meter,
}

pub(super) struct Meter {
    /// The number of producers that are open on this node.
    pub(super) active: metrics::Gauge,
    pub(super) consumers: metrics::Gauge,
    pub(super) accepted: metrics::Counter,
    pub(super) rejected: metrics::Counter,
    pub(super) items: metrics::Counter,
    pub(super) bytes: metrics::Counter,
    pub(super) dropped: metrics::Counter,
    pub(super) all_items: metrics::Counter,
    pub(super) all_bytes: metrics::Counter,
}

impl Meter {
    pub(super) fn new(labels: &[(&'static str, String); 2]) -> Self {
        util::metrics(|| Self::look_up(labels))
    }

    fn look_up(labels: &[(&'static str, String); 2]) -> Self {
        Self {
            active: metrics::gauge!("mosaik.streams.producers.active", &labels[..1]),
            consumers: metrics::gauge!("mosaik.streams.producer.consumers", labels),
            accepted: metrics::counter!("mosaik.streams.producer.consumers.accepted", labels),
            rejected: metrics::counter!("mosaik.streams.producer.consumers.rejected", labels),
            items: metrics::counter!("mosaik.streams.producer.items.sent", labels),
            bytes: metrics::counter!("mosaik.streams.producer.bytes.sent", labels),
            dropped: metrics::counter!("mosaik.streams.producer.items.dropped", labels),
            all_items: metrics::counter!("mosaik.streams.datums.total", labels),
            all_bytes: metrics::counter!("mosaik.streams.bytes.total", labels),
        }
    }
}

/// The producer's mutable state. Never await or wake a `Waker` while holding its lock.
pub(super) struct State {
    pub(super) fanout: Fanout,
    online: bool,
    senders: Vec<Waker>,
    /// When a sender found the queue full, unless one has found room since.
    pub(super) blocked_since: Option<Instant>,
    filtered: Vec<FilteredSubscription>,
    history: History,
    absences: Absences,
    infos: HashMap<SubscriptionId, SubscriptionInfo>,
    tally: Tally,
}

#[derive(Clone, Copy)]
struct SubscriptionInfo {
    peer: PeerId,
    /// The missed items to report to the consumer before sending the first item.
    missed: Missed,
    /// The total of items that the consumer has missed over all its subscriptions to this producer.
    loss: Loss,
    /// The id of the earlier subscription that this one resumes. The consumer keeps using that id
    /// until it receives the producer's reply with the new one.
    continues: Option<SubscriptionId>,
}

impl SubscriptionInfo {
    fn new(peer: PeerId, missed: Missed, mut loss: Loss) -> Self {
        match missed {
            Missed::Counted(count) => loss.items += count,
            Missed::Uncounted => loss.uncounted = true,
        }
        Self {
            peer,
            missed,
            loss,
            continues: None,
        }
    }
}

/// The most recent items, retained for consumers that subscribe later.
struct History {
    frames: VecDeque<Bytes>,
    items: usize,
}

pub(super) enum Pushed {
    /// The item was queued for at least one subscription.
    Offered,
    /// The item matched no subscription.
    Unwanted,
}

/// A guard that unsubscribes from the queue on drop.
pub(super) struct Subscription {
    pub(super) shared: Arc<Shared>,
    pub(super) id: SubscriptionId,
    pub(super) peer: PeerId,
    pub(super) writer_state: Arc<WriterState>,
    /// The stream offset at which this subscription begins. Items that are reported as missed
    /// count as part of the subscription, so this may precede the first item that is sent.
    pub(super) start: u64,
    /// Items that the consumer missed since its previous subscription.
    pub(super) missed: Missed,
    /// How many items the stream had before this subscription's first item. `None` if it had none,
    /// or if the consumer is resuming an earlier subscription.
    pub(super) before: Option<u64>,
    /// Whether this continues an earlier subscription whose items were kept after a disconnect.
    pub(super) continues: bool,
    pub(super) ended: Ended,
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.shared.unsubscribe(self.id, self.ended);
    }
}

/// The next action for the task that sends a subscription's items to its consumer.
pub(super) enum Next {
    Batch(Batch),
    Disconnect(Reason),
    /// The producer has closed and every item is written.
    Drained,
    /// Stop, because the consumer has resubscribed.
    Replaced,
}

impl Shared {
    pub(super) fn new(
        config: ProducerConfig,
        policy: Policy,
        session: u64,
        matches: Matches,
        channels: ChannelsSender,
        meter: Meter,
        max_bytes: usize,
    ) -> Self {
        let conditions = (config.online_when)(ChannelConditions::new(channels.subscribe(), 1));
        let online = conditions.is_condition_met();
        let capacity = Capacity {
            items: config.buffer_size,
            bytes: max_bytes,
        };
        Self {
            session,
            subject: Subject::of(config.stream_id),
            offline: Lasting::new(!online),
            state: Mutex::new(State {
                fanout: Fanout::new(capacity, !config.disconnect_lagging),
                online,
                senders: Vec::new(),
                blocked_since: None,
                filtered: Vec::new(),
                history: History {
                    frames: VecDeque::new(),
                    items: config.history,
                },
                absences: Absences::default(),
                infos: HashMap::new(),
                tally: Tally::default(),
            }),
            has_capacity: AtomicBool::new(false),
            since: Instant::now(),
            arrivals: Arrivals::default(),
            was_online: watch::Sender::new(online),
            shutting_down: watch::Sender::new(false),
            ends_early: AtomicBool::new(false),
            long_places: Semaphore::new(MAX_LONG_PLACES),
            flushes: watch::Sender::new(()),
            confirmed: Notify::new(),
            channels,
            admissions: Arc::default(),
            online: Online::new(online),
            conditions,
            refused: Notify::new(),
            ended: Notify::new(),
            closing: Notify::new(),
            matches,
            meter,
            policy,
            config,
        }
    }

    /// Recomputes whether the producer is online. Call this after its channels change.
    pub(super) fn update_online(&self) {
        let wake = {
            // Evaluate under the lock, so that a stale result cannot overwrite a newer one.
            let mut state = self.state.lock();
            let met = self.conditions.is_condition_met() && !state.fanout.is_closed();
            state.online = met;
            self.offline.set(!met);
            self.has_capacity.store(false, Ordering::Relaxed);
            if met && !*self.was_online.borrow() {
                self.was_online.send_replace(true);
            }
            self.online
                .send_if_modified(|online| std::mem::replace(online, met) != met);
            std::mem::take(&mut state.senders)
        };
        wake.into_iter().for_each(Waker::wake);
    }

    /// Polls for capacity to push an item. Fails if the producer is closed.
    pub(super) fn poll_capacity(&self, cx: &Context<'_>) -> Poll<Result<(), ()>> {
        if self.has_capacity.load(Ordering::Relaxed) {
            return Poll::Ready(Ok(()));
        }
        let mut state = self.state.lock();
        if state.fanout.is_closed() {
            return Poll::Ready(Err(()));
        }
        if state.online {
            if state.fanout.check_capacity() {
                state.blocked_since = None;
                return Poll::Ready(Ok(()));
            }
            state.blocked_since.get_or_insert_with(Instant::now);
            self.refused.notify_one();
        }
        state.park(cx.waker());
        Poll::Pending
    }

    /// Resolves when all consumers, including those still expected to subscribe, have confirmed
    /// every item. Gives up on stalled consumers if `disconnect_lagging` is set or during shutdown.
    ///
    /// Returns whether no consumer is missing an item.
    pub(super) async fn confirmed(&self) -> bool {
        let _flush = self.flushes.subscribe();
        let mut last = (0, Instant::now());
        loop {
            let changed = self.confirmed.notified();
            let activity = {
                let state = self.state.lock();
                if !state.awaits_consumers() && state.fanout.is_confirmed() {
                    // The tally lacks the gaps of consumers that are still subscribed.
                    let has_gap = state.infos.values().any(|info| !info.loss.is_nothing());
                    return !has_gap && state.tally.outcome().is_ok();
                }
                let progress_snapshots = state.fanout.progress_snapshots();
                let activity = progress_snapshots.iter().map(|one| one.activity);
                activity.fold(0, u64::wrapping_add)
            };
            if activity != last.0 {
                last = (activity, Instant::now());
            }
            let waits_for_all = !self.config.disconnect_lagging && !*self.shutting_down.borrow();
            if last.1.elapsed() >= STALL_TIMEOUT && !waits_for_all {
                return false;
            }
            tokio::select! {
                () = changed => {}
                () = tokio::time::sleep(CHECK_INTERVAL) => {}
            }
        }
    }

    /// Queues `frame`, the encoding of `item`. Filters are evaluated on `item`.
    pub(super) fn push<D: Datum>(
        &self,
        state: &mut State,
        item: &D,
        frame: &mut FrameSource<'_>,
        wake: &mut Vec<Waker>,
    ) -> Pushed {
        let mut wanted = state.fanout.has_unfiltered();
        for one in &mut state.filtered {
            if one.selector.wants(item) {
                wanted = true;
                state.fanout.push_selected(one.id, frame.shared(), wake);
            }
        }
        state.absences.push(item);
        if self.config.history > 0 {
            state.history.push(frame.shared());
        }
        state.fanout.push(frame, wake);
        let has_capacity = state.online && state.fanout.has_capacity();
        self.has_capacity.store(has_capacity, Ordering::Relaxed);
        if wanted {
            Pushed::Offered
        } else {
            Pushed::Unwanted
        }
    }

    /// Adds a subscription. Returns `None` if the producer is at capacity, or is closed and has no
    /// items for this consumer.
    pub(super) fn subscribe(
        self: &Arc<Self>,
        peer: PeerId,
        criteria: &Criteria,
        resume: Option<Resume>,
    ) -> Option<Subscription> {
        let resume = resume.filter(|resume| resume.subscribed.session == self.session);
        if let Some(resume) = resume
            && let Some(continued) = self.resume(peer, resume)
        {
            return Some(continued);
        }
        let mut state = self.state.lock();
        let is_over = state.fanout.is_closed() && !state.fanout.holds_first();
        if is_over || state.fanout.served() >= self.config.max_consumers {
            return None;
        }
        let is_filtered = !criteria.wants_everything();
        let missed = match resume {
            None => Missed::Counted(0),
            Some(resume) if is_filtered => state.missed(peer, resume),
            Some(resume) => Missed::Counted(state.fanout.head().saturating_sub(resume.position())),
        };
        let mut selector = Selector::new(criteria.clone());
        // A resuming consumer has already received the history.
        let wanted = if resume.is_some() {
            0
        } else {
            criteria.history()
        };
        let history = state.history.last(wanted, &mut selector, &self.matches);
        let head = state.fanout.head();
        let known = history.len() as u64 + missed.at_least();
        let start = head.saturating_sub(known);
        let (id, writer_state) = state.fanout.subscribe(is_filtered, history);
        let announced = resume.and_then(|resume| {
            let old = resume.subscribed.subscription;
            // Carry over the old subscription's count of missed items. That subscription is still
            // in `infos` if its broken connection has not been noticed yet.
            let open = state.infos.remove(&old).map(|info| info.loss);
            open.or_else(|| state.tally.returned(old))
        });
        let info = SubscriptionInfo::new(peer, missed, announced.unwrap_or_default());
        state.infos.insert(id, info);
        if is_filtered {
            state.filtered.push(FilteredSubscription {
                id,
                peer,
                selector,
                missed,
            });
        }
        let shared = Arc::clone(self);
        Some(Subscription {
            shared,
            id,
            peer,
            writer_state,
            start,
            missed,
            before: (resume.is_none() && start > 0).then_some(start),
            continues: false,
            ended: Ended::Lost,
        })
    }

    /// Resumes a subscription that is still held, even if its old connection has not yet failed.
    fn resume(self: &Arc<Self>, peer: PeerId, resume: Resume) -> Option<Subscription> {
        let name = resume.subscribed.subscription;
        let mut wake = Vec::new();
        let (id, writer_state, missed) = {
            let mut state = self.state.lock();
            let of_peer = state.infos.iter().filter(|(_, info)| info.peer == peer);
            let mut known = of_peer.map(|(id, info)| (*id, *info));
            let (old, info) =
                known.find(|(id, info)| *id == name || info.continues == Some(name))?;
            // If the consumer asks to resume an id from before `old`, then the reply that assigned
            // the id `old` never reached it, so it has received none of that subscription's items.
            let received = if old == name { resume.received } else { 0 };
            let announced = info.missed.at_least();
            let items = received.saturating_sub(announced);
            let (id, writer_state) = state.fanout.resume(old, items, &mut wake)?;
            // `received` includes the items that the consumer was told it had missed. If it is at
            // least `announced`, that notice has arrived, so do not send it again.
            let missed = if received > 0 && received >= announced {
                Missed::Counted(0)
            } else {
                info.missed
            };
            state.infos.remove(&old);
            let continued = SubscriptionInfo {
                missed,
                continues: Some(name),
                ..info
            };
            state.infos.insert(id, continued);
            if let Some(one) = state.filtered.iter_mut().find(|one| one.id == old) {
                one.id = id;
                one.missed = missed;
            }
            (id, writer_state, missed)
        };
        // Wake the task that was sending the replaced subscription, if any, so that it exits.
        wake.into_iter().for_each(Waker::wake);
        self.ended.notify_waiters();
        Some(Subscription {
            shared: Arc::clone(self),
            id,
            peer,
            writer_state,
            start: match missed.at_least() {
                0 => resume.position(),
                _ => resume.subscribed.start,
            },
            missed,
            before: None,
            continues: true,
            ended: Ended::Lost,
        })
    }

    /// Rewinds a new subscription to the start of the stream if `since` is `Since::First`.
    pub(super) fn since(&self, subscription: &mut Subscription, since: Since) {
        let (Some(before), Since::First) = (subscription.before, since) else {
            return;
        };
        let mut state = self.state.lock();
        let State {
            fanout,
            filtered,
            infos,
            ..
        } = &mut *state;
        let id = subscription.id;
        let one = filtered.iter_mut().find(|one| one.id == id);
        let is_filtered = one.is_some();
        let mut none = Selector::new(Criteria::default());
        let selector = match one {
            Some(one) => {
                // Use a fresh selector, so that sampling starts again from the stream's first item.
                one.selector = Selector::new(one.selector.criteria().clone());
                &mut one.selector
            }
            None => &mut none,
        };
        subscription.start = 0;
        if fanout.begin_at_first(id, |framed| (self.matches)(selector, framed)) {
            return;
        }
        subscription.missed = if is_filtered && before > 0 {
            Missed::Uncounted
        } else {
            Missed::Counted(before)
        };
        if let Some(one) = filtered.iter_mut().find(|one| one.id == id) {
            one.missed = subscription.missed;
        }
        let info = SubscriptionInfo::new(subscription.peer, subscription.missed, Loss::default());
        infos.insert(id, info);
    }

    /// Marks a subscription as disconnected. Returns whether it is kept for its consumer to resume.
    pub(super) fn detach(&self, id: SubscriptionId) -> bool {
        self.state.lock().fanout.detach(id)
    }

    /// Resolves when the disconnected consumer of subscription `id` has reconnected and resumed it.
    pub(super) async fn resumed(&self, id: SubscriptionId) {
        loop {
            let ended = self.ended.notified();
            if !self.state.lock().fanout.contains(id) {
                return;
            }
            ended.await;
        }
    }

    /// Removes a subscription. If the consumer may reconnect, remembers how many items it missed.
    fn unsubscribe(&self, id: SubscriptionId, ended: Ended) {
        let mut wake = Vec::new();
        let given_up = {
            let mut state = self.state.lock();
            let outstanding = state.fanout.outstanding(id);
            let offered = state.fanout.unsubscribe(id);
            let at = state.filtered.iter().position(|one| one.id == id);
            let filtered = at.map(|at| state.filtered.swap_remove(at));
            let may_return = ended.may_return() && !state.fanout.is_closed();
            if let (Some(offered), Some(one), true) = (offered, filtered, may_return) {
                state.absences.remember(one, offered, Instant::now());
            }
            let info = state.infos.remove(&id);
            let mut given_up = None;
            if let Some(SubscriptionInfo { peer, loss, .. }) = info {
                let all = loss.and(outstanding);
                match ended {
                    Ended::Replaced => {}
                    Ended::Left if !state.fanout.is_closed() || !all.is_nothing() => {
                        state.tally.left();
                    }
                    _ if may_return => state.tally.absent(id, loss, outstanding),
                    _ => {
                        state.tally.ended(all);
                        given_up = (outstanding > 0).then_some(peer);
                    }
                }
            }
            state.release(&mut wake);
            given_up.map(|peer| (peer, outstanding))
        };
        wake.into_iter().for_each(Waker::wake);
        self.ended.notify_waiters();
        self.confirmed.notify_waiters();
        if let Some((consumer, items)) = given_up {
            // The producer has given up on this consumer, so add its items to the `dropped` metric
            // now. For a consumer that resumes, the missed items are added when it resumes.
            self.meter.dropped.increment(items);
            let (stream, consumer) = (self.config.stream_id, consumer.fmt_short());
            tracing::warn!(%stream, %consumer, items, ?ended, "a consumer missed items");
        }
    }

    pub(super) fn confirm(&self, id: SubscriptionId, items: u64) {
        let mut wake = Vec::new();
        let all = self.state.lock().fanout.confirm(id, items, &mut wake);
        wake.into_iter().for_each(Waker::wake);
        if all {
            self.confirmed.notify_waiters();
        }
    }

    /// Returns the number of items that a subscription's consumer has not confirmed.
    pub(super) fn outstanding(&self, id: SubscriptionId) -> u64 {
        self.state.lock().fanout.outstanding(id)
    }

    /// Returns a subscription's final item count, or `None` while the producer is open.
    pub(super) fn end(&self, id: SubscriptionId) -> Option<u64> {
        let state = self.state.lock();
        let is_closed = state.fanout.is_closed();
        is_closed.then(|| state.fanout.offered(id)).flatten()
    }

    /// Polls for what the task that sends subscription `id`'s items should do next. A batch of
    /// items is placed in `out`, and holds from `min_bytes` to about `max_bytes`.
    pub(super) fn poll_next(
        &self,
        id: SubscriptionId,
        min_bytes: usize,
        max_bytes: usize,
        out: &mut Vec<Bytes>,
        cx: &Context<'_>,
    ) -> Poll<Next> {
        let mut state = self.state.lock();
        if let Some(reason) = state.fanout.disconnect_reason(id) {
            return Poll::Ready(Next::Disconnect(reason));
        }
        if !state.fanout.contains(id) {
            return Poll::Ready(Next::Replaced);
        }
        if state.fanout.awaits_confirmation(id) {
            state.fanout.park(id, cx.waker());
            return Poll::Pending;
        }
        // Once the producer has closed, no more items come, so do not wait to reach `min_bytes`.
        let more_may_come = !state.fanout.is_closed();
        if more_may_come && min_bytes > 1 && state.fanout.waiting_bytes(id) < min_bytes {
            state.fanout.park(id, cx.waker());
            return Poll::Pending;
        }
        let batch = state.fanout.collect(id, max_bytes, out);
        if batch.items() > 0 {
            return Poll::Ready(Next::Batch(batch));
        }
        if state.fanout.is_closed() {
            return Poll::Ready(Next::Drained);
        }
        state.fanout.park(id, cx.waker());
        Poll::Pending
    }

    /// Returns how the producer ended a subscription, or `None` if it has not done so.
    pub(super) fn ended_by_producer(&self, id: SubscriptionId) -> Option<Ended> {
        let state = self.state.lock();
        let disconnect = state.fanout.disconnect_reason(id).map(Ended::Disconnect);
        disconnect.or_else(|| (!state.fanout.contains(id)).then_some(Ended::Replaced))
    }

    /// Records that a batch was written, and wakes blocked senders.
    pub(super) fn taken(&self, id: SubscriptionId, batch: &Batch) {
        let mut wake = Vec::new();
        {
            let mut state = self.state.lock();
            state.fanout.taken(id, batch);
            state.release(&mut wake);
        }
        wake.into_iter().for_each(Waker::wake);
    }

    pub(super) fn disconnect(&self, id: SubscriptionId, reason: Reason) {
        let mut wake = Vec::new();
        self.state.lock().fanout.disconnect(id, reason, &mut wake);
        wake.into_iter().for_each(Waker::wake);
    }

    /// Closes the producer. Each consumer's sending task delivers its remaining items and exits.
    pub(super) fn close(&self) {
        let mut wake = Vec::new();
        {
            let mut state = self.state.lock();
            state.fanout.close(&mut wake);
            if state.fanout.head() == 0 {
                state.fanout.release_first();
            }
            wake.append(&mut state.senders);
        }
        wake.into_iter().for_each(Waker::wake);
        self.update_online();
        self.closing.notify_waiters();
        self.refused.notify_one();
    }

    /// Signals network shutdown, after which stalled consumers time out.
    pub(in crate::streams) fn begin_shutdown(&self) {
        self.shutting_down.send_replace(true);
    }

    /// Lets a full queue drop the initial items that it keeps for consumers yet to subscribe.
    pub(super) fn allow_first_release(&self) {
        let mut wake = Vec::new();
        {
            let mut state = self.state.lock();
            state.fanout.allow_first_release();
            wake.append(&mut state.senders);
        }
        wake.into_iter().for_each(Waker::wake);
        self.confirmed.notify_waiters();
    }

    /// Stops keeping the stream's first items for consumers that have not subscribed yet.
    pub(super) fn release_first(&self) {
        let mut wake = Vec::new();
        {
            let mut state = self.state.lock();
            state.fanout.release_first();
            wake.append(&mut state.senders);
        }
        wake.into_iter().for_each(Waker::wake);
        self.confirmed.notify_waiters();
        self.ended.notify_waiters();
    }

    /// Resolves once no items need to be kept for consumers that have yet to subscribe.
    pub(in crate::streams) async fn opened(&self) {
        loop {
            let changed = self.confirmed.notified();
            if !self.state.lock().awaits_consumers() {
                return;
            }
            changed.await;
        }
    }

    /// Returns whether the producer has closed and has nothing left to deliver.
    pub(super) fn is_over(&self) -> bool {
        self.state.lock().is_over()
    }

    /// Returns whether this producer accepts a new or resumed subscription.
    pub(in crate::streams) fn serves(&self, resume: Option<&Resume>) -> bool {
        let state = self.state.lock();
        if !state.fanout.is_closed() {
            return true;
        }
        match resume.filter(|resume| resume.subscribed.session == self.session) {
            // A closed producer lets a consumer resume only a subscription that it still holds.
            Some(resume) => {
                let name = resume.subscribed.subscription;
                let mut infos = state.infos.iter();
                infos.any(|(id, info)| *id == name || info.continues == Some(name))
            }
            None => state.fanout.holds_first() && state.fanout.head() > 0,
        }
    }

    pub(super) fn outcome(&self) -> Result<Delivered, Undelivered> {
        self.state.lock().tally.outcome()
    }

    /// Returns the number of consumers with unconfirmed items, and the total of those items.
    pub(in crate::streams) fn backlog(&self) -> (usize, u64) {
        let state = self.state.lock();
        let outstanding = state.infos.keys().map(|id| state.fanout.outstanding(*id));
        let (consumers, items) = outstanding
            .filter(|items| *items > 0)
            .fold((0, 0), |(consumers, sum), items| {
                (consumers + 1, sum + items)
            });
        if state.awaits_consumers() {
            return (consumers + 1, items + state.fanout.head());
        }
        (consumers, items)
    }

    /// Resolves once the producer has been online at least once.
    pub(super) async fn first_online(&self) {
        // Cannot fail: `self` owns the sender.
        let _ = self.was_online.subscribe().wait_for(|online| *online).await;
    }

    /// Resolves when the producer closes, but only if no item was ever sent through it.
    pub(super) async fn closed_unused(&self) {
        self.closed().await;
        if self.state.lock().fanout.head() > 0 {
            core::future::pending::<()>().await;
        }
    }

    pub(super) fn is_closed(&self) -> bool {
        self.state.lock().fanout.is_closed()
    }

    /// Returns whether the producer has closed, or one of its handles is waiting to close.
    pub(super) fn is_ending(&self) -> bool {
        self.is_closed() || self.flushes.receiver_count() > 0
    }

    /// Returns whether there is one subscription, and no other has received the whole stream.
    pub(super) fn has_one_consumer(&self) -> bool {
        let state = self.state.lock();
        state.fanout.len() == 1 && !state.tally.has_delivered()
    }

    pub(super) async fn closed(&self) {
        loop {
            let closed = self.closing.notified();
            if self.is_closed() {
                return;
            }
            closed.await;
        }
    }

    /// Resolves when the producer has closed and has nothing left to deliver.
    pub(super) async fn drained(&self) {
        self.closed().await;
        loop {
            let ended = self.ended.notified();
            if self.is_over() {
                return;
            }
            ended.await;
        }
    }
}

impl State {
    pub(super) const fn is_online(&self) -> bool {
        self.online
    }

    /// Returns whether the queue holds items for consumers that have yet to subscribe.
    fn awaits_consumers(&self) -> bool {
        self.fanout.awaits_first() && self.fanout.head() > 0
    }

    fn is_over(&self) -> bool {
        self.fanout.is_closed() && !self.fanout.holds_first() && self.fanout.len() == 0
    }

    fn park(&mut self, waker: &Waker) {
        if !self.senders.iter().any(|known| known.will_wake(waker)) {
            self.senders.push(waker.clone());
        }
    }

    /// Moves the wakers of senders that can proceed into `wake`.
    fn release(&mut self, wake: &mut Vec<Waker>) {
        if !self.senders.is_empty() && self.fanout.has_capacity() {
            wake.append(&mut self.senders);
        }
    }

    /// Returns how many matching items a filtered consumer missed while disconnected.
    fn missed(&mut self, peer: PeerId, resume: Resume) -> Missed {
        if let Some(missed) = self.absences.take(peer, resume, Instant::now()) {
            return missed;
        }
        // Search the open subscriptions too, in case the disconnect is not yet detected.
        let id = resume.subscribed.subscription;
        let open = self
            .filtered
            .iter()
            .find(|one| one.id == id && one.peer == peer);
        let missed = open.and_then(|one| {
            let offered = self.fanout.offered(id)?;
            Some(one.missed.and(offered, resume.received))
        });
        missed.unwrap_or(Missed::Uncounted)
    }
}

impl History {
    fn push(&mut self, frame: Bytes) {
        if self.frames.len() == self.items {
            self.frames.pop_front();
        }
        self.frames.push_back(frame);
    }

    /// Returns the last `count` items that match `selector`, oldest first.
    fn last(&self, count: u64, selector: &mut Selector, matches: &Matches) -> VecDeque<Bytes> {
        let mut last = VecDeque::new();
        for frame in &self.frames {
            if count > 0 && matches(selector, frame) {
                if last.len() as u64 == count {
                    last.pop_front();
                }
                last.push_back(frame.clone());
            }
        }
        last
    }
}

/// Calls `encode` with a reusable thread-local buffer, to avoid allocating for small items.
pub(super) fn with_scratch<R>(encode: impl FnOnce(&mut BytesMut) -> R) -> R {
    thread_local! {
        static SCRATCH: core::cell::Cell<BytesMut> = core::cell::Cell::default();
    }
    /// The largest buffer that is kept for reuse. Larger ones are freed after the call.
    const KEPT_BYTES: usize = 64 << 10;
    // Move the buffer out of the cell, because `encode` may send an item and reenter this function.
    let mut scratch = SCRATCH.take();
    let result = encode(&mut scratch);
    if scratch.capacity() <= KEPT_BYTES {
        SCRATCH.set(scratch);
    }
    result
}
