//! Interprets what servers say: their errors, and the status of a transaction. This does no I/O.

use {
    near_intents_core::{Deadline, Hash},
    serde_json::Value,
    std::time::Duration,
};

/// The most characters of a server's text that an error repeats.
const MAX_QUOTED: usize = 300;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RpcError {
    /// No usable answer came. A transaction may or may not have been sent.
    #[error("{0}")]
    Unavailable(String),
    #[error("{0} limits the rate of requests")]
    RateLimited(String),
    #[error("{server} serves the chain `{found}`, but `chain_id` is `{expected}`")]
    WrongChain {
        server: String,
        found: String,
        expected: String,
    },
    /// A view call panicked or exceeded a limit, with this message.
    #[error("{0}")]
    Panic(String),
    #[error("the chain has no account `{0}`")]
    UnknownAccount(String),
    #[error("the chain does not know this account or access key")]
    UnknownAccessKey,
    #[error("the server does not know the transaction")]
    UnknownTransaction,
    /// The server refused a transaction with this `InvalidTxError`.
    #[error("the transaction is invalid: {}", quoted(&.0.to_string()))]
    InvalidTransaction(Value),
}

impl RpcError {
    /// Reads a JSON-RPC error. Returns `None` if it concerns the server and not the request.
    pub(super) fn read(error: &Value) -> Option<Self> {
        let (cause, data) = (&error["cause"], &error["data"]);
        let invalid = &data["TxExecutionError"]["InvalidTxError"];
        Some(match cause["name"].as_str() {
            _ if !invalid.is_null() => Self::InvalidTransaction(invalid.clone()),
            Some("INVALID_TRANSACTION") => Self::InvalidTransaction(data.clone()),
            Some("CONTRACT_EXECUTION_ERROR") => {
                let text = cause["info"]["vm_error"].as_str().or(data.as_str());
                execution_error(text.map_or(&cause.to_string(), |text| text))
            }
            Some("UNKNOWN_ACCOUNT") => {
                let account = cause["info"]["requested_account_id"].as_str();
                Self::UnknownAccount(quoted(account.unwrap_or_default()))
            }
            Some("UNKNOWN_ACCESS_KEY") => Self::UnknownAccessKey,
            Some("UNKNOWN_TRANSACTION") => Self::UnknownTransaction,
            Some(_) => return None,
            None => return Self::from_text(data.as_str()?),
        })
    }

    /// Like [`Self::read`], for an error that has only a text.
    pub(super) fn from_text(text: &str) -> Option<Self> {
        // This comes first, because a panic can quote a client's message.
        if text.contains("wasm execution failed") {
            return Some(execution_error(text));
        }
        if let Some((what, _)) = text.split_once(" does not exist while viewing") {
            let account = what.strip_prefix("account ").map(quoted);
            return Some(account.map_or(Self::UnknownAccessKey, Self::UnknownAccount));
        }
        let is_unknown = text.starts_with("Transaction ") && text.ends_with(" doesn't exist");
        is_unknown.then_some(Self::UnknownTransaction)
    }
}

/// What a server knows about a transaction. Later variants say more.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Sighting {
    /// The server cannot tell, for example because it does not track the sender's shard.
    Unclear,
    /// No chunk that the server has stored contains it.
    Unknown,
    /// A chunk contains it. It never gets further if that chunk's block has lost a fork.
    Included,
    /// It was invalid when its chunk was applied. Nothing ran, and the key's nonce is not used.
    Invalid(Rejection),
    /// Its call is queued, or has failed in a block that may not be final.
    Started,
    /// Its call has succeeded in this block, which may not be final.
    Succeeded(Hash),
    /// Its call has run in this final block, and has failed if there is a reason.
    Final(Hash, Option<CallError>),
}

impl Sighting {
    /// Reads the result of `tx` or `send_tx`.
    pub(super) fn read(outcome: &Value) -> Self {
        let (level, status) = (
            outcome["final_execution_status"].as_str(),
            &outcome["status"],
        );
        if let Some(invalid) = status["Failure"].get("InvalidTxError") {
            return Self::Invalid(Rejection::read(invalid));
        }
        // The first receipt is the call. Later ones deliver withdrawals and refund gas.
        let call = outcome["receipts_outcome"].get(0);
        let block = call.unwrap_or(&outcome["transaction_outcome"])["block_hash"].as_str();
        let has_succeeded = status.get("SuccessValue").is_some();
        let failure = status.get("Failure").map(CallError::read);
        match (level, block.and_then(|hash| hash.parse().ok())) {
            (Some("FINAL"), Some(block)) if has_succeeded || failure.is_some() => {
                Self::Final(block, failure)
            }
            (_, Some(block)) if has_succeeded => Self::Succeeded(block),
            _ if status == "Started" || failure.is_some() => Self::Started,
            (None | Some("NONE"), _) => Self::Unclear,
            _ => Self::Included,
        }
    }
}

/// Why a transaction is invalid.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Rejection {
    /// The key has reached this nonce, possibly because the transaction has executed.
    Nonce(u64),
    /// The shard is congested, or the server does not have the block that the transaction names.
    Chain(String),
    /// The sender's account, key or settings are at fault, so another transaction would fail too.
    Sender(String),
}

impl Rejection {
    /// Reads an `InvalidTxError`.
    pub(super) fn read(invalid: &Value) -> Self {
        let is = |kind: &str| invalid == kind || invalid.get(kind).is_some();
        let why = RpcError::InvalidTransaction(invalid.clone()).to_string();
        if is("InvalidNonce") {
            Self::Nonce(invalid["InvalidNonce"]["ak_nonce"].as_u64().unwrap_or(0))
        } else if is("Expired") || is("InvalidChain") || is("ShardCongested") || is("ShardStuck") {
            Self::Chain(why)
        } else {
            Self::Sender(why)
        }
    }
}

/// Why a call of the contract failed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub(crate) enum CallError {
    #[error("Exceeded the prepaid gas.")]
    OutOfGas,
    /// It exceeded a limit that more gas does not raise.
    #[error("{0}")]
    Limit(String),
    #[error("{0}")]
    Other(String),
}

impl CallError {
    fn read(failure: &Value) -> Self {
        const LIMITS: [&str; 3] = [
            "Exceeded the maximum amount of gas",
            "The length of a log message",
            "The number of logs",
        ];
        match failure["ActionError"]["kind"]["FunctionCallError"]["ExecutionError"].as_str() {
            Some(text) if text.starts_with("Exceeded the prepaid gas") => Self::OutOfGas,
            Some(text) if LIMITS.iter().any(|it| text.starts_with(it)) => Self::Limit(quoted(text)),
            Some(text) => Self::Other(panic_message(text).unwrap_or_else(|| quoted(text))),
            None => Self::Other(quoted(&failure.to_string())),
        }
    }
}

/// Reads the header `Retry-After`, which has seconds or a date (RFC 9110, section 10.2.3).
pub(super) fn retry_after(value: &str, now_ms: u64) -> Option<Duration> {
    let words: Vec<_> = value.split_whitespace().collect();
    let [_, day, month, year, time, "GMT"] = words[..] else {
        return Duration::try_from_secs_f64(value.trim().parse().ok()?).ok();
    };
    let month = "JanFebMarAprMayJunJulAugSepOctNovDec".find(month)? / 3 + 1;
    let date: Deadline = format!("{year}-{month:02}-{day}T{time}Z").parse().ok()?;
    Some(Duration::from_millis(
        date.to_millis().saturating_sub(now_ms),
    ))
}

fn execution_error(text: &str) -> RpcError {
    RpcError::Panic(panic_message(text).unwrap_or_else(|| quoted(text)))
}

/// Extracts a contract's panic message from the texts in which nodes wrap it.
fn panic_message(text: &str) -> Option<String> {
    if let Some((_, message)) = text.split_once("Smart contract panicked: ") {
        return Some(quoted(message));
    }
    let (message, _) = text.split_once("panic_msg: \"")?.1.rsplit_once('"')?;
    Some(quoted(&message.replace("\\\"", "\"").replace("\\'", "'")))
}

/// Shortens text from a server, and keeps it from controlling a terminal.
pub(super) fn quoted(text: &str) -> String {
    let printable = |one: char| if one.is_control() { ' ' } else { one };
    text.chars().take(MAX_QUOTED).map(printable).collect()
}
