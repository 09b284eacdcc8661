//! [`Remote`]: calls a market's auctioneers, and fails over between them.

use {
    super::{Error, batches::Batches, fallback::Fallback},
    crate::{
        auctioneer_key::AuctioneerKey,
        calls::{self, Answer, Call, Fault},
        deployment::{self, Bound, NO_KEY},
        market::Market,
    },
    mosaik::{
        Datum, Network, UniqueId,
        deployments::BindError,
        discovery::{Discovery, PeerInfo},
        functions::{CallError, Caller, Preference},
        tickets::Jwt,
    },
    parking_lot::Mutex,
    tokio::time::Instant,
};

/// One attempt takes about 5 s, in which a busy machine may not find the auctioneers.
const BIND_ATTEMPTS: u32 = 4;

pub(super) struct Remote {
    pub(super) bound: Bound,
    /// Recognises the auctioneers, if the market has a key.
    pub(super) validator: Option<Jwt>,
    pub(super) batches: Batches,
    function: UniqueId,
    caller: Caller<Call, Answer, Fault>,
    /// Chooses the auctioneer.
    route: Mutex<UniqueId>,
    fallback: Fallback,
    discovery: Discovery,
}

async fn bind(network: &Network, market: &Market) -> Result<Bound, BindError> {
    for _ in 1..BIND_ATTEMPTS {
        match deployment::bind(network, market).await {
            Err(BindError::Unreachable | BindError::NotServed) => {}
            decided => return decided,
        }
    }
    deployment::bind(network, market).await
}

/// Returns a caller that calls only the market's auctioneers, if a `validator` recognises them.
fn caller_of<Req: Datum, Res: Datum>(
    network: &Network,
    function: UniqueId,
    validator: Option<Jwt>,
) -> Caller<Req, Res, Fault> {
    let caller = network.functions().caller().with_function_id(function);
    // `require_handler_ticket` would make the optional key part of the function's id.
    let is_auctioneer = move |peer: &PeerInfo| {
        validator
            .as_ref()
            .is_none_or(|it| peer.validate_ticket(it).is_ok())
    };
    caller.require(is_auctioneer).idempotent(true).build()
}

impl Remote {
    pub(super) async fn open(network: &Network, market: &Market) -> Result<Self, Error> {
        let validator = market.auctioneer_key.map(AuctioneerKey::validator);
        match validator {
            None if !market.is_simulated => return Err(Error::config(NO_KEY)),
            None if market.name.is_some() => tracing::warn!("{NO_KEY}"),
            _ => {}
        }
        let function = calls::function(market);
        let caller = caller_of(network, function, validator.clone());
        let bound = bind(network, market).await?;
        Ok(Self {
            fallback: Fallback::new(&bound, validator.as_ref()),
            bound,
            function,
            caller,
            batches: Batches::new(caller_of(
                network,
                calls::batch_function(market),
                validator.clone(),
            )),
            route: Mutex::new(UniqueId::random()),
            discovery: network.discovery().clone(),
            validator,
        })
    }

    /// Chooses another auctioneer after a failure, because one that is cut off still answers.
    pub(super) fn reroute(&self) {
        *self.route.lock() = UniqueId::random();
    }

    pub(super) async fn attempt(
        &self,
        call: Call,
        end: Instant,
        may_share: bool,
    ) -> Result<Answer, Error> {
        if !self.caller.when().is_online() {
            return self.without_handler(call).await;
        }
        let route = *self.route.lock();
        let batched = match &call {
            Call::Publish(order) if may_share => self.batches.publish(order, route).await,
            _ => None,
        };
        let answer = if let Some(answer) = batched {
            answer.map(Answer::Stage).map_err(CallError::Application)
        } else {
            let request = self.caller.request(call).prefer(Preference::Sticky(route));
            request.timeout(end - Instant::now()).send().await
        };
        answer.map_err(|why| match why {
            CallError::Application(fault) => Error::of(fault),
            other => Error::Unavailable(other.to_string()),
        })
    }

    async fn without_handler(&self, call: Call) -> Result<Answer, Error> {
        let (catalog, id) = (self.discovery.catalog(), self.function);
        let handlers = || catalog.iter().filter(|peer| peer.functions().contains(&id));
        if handlers().next().is_none() {
            // Auctioneers without the function cannot prove a key either.
            if self.validator.is_none() && self.fallback.is_online() {
                return self.fallback.answer(&self.bound, call).await;
            }
        } else if let Some(validator) = &self.validator
            && handlers().all(|peer| peer.validate_ticket(validator).is_err())
        {
            return Err(Error::config(
                "no auctioneer holds the file's `auctioneer_key`; is this the file of another market?",
            ));
        }
        Err(Error::Unavailable("no auctioneer was found".into()))
    }
}
