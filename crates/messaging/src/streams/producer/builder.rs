//! Builds producers.

use {
    super::{
        error::BuilderError,
        eviction,
        handle::{Core, Producer},
        place::RESUME_WINDOW,
        shared::{Matches, Meter, Registered, Shared},
    },
    crate::streams::{
        Streams,
        frame::{self, Frame, Parsed},
        inspection::default_id,
        status::ChannelConditions,
        types::{Offered, Typing},
    },
    core::{any::TypeId, time::Duration},
    mosaik_peers::{
        credentials::{Side, Terms},
        discovery::waiting,
        peer::PeerInfo,
        primitives::Datum,
        tickets::{Policy, Require, TicketValidator, also_require},
        util::{NetworkId, StreamId, impl_debug, random_u64},
    },
    std::sync::{Arc, Weak},
    tokio::sync::mpsc::UnboundedSender,
};

/// A callback that builds the condition under which a producer or consumer is online.
pub(in crate::streams) type OnlineWhen =
    Box<dyn Fn(ChannelConditions) -> ChannelConditions + Send + Sync>;

/// The settings of a producer.
#[non_exhaustive]
pub struct ProducerConfig {
    /// The id of the stream to produce.
    pub stream_id: StreamId,
    /// How many items are buffered for consumers that have not taken them yet.
    pub buffer_size: usize,
    /// Whether consumers that fall behind are disconnected. If not, the slowest one sets the pace.
    pub disconnect_lagging: bool,
    /// The predicate that subscribers must meet.
    pub require: Require,
    /// The condition under which the producer is online.
    pub online_when: OnlineWhen,
    /// The id of the producer's network.
    pub network_id: NetworkId,
    /// The maximum number of concurrent subscriptions.
    pub max_consumers: usize,
    /// Validators of the subscribers' tickets. Each must accept at least one ticket of a
    /// subscriber.
    pub ticket_validators: Vec<Arc<dyn TicketValidator>>,
    /// How many of the latest items are kept for consumers that come late.
    pub history: usize,
    /// How long a disconnected consumer may hold up a lossless producer. See
    /// [`Builder::with_resume_window`].
    pub resume_window: Duration,
}

impl_debug! {
    ProducerConfig {
        stream_id,
        buffer_size,
        disconnect_lagging,
        max_consumers,
        ticket_validators: .ticket_validators.len(),
        history,
        resume_window,
        ..
    }
}

/// Builds a [`Producer`].
#[must_use = "a builder does nothing until it is built"]
pub struct Builder<'s, D: Datum> {
    streams: &'s Streams,
    config: ProducerConfig,
    terms: Terms,
    undelivered: Option<UnboundedSender<D>>,
    pub(super) typing: Typing,
}

impl_debug! { [D: Datum] Builder<'_, D>(.config) }

impl<'s, D: Datum> Builder<'s, D> {
    pub(in crate::streams) fn new(streams: &'s Streams, stream_id: Option<StreamId>) -> Self {
        let config = ProducerConfig {
            stream_id: stream_id.unwrap_or_else(default_id::<D>),
            buffer_size: 1024,
            disconnect_lagging: false,
            require: Box::new(|_| true),
            online_when: Box::new(|conditions| conditions.minimum_of(1)),
            network_id: *streams.0.links.network_id(),
            max_consumers: usize::MAX,
            ticket_validators: Vec::new(),
            history: 0,
            resume_window: RESUME_WINDOW,
        };
        Self {
            streams,
            config,
            terms: Terms::default(),
            undelivered: None,
            typing: Typing::default(),
        }
    }

    /// Admits only subscribers with a ticket that this validator accepts. If you add several
    /// validators, a subscriber must satisfy all of them.
    ///
    /// A subscription ends when the first of the tickets that admitted it expires.
    pub fn require_ticket(mut self, validator: impl TicketValidator) -> Self {
        self.config.ticket_validators.push(Arc::new(validator));
        self
    }

    /// Admits only consumers with the [credentials](mosaik_peers::credentials) of this service, or of any
    /// other that is named this way. They then need no grant, and admins and servers do not pass.
    ///
    /// Without this or a ticket rule, consumers of other services need the right `read`.
    pub fn require_service(mut self, name: impl AsRef<str>) -> Self {
        self.terms.require_service(name.as_ref());
        self
    }

    /// Sets the name that grants use.
    #[doc(hidden)]
    pub fn granted_as(mut self, name: String) -> Self {
        self.terms.name = Some(name);
        self
    }

    /// Admits only subscribers that meet this predicate and all that were added before. It is
    /// evaluated again when a subscriber's discovery entry changes.
    pub fn require<F>(mut self, pred: F) -> Self
    where
        F: Fn(&PeerInfo) -> bool + Send + Sync + 'static,
    {
        also_require(&mut self.config.require, Box::new(pred));
        self
    }

    /// Sets the condition under which the producer is online. While it is not met, `send` waits.
    /// Default: at least one consumer is connected.
    pub fn online_when<F>(mut self, f: F) -> Self
    where
        F: Fn(ChannelConditions) -> ChannelConditions + Send + Sync + 'static,
    {
        self.config.online_when = Box::new(f);
        self
    }

    /// Whether to disconnect a consumer that does not keep up. Default: `false`.
    ///
    /// With `false`, the producer is *lossless*: the slowest consumer sets the pace and a connected
    /// consumer loses nothing. If its connection breaks or its process stalls, it resumes where it
    /// stopped, within the limits of [`with_resume_window`](Self::with_resume_window). A consumer
    /// that holds up the producer for 5 seconds is named in the log and by `Network::inspect`.
    ///
    /// Choose `true` for live data, and for consumers that you do not trust to keep reading. A
    /// consumer is then disconnected with `TooSlow` if its program takes nothing for 5
    /// seconds, or if it is a whole buffer behind for a quarter of a second while others keep up.
    /// Only time in which senders find the buffer full counts. When the consumer comes back, an
    /// event tells how many items it missed. A consumer that keeps taking items, however slowly, is
    /// served as long as it does not hold up others.
    ///
    /// When the last handle is dropped, consumers still get the items accepted before. With `true`,
    /// a consumer that takes none of them for 5 seconds is disconnected and loses the rest. With
    /// `false`, they are kept as long as the consumer is connected and admitted.
    pub const fn disconnect_lagging(mut self, disconnect: bool) -> Self {
        self.config.disconnect_lagging = disconnect;
        self
    }

    /// How long a disconnected consumer may hold up a lossless producer. Default: 10 seconds.
    ///
    /// A [lossless](Self::disconnect_lagging) producer keeps the place
    /// of a consumer whose connection breaks or whose process stalls. That takes the items that the
    /// consumer has not confirmed: at most as many bytes as the buffer may hold, plus one item. If
    /// the buffer fills up meanwhile, `send` waits. After `window`, the producer goes on without
    /// the consumer, which [stops at the gap](crate::streams::Consumer::take_gap) if it comes back.
    ///
    /// Time in which the producer is [offline](Self::online_when) does not count. By default, the
    /// only consumer can therefore be away for any length of time and lose nothing.
    ///
    /// A consumer whose process is restarted is a new consumer, even with the same key. It does not
    /// get the items that were on their way to the old process, and the producer reports those when
    /// the window ends. To survive crashes, use [`with_history`](Self::with_history) or a queue.
    ///
    /// Time in which the producer is closing, as in [`Producer::finish`], does count, because a
    /// consumer that is away may be dead. The exception, on Linux, is an only consumer whose
    /// process is suspended and was found through this machine's runtime directory.
    ///
    /// A consumer that cannot reach the producer for 10 seconds reports it as lost, which ends
    /// [`recv_until_end`](crate::streams::Consumer::recv_until_end). It still resumes later if the
    /// producer is open. If more than 256 consumers are away at once, the further ones get at most
    /// 10 seconds.
    pub const fn with_resume_window(mut self, window: Duration) -> Self {
        self.config.resume_window = window;
        self
    }

    /// How many items are buffered for consumers that have not taken them yet. Default: 1,024.
    ///
    /// Must be at least 1: [`Builder::build`] panics if it is 0.
    pub const fn with_buffer_size(mut self, size: usize) -> Self {
        self.config.buffer_size = size;
        self
    }

    /// How many subscriptions are served at the same time. Further ones are refused with
    /// `NoCapacity`.
    pub const fn with_max_consumers(mut self, max: usize) -> Self {
        self.config.max_consumers = max;
        self
    }

    /// The stream's id. Default: the one derived from the datum's type.
    pub fn with_stream_id(mut self, stream_id: impl Into<StreamId>) -> Self {
        self.config.stream_id = stream_id.into();
        self
    }

    /// Keeps the latest `items` items for consumers that come late and ask for them
    /// ([`Criteria::last`](crate::streams::Criteria::last)). Default: 0.
    pub const fn with_history(mut self, items: usize) -> Self {
        self.config.history = items;
        self
    }

    /// Items that no consumer wanted go into `sink`. The channel is unbounded, so the receiver has
    /// to keep up.
    pub fn with_undelivered_sink(mut self, sink: UnboundedSender<D>) -> Self {
        self.undelivered = Some(sink);
        self
    }

    /// Creates the producer and advertises it to the network. If the network already has a producer
    /// of this type for the stream, the error [`BuilderError::AlreadyExists`] contains it.
    ///
    /// # Panics
    ///
    /// If the buffer size is 0 ([`Builder::with_buffer_size`]).
    #[track_caller]
    pub fn build(mut self) -> Result<Producer<D>, BuilderError<D>> {
        assert!(
            self.config.buffer_size > 0,
            "with_buffer_size(0): a producer's buffer holds at least one item"
        );
        let (stream_id, streams) = (self.config.stream_id, self.streams);
        let gate = self.terms.gate(Side::Producer, stream_id, &streams.owner());
        let (network, rules) = (
            &self.config.network_id,
            gate.rules(&self.config.ticket_validators),
        );
        let policy = Policy::sharing(network, "a producer", &mut self.config.require, &rules);

        // `Offered::new` runs application code that may be slow, so call it before locking.
        let offered = Arc::new(Offered::new::<D>(self.typing));
        let mut producers = streams.0.producers.lock();
        let of_stream = producers.entry(stream_id).or_default();
        if let Some(existing) = existing::<D>(of_stream) {
            return Err(BuilderError::AlreadyExists(existing));
        }
        let labels = streams.labels(&stream_id);
        let shared = Arc::new(Shared::new(
            self.config,
            policy,
            // The session id is random, so that a subscription cannot resume on another producer.
            random_u64(),
            matches::<D>(Arc::clone(&offered)),
            Meter::new(&labels),
            streams.0.links.limits().producer_bytes,
        ));
        if streams.0.closing.is_cancelled() || streams.0.links.tasks().is_cancelled() {
            // The network is closing, so no consumer can subscribe.
            shared.close();
        }
        let core = Arc::new(Core::new(
            Arc::clone(&shared),
            streams.clone(),
            self.undelivered,
            Arc::clone(&offered),
        ));
        let weak: Weak<Core<D>> = Arc::downgrade(&core);
        let registered = Registered {
            shared: Arc::clone(&shared),
            core: Arc::new(weak),
            offered,
        };
        of_stream.push((TypeId::of::<D>(), registered));
        drop(producers);

        eviction::spawn(streams, &shared);
        streams.0.discovery.add_stream(stream_id);
        shared.meter.active.increment(1.0);
        waiting::name_by_type::<D>(&streams.0.discovery, &stream_id);
        Ok(Producer::new(core))
    }
}

/// Finds a stream's open producer of type `D`. Must not drop a producer handle: dropping the last
/// one takes the `producers` lock, which the caller already holds.
fn existing<D: Datum>(of_stream: &[(TypeId, Registered)]) -> Option<Producer<D>> {
    of_stream
        .iter()
        .filter(|(id, one)| *id == TypeId::of::<D>() && !one.shared.is_closed())
        .find_map(|(_, one)| one.core.downcast_ref::<Weak<Core<D>>>()?.upgrade())
        .map(Producer::new)
}

fn matches<D: Datum>(offered: Arc<Offered>) -> Matches {
    Box::new(
        move |selector, framed| match frame::parse(framed, usize::MAX) {
            Ok(Parsed::Frame(Frame::Item(bytes), _)) => offered
                .decode::<D>(bytes)
                .is_some_and(|item| selector.wants(&item)),
            _ => false,
        },
    )
}
