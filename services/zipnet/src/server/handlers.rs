//! The functions that a server answers.

use {
    super::Shared,
    crate::{
        Error,
        service::{HEARTBEAT_INTERVAL, Order, Standing},
    },
    futures::Stream,
    mosaik::{CallContext, deployments::Successor, functions::Handler},
    std::sync::Arc,
    tokio::{
        sync::watch,
        time::{Instant, timeout_at},
    },
    zipnet_core::{
        Action, Aggregate, Audience, ClientKeys, Entropy, Event, Feed, Grant, Peer, Refusal,
    },
};

/// Maximum number of concurrent calls that write to the log, other than registrations.
const MAX_WRITES: usize = 64;
/// Maximum number of feeds of each kind. Further followers go to other servers.
const MAX_FEEDS: usize = 16_384;

pub(super) struct Handlers {
    _register: Handler<ClientKeys, Grant, Refusal>,
    _feeds: [Handler<Option<u64>, Event, Refusal>; 3],
    _fold: Handler<Aggregate, (), Refusal>,
    _manage: Handler<Order, Standing, Refusal>,
}

fn peer(call: &CallContext) -> Peer {
    *call.caller().id().as_bytes()
}

impl Handlers {
    pub(super) fn start(shared: &Arc<Shared>) -> Result<Self, Error> {
        let advert = &shared.advert;
        let clients = shared.replica.state.read().params().max_participants as usize;
        let feed = |audience: fn(&CallContext) -> Audience| {
            let shared = Arc::clone(shared);
            move |from, call: CallContext| Arc::clone(&shared).feed(audience(&call), from)
        };
        let [registering, folding, managing] = [(); 3].map(|()| Arc::clone(shared));
        Ok(Self {
            _register: (advert.register().with_max_concurrent(2 * clients))
                .serve(move |keys, call| Arc::clone(&registering).register(peer(&call), keys))?,
            _feeds: [
                (advert.rounds().with_max_concurrent(MAX_FEEDS))
                    .serve_stream(feed(|call| Audience::Client(peer(call))))?,
                (advert.records().with_max_concurrent(MAX_FEEDS))
                    .serve_stream(feed(|_| Audience::Reader))?,
                (advert.headers().with_max_concurrent(MAX_FEEDS))
                    .serve_stream(feed(|_| Audience::Aggregator))?,
            ],
            _fold: (advert.fold().with_max_concurrent(MAX_WRITES))
                .serve(move |aggregate, _| Arc::clone(&folding).fold(aggregate))?,
            _manage: (advert.manage().with_max_concurrent(MAX_WRITES))
                .serve(move |order, _| Arc::clone(&managing).manage(order))?,
        })
    }
}

impl Shared {
    fn refuse<T>(&self, refusal: Refusal) -> Result<T, Refusal> {
        self.meter.refused(&refusal);
        Err(refusal)
    }

    async fn register(self: Arc<Self>, peer: Peer, keys: ClientKeys) -> Result<Grant, Refusal> {
        let registered = {
            let mut secrets = self.secrets.lock();
            secrets.register(
                &self.replica.state.read(),
                peer,
                keys,
                self.started.elapsed(),
            )
        };
        let (grant, admit) = registered.or_else(|refusal| self.refuse(refusal))?;
        self.execute(admit).await.map(|()| grant)
    }

    async fn fold(self: Arc<Self>, aggregate: Aggregate) -> Result<(), Refusal> {
        // Checked here too, so that an oversized aggregate never reaches the log.
        let params = Arc::clone(self.replica.state.read().params());
        if aggregate.vector.len() != params.vector_bytes()
            || aggregate.envelopes.len() > params.max_participants as usize
        {
            return self.refuse(Refusal::Malformed);
        }
        self.propose(Action::Fold(aggregate)).await
    }

    /// Strangers can call this, so only a new order with a valid signature reaches the log.
    async fn manage(self: Arc<Self>, order: Order) -> Result<Standing, Refusal> {
        if !self.is_ready() {
            return Err(Refusal::Unavailable);
        }
        let action = {
            let committee = self.replica.state.read();
            match order {
                Order::Inspect => None,
                Order::Freeze(order) if !order.is_signed(committee.params()) => {
                    return self.refuse(Refusal::BadSignature);
                }
                Order::Freeze(order) => match committee.frozen_for() {
                    None => Some(Action::Freeze(order)),
                    Some(successor) if successor == order.successor => None,
                    Some(_) => return self.refuse(Refusal::Frozen),
                },
                Order::Remember(record) => {
                    let (bytes, ours) = (record.to_bytes(), self.advert.binding().fingerprint());
                    if record.verify_signature(ours).is_err() {
                        return self.refuse(Refusal::BadSignature);
                    }
                    (!committee.successors().contains(&bytes)).then_some(Action::Remember(bytes))
                }
            }
        };
        if let Some(action) = action {
            self.propose(action).await?;
        }
        let committee = self.replica.state.read();
        let stored = committee.successors().iter();
        Ok(Standing {
            head: committee.head(),
            successors: stored
                .filter_map(|bytes| Successor::from_bytes(bytes).ok())
                .collect(),
        })
    }

    fn feed(
        self: Arc<Self>,
        to: Audience,
        from: Option<u64>,
    ) -> impl Stream<Item = Result<Event, Refusal>> {
        let feeding = Feeding {
            feed: Feed::new(to, from),
            changed: self.replica.changed.subscribe(),
            heartbeat: Instant::now() + HEARTBEAT_INTERVAL,
            entropy: crate::entropy(),
            shared: self,
        };
        futures::stream::try_unfold(feeding, async |mut feeding| {
            Ok(Some((feeding.next().await?, feeding)))
        })
    }
}

struct Feeding {
    shared: Arc<Shared>,
    feed: Feed,
    changed: watch::Receiver<()>,
    heartbeat: Instant,
    entropy: Entropy,
}

impl Feeding {
    /// Fails once this server has lost the committee, so that the follower tries another. Retained
    /// records are served even then.
    async fn next(&mut self) -> Result<Event, Refusal> {
        loop {
            // Also between other events: a client retries its registration when a status arrives.
            if Instant::now() >= self.heartbeat {
                self.heartbeat = Instant::now() + HEARTBEAT_INTERVAL;
                self.feed.heartbeat();
            }
            self.changed.mark_unchanged();
            let event = (self.feed).next(&self.shared.replica.state.read(), &mut self.entropy);
            if !matches!(event, Some(Event::Record(_))) && !self.shared.is_ready() {
                return Err(Refusal::Unavailable);
            }
            if let Some(event) = event {
                return Ok(event);
            }
            // A timeout leads to the heartbeat.
            drop(timeout_at(self.heartbeat, self.changed.changed()).await);
        }
    }
}
