//! Builds consumers.

use {
    super::{
        ConsumerEvent, coordinator, gap::StopAt, handle::Consumer, intake::AnyQueue,
        offsets::ResumeOffsets, preferred::Preferred, queue::Queue, sources::Sources,
    },
    crate::streams::{
        Criteria, Streams, backoff, config,
        inspection::default_id,
        producer::OnlineWhen,
        status::{ChannelConditions, ChannelInfo, ChannelsSender, Online, Stats, When},
        types::Wanted,
    },
    mosaik_peers::{
        credentials::{Gate, Side, Terms},
        discovery::waiting,
        peer::{PeerEntry, PeerInfo},
        primitives::{BackoffFactory, Datum, UniqueId},
        tickets::{Policy, Require, TicketValidator, also_require},
        util::{
            StreamId, impl_debug,
            inspection::{Lasting, report::Subject},
            meter,
        },
    },
    parking_lot::Mutex,
    std::{
        sync::{
            Arc, OnceLock,
            atomic::{AtomicU64, Ordering},
        },
        time::Instant,
    },
    tokio::sync::{Notify, broadcast},
    tokio_util::task::AbortOnDropHandle,
};

const EVENTS_BACKLOG: usize = 256;

/// The settings of a consumer.
#[non_exhaustive]
pub struct ConsumerConfig {
    /// The id of the stream to consume.
    pub stream_id: StreamId,
    /// Which items the consumer wants.
    pub criteria: Criteria,
    /// Which producers the consumer subscribes to.
    pub require: Require,
    /// How to wait between attempts to reach a producer.
    pub backoff: BackoffFactory,
    /// The condition under which the consumer is online.
    pub online_when: OnlineWhen,
    /// Validators of the producers' tickets. Each must accept at least one ticket of a producer.
    pub ticket_validators: Vec<Arc<dyn TicketValidator>>,
    pub(super) stop_at: StopAt,
}

impl_debug! {
    ConsumerConfig {
        stream_id,
        criteria,
        ticket_validators: .ticket_validators.len(),
        ..
    }
}

/// Builds a [`Consumer`].
#[must_use = "a builder does nothing until it is built"]
pub struct Builder<'s, D: Datum> {
    streams: &'s Streams,
    config: ConsumerConfig,
    terms: Terms,
    share: Option<UniqueId>,
    preferred: Option<Preferred>,
    pub(super) wanted: Wanted,
    datum: core::marker::PhantomData<fn() -> D>,
}

impl_debug! { [D: Datum] Builder<'_, D>(.config) }

impl<'s, D: Datum> Builder<'s, D> {
    pub(in crate::streams) fn new(streams: &'s Streams, stream_id: Option<StreamId>) -> Self {
        let config = ConsumerConfig {
            stream_id: stream_id.unwrap_or_else(default_id::<D>),
            criteria: Criteria::default(),
            require: Box::new(|_| true),
            backoff: Arc::clone(&streams.0.config.backoff),
            online_when: Box::new(|conditions| conditions.minimum_of(0)),
            ticket_validators: Vec::new(),
            stop_at: StopAt::default(),
        };
        Self {
            streams,
            config,
            terms: Terms::default(),
            preferred: None,
            share: None,
            wanted: Wanted::of::<D>(),
            datum: core::marker::PhantomData,
        }
    }

    /// Which items the consumer wants; the producer sends no others. Default: all.
    ///
    /// Every producer refuses criteria that are larger than [`Limits::criteria_nodes`].
    ///
    /// [`Limits::criteria_nodes`]: mosaik_peers::primitives::Limits::criteria_nodes
    pub fn with_criteria(mut self, criteria: Criteria) -> Self {
        self.config.criteria = criteria;
        self
    }

    /// Shares the stream with the other consumers of this name: a producer gives each item to one
    /// of those whose criteria select it. Default: this consumer gets every item.
    ///
    /// A consumer holds at most four items of a producer that its program has not taken, and they
    /// go to another if it leaves. An item is lost if the program dies after taking it, and
    /// repeated if the producer does not learn that it was taken. Topics have
    /// acknowledgements.
    ///
    /// For [`disconnect_lagging`](crate::streams::producer::Builder::disconnect_lagging), the name
    /// counts as one consumer.
    pub fn share(mut self, name: impl Into<UniqueId>) -> Self {
        self.share = Some(name.into());
        self
    }

    /// Subscribes only to producers with a ticket that this validator accepts. If you add several
    /// validators, a producer must satisfy all of them.
    pub fn require_ticket(mut self, validator: impl TicketValidator) -> Self {
        self.config.ticket_validators.push(Arc::new(validator));
        self
    }

    /// Admits only producers with the [credentials](mosaik_peers::credentials) of this service, or of any
    /// other that is named this way. They then need no grant, and admins and servers do not pass.
    ///
    /// Without this or a ticket rule, producers of other services need the right `write`.
    pub fn require_service(mut self, name: impl AsRef<str>) -> Self {
        self.terms.require_service(name.as_ref());
        self
    }

    /// Subscribes only to producers that meet this predicate and all that were added before. It is
    /// evaluated again when a producer's discovery entry or round-trip time changes.
    ///
    /// The predicate should depend on its argument alone. It is also called with hypothetical
    /// round-trip times, to find out whether measuring a producer is worth a connection.
    pub fn require<F>(mut self, pred: F) -> Self
    where
        F: Fn(&PeerInfo) -> bool + Send + Sync + 'static,
    {
        also_require(&mut self.config.require, Box::new(pred));
        self
    }

    /// As [`Builder::require`], for predicates that need only the peer's discovery entry.
    pub fn subscribe_if<F>(self, pred: F) -> Self
    where
        F: Fn(&PeerEntry) -> bool + Send + Sync + 'static,
    {
        self.require(move |peer| pred(peer))
    }

    /// Subscribes to the `count` producers for which `rank` returns the lowest numbers, instead of
    /// to all.
    ///
    /// The next best producer substitutes for one that ends, is unreachable or refuses this
    /// consumer. Ranks are recomputed when a discovery entry or round-trip time changes, and ties
    /// favour connected producers. Round RTTs to coarse steps, or jitter will cause frequent
    /// switching. The items that a producer sends while it is not chosen are no
    /// [gap](Consumer::take_gap).
    ///
    /// ```no_run
    /// # async fn example(network: &mosaik::Network) {
    /// // The nearest two, in steps of 20 ms.
    /// let prices = network
    ///     .streams()
    ///     .consumer::<f64>()
    ///     .prefer(2, |producer| producer.rtt().map_or(u64::MAX, |rtt| rtt.as_millis() as u64 / 20))
    ///     .build();
    /// # }
    /// ```
    pub fn prefer<F>(mut self, count: usize, rank: F) -> Self
    where
        F: Fn(&PeerInfo) -> u64 + Send + Sync + 'static,
    {
        let rank = Arc::new(rank);
        self.preferred = Some(Preferred {
            count,
            rank,
            is_damped: false,
        });
        self
    }

    /// Subscribes to the `count` nearest producers: by [location](mosaik_peers::discovery::Location), and
    /// then by round-trip time. As with [`prefer`](Self::prefer), others substitute for them until
    /// they return.
    ///
    /// Among equally near locations, the consumer switches only to more than halve its round trip.
    pub fn prefer_nearest(mut self, count: usize) -> Self {
        let own = self.streams.0.discovery.my_info().location();
        self.preferred = Some(Preferred::nearest(count, own));
        self
    }

    /// How to wait between attempts to reach a producer. Default: as set in the streams'
    /// configuration.
    pub fn with_backoff<B>(mut self, backoff: B) -> Self
    where
        B: backoff::Backoff + Clone + Send + Sync + 'static,
    {
        self.config.backoff = config::factory(backoff);
        self
    }

    /// The stream's id. Default: the one derived from the datum's type.
    pub fn with_stream_id(mut self, stream_id: impl Into<StreamId>) -> Self {
        self.config.stream_id = stream_id.into();
        self
    }

    /// Sets the condition under which the consumer is online. Default: always. Whatever the
    /// condition, the consumer is offline while there are producers and every one of them refuses
    /// it.
    pub fn online_when<F>(mut self, f: F) -> Self
    where
        F: Fn(ChannelConditions) -> ChannelConditions + Send + Sync + 'static,
    {
        self.config.online_when = Box::new(f);
        self
    }

    /// Creates the consumer. It subscribes to every eligible producer, including those that appear
    /// later.
    pub fn build(self) -> Consumer<D> {
        let limits = self.streams.0.links.limits();
        // With a capacity of one item, an item that leaves the queue has reached the program.
        let items = if self.share.is_some() {
            1
        } else {
            limits.consumer_items
        };
        let queue = Arc::new(Queue::new(items, limits.consumer_bytes));
        let (shared, when, coordinator) = Shared::start(
            self.streams,
            self.config,
            self.terms,
            self.share,
            self.preferred,
            self.wanted,
            Arc::clone(&queue) as _,
        );
        let (discovery, stream) = (&self.streams.0.discovery, shared.config.stream_id);
        if waiting::name_by_type::<D>(discovery, &stream) {
            waiting::among_streams_of_its_type(discovery, stream);
        }
        Consumer::new(shared, queue, when, coordinator)
    }
}

#[doc(hidden)]
impl<D: Datum> Builder<'_, D> {
    /// Makes the consumer stop at the gaps of lossy producers too.
    pub const fn stop_at_all_gaps(mut self) -> Self {
        self.config.stop_at = StopAt::Any;
        self
    }

    /// Makes the consumer only report gaps, so that no producer can end it.
    pub const fn stop_at_no_gaps(mut self) -> Self {
        self.config.stop_at = StopAt::Nothing;
        self
    }

    /// Sets the name that grants use.
    pub fn granted_as(mut self, name: String) -> Self {
        self.terms.name = Some(name);
        self
    }
}

/// Advertises this consumer in discovery until dropped, so new producers wait for it to subscribe.
pub(super) struct Advertisement {
    streams: Streams,
    stream_id: StreamId,
}

impl Advertisement {
    fn new(streams: &Streams, stream_id: StreamId) -> Self {
        streams.0.discovery.want_stream(stream_id);
        let streams = streams.clone();
        Self { streams, stream_id }
    }
}

impl Drop for Advertisement {
    fn drop(&mut self) {
        self.streams.0.discovery.unwant_stream(self.stream_id);
    }
}

/// The number of items that the application has received. Padded to avoid false sharing.
#[derive(Debug, Default)]
#[repr(align(128))]
pub(super) struct Taken(AtomicU64);

impl Taken {
    /// Counts one item. Must not be called concurrently.
    pub(super) fn add(&self) {
        self.0.store(self.get().wrapping_add(1), Ordering::Relaxed);
    }

    pub(super) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

pub(super) struct Shared {
    pub(super) config: ConsumerConfig,
    pub(super) policy: Policy,
    pub(super) gate: Arc<Gate>,
    pub(super) share: Option<UniqueId>,
    /// Restricts subscriptions to the best-ranked producers.
    pub(super) preferred: Option<Preferred>,
    pub(super) wanted: Wanted,
    pub(super) streams: Streams,
    pub(super) queue: Arc<dyn AnyQueue>,
    pub(super) stats: Arc<Stats>,
    /// The event channel. Created lazily, because it is larger than the rest of the consumer.
    events: OnceLock<broadcast::Sender<ConsumerEvent>>,
    pub(super) channels: ChannelsSender,
    pub(super) meter: Meter,
    /// Wakes the coordinator task when a worker ends or a producer's ticket expires.
    pub(super) recheck: Notify,
    pub(super) offsets: Mutex<ResumeOffsets>,
    pub(super) sources: Sources,
    /// When the consumer was built.
    pub(super) since: Instant,
    pub(super) taken: Taken,
    pub(super) subject: Subject,
    pub(super) unconnected: Lasting,
    conditions: ChannelConditions,
    online: Online,
}

impl Shared {
    /// Starts a consumer's coordinator.
    fn start(
        streams: &Streams,
        mut config: ConsumerConfig,
        terms: Terms,
        share: Option<UniqueId>,
        preferred: Option<Preferred>,
        wanted: Wanted,
        queue: Arc<dyn AnyQueue>,
    ) -> (Arc<Self>, When, AbortOnDropHandle<()>) {
        let network = streams.0.links.network_id();
        let gate = terms.gate(Side::Consumer, config.stream_id, &streams.owner());
        let rules = gate.rules(&config.ticket_validators);
        let probes = streams.0.links.probes();
        let subject = Subject::of(config.stream_id);
        let policy = Policy::sharing(network, "a consumer", &mut config.require, &rules).recording(
            probes,
            "stream",
            subject.clone(),
        );
        let labels = streams.labels(&config.stream_id);
        let channels = ChannelsSender::default();
        let conditions = (config.online_when)(ChannelConditions::new(channels.subscribe(), 1));
        let online = Online::new(conditions.is_condition_met());
        let when = When::new(online.subscribe(), channels.subscribe());
        let shared = Arc::new(Self {
            share,
            queue,
            stats: Arc::new(Stats::new(labels.clone())),
            events: OnceLock::new(),
            meter: Meter::new(&labels),
            recheck: Notify::new(),
            offsets: Mutex::default(),
            sources: Sources::new(),
            since: Instant::now(),
            taken: Taken::default(),
            subject,
            unconnected: Lasting::new(true),
            config,
            preferred,
            wanted,
            policy,
            gate,
            streams: streams.clone(),
            channels,
            conditions,
            online,
        });
        probes.add(&shared);
        let wanted = Advertisement::new(streams, shared.config.stream_id);
        let coordinator = coordinator::run(Arc::clone(&shared), wanted);
        let coordinator = streams.0.links.tasks().spawn_owned(coordinator);
        if streams.0.links.tasks().is_cancelled() {
            shared.queue.close();
        }
        let discovery = &streams.0.discovery;
        let stream = shared.config.stream_id;
        waiting::for_producers(discovery, stream, shared.online.subscribe());
        (shared, when, coordinator)
    }

    /// Recomputes the online and connected state. Call this after the channels change.
    pub(super) fn update_online(&self) {
        self.channels.touch();
        self.online.send_if_modified(|online| {
            // Read under the lock, so that a stale snapshot cannot overwrite a newer result.
            let channels = self.channels.snapshot();
            let connected = channels.values().any(ChannelInfo::is_connected);
            self.stats.set_connected(connected);
            self.unconnected.set(!connected);
            let met = self.conditions.is_condition_met() && !self.sources.all_refuse();
            std::mem::replace(online, met) != met
        });
    }

    pub(super) fn listen(&self) -> broadcast::Receiver<ConsumerEvent> {
        let events = self
            .events
            .get_or_init(|| broadcast::channel(EVENTS_BACKLOG).0);
        events.subscribe()
    }

    pub(super) fn emit(&self, event: ConsumerEvent) {
        if let Some(events) = self.events.get() {
            // Fails only if there are no receivers.
            let _ = events.send(event);
        }
    }
}

meter! {
    pub(super) struct Meter {
        active: Gauge("mosaik.streams.consumers.active", "Consumers on this node")[..1],
        producers: Gauge("mosaik.streams.consumer.producers", "Producers a consumer is connected to"),
        accepted: Counter("mosaik.streams.connections.accepted", "Subscriptions of this node's consumers that a producer accepted"),
        rejected: Counter("mosaik.streams.connections.rejected", "Subscriptions of this node's consumers that a producer refused"),
        items: Counter("mosaik.streams.consumer.items.received", "Items received"),
        bytes: Counter("mosaik.streams.consumer.bytes.received", "Bytes of items received", Bytes),
        all_items: Counter("mosaik.streams.datums.total", "Items sent and received"),
        all_bytes: Counter("mosaik.streams.bytes.total", "Bytes of items sent and received", Bytes),
    }
}
