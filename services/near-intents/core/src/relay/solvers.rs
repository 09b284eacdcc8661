//! [`Session`]: the protocol state of a solver's WebSocket connection.

use {
    super::{
        calls::signed_data,
        filter::Filter,
        quotes::MIN_DEADLINE_MS,
        rpc::{self, Incoming, Method, Problem, Request},
    },
    crate::{
        Amount, Deltas, Fee, Hash, Refusal, Signed,
        auction::{self, Exact},
    },
    serde::Deserialize,
    serde_json::{Value, json},
    std::collections::BTreeMap,
};

/// A kind of event that a solver can subscribe to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topic {
    /// Requests for quotes. Solvers subscribe to this topic by the name `quote`.
    Requests,
    /// Settlements of quotes. Solvers subscribe to this topic by the name `quote_status`.
    Settlements,
}

/// The JSON format in which a solver receives events.
///
/// The relay's documentation uses the method `subscribe`, with the data directly in `params`. Its
/// published sample solver expects the method `event`, with the data in `params.data`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Shapes {
    /// Sends each event twice, as `subscribe` and as `event`. Solvers ignore the unknown method.
    #[default]
    Both,
    /// Sends events with the JSON-RPC method `subscribe`, as the NEAR relay's documentation shows.
    Subscribe,
    /// Sends events with the JSON-RPC method `event`, as NEAR's sample solver expects.
    Event,
}

/// A notification for all solvers that subscribe to its topic.
#[derive(Clone, Debug, PartialEq)]
pub struct Event {
    topic: Topic,
    data: Value,
}

impl Event {
    /// Creates the event that announces a quote request.
    ///
    /// The event carries the amount that the solver must sign, which differs from the user's
    /// amount by the verifier's fee. Returns `None` if that amount cannot be represented.
    pub fn request(request: &auction::Request, fee: Fee) -> Option<Self> {
        let mut data = json!({
            "quote_id": request.id(),
            "defuse_asset_identifier_in": request.asset_in,
            "defuse_asset_identifier_out": request.asset_out,
            "min_deadline_ms": request.min_deadline_ms,
        });
        match request.solver_amount(fee)? {
            Exact::In(amount) => data["exact_amount_in"] = json!(Amount(amount)),
            Exact::Out(amount) => data["exact_amount_out"] = json!(Amount(amount)),
        }
        let topic = Topic::Requests;
        Some(Self { topic, data })
    }

    /// Creates the event that asks for quotes for a signed intent with this `imbalance`.
    ///
    /// The event is a quote request whose id is the intent's hash. A quote is accepted if it pays at
    /// least `min_amount_out`. Returns `None` unless the intent swaps one token for another.
    pub fn intent(hash: Hash, imbalance: &Deltas, fee: Fee) -> Option<Self> {
        let ((sold, amount_in), (bought, asked)) = auction::exchange(imbalance)?;
        let data = json!({
            "quote_id": hash,
            "defuse_asset_identifier_in": sold,
            "defuse_asset_identifier_out": bought,
            "exact_amount_in": Amount(amount_in),
            "min_amount_out": Amount(fee.gross(&bought, asked)?),
            "min_deadline_ms": MIN_DEADLINE_MS,
        });
        let topic = Topic::Requests;
        Some(Self { topic, data })
    }

    /// Creates an event announcing that `quote` settled with `intent` in `transaction`.
    pub fn settled(quote: Hash, intent: Hash, transaction: &str) -> Self {
        Self {
            topic: Topic::Settlements,
            data: json!({ "quote_hash": quote, "intent_hash": intent, "tx_hash": transaction }),
        }
    }
}

const NO_GUARANTEES: &str = "guaranteed delivery is not supported: subscribe without the third \
                             parameter, and call `get_status` with a quote's hash after reconnecting";

/// The subscriptions of one solver connection.
#[derive(Clone, Debug, Default)]
pub struct Session {
    shapes: Shapes,
    next: u64,
    subscriptions: BTreeMap<String, (Topic, Filter)>,
}

/// The action that the caller must take for a solver's message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Send this response.
    Answer(String),
    /// Do nothing: the message was a notification.
    Done,
    /// Submit this quote and [`Reply::other_quotes`] to the auction, then build the response with
    /// [`Reply::decided`].
    Quote {
        /// The handle for responding to the solver.
        reply: Reply,
        /// The request's id.
        request: Hash,
        /// The solver's half of the trade.
        signed: Box<Signed>,
    },
}

/// A handle for responding to a solver's request. It produces no response for a notification.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    id: Option<Value>,
    other_quotes: Vec<Hash>,
}

#[derive(Deserialize)]
struct Response {
    quote_id: Hash,
    signed_data: Value,
    other_quote_hashes: Option<Vec<Hash>>,
}

impl Session {
    const MAX: usize = 8;

    /// Creates a session with no subscriptions.
    pub fn new(shapes: Shapes) -> Self {
        Self {
            shapes,
            ..Self::default()
        }
    }

    /// Handles a message from the solver.
    pub fn take(&mut self, message: &[u8]) -> Step {
        let Request { id, method } = match rpc::read(message) {
            Incoming::One(request) => request,
            Incoming::Batch(_) => {
                let why = "batches are not supported: send one message per request";
                let problem = Problem::new(Problem::INVALID_REQUEST, why);
                return Reply::new(Some(Value::Null)).with(Err(problem));
            }
        };
        let reply = Reply::new(id);
        let method = match method {
            Ok(method) => method,
            Err(problem) => return reply.with(Err(problem)),
        };
        let done = match method.name.as_str() {
            "subscribe" => self.subscribe(&method),
            "unsubscribe" => self.unsubscribe(&method),
            "quote_response" => match quote(method) {
                Ok((request, signed, other_quotes)) => {
                    return Step::Quote {
                        reply: Reply {
                            other_quotes,
                            ..reply
                        },
                        request,
                        signed: Box::new(signed),
                    };
                }
                Err(problem) => Err(problem),
            },
            "acknowledge" => Err(Problem::new(Problem::METHOD_NOT_FOUND, NO_GUARANTEES)),
            _ => Err(method.unknown()),
        };
        reply.with(done)
    }

    fn subscribe(&mut self, method: &Method) -> Result<Value, Problem> {
        let params = &method.params;
        if params[2] == true {
            return Err(Problem::params(NO_GUARANTEES));
        }
        if !matches!(params[2], Value::Null | Value::Bool(_)) || params.get(3).is_some() {
            return Err(Problem::params("expected a topic and an optional filter"));
        }
        let filter = Filter::read(&params[1])?;
        let topic = match params[0].as_str() {
            Some("quote") => Topic::Requests,
            Some("quote_status") => Topic::Settlements,
            _ => return Err(Problem::params("expected `quote` or `quote_status`")),
        };
        if self.subscriptions.len() >= Self::MAX {
            let why = format!("a connection has at most {} subscriptions", Self::MAX);
            return Err(Problem::new(Problem::LIMIT, why));
        }
        self.next += 1;
        // Format the counter as a UUID, because some clients parse subscription ids that way.
        let id = format!("00000000-0000-0000-0000-{:012x}", self.next);
        self.subscriptions.insert(id.clone(), (topic, filter));
        Ok(id.into())
    }

    fn unsubscribe(&mut self, method: &Method) -> Result<Value, Problem> {
        match self.subscriptions.remove(method.text()?) {
            Some(_) => Ok("OK".into()),
            None => Err(Problem::params("there is no such subscription")),
        }
    }

    /// Returns the messages to send to this solver for `event`, according to its subscriptions.
    pub fn tell(&self, event: &Event) -> Vec<String> {
        let subscribed = self
            .subscriptions
            .iter()
            .filter(|(_, (topic, filter))| *topic == event.topic && filter.passes(&event.data));
        let messages = subscribed.flat_map(|(id, _)| {
            let mut flat = event.data.clone();
            flat["subscription"] = json!(id);
            let nested = json!({ "subscription": id, "data": event.data, "metadata": {} });
            let message = |method, params| {
                json!({ "jsonrpc": "2.0", "method": method, "params": params }).to_string()
            };
            [
                (Shapes::Event, message("event", nested)),
                (Shapes::Subscribe, message("subscribe", flat)),
            ]
        });
        let wanted = messages.filter(|(shape, _)| [Shapes::Both, *shape].contains(&self.shapes));
        wanted.map(|(_, message)| message).collect()
    }
}

/// Parses the parameters of `quote_response`, except the amounts, which are not signed.
fn quote(method: Method) -> Result<(Hash, Signed, Vec<Hash>), Problem> {
    let Response {
        quote_id,
        signed_data: data,
        other_quote_hashes,
    } = method.object()?;
    let signed = signed_data(&data).map_err(|why| refused(&why))?;
    Ok((quote_id, signed, other_quote_hashes.unwrap_or_default()))
}

fn refused(why: &Refusal) -> Problem {
    Problem::new(Problem::REFUSED, why.to_string())
}

impl Reply {
    fn new(id: Option<Value>) -> Self {
        let other_quotes = Vec::new();
        Self { id, other_quotes }
    }

    /// Returns the request's `other_quote_hashes`: the quotes that must execute with this one.
    pub fn other_quotes(&self) -> &[Hash] {
        &self.other_quotes
    }

    /// Builds the response for a quote that the auction accepted or refused.
    pub fn decided(self, verdict: Result<(), Refusal>) -> Option<String> {
        let result = verdict.map(|()| "OK".into()).map_err(|why| refused(&why));
        self.text(result)
    }

    /// Builds the error response for a quote that did not reach the auction.
    pub fn failed(self, problem: Problem) -> Option<String> {
        self.text(Err(problem))
    }

    fn text(self, result: Result<Value, Problem>) -> Option<String> {
        self.id.map(|id| rpc::answer(&id, result).to_string())
    }

    fn with(self, result: Result<Value, Problem>) -> Step {
        self.text(result).map_or(Step::Done, Step::Answer)
    }
}
