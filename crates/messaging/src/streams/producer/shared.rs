//! State shared by a producer's handles and background tasks.

mod closing;
mod meter;
mod sharing;
mod subscriptions;

use {
    super::{
        absence::{Absences, FilteredSubscription, Missed},
        admission::Admissions,
        builder::ProducerConfig,
        fanout::{Capacity, Fanout, FrameSource, SubscriptionId},
        opening::Arrivals,
        place::MAX_EXTENDED_WAITS,
        stall::Stall,
        tally::{Loss, Tally},
    },
    crate::streams::{
        greeting::Resume,
        status::{ChannelConditions, ChannelsSender, Online},
        types::Offered,
    },
    bytes::{Bytes, BytesMut},
    core::{
        any::Any,
        sync::atomic::{AtomicBool, Ordering},
        task::{Context, Poll, Waker},
    },
    mosaik_peers::{
        primitives::Datum,
        tickets::Policy,
        transport::close::{Reason, StreamNotFound},
        util::{
            PeerId,
            inspection::{Lasting, report::Subject},
            push_bounded,
        },
    },
    mosaik_protocol::subscription::Selector,
    parking_lot::Mutex,
    std::{
        collections::{HashMap, VecDeque},
        sync::Arc,
        time::{Duration, Instant},
    },
    tokio::sync::{Notify, Semaphore, watch},
};
pub(super) use {
    meter::Meter,
    subscriptions::{Next, Subscription},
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

pub(in crate::streams) struct Shared {
    pub(in crate::streams) config: ProducerConfig,
    pub(super) subject: Subject,
    pub(super) offline: Lasting,
    pub(super) policy: Policy,
    pub(super) session: u64,
    pub(super) state: Mutex<State>,
    /// Whether the last push left the producer online and with capacity. This lets `poll_capacity`
    /// skip the lock on `state`. It is written only under that lock.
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
    pub(super) extended_waits: Semaphore,
    /// Has a receiver for each handle that waits in [`Shared::confirmed`].
    flushes: watch::Sender<()>,
    /// Notified when a consumer has confirmed all its items.
    confirmed: Notify,
    /// Notified when the program begins to wait for consumers, as when a sender finds the queue
    /// full.
    pub(super) refused: Notify,
    ended: Notify,
    closing: Notify,
    pub(super) matches: Matches,
    pub(super) meter: Meter,
}

/// The producer's mutable state. Never await or wake a `Waker` while holding its lock.
#[derive(Default)]
pub(super) struct State {
    pub(super) fanout: Fanout,
    online: bool,
    senders: Vec<Waker>,
    /// When the program began to wait for consumers. Cleared when a sender finds capacity.
    pub(super) blocked_since: Option<Instant>,
    filtered: Vec<FilteredSubscription>,
    history: History,
    absences: Absences,
    infos: HashMap<SubscriptionId, SubscriptionInfo>,
    tally: Tally,
    pools: sharing::Pools,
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
#[derive(Default)]
struct History(VecDeque<Bytes>);

pub(super) enum Pushed {
    /// The item was queued for at least one subscription.
    Offered,
    /// The item matched no subscription.
    Unwanted,
}

impl Shared {
    pub(super) fn new(
        config: ProducerConfig,
        policy: Policy,
        session: u64,
        matches: Matches,
        meter: Meter,
        max_bytes: usize,
    ) -> Self {
        let channels = ChannelsSender::default();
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
                ..State::default()
            }),
            has_capacity: AtomicBool::new(false),
            since: Instant::now(),
            arrivals: Arrivals::default(),
            was_online: watch::Sender::new(online),
            shutting_down: watch::Sender::new(false),
            ends_early: AtomicBool::new(false),
            extended_waits: Semaphore::new(MAX_EXTENDED_WAITS),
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

    /// Runs `change` under the lock. The tasks that `change` collects are woken after unlocking.
    fn with_state<T>(&self, change: impl FnOnce(&mut State, &mut Vec<Waker>) -> T) -> T {
        let mut wake = Vec::new();
        let result = change(&mut self.state.lock(), &mut wake);
        wake.into_iter().for_each(Waker::wake);
        result
    }

    /// Waits until the state satisfies `holds`, and checks again at each notification of `changed`.
    async fn until(&self, changed: &Notify, holds: impl Fn(&State) -> bool) {
        loop {
            let changed = changed.notified();
            if holds(&self.state.lock()) {
                return;
            }
            changed.await;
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
        if self.check_ready(&mut state) {
            return Poll::Ready(Ok(()));
        }
        state.park(cx.waker());
        Poll::Pending
    }

    /// Returns whether the producer is online and has capacity, and records a sender's wait if not.
    pub(super) fn check_ready(&self, state: &mut State) -> bool {
        let is_ready = state.online && state.fanout.check_capacity();
        if is_ready {
            state.blocked_since = None;
        } else {
            self.begin_waiting(state);
        }
        is_ready
    }

    fn begin_waiting(&self, state: &mut State) {
        state.blocked_since.get_or_insert_with(Instant::now);
        self.refused.notify_one();
    }

    /// Describes the consumer for which the program waits, to send an item or to end the stream.
    pub(super) fn stall(&self) -> Option<Stall> {
        let state = self.state.lock();
        let duration = state.blocked_since?.elapsed();
        // A closed producer is offline, so this early return does not apply to it.
        if state.online && state.fanout.has_capacity() && self.flushes.receiver_count() == 0 {
            return None;
        }
        let infos = state.infos.iter();
        let lags = infos.map(|(id, info)| (state.fanout.outstanding(*id), info.peer));
        let (unconfirmed, consumer) = lags.max_by_key(|(unconfirmed, _)| *unconfirmed)?;
        (unconfirmed > 0).then_some(Stall {
            consumer,
            unconfirmed,
            duration,
        })
    }

    /// Resolves when all consumers, including those still expected to subscribe, have confirmed
    /// every item. Gives up on stalled consumers if `disconnect_lagging` is set or during shutdown.
    ///
    /// Returns whether no consumer is missing an item.
    pub(super) async fn confirmed(&self) -> bool {
        let _flush = self.flushes.subscribe();
        self.begin_waiting(&mut self.state.lock());
        let mut last = (0, Instant::now());
        loop {
            let changed = self.confirmed.notified();
            let activity = {
                let state = self.state.lock();
                if !state.awaits_consumers()
                    && state.fanout.is_confirmed()
                    && state.pools.queued() == 0
                {
                    // Check the open subscriptions too, because the tally has only those that have
                    // ended.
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
        if !state.pools.is_unused() {
            wanted |= state
                .pools
                .push(|selector| selector.wants(item), || frame.shared());
            state.pools.dispatch(&mut state.fanout, wake);
        }
        state.absences.push(item);
        if self.config.history > 0 {
            push_bounded(&mut state.history.0, frame.shared(), self.config.history);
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

    /// Lets a full queue drop the initial items that it keeps for consumers yet to subscribe.
    pub(super) fn allow_first_release(&self) {
        self.with_state(|state, wake| {
            state.fanout.allow_first_release();
            wake.append(&mut state.senders);
        });
        self.confirmed.notify_waiters();
    }

    /// Stops keeping the stream's first items for consumers that have not subscribed yet.
    pub(super) fn release_first(&self) {
        self.with_state(|state, wake| {
            state.fanout.release_first();
            wake.append(&mut state.senders);
        });
        self.confirmed.notify_waiters();
        self.ended.notify_waiters();
    }

    /// Resolves once no items need to be kept for consumers that have yet to subscribe.
    pub(in crate::streams) async fn opened(&self) {
        self.until(&self.confirmed, |state| !state.awaits_consumers())
            .await;
    }

    /// Returns whether this producer accepts a new or resumed subscription.
    pub(in crate::streams) fn serves(&self, resume: Option<&Resume>) -> bool {
        let state = self.state.lock();
        if !state.fanout.is_closed() {
            return true;
        }
        match resume.filter(|resume| resume.subscribed.session == self.session) {
            // A closed producer lets a consumer resume only a subscription that it still holds.
            Some(resume) => state.holds(resume),
            None => state.fanout.holds_first() && state.fanout.head() > 0,
        }
    }

    /// Returns the number of consumers with unconfirmed items, and the total of those items.
    pub(in crate::streams) fn backlog(&self) -> (usize, u64) {
        let state = self.state.lock();
        let outstanding = state.infos.keys().map(|id| state.fanout.outstanding(*id));
        let (consumers, items) = outstanding
            .filter(|items| *items > 0)
            .fold((0, state.pools.queued()), |(consumers, sum), items| {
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

    /// Returns whether there is one subscription, and no other has received the whole stream.
    pub(super) fn has_one_consumer(&self) -> bool {
        let state = self.state.lock();
        state.fanout.len() == 1 && !state.tally.has_delivered()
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

    /// Returns whether the subscription that a consumer wants to resume still exists.
    fn holds(&self, resume: &Resume) -> bool {
        let name = resume.subscribed.subscription;
        let mut infos = self.infos.iter();
        infos.any(|(id, info)| *id == name || info.continues == Some(name))
    }

    /// Checks that a subscription can begin. `resume` must be from this producer's session.
    ///
    /// [`Shared::serves`] runs before admission, and the subscription to resume may have ended
    /// since then. A new subscription would count that consumer twice, and as having missed items.
    fn check_open(&self, resume: Option<&Resume>) -> Result<(), Reason> {
        let is_late =
            !self.fanout.holds_first() || resume.is_some_and(|resume| !self.holds(resume));
        if self.fanout.is_closed() && is_late {
            return Err(StreamNotFound::REASON);
        }
        Ok(())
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
    /// Returns the last `count` items that match `selector`, oldest first.
    fn last(&self, count: u64, selector: &mut Selector, matches: &Matches) -> VecDeque<Bytes> {
        let mut last = VecDeque::new();
        for frame in &self.0 {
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
