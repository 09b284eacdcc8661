//! The market as a deployment, and the streams that each role opens.
//!
//! A configured market derives its ids from its name and rules, so any number of markets and other
//! services can share a network. The built-in market keeps the fixed ids that older programs use.

use {
    crate::{
        Failure,
        market::Market,
        messages::{Ask, Asks, Bid, Bids, Open, Opened, Order, Orders, Update, Updates},
    },
    mosaik::{
        Criteria, Network, StreamConsumer, StreamProducer,
        deployments::{BindError, Configuration, Deployment, Instance},
        streams::{Consumer, Producer},
    },
};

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
    Ok(Bound { network, handles })
}

impl Bound<'_> {
    pub(crate) fn orders(&self) -> Producer<Order> {
        let built_in = || Orders::producer(self.network);
        (self.handles.as_ref()).map_or_else(built_in, ServiceHandles::orders)
    }

    pub(crate) fn updates(&self) -> Consumer<Update> {
        let built_in = || Updates::consumer(self.network);
        (self.handles.as_ref()).map_or_else(built_in, ServiceHandles::updates)
    }

    pub(crate) fn bids(&self) -> Producer<Bid> {
        let built_in = || Bids::producer(self.network);
        (self.handles.as_ref()).map_or_else(built_in, ServiceHandles::bids)
    }

    /// Subscribes to open intents and requests. The auctioneers of the built-in market apply
    /// `filter`; a deployment's handles take no criteria, so the caller must filter too.
    pub(crate) fn subjects(&self, filter: &Criteria) -> (Consumer<Open>, Consumer<Ask>) {
        if let Some(handles) = &self.handles {
            return (handles.opened(), handles.asks());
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
