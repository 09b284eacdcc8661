//! [`Observer`]: answers a program's calls from its own replica of a Byzantine market.
//!
//! An auctioneer that answered them would read quotes and could lie. So the program does what a
//! gateway does: it follows the certified blocks, and seals its messages itself.

use {
    super::Error,
    crate::{
        byzantine::{self, Host},
        calls::{Answer, Call},
        clerk::{Clerk, Payer},
        council::Council,
        handler,
        machine::Notice,
        market::Market,
        quota::Quota,
    },
    mosaik::{
        Network, NetworkId, PeerId, UniqueId,
        futures::{FutureExt, future::BoxFuture},
    },
    parking_lot::Mutex,
    std::{
        sync::{Arc, Weak},
        time::Duration,
    },
    tokio::{
        sync::{OnceCell, broadcast::Receiver},
        time::{Instant, timeout, timeout_at},
    },
};

/// Covers finding the auctioneers and fetching the market's state.
const JOIN_TIMEOUT: Duration = Duration::from_secs(30);
/// The group enforces its own quotas, so these only bound the work that one program starts.
const RATE: u32 = 400;
const MAX_READINGS: usize = 32;

/// A node has one replica of a market, which all its users and solvers share.
static RUNNING: Mutex<Vec<Entry>> = Mutex::new(Vec::new());

struct Entry {
    key: (NetworkId, PeerId, UniqueId),
    closed: BoxFuture<'static, ()>,
    observer: Weak<Observer>,
}

pub(super) struct Observer {
    own: PeerId,
    quota: Quota,
    replica: OnceCell<(Council, Receiver<Notice>)>,
}

impl Observer {
    /// Returns the node's observer of the market, once its replica has a state.
    pub(super) async fn of(network: &Network, market: &Market) -> Result<Arc<Self>, Error> {
        let observer = Self::shared(network, market);
        let market = Arc::new(market.clone());
        let join = || Box::pin(byzantine::join(network, &market, Host::Library));
        let joined = timeout(JOIN_TIMEOUT, observer.replica.get_or_try_init(join)).await;
        let why = "too few of the charter's auctioneers were found; check the network's name, the preset and the charter";
        joined
            .map_err(|_| Error::Unavailable(why.into()))?
            .map_err(Error::config)?;
        Ok(observer)
    }

    fn shared(network: &Network, market: &Market) -> Arc<Self> {
        let own = network.local().id();
        let (key, mut running) = (
            (*network.network_id(), own, market.signature()),
            RUNNING.lock(),
        );
        running.retain_mut(|it| {
            it.observer.strong_count() > 0 && (&mut it.closed).now_or_never().is_none()
        });
        let found = running
            .iter()
            .find(|it| it.key == key)
            .and_then(|it| it.observer.upgrade());
        found.unwrap_or_else(|| {
            let observer = Arc::new(Self {
                own,
                quota: Quota::new(RATE, MAX_READINGS, market.client_tgas_per_hour),
                replica: OnceCell::new(),
            });
            running.push(Entry {
                key,
                closed: network.closed().boxed(),
                observer: Arc::downgrade(&observer),
            });
            observer
        })
    }

    fn replica(&self) -> &(Council, Receiver<Notice>) {
        self.replica.get().expect("`of` has waited for the replica")
    }

    pub(super) fn notices(&self) -> Receiver<Notice> {
        self.replica().1.resubscribe()
    }

    pub(super) async fn attempt(&self, call: Call, end: Instant) -> Result<Answer, Error> {
        let clerk = Clerk {
            council: &self.replica().0,
            payer: Payer::Client(&self.quota),
        };
        let answer = timeout_at(end, Box::pin(handler::answer(&clerk, &self.own, call))).await;
        let answer = answer
            .map_err(|_| Error::Unavailable("the auctioneers did not answer in time".into()))?;
        answer.map_err(Error::of)
    }
}
