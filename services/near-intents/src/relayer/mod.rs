//! The relayer role: reads the chain for the auction, and submits settlements to it.
//!
//! | module | responsibility |
//! |---|---|
//! | `link` | the connection to the chain, its health, and readings |
//! | `watch` | polling the chain, as rarely as the market allows |
//! | `queue` | the order in which settlements are served |
//! | `settle` | taking one settlement to a final block |
//! | `attempt` | sending one transaction and following it |
//! | `keys` | the access keys, and whose turn it is to use one |
//! | `budget` | the limit on gas per hour |
//! | `built_in` | the simulated chain of a market without a configuration file |
//! | `shared` | an auctioneer's relayer in a Byzantine market, where all relayers work at once |
//! | `shards` | relaying for all shards of a market with one set of keys and one budget |
//! | `audit` | comparing the auction's ledger with the chain |
//!
//! Only the relayer that took the lease last answers requests for readings and submits. The lease
//! only avoids duplicate work. Two active relayers are safe, because each transaction is recorded
//! in the group before it is sent.

mod attempt;
mod audit;
mod budget;
mod built_in;
mod keys;
mod link;
mod queue;
mod settle;
mod shards;
#[cfg(feature = "byzantine")]
pub(crate) mod shared;
mod watch;

use {
    crate::{
        Failure,
        council::Council,
        credentials::Credentials,
        machine::{Notice, Overview, Seat},
        market::{ACCOUNTS, Market},
        node::Node,
    },
    budget::Budget,
    built_in::BuiltIn,
    keys::Keys,
    link::{Connection, Link},
    mosaik::UniqueId,
    near_intents_core::{
        AccountId, Hash,
        auction::{Command, Needs, Progress},
    },
    queue::Queue,
    std::{
        collections::{HashSet, VecDeque},
        path::PathBuf,
        sync::Arc,
        time::{Duration, Instant},
    },
    tokio::{
        sync::{
            AcquireError, OwnedSemaphorePermit, Semaphore,
            broadcast::{Receiver, error::RecvError},
        },
        task::JoinSet,
    },
    watch::Watch,
};

/// The relayer's command-line options.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Settings {
    /// Check the balances and exit after this many settlements have executed
    settlements: Option<u64>,
    /// Give this account a balance of every token on the built-in simulated chain. Can be repeated
    #[arg(long, value_name = "ACCOUNT", conflicts_with = "config")]
    fund: Vec<AccountId>,
    #[command(flatten)]
    funding: Funding,
}

/// The options for paying gas.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Funding {
    /// A credential file of NEAR's command-line tool, with the key that signs transactions.
    /// Required with --config. Give each relayer its own keys. Can be repeated: each key sends at
    /// most one transaction per block
    #[arg(long, value_name = "FILE", requires = "config")]
    pub(crate) credentials: Vec<PathBuf>,
    /// The account that the keys belong to, if the credential files do not name it
    #[arg(long, requires = "credentials")]
    account: Option<AccountId>,
    /// The gas to attach per hour, in Tgas. Settlements beyond it fail. Burning 10,000 costs about
    /// 1 NEAR
    #[arg(
        long,
        value_name = "TGAS",
        default_value_t = 200_000,
        requires = "config"
    )]
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    gas_budget: u64,
}

impl Funding {
    /// Reads the keys, and checks them on the chain.
    pub(crate) async fn connect(&self, market: &Market) -> Result<Connection, Failure> {
        if self.credentials.is_empty() {
            return Err("a relayer with --config needs --credentials".into());
        }
        let read = |path: &PathBuf| Credentials::load(path, self.account.as_ref());
        let credentials: Result<_, _> = self.credentials.iter().map(read).collect();
        let keys = Keys::new(credentials?);
        Ok(Connection {
            contract: link::connect(market, &keys).await?,
            keys,
            budget: Budget::new(self.gas_budget),
        })
    }
}

/// The longest time between two looks at the auction.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How often the active relayer renews the lease while there is work.
const RENEW_INTERVAL: Duration = Duration::from_millis(1500);
/// How often a standby relayer tries to acquire the lease while there is work.
const STANDBY_INTERVAL: Duration = Duration::from_millis(500);
/// The most readings in progress, and the most that wait. Requesters repeat dropped requests.
const MAX_READINGS: usize = 64;
const MAX_WANTS: usize = 1000;
/// How long the built-in market's relayer waits for the lease before it says so.
const FUNDING_HINT_DELAY: Duration = Duration::from_secs(7);
/// The most settlements that wait for a doubt to clear, beside those in flight.
const MAX_PARKED: usize = 1000;
/// How long a request for a reading may wait. By then the requester has repeated it or given up.
const WANT_TIMEOUT: Duration = Duration::from_secs(3);

/// Relays until the network closes, or until the given number of settlements have executed.
pub(crate) async fn run(node: &Node, settings: &Settings) -> Result<(), Failure> {
    let market = node.market()?;
    if market.charter.is_some() {
        return Err("in a market with a `charter`, the auctioneers are the relayers".into());
    }
    if market.has_shards() {
        return Box::pin(shards::run(node, &market, settings)).await;
    }
    let external = match market.name {
        None => None,
        Some(_) => Some(settings.funding.connect(&market).await?),
    };
    let network = node.join(&market, "relayer").await?;
    let (council, notices) = node.council(&network, &market, Seat::Relayer).await?;
    council.online().await?;
    let demo = ACCOUNTS.map(|who| crate::market::wallet(&node.network, who).account().clone());
    let accounts = [&demo[..], &settings.fund].concat();
    let in_flight = Arc::new(Semaphore::new(market.max_in_flight));
    let mut relayer = Relayer::new(&council, &notices, node, in_flight);
    drop(notices);
    let mut watching = JoinSet::new();
    if let Some(connection) = external {
        let (me, account) = connection.keys.identity();
        relayer.me = me;
        let link = Link::new(me, council.clone(), connection);
        watching.spawn(Watch::start(Arc::clone(&link)).await?.run());
        println!("relays as {account}");
        relayer.link = Some(link);
    } else {
        relayer.built_in = Some(BuiltIn::new(accounts.clone()));
        let mut hint_at = Some(Instant::now() + FUNDING_HINT_DELAY);
        while !built_in::is_funded(&council, &accounts).await? {
            if hint_at.take_if(|at| *at <= Instant::now()).is_some() {
                eprintln!("--fund takes effect once the active relayer is idle or stops");
            }
            relayer.turn(true).await?;
        }
        println!("deposits are made");
    }
    let links = Vec::from_iter(relayer.link.clone());
    let _inspected = link::inspect(&network, links, market.subject());
    let Some(count) = settings.settlements else {
        loop {
            tokio::select! {
                turned = relayer.turn(false) => turned?,
                Some(ended) = watching.join_next() => return ended?,
            }
        }
    };
    let before = audit::supply(&relayer, &accounts).await?;
    let (mut next, mut executed) = (0, 0);
    while executed < count {
        relayer.turn(false).await?;
        let page = council.settlements(next).await?;
        for settlement in page.iter().take_while(|one| one.progress.is_final()) {
            executed += u64::from(matches!(settlement.progress, Progress::Settled(_)));
            next = settlement.index + 1;
        }
    }
    // Let the last settlement's task print its line.
    while !relayer.settlements.is_empty() && council.overview(1).await?.unsettled.is_empty() {
        relayer.turn(false).await?;
    }
    while relayer.link.is_none() {
        relayer.turn(true).await?;
    }
    audit::compare(&relayer, &accounts, &before).await?;
    network.close().await;
    Ok(())
}

struct Relayer {
    council: Council,
    notices: Receiver<Notice>,
    me: Hash,
    /// The network's name, from which the demo's accounts derive.
    network: String,
    /// `None` while the built-in chain does not run.
    link: Option<Arc<Link>>,
    built_in: Option<BuiltIn>,
    wants: VecDeque<(Hash, Arc<Needs>, Instant)>,
    /// The ids of the readings in progress, which their tasks return.
    busy: HashSet<Hash>,
    queue: Queue,
    readings: JoinSet<Hash>,
    settlements: JoinSet<Result<Hash, Failure>>,
    /// The slots for settlements, which the shards of a market share.
    in_flight: Arc<Semaphore>,
    /// Waits in line for a slot, or the shard whose settlement ends would always take it again.
    claim: JoinSet<Result<OwnedSemaphorePermit, AcquireError>>,
    claimed: Option<OwnedSemaphorePermit>,
    is_active: bool,
    /// When this relayer last asked for the lease.
    leased: Option<Instant>,
}

impl Relayer {
    fn new(
        council: &Council,
        notices: &Receiver<Notice>,
        node: &Node,
        in_flight: Arc<Semaphore>,
    ) -> Self {
        Self {
            council: council.clone(),
            // Requests from the log's past need no answer.
            notices: notices.resubscribe(),
            me: Hash(*UniqueId::random().as_bytes()),
            network: node.network.clone(),
            link: None,
            built_in: None,
            wants: VecDeque::new(),
            busy: HashSet::new(),
            queue: Queue::default(),
            readings: JoinSet::new(),
            settlements: JoinSet::new(),
            in_flight,
            claim: JoinSet::new(),
            claimed: None,
            is_active: false,
            leased: None,
        }
    }

    /// Starts the work that is due, then waits until there may be more. With `needs_lease`, it asks
    /// for the lease even if there is no work.
    async fn turn(&mut self, needs_lease: bool) -> Result<(), Failure> {
        let overview = self.council.overview(1).await?;
        self.wants.retain(|(.., at)| at.elapsed() < WANT_TIMEOUT);
        let is_active = overview.last_relayer == Some(self.me);
        if std::mem::replace(&mut self.is_active, is_active) != is_active {
            let state = if is_active { "is active" } else { "stands by" };
            println!("{}{state}", self.council.market.prefix());
        }
        let is_reported = (overview.chain.as_ref()).is_some_and(|it| it.trouble.is_some());
        let has_work = needs_lease
            || overview.last_relayer.is_none()
            || is_reported && !is_active
            || !(overview.unsettled.is_empty() && self.wants.is_empty() && self.busy.is_empty());
        // Nobody else may be there to tell clients why nothing happens.
        if let Some(link) = &self.link
            && has_work
            && !is_reported
            && overview.relayer.is_none()
        {
            link.report_trouble().await?;
        }
        if is_active {
            self.work(overview).await?;
        } else {
            self.stand_by().await;
        }
        let interval = if is_active {
            RENEW_INTERVAL
        } else {
            STANDBY_INTERVAL
        };
        // A relayer that cannot use the chain lets its lease expire, so that another takes over.
        let is_healthy = self.link.as_ref().is_none_or(|link| link.is_healthy());
        if has_work && is_healthy && self.leased.is_none_or(|at| at.elapsed() >= interval) {
            self.leased = Some(Instant::now());
            return self
                .council
                .persist(Command::Lease { relayer: self.me })
                .await;
        }
        self.wait().await
    }

    async fn work(&mut self, overview: Overview) -> Result<(), Failure> {
        if let (None, Some(built_in)) = (&self.link, &mut self.built_in) {
            self.link = Some(built_in.start(self.me, &self.council).await?);
        }
        let link = self.link.as_ref().expect("connected or started");
        while self.readings.len() < MAX_READINGS
            && let Some((id, needs, _)) = self.wants.pop_front()
        {
            if self.busy.insert(id) {
                self.readings.spawn(Arc::clone(link).answer(id, needs));
            }
        }
        if let Some(oldest) = overview.unsettled.first() {
            self.queue.fill(&self.council, *oldest).await?;
        }
        let slots = self.council.market.max_in_flight;
        let mut claimed = self.claimed.take();
        while self.settlements.len() < slots + MAX_PARKED {
            let free = || Arc::clone(&self.in_flight).try_acquire_owned().ok();
            let Some(permit) = claimed.take().or_else(free) else {
                if self.claim.is_empty() && self.queue.is_ready(1, slots) {
                    self.claim
                        .spawn(Arc::clone(&self.in_flight).acquire_owned());
                }
                break;
            };
            let free = self.in_flight.available_permits() + 1;
            let Some((rank, id)) = self.queue.pop(free, slots) else {
                break;
            };
            let (link, network) = (Arc::clone(link), self.network.clone());
            self.settlements
                .spawn(settle::settle(link, id, rank, permit, network));
        }
        Ok(())
    }

    async fn stand_by(&mut self) {
        self.readings.shutdown().await;
        self.settlements.shutdown().await;
        self.claim.shutdown().await;
        self.claimed = None;
        self.busy.clear();
        self.queue = Queue::default();
        if let Some(built_in) = &mut self.built_in {
            built_in.stop();
            self.link = None;
        }
    }

    async fn wait(&mut self) -> Result<(), Failure> {
        let timeout = tokio::time::sleep(POLL_INTERVAL);
        tokio::pin!(timeout);
        loop {
            tokio::select! {
                notice = self.notices.recv() => {
                    // Take a burst of notices in one turn.
                    let mut is_due = self.note(notice)?;
                    while !self.notices.is_empty() {
                        let notice = self.notices.recv().await;
                        is_due |= self.note(notice)?;
                    }
                    if is_due {
                        return Ok(());
                    }
                }
                Some(id) = self.readings.join_next() => {
                    self.busy.remove(&id?);
                    break;
                }
                Some(id) = self.settlements.join_next() => break self.queue.finish(&id??),
                Some(permit) = self.claim.join_next() => break self.claimed = Some(permit??),
                () = &mut timeout => return Ok(()),
            }
        }
        while let Some(id) = self.settlements.try_join_next() {
            self.queue.finish(&id??);
        }
        Ok(())
    }

    /// Returns whether the notice brings work that can start now.
    fn note(&mut self, notice: Result<Notice, RecvError>) -> Result<bool, Failure> {
        if let Ok(Notice::Wanted(..) | Notice::Asked(..) | Notice::Matched) = notice
            && let Some(link) = &self.link
            && (self.is_active || !link.is_healthy())
        {
            link.state().needed = Some(Instant::now());
        }
        match notice {
            Ok(Notice::Wanted(id, needs)) if self.wants.len() < MAX_WANTS => {
                self.wants.push_back((id, needs, Instant::now()));
                return Ok(true);
            }
            Ok(Notice::Answered(id)) => self.wants.retain(|(other, ..)| *other != id),
            Ok(Notice::Matched) => return Ok(self.in_flight.available_permits() > 0),
            // Settlements are also found by polling, and requests for readings are repeated.
            Ok(_) | Err(RecvError::Lagged(_)) => {}
            Err(RecvError::Closed) => return Err("the auction's group stopped on this node".into()),
        }
        Ok(false)
    }
}
