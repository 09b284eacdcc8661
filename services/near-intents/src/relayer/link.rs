//! [`Link`]: a relayer's connection to the chain.

use {
    super::{
        budget::Budget,
        keys::{Keys, REFUSED_PERIOD},
    },
    crate::{
        Failure,
        council::Council,
        failures::FailureLog,
        health::IDLE_RELAYER,
        market::Market,
        near::{Block, Contract, Rpc, RpcError},
    },
    mosaik::{Network, inspect::Subject},
    near_intents_core::{
        Hash,
        auction::{ChainCommand, Command, Needs, Reading},
    },
    parking_lot::{Mutex, MutexGuard},
    std::{
        fmt::Display,
        sync::Arc,
        time::{Duration, Instant},
    },
};

/// How many calls to send a new transaction may fail in a row before the relayer is unhealthy.
const MAX_UNSENT: u32 = 2;
/// How long a reading may take. By then its requester has given up.
const READ_TIMEOUT: Duration = Duration::from_secs(20);
/// A requested reading includes the contract's parameters unless another has within this time.
const MAX_PARAMETERS_AGE: Duration = Duration::from_secs(2);

pub(super) struct Link {
    /// The id under which this relayer holds the lease.
    pub(super) me: Hash,
    pub(super) council: Council,
    pub(super) contract: Arc<Contract>,
    pub(super) keys: Arc<Keys>,
    pub(super) budget: Arc<Budget>,
    failures: Arc<FailureLog>,
    unsent: Arc<Mutex<Option<Unsent>>>,
    state: Mutex<State>,
}

#[derive(Default)]
pub(super) struct State {
    /// Why the latest poll failed.
    pub(super) unreadable: Option<String>,
    /// When a client last needed this relayer.
    pub(super) needed: Option<Instant>,
    /// When a call last failed, other than in a poll.
    pub(super) failed: Option<Instant>,
    /// When the latest successful reading of the contract's parameters began.
    pub(super) parameters_read: Option<Instant>,
    /// When they were last added to a requested reading, which may still be in progress.
    parameters_added: Option<Instant>,
}

/// How many calls to send a new transaction have failed in a row, and when and why the last did.
type Unsent = (u32, Instant, String);

/// What a relayer reads and sends with.
pub(crate) struct Connection {
    pub(super) contract: Contract,
    pub(super) keys: Keys,
    pub(super) budget: Budget,
}

/// Fails on errors in the configuration, but not if the chain is only unreachable.
pub(super) async fn connect(market: &Market, keys: &Keys) -> Result<Contract, Failure> {
    let contract = Contract::new(Rpc::new(&market.rpc)?, market.rules.contract.clone());
    contract.rpc.check_chain().await?;
    let (checked, probed) =
        tokio::join!(keys.check_all(&contract, market.gas_tgas), contract.probe());
    if let Err(why @ (RpcError::UnknownAccount(_) | RpcError::Panic(_))) = probed {
        return Err(format!("the configuration's `contract` is not a verifier: {why}").into());
    }
    checked.map(|()| contract)
}

/// Includes the first trouble of these links in the node's reports, until the result is dropped.
pub(super) fn inspect(
    network: &Network,
    links: Vec<Arc<Link>>,
    subject: Subject,
) -> impl Sized + use<> {
    network.extend_reports(move |report| {
        let trouble = links.iter().find_map(|link| link.trouble());
        let problem = trouble.map(|why| IDLE_RELAYER.problem(subject.clone(), why));
        report.problems.extend(problem);
    })
}

impl Link {
    pub(super) fn new(me: Hash, council: Council, connection: Connection) -> Arc<Self> {
        Arc::new(Self {
            me,
            council,
            contract: Arc::new(connection.contract),
            keys: Arc::new(connection.keys),
            budget: Arc::new(connection.budget),
            failures: Arc::new(FailureLog::new("calls to the chain")),
            unsent: Arc::default(),
            state: Mutex::default(),
        })
    }

    /// Returns a link for another shard, which sends with the same keys and from the same budget.
    pub(super) fn for_shard(&self, council: Council) -> Arc<Self> {
        Arc::new(Self {
            me: self.me,
            council,
            contract: Arc::clone(&self.contract),
            keys: Arc::clone(&self.keys),
            budget: Arc::clone(&self.budget),
            failures: Arc::clone(&self.failures),
            unsent: Arc::clone(&self.unsent),
            state: Mutex::default(),
        })
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    pub(super) fn trouble(&self) -> Option<String> {
        let state = self.state();
        match (&state.unreadable, &*self.unsent.lock()) {
            (Some(why), _) => Some(why.clone()),
            (_, Some((MAX_UNSENT.., at, why))) if at.elapsed() < REFUSED_PERIOD => {
                Some(why.clone())
            }
            _ => self.keys.trouble(),
        }
    }

    pub(super) fn is_healthy(&self) -> bool {
        self.trouble().is_none()
    }

    pub(super) fn note_failure(&self, why: &dyn Display) {
        self.state().failed = Some(Instant::now());
        self.failures.add(why);
    }

    /// Takes the outcome of a poll, and logs when the chain becomes unreadable or readable again.
    pub(super) fn note_poll(&self, unreadable: Option<String>) {
        let before = std::mem::replace(&mut self.state().unreadable, unreadable.clone());
        match (before, unreadable) {
            (None, Some(why)) => eprintln!("cannot read the chain: {why}; retrying"),
            (Some(_), None) => eprintln!("the chain can be read again"),
            _ => {}
        }
    }

    pub(super) fn note_sent(&self) {
        *self.unsent.lock() = None;
    }

    /// A server may answer views and still never pass transactions on.
    pub(super) fn note_unsent(&self, why: &str) {
        self.note_failure(&why);
        let mut unsent = self.unsent.lock();
        let count = (unsent.as_ref()).map_or(1, |(count, ..)| count.saturating_add(1));
        let why = format!("the relayer cannot send: {why}");
        // Not only through `failures`, whose rate limit could drop the line that operators must see.
        if count == MAX_UNSENT {
            eprintln!("{why}");
        }
        *unsent = Some((count, Instant::now(), why));
    }

    /// Tells the group why this relayer cannot use the chain, if it cannot.
    pub(super) async fn report_trouble(&self) -> Result<(), Failure> {
        let Some(why) = self.trouble() else {
            return Ok(());
        };
        let command = Command::Chain(ChainCommand::Trouble(why));
        self.council.persist(command).await
    }

    /// Reads the chain at a final block that is no older than any that the group has seen.
    pub(super) async fn read(&self, needs: Needs) -> Result<Reading, Failure> {
        let chain = self.council.overview(0).await?.chain;
        let height = chain.map_or(0, |chain| chain.height);
        let begun = Instant::now();
        let block = self.contract.final_block(height).await?;
        let reading = self.read_at(needs, block).await?;
        if reading.parameters.is_some() {
            self.state().parameters_read = Some(begun);
        }
        Ok(reading)
    }

    pub(super) async fn read_at(&self, mut needs: Needs, at: Block) -> Result<Reading, Failure> {
        if needs.accounts.values().any(|one| !one.tokens.is_empty()) {
            needs = self.council.with_witnesses(needs).await?;
        }
        Ok(self.contract.read(&needs, at).await?)
    }

    pub(super) async fn commit(
        &self,
        answers: Option<Hash>,
        reading: Reading,
    ) -> Result<(), Failure> {
        let command = ChainCommand::Read { answers, reading };
        self.council.persist(Command::Chain(command)).await
    }

    /// Returns whether the caller is the one to read the contract's parameters again.
    fn claim_parameters(&self) -> bool {
        let mut state = self.state();
        let latest = state.parameters_read.max(state.parameters_added);
        let is_due = latest.is_none_or(|at| at.elapsed() > MAX_PARAMETERS_AGE);
        if is_due {
            state.parameters_added = Some(Instant::now());
        }
        is_due
    }

    /// Answers a request for a reading, and returns its id. The requester repeats it if this fails.
    pub(super) async fn answer(self: Arc<Self>, id: Hash, needs: Arc<Needs>) -> Hash {
        let answered = async {
            let mut needs = Arc::unwrap_or_clone(needs);
            if self.claim_parameters() || !needs.salts.is_empty() {
                needs.salts.extend(self.council.stale(0).await?.salts);
            }
            let reading = tokio::time::timeout(READ_TIMEOUT, self.read(needs));
            let reading = reading.await.map_err(|_| "a reading timed out")??;
            self.commit(Some(id), reading).await
        };
        if let Err(why) = answered.await {
            self.note_failure(&why);
        }
        id
    }
}
