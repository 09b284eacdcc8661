//! [`Contract`]: the verifier's methods, limits and panic messages, on top of a [`Ledger`].

use {
    super::gas,
    near_intents_core::{
        AccountId, Deadline, Ledger, Nonce, PublicKey, Refusal, Salt, Signed, Verified,
        ledger::{InvariantViolated, Outcome, Report},
    },
    serde::Deserialize,
    serde_json::{Value, json},
    std::{
        borrow::Cow,
        collections::{BTreeMap, BTreeSet},
    },
};

const MAX_LOG_BYTES: usize = 16_384;
/// The size of a message's entry in the event `intents_executed`, without the account.
const MESSAGE_LOG_BYTES: usize = 134;
/// The typical size of an intent's events, including the token events that the ledger omits.
const INTENT_LOG_BYTES: usize = 900;
/// How many used nonces are stored before expired ones are removed.
const MAX_NONCES: usize = 1_000_000;

/// Why a call of the contract failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Trap {
    Panic(String),
    Gas,
    /// The logs would have had this many bytes.
    Logs(usize),
    NoMethod,
    NoAccount,
}

impl Trap {
    pub(super) fn panic(why: &str) -> Self {
        Self::Panic(why.to_owned())
    }

    fn arguments(why: &serde_json::Error) -> Self {
        // The reason can quote the arguments, and is stored with the transaction.
        let why = why.to_string();
        Self::Panic(format!("Failed to deserialize input from JSON. {why:.200}"))
    }
}

impl From<Refusal> for Trap {
    fn from(refusal: Refusal) -> Self {
        Self::Panic(match refusal {
            Refusal::Malformed(why) => format!("JSON: {why}"),
            Refusal::WrongContract => "wrong verifying_contract".into(),
            Refusal::DeadlineAfterNonce => "deadline is greater than nonce".into(),
            Refusal::UnknownKey(account, key) => {
                format!("public key '{key}' doesn't exist for account '{account}'")
            }
            Refusal::KeyExists(account, key) => {
                format!("public key '{key}' already exists for account '{account}'")
            }
            Refusal::Unmatched(unmatched_deltas) => {
                let violation = InvariantViolated::UnmatchedDeltas { unmatched_deltas };
                format!("invariant violated: {}", json!(violation))
            }
            // The others have the contract's wording, or no counterpart in the contract.
            other => other.to_string(),
        })
    }
}

/// Parses and verifies the arguments of `execute_intents` or `simulate_intents`.
pub(super) fn messages(arguments: &[u8], limit: u64) -> Result<Vec<Verified>, Trap> {
    #[derive(Deserialize)]
    struct Arguments {
        signed: Vec<Signed>,
    }
    let Arguments { signed } =
        serde_json::from_slice(arguments).map_err(|why| Trap::arguments(&why))?;
    // Checking this first limits the number of signatures to verify.
    if signed.len() as u64 > limit / gas::PER_MESSAGE {
        return Err(Trap::Gas);
    }
    let messages = signed.into_iter().map(crate::admission::verify);
    let messages = messages.collect::<Result<Vec<_>, Refusal>>()?;
    if gas::work(&messages) > limit {
        return Err(Trap::Gas);
    }
    Ok(messages)
}

/// A call of a read-only method.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum View {
    MtBalanceOf {
        account_id: AccountId,
        token_id: String,
    },
    MtBatchBalanceOf {
        account_id: AccountId,
        token_ids: Vec<String>,
    },
    HasPublicKey {
        account_id: AccountId,
        public_key: PublicKey,
    },
    IsNonceUsed {
        account_id: AccountId,
        nonce: Nonce,
    },
    IsAccountLocked {
        account_id: AccountId,
    },
    IsValidSalt {
        salt: Salt,
    },
    #[serde(skip)]
    CurrentSalt,
    #[serde(skip)]
    Fee,
    #[serde(skip)]
    FeeCollector,
    #[serde(skip)]
    SimulateIntents(Vec<Verified>),
}

impl View {
    pub(super) fn parse(method: &str, arguments: &[u8]) -> Result<Self, Trap> {
        match method {
            // Methods without parameters ignore their arguments, which may be empty.
            "current_salt" => Ok(Self::CurrentSalt),
            "fee" => Ok(Self::Fee),
            "fee_collector" => Ok(Self::FeeCollector),
            "simulate_intents" => messages(arguments, gas::MAX_IN_VIEW).map(Self::SimulateIntents),
            "mt_balance_of"
            | "mt_batch_balance_of"
            | "has_public_key"
            | "is_nonce_used"
            | "is_account_locked"
            | "is_valid_salt" => serde_json::from_slice(arguments)
                .and_then(|arguments: Value| serde_json::from_value(json!({ method: arguments })))
                .map_err(|why| Trap::arguments(&why)),
            _ => Err(Trap::NoMethod),
        }
    }
}

/// The used nonces of all blocks. They are the bulk of the contract's state, so they are stored
/// once, with the height at which they were used, rather than copied into every block.
pub(super) struct Nonces {
    genesis: Ledger,
    heights: BTreeMap<(Deadline, Nonce, AccountId), u64>,
}

impl Nonces {
    pub(super) fn new(genesis: Ledger) -> Self {
        let heights = BTreeMap::new();
        Self { genesis, heights }
    }

    fn key(account: &AccountId, nonce: Nonce) -> (Deadline, Nonce, AccountId) {
        let expiry = match nonce.contents() {
            Ok(Some(versioned)) => versioned.deadline,
            _ => Deadline::from_seconds(i64::MAX),
        };
        (expiry, nonce, account.clone())
    }

    fn is_used(&self, account: &AccountId, nonce: Nonce, height: u64) -> bool {
        let used_at = self.heights.get(&Self::key(account, nonce));
        used_at.is_some_and(|at| *at <= height) || self.genesis.is_used(account, &nonce)
    }

    fn make_room(&mut self, now_ms: u64) -> Result<(), Trap> {
        while self.heights.len() >= MAX_NONCES {
            let expired = self.heights.first_entry();
            let expired = expired.filter(|first| first.key().0 < Deadline::from_millis(now_ms));
            expired
                .ok_or_else(|| Trap::panic("storage is full"))?
                .remove();
        }
        Ok(())
    }
}

/// The block in which a call runs.
#[derive(Clone, Copy, Debug)]
pub(super) struct At {
    pub(super) height: u64,
    pub(super) time_ms: u64,
}

/// The contract's state in one block, apart from its [`Nonces`].
#[derive(Clone)]
pub(super) struct Contract {
    pub(super) ledger: Ledger,
    pub(super) locked: BTreeSet<AccountId>,
    pub(super) paused: bool,
}

impl Contract {
    pub(super) fn new(ledger: Ledger) -> Self {
        let mut contract = Self {
            ledger,
            locked: BTreeSet::new(),
            paused: false,
        };
        contract.compact();
        contract
    }

    /// Removes the ledger's own copies of versioned nonces, which keeps it cheap to clone.
    pub(super) fn compact(&mut self) {
        self.ledger.forget_expired(u64::MAX);
    }

    pub(super) fn view(&self, view: &View, nonces: &Nonces, at: At) -> Result<Value, Trap> {
        let ledger = &self.ledger;
        // Nobody owns a token whose id is malformed.
        let balance = |account, token: &str| {
            let balance = token.parse().map_or(0, |id| ledger.balance(account, &id));
            Value::from(balance.to_string())
        };
        Ok(match view {
            View::MtBalanceOf {
                account_id,
                token_id,
            } => balance(account_id, token_id),
            View::MtBatchBalanceOf {
                account_id,
                token_ids,
            } => token_ids.iter().map(|id| balance(account_id, id)).collect(),
            View::HasPublicKey {
                account_id,
                public_key,
            } => ledger.has_key(account_id, public_key).into(),
            View::IsNonceUsed { account_id, nonce } => {
                nonces.is_used(account_id, *nonce, at.height).into()
            }
            View::IsAccountLocked { account_id } => self.locked.contains(account_id).into(),
            View::IsValidSalt { salt } => ledger.is_valid_salt(*salt).into(),
            View::CurrentSalt => json!(ledger.salt()),
            View::Fee => ledger.fee().pips().into(),
            View::FeeCollector => json!(ledger.collector()),
            View::SimulateIntents(messages) => {
                let mut report = json!(self.simulate(messages, nonces, at)?.report(ledger));
                if let Some(fields) = report.as_object_mut() {
                    fields.retain(|_, value| !value.is_null());
                }
                report
            }
        })
    }

    /// Executes all messages, or changes nothing.
    pub(super) fn execute(
        &mut self,
        messages: &[Verified],
        nonces: &mut Nonces,
        at: At,
    ) -> Result<Report, Trap> {
        self.simulate(messages, nonces, at)?;
        // A simulation returns its events instead of logging them, so it has no such limit.
        let payloads = || messages.iter().map(Verified::payload);
        let log_bytes = payloads().map(|payload| {
            let entry = MESSAGE_LOG_BYTES + payload.signer_id.as_str().len();
            entry + INTENT_LOG_BYTES * payload.intents.len()
        });
        let log_bytes = log_bytes.sum();
        if log_bytes > MAX_LOG_BYTES {
            return Err(Trap::Logs(log_bytes));
        }
        nonces.make_room(at.time_ms)?;
        let report = self.ledger.execute(messages, at.time_ms)?;
        let used = payloads().map(|payload| Nonces::key(&payload.signer_id, payload.nonce));
        nonces.heights.extend(used.map(|key| (key, at.height)));
        Ok(report)
    }

    fn simulate(&self, messages: &[Verified], nonces: &Nonces, at: At) -> Result<Outcome, Trap> {
        if self.paused {
            return Err(Trap::panic("Pausable: Method is paused"));
        }
        let mut ledger = Cow::Borrowed(&self.ledger);
        for payload in messages.iter().map(Verified::payload) {
            let signer = &payload.signer_id;
            if self.locked.contains(signer) {
                return Err(Trap::Panic(format!("account '{signer}' is locked")));
            }
            // Let the ledger refuse the nonce, so that the checks keep the contract's order.
            if nonces.is_used(signer, payload.nonce, at.height) {
                ledger.to_mut().use_nonce(signer, payload.nonce);
            }
        }
        Ok(ledger.simulate(messages, at.time_ms)?)
    }
}

impl Trap {
    /// Describes the failure of a view, which nodes do in Rust's debug format.
    pub(super) fn in_view(&self) -> String {
        let error = match self {
            Self::Panic(why) => format!("HostError(GuestPanic {{ panic_msg: {why:?} }})"),
            Self::Gas | Self::Logs(_) => "HostError(GasLimitExceeded)".into(),
            Self::NoMethod | Self::NoAccount => "MethodResolveError(MethodNotFound)".into(),
        };
        format!("wasm execution failed with error: {error}")
    }

    /// Describes the failure of a receipt for `receiver`.
    pub(super) fn in_receipt(&self, receiver: &AccountId) -> Value {
        let execution = |why: &str| json!({ "FunctionCallError": { "ExecutionError": why } });
        let kind = match self {
            Self::Panic(why) => execution(&format!("Smart contract panicked: {why}")),
            Self::Gas => execution("Exceeded the prepaid gas."),
            Self::Logs(len) => execution(&format!(
                "The length of a log message {len} exceeds the limit {MAX_LOG_BYTES}"
            )),
            Self::NoMethod => {
                json!({ "FunctionCallError": { "MethodResolveError": "MethodNotFound" } })
            }
            Self::NoAccount => json!({ "AccountDoesNotExist": { "account_id": receiver } }),
        };
        json!({ "ActionError": { "index": 0, "kind": kind } })
    }
}
