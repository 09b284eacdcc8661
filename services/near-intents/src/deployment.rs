//! The market as a deployment, and the streams that each role opens.
//!
//! A configured market derives its ids from its name and rules, so any number of markets and other
//! services can share a network. The built-in market keeps the fixed ids that older programs use.

use {
    crate::{
        Failure,
        auctioneer_key::AuctioneerKey,
        market::Market,
        messages::{Ask, Asks, Bid, Bids, Open, Opened, Order, Orders, Update, Updates},
    },
    mosaik::{
        Criteria, Datum, Network, StreamConsumer, StreamProducer,
        deployments::{BindError, Configuration, Deployment, Instance},
        streams::{Consumer, Producer, producer::BuilderError},
    },
};

const NO_KEY: &str = "warning: the configuration has no `auctioneer_key`, so any node on the network can \
                      read signed orders and quotes; `near-intents auctioneer-key` prints the line to add";

/// The settings that all nodes of a market must share.
#[derive(Clone, Configuration)]
pub(crate) struct Identity {
    #[intent]
    instance: Instance,
    #[content(1)]
    chain_id: String,
    #[content(2)]
    contract: String,
    #[content(3)]
    window_ms: u64,
    #[content(4)]
    margin_ms: u64,
    #[content(5)]
    suspension: (u32, u64, u64),
}

mosaik::declare::deployment! {
    pub(crate) Service for Identity, "near-intents", schema: 1;
    stream from_users orders = Order;
    stream from_users bids = Bid;
    stream to_users opened = Open;
    stream to_users asks = Ask;
    stream to_users updates = Update;
}

/// The streams of [`Service`], in the order of their declaration. Its generated methods cannot
/// require a ticket that is not part of the deployment's id, so [`Bound`] opens them by position.
#[derive(Clone, Copy)]
enum Item {
    Orders,
    Bids,
    Opened,
    Asks,
    Updates,
}

impl Identity {
    /// Returns `None` for the built-in market.
    pub(crate) fn of(market: &Market) -> Option<Self> {
        let (rules, penalties) = (&market.rules, &market.chain.penalties);
        Some(Self {
            instance: Instance::named(market.name.clone()?),
            chain_id: market.rpc.chain_id.clone(),
            contract: rules.contract.to_string(),
            window_ms: rules.window_ms,
            margin_ms: rules.margin_ms,
            suspension: (
                penalties.faults,
                penalties.period_ms,
                penalties.suspension_ms,
            ),
        })
    }
}

/// An auctioneer's ends of the streams.
pub(crate) struct Served {
    pub(crate) orders: Consumer<Order>,
    pub(crate) bids: Consumer<Bid>,
    pub(crate) opened: Producer<Open>,
    pub(crate) asks: Producer<Ask>,
    pub(crate) updates: Producer<Update>,
    /// Advertises the market until it is dropped.
    _server: Option<ServiceServer>,
}

pub(crate) fn serve(network: &Network, market: &Market) -> Result<Served, Failure> {
    let Some(identity) = Identity::of(market) else {
        return Ok(Served {
            orders: Orders::consumer(network),
            bids: Bids::consumer(network),
            opened: Opened::producer(network),
            asks: Asks::producer(network),
            updates: Updates::producer(network),
            _server: None,
        });
    };
    if market.auctioneer_key.is_none() {
        eprintln!("{NO_KEY}");
    }
    let server = Service::serve(network, &identity)?;
    Ok(Served {
        orders: server.orders(),
        bids: server.bids(),
        opened: server.opened(),
        asks: server.asks(),
        updates: server.updates(),
        _server: Some(server),
    })
}

/// Opens the streams of users and solvers.
pub(crate) struct Bound<'n> {
    network: &'n Network,
    handles: Option<ServiceHandles>,
    key: Option<AuctioneerKey>,
}

/// Waits for an auctioneer of a configured market, and logs why there is none yet.
pub(crate) async fn bind<'n>(network: &'n Network, market: &Market) -> Result<Bound<'n>, Failure> {
    let mut handles = None;
    if let Some(identity) = Identity::of(market) {
        let mut logged = String::new();
        while handles.is_none() {
            match Service::bind(network, &identity).await {
                Ok(bound) => handles = Some(bound),
                Err(why @ BindError::Closed) => return Err(why.into()),
                Err(why) if logged != why.to_string() => {
                    logged = why.to_string();
                    eprintln!("waiting for an auctioneer: {why}");
                }
                Err(_) => {}
            }
        }
    }
    Ok(Bound {
        network,
        handles,
        key: market.auctioneer_key,
    })
}

impl Bound<'_> {
    /// Opens a stream that only auctioneers may read. Returns `None` for the built-in market.
    fn producer<D: Datum>(&self, item: Item) -> Option<Producer<D>> {
        let surface = self.handles.as_ref()?.binding().surface();
        let mut builder = surface.producer(item as usize);
        if let Some(key) = self.key {
            builder = builder.require_ticket(key.validator());
        } else {
            eprintln!("{NO_KEY}");
        }
        let (Ok(producer) | Err(BuilderError::AlreadyExists(producer))) = builder.build();
        Some(producer)
    }

    /// Subscribes to a stream of the auctioneers only. Returns `None` for the built-in market.
    fn consumer<D: Datum>(&self, item: Item, filter: &Criteria) -> Option<Consumer<D>> {
        let surface = self.handles.as_ref()?.binding().surface();
        let mut builder = surface.consumer(item as usize);
        if let Some(key) = self.key {
            builder = builder.require_ticket(key.validator());
        }
        Some(builder.with_criteria(filter.clone()).build())
    }

    pub(crate) fn orders(&self) -> Producer<Order> {
        (self.producer(Item::Orders)).unwrap_or_else(|| Orders::producer(self.network))
    }

    pub(crate) fn updates(&self) -> Consumer<Update> {
        let updates = self.consumer(Item::Updates, &Criteria::default());
        updates.unwrap_or_else(|| Updates::consumer(self.network))
    }

    pub(crate) fn bids(&self) -> Producer<Bid> {
        (self.producer(Item::Bids)).unwrap_or_else(|| Bids::producer(self.network))
    }

    /// Subscribes to the open intents and requests that pass `filter`.
    pub(crate) fn subjects(&self, filter: &Criteria) -> (Consumer<Open>, Consumer<Ask>) {
        let opened = self.consumer(Item::Opened, filter);
        if let Some(both) = opened.zip(self.consumer(Item::Asks, filter)) {
            return both;
        }
        let streams = self.network.streams();
        let opened = streams.consumer().with_stream_id("near-intents.open");
        let asks = streams.consumer().with_stream_id("near-intents.asks");
        (
            opened.with_criteria(filter.clone()).build(),
            asks.with_criteria(filter.clone()).build(),
        )
    }
}
