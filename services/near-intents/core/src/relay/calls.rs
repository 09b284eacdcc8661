//! [`Call`]: the JSON-RPC methods for wallets, and their responses.

use {
    super::{
        quotes::{Ask, Params},
        rpc::{Method, Problem},
    },
    crate::{
        Hash, Refusal, Signed,
        auction::{Progress, Status},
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
    #[serde(default)]
    quote_hashes: Vec<Hash>,
}

#[derive(Deserialize)]
struct Many {
    signed_datas: Vec<Value>,
    #[serde(default)]
    quote_hashes: Vec<Hash>,
}

#[derive(Deserialize)]
struct Which {
    intent_hash: Hash,
}

const MAX_PUBLISHED: usize = 20;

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
                if signed_datas.is_empty() || signed_datas.len() > MAX_PUBLISHED {
                    let why = format!("1 to {MAX_PUBLISHED} intents are expected");
                    return Err(Problem::params(why));
                }
                Ok(Self::Publish(Publish::new(
                    &signed_datas,
                    quote_hashes,
                    true,
                )))
            }
            "get_status" => method
                .object()
                .map(|Which { intent_hash }| Self::Status(intent_hash)),
            _ => Err(method.unknown()),
        }
    }
}

impl Publish {
    fn new(signed: &[Value], quotes: Vec<Hash>, many: bool) -> Self {
        let signed = signed.iter().map(signed_data).collect();
        Self {
            signed,
            quotes,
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
            Progress::Failed(why) => refused(Refusal::failed(why.clone()).to_string()),
        },
    }
}
