//! [`Call`]: the JSON-RPC methods for wallets, and their responses.

use {
    super::{
        quotes::{Ask, Params},
        rpc::{Method, Problem},
    },
    crate::{
        Hash, Refusal, Signed,
        auction::{MAX_BATCH, MAX_CANCELLATIONS, Progress, Status},
    },
    serde::Deserialize,
    serde_json::{Value, json},
};

/// A method for wallets, with its parameters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Call {
    /// Requests quotes: `quote`.
    Quote(Ask),
    /// Publishes signed intents: `publish_intent` and `publish_intents`.
    Publish(Publish),
    /// Queries the status of an intent: `get_status`.
    Status(Hash),
}

/// A request to publish signed intents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Publish {
    /// The signed messages, or the reason why one could not be parsed.
    pub signed: Result<Vec<Signed>, Refusal>,
    /// The quotes that the user chose.
    pub quotes: Vec<Hash>,
    /// Whether the client called `publish_intents` and therefore expects a list of hashes.
    pub many: bool,
}

#[derive(Deserialize)]
struct One {
    signed_data: Value,
    quote_hashes: Option<Vec<Hash>>,
}

#[derive(Deserialize)]
struct Many {
    signed_datas: Vec<Value>,
    quote_hashes: Option<Vec<Hash>>,
}

#[derive(Deserialize)]
struct Which {
    intent_hash: Hash,
}

impl TryFrom<Method> for Call {
    type Error = Problem;

    fn try_from(method: Method) -> Result<Self, Problem> {
        match method.name.as_str() {
            "quote" => method.object::<Params>()?.try_into().map(Self::Quote),
            "publish_intent" => {
                let One {
                    signed_data,
                    quote_hashes,
                } = method.object()?;
                Ok(Self::Publish(Publish::new(
                    &[signed_data],
                    quote_hashes,
                    false,
                )))
            }
            "publish_intents" => {
                let Many {
                    signed_datas,
                    quote_hashes,
                } = method.object()?;
                let expected = || {
                    Problem::params(format!(
                        "1 to {MAX_BATCH} intents are expected, or up to {MAX_CANCELLATIONS} cancellations"
                    ))
                };
                if !(1..=MAX_CANCELLATIONS).contains(&signed_datas.len()) {
                    return Err(expected());
                }
                let publish = Publish::new(&signed_datas, quote_hashes, true);
                let cancels = |one: &Signed| one.payload().is_ok_and(|one| one.intents.is_empty());
                let all_cancel =
                    || (publish.signed.as_ref()).is_ok_and(|all| all.iter().all(cancels));
                if signed_datas.len() > MAX_BATCH && !all_cancel() {
                    return Err(expected());
                }
                Ok(Self::Publish(publish))
            }
            "get_status" => method
                .object()
                .map(|Which { intent_hash }| Self::Status(intent_hash)),
            _ => Err(method.unknown()),
        }
    }
}

impl Publish {
    fn new(signed: &[Value], quotes: Option<Vec<Hash>>, many: bool) -> Self {
        let signed = signed.iter().map(signed_data).collect();
        Self {
            signed,
            quotes: quotes.unwrap_or_default(),
            many,
        }
    }
}

pub(super) fn signed_data(data: &Value) -> Result<Signed, Refusal> {
    Signed::from_json(&data.to_string())
}

/// Builds the result of `publish_intent` or, if `many` is set, of `publish_intents`.
///
/// `refused` is `None` if every intent was accepted, by this call or an earlier one.
pub fn published(intents: &[Hash], refused: Option<&Refusal>, many: bool) -> Value {
    let mut answer = match refused {
        None => json!({ "status": "OK" }),
        Some(why) => json!({ "status": "FAILED", "reason": why.to_string() }),
    };
    if many {
        answer["intent_hashes"] = json!(intents);
    } else if let [intent] = intents {
        answer["intent_hash"] = json!(intent);
    }
    answer
}

/// Builds the result of `get_status`.
pub fn status(intent: Hash, status: &Status) -> Value {
    let tell = |status: &str| json!({ "intent_hash": intent, "status": status });
    let on_chain = |status: &str, transaction: &str| {
        let mut answer = tell(status);
        answer["data"] = json!({ "hash": transaction });
        answer
    };
    let refused = |why: String| {
        let mut answer = tell("NOT_FOUND_OR_NOT_VALID");
        answer["status_details"] = json!("FAILED");
        answer["reason"] = json!(why);
        answer
    };
    match status {
        Status::Unknown => tell("NOT_FOUND_OR_NOT_VALID"),
        Status::Pending => tell("PENDING"),
        Status::Refused(why) => refused(why.to_string()),
        Status::Matched { progress, .. } => match progress {
            Progress::Matched => tell("PENDING"),
            Progress::Broadcast(transaction) => on_chain("TX_BROADCASTED", transaction),
            Progress::Settled(transaction) => on_chain("SETTLED", transaction),
            // Without `status_details`, clients do not take the intent to have failed.
            Progress::Failed(why) if why == Progress::OUTCOME_UNKNOWN => {
                let mut answer = tell("NOT_FOUND_OR_NOT_VALID");
                answer["reason"] = json!(why);
                answer
            }
            Progress::Failed(why) => refused(Refusal::failed(why.clone()).to_string()),
        },
    }
}
