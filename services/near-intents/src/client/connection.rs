//! [`Connection`]: makes the calls of a user or solver, and repeats them after failures.

#[cfg(feature = "byzantine")]
use super::observer::Observer;
use {
    super::{
        Error, Signer,
        remote::{Function, Remote},
        signer,
    },
    crate::{
        calls::{Answer, Call, Party, Stage},
        market::Market,
    },
    core::fmt,
    mosaik::{
        Network,
        futures::{
            FutureExt,
            future::{BoxFuture, Shared},
        },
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
const MIN_RETRY_DELAY: Duration = Duration::from_millis(20);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(1);
/// Half of the calls that an auctioneer runs for one node, so that watching never blocks publishing.
const MAX_WATCHES: usize = 1024;
const SALT_MAX_AGE: Duration = Duration::from_secs(10);

pub(super) struct Connection {
    /// The market, or one of its shards.
    pub(super) market: Arc<Market>,
    pub(super) party: Party,
    pub(super) link: Link,
    pub(super) watches: Semaphore,
    salt: Mutex<Option<(Instant, Salt)>>,
    pub(super) closed: Shared<BoxFuture<'static, ()>>,
}

/// Who answers the calls.
pub(super) enum Link {
    Remote(Box<Remote>),
    #[cfg(feature = "byzantine")]
    Observer(Arc<Observer>),
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.market.fmt(f)
    }
}

impl Connection {
    /// Returns a connection to each shard, without calling any.
    pub(super) async fn open_all(
        network: &Network,
        market: &Market,
        party: Party,
    ) -> Result<Vec<Arc<Self>>, Error> {
        let parts = market.parts();
        let links: Vec<_> = match market.charter {
            None => {
                let bound = super::remote::bind(network, market).await?;
                let remote = |part: &Arc<Market>| Remote::new(network, part, bound.clone());
                parts
                    .iter()
                    .map(remote)
                    .map(Box::new)
                    .map(Link::Remote)
                    .collect()
            }
            #[cfg(feature = "byzantine")]
            Some(_) => vec![Link::Observer(Observer::of(network, market).await?)],
            #[cfg(not(feature = "byzantine"))]
            Some(_) => {
                return Err(Error::config(
                    "a market with a `charter` needs the feature `byzantine` of the library `near-intents`",
                ));
            }
        };
        let closed = network.closed().boxed().shared();
        let connect = |(market, link)| Self {
            market,
            party,
            link,
            watches: Semaphore::new(MAX_WATCHES),
            salt: Mutex::default(),
            closed: closed.clone(),
        };
        Ok(parts
            .into_iter()
            .zip(links)
            .map(connect)
            .map(Arc::new)
            .collect())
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

    /// Publishes a cancellation if it concerns this shard, and otherwise returns [`Stage::Absent`].
    pub(super) async fn offer(&self, publish: Call) -> Result<Stage, Error> {
        match self.repeat(Function::Cancel, publish).await? {
            Answer::Stage(stage) => Ok(stage),
            _ => Err(Error::unexpected()),
        }
    }

    pub(super) async fn call(&self, call: Call) -> Result<Answer, Error> {
        self.repeat(Function::Main, call).await
    }

    async fn repeat(&self, function: Function, call: Call) -> Result<Answer, Error> {
        let (begun, mut delay) = (Instant::now(), MIN_RETRY_DELAY);
        let end = begun + TIMEOUT + Duration::from_millis(self.market.rules.window_ms);
        let mut cause = None;
        let _publishing = match (&self.link, &call) {
            (Link::Remote(remote), Call::Publish(_)) => Some(remote.batches.begin()),
            _ => None,
        };
        loop {
            let is_first = delay == MIN_RETRY_DELAY;
            match Box::pin(self.attempt(function, call.clone(), end, is_first)).await {
                Err(Error::NotAdmitted(_) | Error::Config(_)) if begun.elapsed() < TICKET_DELAY => {
                }
                Err(Error::Unavailable(why)) if Instant::now() + delay < end => cause = Some(why),
                // The last attempt may only have run out of time.
                Err(Error::Unavailable(why)) => {
                    let why = self.market.prefix() + &cause.unwrap_or(why);
                    return Err(Error::Unavailable(why));
                }
                decided => return decided,
            }
            tokio::select! {
                () = sleep(delay) => delay = MAX_RETRY_DELAY.min(delay * 2),
                () = self.closed.clone() => return Err(Error::Closed),
            }
        }
    }

    async fn attempt(
        &self,
        function: Function,
        call: Call,
        end: Instant,
        is_first: bool,
    ) -> Result<Answer, Error> {
        let answer = match &self.link {
            Link::Remote(remote) => {
                if !is_first {
                    remote.reroute();
                }
                remote.attempt(function, call, end, is_first).await
            }
            #[cfg(feature = "byzantine")]
            Link::Observer(observer) => observer.attempt(call, end).await,
        };
        if matches!(answer, Err(Error::Refused(Refusal::InvalidSalt))) {
            *self.salt.lock() = None;
        }
        answer
    }
}
