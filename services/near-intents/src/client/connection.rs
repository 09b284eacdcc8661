//! [`Connection`]: calls a market's auctioneers, and fails over between them.

use {
    super::{Error, Signer, batches::Batches, fallback::Fallback, signer},
    crate::{
        auctioneer_key::AuctioneerKey,
        calls::{self, Answer, Call, Fault, Party, Stage},
        deployment::{self, Bound, NO_KEY},
        market::{Market, shortened},
    },
    core::fmt,
    mosaik::{
        Datum, Network, UniqueId,
        deployments::BindError,
        discovery::{Discovery, PeerInfo},
        functions::{CallError, Caller, Preference},
        futures::{
            FutureExt,
            future::{BoxFuture, Shared},
        },
        tickets::Jwt,
    },
    near_intents_core::{Intent, Refusal, Salt, Verified},
    parking_lot::Mutex,
    std::{sync::Arc, time::Duration},
    tokio::{
        sync::Semaphore,
        time::{Instant, sleep},
    },
};

/// How long a call is repeated, beyond a quote window. This covers an election and a relayer's takeover.
const TIMEOUT: Duration = Duration::from_secs(30);
/// How long a refusal of tickets is repeated, because a new ticket takes time to spread.
const TICKET_DELAY: Duration = Duration::from_secs(3);
/// One attempt takes about 5 s, in which a busy machine may not find the auctioneers.
const BIND_ATTEMPTS: u32 = 4;
const MIN_RETRY_DELAY: Duration = Duration::from_millis(20);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(1);
/// Half of the calls that an auctioneer runs for one node, so that watching never blocks publishing.
const MAX_WATCHES: usize = 1024;
const SALT_MAX_AGE: Duration = Duration::from_secs(10);

pub(super) struct Connection {
    pub(super) market: Market,
    pub(super) party: Party,
    pub(super) bound: Bound,
    /// Recognises the auctioneers, if the market has a key.
    pub(super) validator: Option<Jwt>,
    pub(super) watches: Semaphore,
    caller: Caller<Call, Answer, Fault>,
    batches: Batches,
    /// Chooses the auctioneer. It changes after a failure, because one that is cut off still answers.
    route: Mutex<UniqueId>,
    salt: Mutex<Option<(Instant, Salt)>>,
    fallback: Fallback,
    discovery: Discovery,
    closed: Shared<BoxFuture<'static, ()>>,
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.market.fmt(f)
    }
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

impl Connection {
    pub(super) async fn open(
        network: &Network,
        market: &Market,
        party: Party,
    ) -> Result<Arc<Self>, Error> {
        if market.charter.is_some() {
            // An auctioneer would read the quotes.
            return Err(Error::config(
                "a market with a `charter` is used through a gateway, which seals quotes and intents",
            ));
        }
        let validator = market.auctioneer_key.map(AuctioneerKey::validator);
        match validator {
            None if !market.is_simulated => return Err(Error::config(NO_KEY)),
            None if market.name.is_some() => tracing::warn!("{NO_KEY}"),
            _ => {}
        }
        let caller = caller_of(network, calls::function(market), validator.clone());
        let bound = bind(network, market).await?;
        let connection = Self {
            market: market.clone(),
            party,
            fallback: Fallback::new(&bound, validator.as_ref()),
            bound,
            watches: Semaphore::new(MAX_WATCHES),
            caller,
            batches: Batches::new(caller_of(
                network,
                calls::batch_function(market),
                validator.clone(),
            )),
            route: Mutex::new(UniqueId::random()),
            salt: Mutex::default(),
            discovery: network.discovery().clone(),
            closed: network.closed().boxed().shared(),
            validator,
        };
        connection.hello().await?;
        Ok(Arc::new(connection))
    }

    pub(super) async fn hello(&self) -> Result<Option<Salt>, Error> {
        let Answer::Salt(salt) = self.call(Call::Hello(self.party)).await? else {
            return Err(Error::unexpected());
        };
        *self.salt.lock() = salt.map(|salt| (Instant::now(), salt));
        Ok(salt)
    }

    pub(super) async fn sign(
        &self,
        signer: &impl Signer,
        intents: Vec<Intent>,
        valid_for: Duration,
    ) -> Result<Verified, Error> {
        let known = self
            .salt
            .lock()
            .filter(|(at, _)| at.elapsed() < SALT_MAX_AGE);
        let salt = match known {
            Some((_, salt)) => Some(salt),
            None => self.hello().await?,
        };
        let valid_ms = valid_for.as_millis().try_into().unwrap_or(u64::MAX);
        signer::sign(
            signer,
            &self
                .market
                .payload(signer.account(), salt, intents, valid_ms),
        )
        .await
    }

    pub(super) async fn stage(&self, call: Call) -> Result<Stage, Error> {
        match self.call(call).await? {
            Answer::Stage(stage) => Ok(stage),
            _ => Err(Error::unexpected()),
        }
    }

    pub(super) async fn call(&self, call: Call) -> Result<Answer, Error> {
        let (begun, mut delay) = (Instant::now(), MIN_RETRY_DELAY);
        let end = begun + TIMEOUT + Duration::from_millis(self.market.rules.window_ms);
        let mut cause = None;
        let _publishing = matches!(call, Call::Publish(_)).then(|| self.batches.begin());
        loop {
            let is_first = delay == MIN_RETRY_DELAY;
            match Box::pin(self.attempt(call.clone(), end, is_first)).await {
                Err(Error::NotAdmitted(_) | Error::Config(_)) if begun.elapsed() < TICKET_DELAY => {
                }
                Err(Error::Unavailable(why)) if Instant::now() + delay < end => cause = Some(why),
                // The last attempt may only have run out of time.
                Err(Error::Unavailable(why)) => {
                    return Err(Error::Unavailable(cause.unwrap_or(why)));
                }
                decided => return decided,
            }
            *self.route.lock() = UniqueId::random();
            tokio::select! {
                () = sleep(delay) => delay = MAX_RETRY_DELAY.min(delay * 2),
                () = self.closed.clone() => return Err(Error::Closed),
            }
        }
    }

    async fn attempt(&self, call: Call, end: Instant, may_share: bool) -> Result<Answer, Error> {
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
            CallError::Application(Fault::Refused(why)) => {
                let why = Refusal::from(why);
                if why == Refusal::InvalidSalt {
                    *self.salt.lock() = None;
                }
                Error::Refused(why)
            }
            CallError::Application(Fault::NotAdmitted(why)) => Error::NotAdmitted(shortened(&why)),
            CallError::Application(Fault::Quota(why)) => Error::Quota(shortened(&why)),
            CallError::Application(Fault::Temporary(why)) => Error::Unavailable(shortened(&why)),
            other => Error::Unavailable(other.to_string()),
        })
    }

    async fn without_handler(&self, call: Call) -> Result<Answer, Error> {
        let (catalog, id) = (self.discovery.catalog(), calls::function(&self.market));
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
