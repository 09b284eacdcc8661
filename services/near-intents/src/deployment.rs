//! The market as a deployment, and the streams that each role opens.
//!
//! A configured market derives its ids from its name and rules, so any number of markets and other
//! services can share a network. The built-in market has fixed ids.

use {
    crate::{
        Error, Failure,
        market::Market,
        messages::{Ask, Open},
        tickets::Validators,
    },
    mosaik::{
        Criteria, Datum, Network,
        deployments::{BindError, Binding, Configuration, Deployment, Instance},
        streams::{Consumer, Producer, Streams, producer::BuilderError},
        tickets::Jwt,
    },
    near_intents_core::TokenId,
    std::time::Duration,
};

const RETRY_DELAY: Duration = Duration::from_millis(200);

/// The settings that all nodes of a market must share.
#[derive(Clone, Configuration)]
pub(crate) struct Identity {
    #[intent]
    instance: Instance,
    #[content(1)]
    chain_id: String,
    /// The verifier's account, and then any shards. Another field would change every market's id.
    #[content(2)]
    contract: String,
    #[content(3)]
    window_ms: u64,
    #[content(4)]
    margin_ms: u64,
    #[content(5)]
    suspension: (u32, u64, u64),
}

// Nothing opens the streams of `()`. Their names and kinds are part of the id by which stored markets are found.
mosaik::declare::deployment! {
    pub(crate) Service for Identity, "near-intents", schema: 1;
    stream from_users orders = ();
    stream from_users bids = ();
    stream to_users opened = Open;
    stream to_users asks = Ask;
    stream to_users updates = ();
}

/// The streams of [`Service`], by their positions in its declaration. Its generated methods cannot
/// require a ticket that is not part of the deployment's id, so [`Bound`] opens them by position.
#[derive(Clone, Copy)]
pub(crate) enum Item {
    Opened = 2,
    Asks = 3,
}

impl Item {
    /// Returns the stream's id in the built-in market.
    const fn built_in_id(self) -> &'static str {
        match self {
            Self::Opened => "near-intents.open",
            Self::Asks => "near-intents.asks",
        }
    }
}

impl Identity {
    /// Returns `None` for the built-in market.
    pub(crate) fn of(market: &Market) -> Option<Self> {
        let (rules, penalties) = (&market.rules, &market.chain.penalties);
        let mut contract = rules.contract.to_string();
        for tokens in (0..market.shards.count()).filter_map(|shard| market.shards.tokens(shard)) {
            let ids: Vec<_> = tokens.iter().map(TokenId::as_str).collect();
            contract = format!("{contract} {}", serde_json::Value::from(ids));
        }
        Some(Self {
            instance: Instance::named(market.name.clone()?),
            chain_id: market.rpc.chain_id.clone(),
            contract,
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
    pub(crate) opened: Producer<Open>,
    pub(crate) asks: Producer<Ask>,
    /// Advertises the market until it is dropped.
    _server: Option<ServiceServer>,
}

pub(crate) fn serve(
    network: &Network,
    market: &Market,
    validators: &Validators,
) -> Result<Served, Failure> {
    let server = Identity::of(market)
        .map(|identity| Service::serve(network, &identity))
        .transpose()?;
    let bound = Bound {
        streams: network.streams().clone(),
        binding: server.as_ref().map(|it| it.0.binding().clone()),
    };
    let solvers = validators.solvers.as_ref();
    Ok(Served {
        opened: bound.producer(Item::Opened, solvers),
        asks: bound.producer(Item::Asks, solvers),
        _server: server,
    })
}

/// Opens the streams of a market.
#[derive(Clone)]
pub(crate) struct Bound {
    streams: Streams,
    /// `None` for the built-in market.
    binding: Option<Binding<Service>>,
}

/// Fails within seconds if no auctioneer serves a configured market.
pub(crate) async fn bind(network: &Network, market: &Market) -> Result<Bound, BindError> {
    let binding = match Identity::of(market) {
        Some(identity) => Some(Service::bind(network, &identity).await?.binding().clone()),
        None => None,
    };
    Ok(Bound {
        streams: network.streams().clone(),
        binding,
    })
}

/// Repeats `attempt` while the market may be starting or recovering, and logs why it waits.
pub(crate) async fn when_served<T>(
    mut attempt: impl AsyncFnMut() -> Result<T, Error>,
) -> Result<T, Error> {
    let mut logged = String::new();
    loop {
        let why = match attempt().await {
            Err(Error::Bind(why)) if why != BindError::Closed => why.to_string(),
            Err(Error::Unavailable(why) | Error::Quota(why)) => why,
            other => return other,
        };
        if logged != why {
            eprintln!("waiting for an auctioneer: {why}");
            logged = why;
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

impl Bound {
    /// Opens a stream for the peers that `validator` admits.
    fn producer<D: Datum>(&self, item: Item, validator: Option<&Jwt>) -> Producer<D> {
        let mut builder = match &self.binding {
            Some(binding) => binding.surface().producer(item as usize),
            None => self.streams.producer().with_stream_id(item.built_in_id()),
        };
        if let Some(validator) = validator {
            builder = builder.require_ticket(validator.clone());
        }
        // A solver that stops reading must not hold up the others.
        let builder = builder.disconnect_lagging(true);
        let (Ok(producer) | Err(BuilderError::AlreadyExists(producer))) = builder.build();
        producer
    }

    /// Subscribes to the peers that `validator` admits.
    pub(crate) fn consumer<D: Datum>(
        &self,
        item: Item,
        validator: Option<&Jwt>,
        filter: Criteria,
    ) -> Consumer<D> {
        let mut builder = match &self.binding {
            Some(binding) => binding.surface().consumer(item as usize),
            None => self.streams.consumer().with_stream_id(item.built_in_id()),
        };
        if let Some(validator) = validator {
            builder = builder.require_ticket(validator.clone());
        }
        builder.with_criteria(filter).build()
    }
}
