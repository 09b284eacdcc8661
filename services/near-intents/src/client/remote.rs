//! [`Remote`]: calls a market's auctioneers, and fails over between them.

use {
    super::{Error, batches::Batches},
    crate::{
        auctioneer_key::AuctioneerKey,
        calls::{self, Answer, Call, Fault},
        deployment::{self, Bound},
        market::Market,
    },
    mosaik::{
        Datum, Network, PeerId, UniqueId,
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

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Function {
    Main,
    /// See [`calls::cancel_function`].
    Cancel,
}

pub(super) struct Remote {
    pub(super) bound: Bound,
    /// Recognises the auctioneers, if the market has a key.
    pub(super) validator: Option<Jwt>,
    pub(super) batches: Batches,
    function: UniqueId,
    caller: Caller<Call, Answer, Fault>,
    /// Only a shard has this function.
    cancels: Option<Caller<Call, Answer, Fault>>,
    /// Chooses the auctioneer.
    route: Mutex<UniqueId>,
    discovery: Discovery,
}

pub(super) async fn bind(network: &Network, market: &Market) -> Result<Bound, BindError> {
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
    pub(super) fn new(network: &Network, market: &Market, bound: Bound) -> Self {
        let validator = market.auctioneer_key.map(AuctioneerKey::validator);
        let function = calls::function(market);
        let caller = caller_of(network, function, validator.clone());
        Self {
            cancels: (market.shard)
                .map(|_| caller_of(network, calls::cancel_function(market), validator.clone())),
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
        }
    }

    /// Returns whether the auctioneer `peer` serves this market or shard.
    pub(super) fn is_served_by(&self, peer: &PeerId) -> bool {
        let catalog = self.discovery.catalog();
        (catalog.get(peer)).is_some_and(|entry| entry.functions().contains(&self.function))
    }

    /// Chooses another auctioneer after a failure, because one that is cut off still answers.
    pub(super) fn reroute(&self) {
        *self.route.lock() = UniqueId::random();
    }

    pub(super) async fn attempt(
        &self,
        function: Function,
        call: Call,
        end: Instant,
        may_share: bool,
    ) -> Result<Answer, Error> {
        let caller = match (function, &self.cancels) {
            (Function::Cancel, Some(cancels)) => cancels,
            _ => &self.caller,
        };
        if !caller.when().is_online() {
            return Err(self.why_no_handler());
        }
        let route = *self.route.lock();
        let batched = match &call {
            Call::Publish(order) if may_share && function == Function::Main => {
                self.batches.publish(order, route).await
            }
            _ => None,
        };
        let answer = if let Some(answer) = batched {
            answer.map(Answer::Stage).map_err(CallError::Application)
        } else {
            let request = caller.request(call).prefer(Preference::Sticky(route));
            request.timeout(end - Instant::now()).send().await
        };
        answer.map_err(|why| match why {
            CallError::Application(fault) => Error::of(fault),
            other => Error::Unavailable(other.to_string()),
        })
    }

    fn why_no_handler(&self) -> Error {
        let (catalog, id) = (self.discovery.catalog(), self.function);
        let handlers = || catalog.iter().filter(|peer| peer.functions().contains(&id));
        if let Some(validator) = &self.validator
            && handlers().next().is_some()
            && handlers().all(|peer| peer.validate_ticket(validator).is_err())
        {
            return Error::config(
                "no auctioneer holds the file's `auctioneer_key`; is this the file of another market?",
            );
        }
        Error::Unavailable("no auctioneer was found".into())
    }
}
