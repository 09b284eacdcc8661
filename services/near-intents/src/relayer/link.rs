//! [`Link`]: a relayer's connection to the chain.

use {
    crate::{
        Failure,
        council::Council,
        credentials::Credentials,
        failures::FailureLog,
        market::Market,
        meter,
        near::{Block, Contract, Endpoints, Fate, Rejection, Rpc, RpcError},
    },
    near_intents_core::{
        Hash, SignedTransaction,
        auction::{ChainCommand, Command, Needs, Reading},
    },
    std::{
        sync::{
            Arc, Mutex, MutexGuard, PoisonError,
            atomic::{AtomicU64, Ordering},
        },
        time::{Duration, Instant},
    },
};

/// How often the contract's parameters and the relayer's key are read.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// How many pending intents have their accounts read again per poll.
const STALE_PER_POLL: usize = 4;
/// How long a relayer counts as unhealthy after the chain has refused to let it send.
const REFUSED_PERIOD: Duration = Duration::from_secs(10);

/// How many calls to send a transaction may fail in a row before the relayer counts as unhealthy.
const MAX_UNSENT: u32 = 3;
/// How long a reading may take. By then its requester has given up.
const READ_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) struct Link {
    /// The id under which this relayer holds the lease.
    pub(super) me: Hash,
    pub(super) council: Council,
    pub(super) contract: Contract,
    pub(super) credentials: Credentials,
    /// The highest nonce that the access key is known to have used.
    pub(super) nonce: AtomicU64,
    /// Held from choosing a nonce until its transaction is recorded, so that transactions are sent
    /// in the order of their nonces. The chain refuses one that a higher nonce has overtaken.
    pub(super) signing: tokio::sync::Mutex<()>,
    pub(super) failures: FailureLog,
    health: Mutex<Health>,
}

#[derive(Default)]
struct Health {
    /// Why the latest poll failed.
    unreadable: Option<String>,
    /// When and why the chain last refused a transaction because of its sender.
    refused: Option<(Instant, String)>,
    /// How many calls to send a transaction have failed in a row.
    unsent: u32,
}

/// Fails on errors in the configuration, but not if the chain is only unreachable.
pub(super) async fn connect(
    market: &Market,
    endpoints: &Endpoints,
    credentials: Credentials,
) -> Result<(Contract, Credentials), Failure> {
    let contract = Contract::new(Rpc::new(endpoints)?, market.rules.contract.clone());
    contract.rpc.check_chain().await?;
    let (account, key) = (&credentials.account, credentials.wallet.public_key());
    let (nonce, probed) = tokio::join!(contract.key_nonce(account, key), contract.probe());
    if let Err(why @ (RpcError::UnknownAccount(_) | RpcError::Panic(_))) = probed {
        return Err(format!("the configuration's `contract` is not a verifier: {why}").into());
    }
    if let Err(RpcError::UnknownAccessKey | RpcError::UnknownAccount(_)) = nonce {
        let hint = "if the key belongs to another account, name that with --account";
        return Err(format!("{key} is not an access key of the account {account}; {hint}").into());
    }
    Ok((contract, credentials))
}

impl Link {
    pub(super) fn new(
        me: Hash,
        council: Council,
        contract: Contract,
        credentials: Credentials,
    ) -> Arc<Self> {
        Arc::new(Self {
            me,
            council,
            contract,
            credentials,
            nonce: AtomicU64::new(0),
            signing: tokio::sync::Mutex::default(),
            failures: FailureLog::new("calls to the chain"),
            health: Mutex::default(),
        })
    }

    fn health(&self) -> MutexGuard<'_, Health> {
        // Ignore poisoning, because nothing can panic while the lock is held.
        self.health.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn trouble(&self) -> Option<String> {
        let health = self.health();
        let refused = (health.refused.as_ref()).filter(|(at, _)| at.elapsed() < REFUSED_PERIOD);
        (health.unreadable.clone()).or_else(|| refused.map(|(_, why)| why.clone()))
    }

    pub(super) fn is_healthy(&self) -> bool {
        self.trouble().is_none()
    }

    pub(super) fn note_refusal(&self, why: &str) {
        let why = format!("{} cannot send: {why}", self.credentials.account);
        // Not through `failures`, whose rate limit could drop the line that operators must see.
        if self.is_healthy() {
            eprintln!("{why}");
        }
        self.health().refused = Some((Instant::now(), why));
    }

    /// Sends a transaction. A server may answer views and still never pass transactions on.
    pub(super) async fn send(
        &self,
        transaction: &SignedTransaction,
    ) -> Result<Result<Fate, Rejection>, RpcError> {
        let sent = self.contract.send(transaction).await;
        let unsent = {
            let mut health = self.health();
            health.unsent = match &sent {
                Ok(_) | Err(RpcError::InvalidTransaction(_)) => 0,
                Err(_) => health.unsent.saturating_add(1),
            };
            health.unsent
        };
        if let Some(why) = sent.as_ref().err().filter(|_| unsent >= MAX_UNSENT) {
            self.note_refusal(&why.to_string());
        }
        sent
    }

    /// Tells the group why this relayer cannot use the chain, if it cannot.
    pub(super) async fn report_trouble(&self) -> Result<(), Failure> {
        let Some(why) = self.trouble() else {
            return Ok(());
        };
        let command = Command::Chain(ChainCommand::Trouble(why));
        self.council.persist(command).await
    }

    pub(super) async fn read_nonce(&self) -> Result<(), RpcError> {
        let Credentials { account, wallet } = &self.credentials;
        let nonce = (self.contract.key_nonce(account, wallet.public_key())).await?;
        self.nonce.fetch_max(nonce, Ordering::Relaxed);
        Ok(())
    }

    /// Reads the chain at a final block that is no older than any that the group has seen.
    pub(super) async fn read(&self, needs: Needs) -> Result<Reading, Failure> {
        let chain = self.council.overview(0).await?.chain;
        let height = chain.map_or(0, |chain| chain.height);
        let block = self.contract.final_block(height).await?;
        self.read_at(needs, block).await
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

    /// Answers a request for a reading, and returns its id. The requester repeats it if this fails.
    pub(super) async fn answer(self: Arc<Self>, id: Hash, needs: Arc<Needs>) -> Hash {
        let answered = async {
            let reading =
                tokio::time::timeout(READ_TIMEOUT, self.read(Arc::unwrap_or_clone(needs)));
            let reading = reading.await.map_err(|_| "a reading timed out")??;
            self.commit(Some(id), reading).await
        };
        if let Err(why) = answered.await {
            self.failures.add(&why);
        }
        id
    }

    /// Polls the chain until the group stops.
    pub(super) async fn watch(self: Arc<Self>) -> Result<(), Failure> {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            self.poll().await?;
        }
    }

    /// Checks that the chain is usable, and tells the group what has changed. An idle market's log
    /// does not grow.
    pub(super) async fn poll(&self) -> Result<(), Failure> {
        let overview = self.council.overview(0).await?;
        let is_active = overview.last_relayer == Some(self.me);
        let stale = if is_active { STALE_PER_POLL } else { 0 };
        let needs = self.council.stale(stale).await?;
        let read_nonce = async { Ok(self.read_nonce().await?) };
        let read = tokio::try_join!(self.read(needs), read_nonce);
        let unreadable = read.as_ref().err().map(ToString::to_string);
        let before = std::mem::replace(&mut self.health().unreadable, unreadable.clone());
        match (before, unreadable) {
            (None, Some(why)) => eprintln!("cannot read the chain: {why}; retrying"),
            (Some(_), None) => eprintln!("the chain can be read again"),
            _ => {}
        }
        let is_healthy = self.is_healthy();
        meter::chain_usable(is_healthy);
        let status = self.council.overview(0).await?.chain.unwrap_or_default();
        // Only the active relayer's health concerns the market. Otherwise a healthy relayer and an
        // unhealthy one would contradict each other forever.
        let is_reported = status.trouble.is_some();
        match read {
            Ok((reading, ())) if is_healthy => {
                let is_known = status.height > 0
                    && !(is_active && is_reported)
                    && reading.accounts.is_empty()
                    && self.council.agrees(reading.parameters.clone()).await?;
                if !is_known {
                    self.commit(None, reading).await?;
                }
            }
            _ if is_active && !is_reported => self.report_trouble().await?,
            _ => {}
        }
        Ok(())
    }
}
