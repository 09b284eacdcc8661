//! [`Keys`]: a relayer's access keys.
//!
//! Transactions that are sent together can arrive in any order, and the chain drops one that a
//! higher nonce has overtaken. So settlements take turns, and a key sends one transaction at a time.

use {
    super::queue::Rank,
    crate::{
        Failure,
        credentials::Credentials,
        near::{Contract, EXECUTE, RpcError, check_funds},
    },
    mosaik::futures::future::join_all,
    near_intents_core::{AccountId, FunctionCall, Hash, SignedTransaction, Transaction},
    parking_lot::Mutex,
    std::{
        collections::BTreeSet,
        time::{Duration, Instant},
    },
    tokio::sync::Notify,
};

/// How long a key or a relayer counts as unusable after it could not send.
pub(super) const REFUSED_PERIOD: Duration = Duration::from_secs(10);
/// A key is unusable if it cannot attach the gas for a swap.
const SWAP_TGAS: u64 = 15;

pub(super) struct Keys {
    all: Vec<Key>,
    waiting: Mutex<BTreeSet<Rank>>,
    changed: Notify,
}

pub(super) struct Key {
    pub(super) credentials: Credentials,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    is_taken: bool,
    /// The highest nonce that the key is known to have used.
    nonce: Option<u64>,
    /// Why the latest check found the key unusable.
    defect: Option<String>,
    refused: Option<(Instant, String)>,
}

/// The exclusive use of a key.
pub(super) struct Turn<'k> {
    keys: &'k Keys,
    pub(super) key: &'k Key,
}

/// A place among those who wait for a turn.
struct Place<'k>(&'k Keys, Rank);

impl Keys {
    pub(super) fn new(mut all: Vec<Credentials>) -> Self {
        // NEAR's command-line tool stores a key in two files.
        let mut seen = BTreeSet::new();
        all.retain(|one| seen.insert(one.access_key()));
        let key = |credentials| Key {
            credentials,
            state: Mutex::default(),
        };
        Self {
            all: all.into_iter().map(key).collect(),
            waiting: Mutex::default(),
            changed: Notify::new(),
        }
    }

    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = &Key> {
        self.all.iter()
    }

    /// Returns the id for the lease, and the first key's account. The id derives from that key, so
    /// that a restarted relayer resumes its lease instead of waiting for it to expire.
    pub(super) fn identity(&self) -> (Hash, AccountId) {
        let first = self.all.first().expect("a relayer has a key");
        let (account, key) = first.credentials.access_key();
        let id = blake3::hash(format!("{account} {key}").as_bytes());
        (Hash(*id.as_bytes()), account)
    }

    /// Returns why no key is usable, if none is.
    pub(super) fn trouble(&self) -> Option<String> {
        let all: Option<Vec<_>> = self.iter().map(Key::trouble).collect();
        all?.pop()
    }

    /// Fails if no key is usable, and warns about each one that cannot attach `most_tgas`.
    pub(super) async fn check_all(
        &self,
        contract: &Contract,
        most_tgas: u64,
    ) -> Result<(), Failure> {
        let checks = self.iter().map(|key| async move {
            let account = &key.credentials.account;
            match key.check(contract, most_tgas).await {
                Ok(None) => {}
                Ok(Some(why)) => {
                    eprintln!("{account} cannot pay for the largest settlements: {why}");
                }
                Err(why) => eprintln!("cannot check whether {account} can pay for gas: {why}"),
            }
        });
        join_all(checks).await;
        match self.trouble() {
            Some(_) => Err("the relayer has no usable key".into()),
            None => Ok(()),
        }
    }

    /// Waits for a key. The lowest rank is served first.
    pub(super) async fn take(&self, rank: Rank) -> Turn<'_> {
        self.waiting.lock().insert(rank);
        let _place = Place(self, rank);
        loop {
            let changed = self.changed.notified();
            if let Some(key) = self.try_take(rank) {
                return Turn { keys: self, key };
            }
            changed.await;
        }
    }

    fn try_take(&self, rank: Rank) -> Option<&Key> {
        let waiting = self.waiting.lock();
        if waiting.first() != Some(&rank) {
            return None;
        }
        // A key that cannot pay for one transaction may still pay for a smaller one.
        let takes_any = self.trouble().is_some();
        let mut free = self.iter().filter(|key| !key.state.lock().is_taken);
        let key = free.find(|key| takes_any || key.trouble().is_none())?;
        key.state.lock().is_taken = true;
        Some(key)
    }
}

impl Key {
    pub(super) fn trouble(&self) -> Option<String> {
        let state = self.state.lock();
        let refused = (state.refused.as_ref()).filter(|(at, _)| at.elapsed() < REFUSED_PERIOD);
        let why = state.defect.as_ref().or(refused.map(|(_, why)| why))?;
        Some(format!("{} cannot send: {why}", self.credentials.account))
    }

    /// Changes the state, and logs if that makes the key unusable.
    fn update(&self, change: impl FnOnce(&mut State)) {
        let was_usable = self.trouble().is_none();
        change(&mut self.state.lock());
        if let Some(why) = self.trouble().filter(|_| was_usable) {
            eprintln!("{why}");
        }
    }

    pub(super) fn note_refusal(&self, why: &str) {
        self.update(|state| state.refused = Some((Instant::now(), why.to_owned())));
    }

    pub(super) fn note_nonce(&self, nonce: u64) {
        self.update(|state| state.nonce = state.nonce.max(Some(nonce)));
    }

    /// Finds out whether the key is usable. If it is but cannot attach `most_tgas`, returns why.
    pub(super) async fn check(
        &self,
        contract: &Contract,
        most_tgas: u64,
    ) -> Result<Option<String>, RpcError> {
        let verdict = self.funds(contract).await?.and_then(|(funds, what)| {
            check_funds(&what, funds, SWAP_TGAS.min(most_tgas))?;
            Ok(check_funds(&what, funds, most_tgas).err())
        });
        self.update(|state| state.defect = verdict.clone().err());
        Ok(verdict.unwrap_or(None))
    }

    /// Returns what the key can spend and the name of that limit, or why the key is of no use.
    async fn funds(&self, contract: &Contract) -> Result<Result<(u128, String), String>, RpcError> {
        let ((account, key), verifier) = (self.credentials.access_key(), &contract.account);
        let Some(access) = contract.access_key(&account, key, None).await? else {
            let hint = "if the key belongs to another account, name that with --account";
            return Ok(Err(format!(
                "{key} is not an access key of the account {account}; {hint}"
            )));
        };
        self.note_nonce(access.nonce);
        if !access.may_execute(verifier) {
            return Ok(Err(format!(
                "{key} has no permission to call `{EXECUTE}` on {verifier}"
            )));
        }
        let balance = contract.gas_money(&account).await?;
        Ok(Ok(match access.allowance() {
            Some(left) if left < balance => (left, format!("the allowance of {key}")),
            _ => (balance, "its free balance".into()),
        }))
    }
}

impl Turn<'_> {
    /// Signs a call of the contract with the key's next nonce, which it also returns.
    pub(super) async fn sign(
        &self,
        contract: &Contract,
        block: Hash,
        call: FunctionCall,
    ) -> Result<(SignedTransaction, u64), RpcError> {
        let (signer, key) = self.key.credentials.access_key();
        let mut last = self.key.state.lock().nonce;
        if last.is_none() {
            last = (contract.access_key(&signer, key, None).await?).map(|key| key.nonce);
        }
        // If the key does not exist, the chain's refusal says so.
        let nonce = last.unwrap_or(0).saturating_add(1);
        self.key.note_nonce(nonce);
        let receiver = contract.account.clone();
        let transaction = Transaction {
            signer,
            nonce,
            receiver,
            block,
            call,
        };
        Ok((transaction.sign(&self.key.credentials.wallet), nonce))
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.key.state.lock().is_taken = false;
        self.keys.changed.notify_waiters();
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.0.waiting.lock().remove(&self.1);
        self.0.changed.notify_waiters();
    }
}
