//! [`Machine`]: the client of a machine whose members a Rust program runs.

mod history;

pub(crate) use history::History;
use {
    crate::{
        codec::{Codec, Data},
        failure::{Failure, Kind, Result},
        node::Node,
        operation::{Operation, Seconds},
        runtime::Owned,
        tickets::{Validator, require},
    },
    mosaik::{
        Datum,
        dynamic::{Shape, Value},
        machines::{Client, Config, Error, Execute, Since, Types},
    },
    parking_lot::Mutex,
    pyo3::prelude::*,
    std::{iter::zip, sync::Arc},
};

/// Selects one of a version's shapes.
type Role = fn(&Types) -> &Arc<Shape>;

/// A request without the fields that the version with this number lacks.
type Reduced = (u32, Data);

/// Converts a value to `shape` by names, and leaves out the fields that `shape` lacks.
fn read_as(shape: &Shape, value: &Value) -> Result<Value> {
    let anything = Shape::of::<Value>().expect("dynamic values have a shape");
    let bytes = value.encode().map_err(|why| Kind::Unreadable.of(why))?;
    Value::decode_as(shape, &anything, &bytes).map_err(|why| Kind::Unreadable.of(why))
}

/// Returns whether `value` is what `#[serde(default)]` gives most types.
fn is_empty(value: &Value) -> bool {
    match value {
        Value::Unit | Value::None | Value::Bool(false) | Value::Unsigned(0) | Value::Signed(0) => {
            true
        }
        Value::F32(number) => number.to_bits() == 0,
        Value::F64(number) => number.to_bits() == 0,
        Value::Text(text) => text.is_empty(),
        Value::Bytes(bytes) => bytes.is_empty(),
        Value::Seq(items) => items.is_empty(),
        Value::Map(entries) => entries.is_empty(),
        Value::Struct(fields) => fields.iter().all(|(_, field)| is_empty(field)),
        _ => false,
    }
}

/// Returns whether all fields are empty that `whole` has and `part` lacks.
fn lacks_only_empty_fields(part: &Value, whole: &Value) -> bool {
    match (part, whole) {
        (Value::Struct(kept), Value::Struct(fields)) => fields.iter().all(|(name, field)| {
            let kept = kept.iter().find(|(other, _)| other == name);
            kept.map_or_else(
                || is_empty(field),
                |(_, kept)| lacks_only_empty_fields(kept, field),
            )
        }),
        (Value::Some(part), Value::Some(whole))
        | (Value::Variant(_, Some(part)), Value::Variant(_, Some(whole))) => {
            lacks_only_empty_fields(part, whole)
        }
        (Value::Seq(parts), Value::Seq(wholes)) => {
            zip(parts, wholes).all(|(part, whole)| lacks_only_empty_fields(part, whole))
        }
        (Value::Map(parts), Value::Map(wholes)) => zip(parts, wholes).all(|(part, whole)| {
            lacks_only_empty_fields(&part.0, &whole.0) && lacks_only_empty_fields(&part.1, &whole.1)
        }),
        _ => true,
    }
}

/// Commands with their outcomes, or queries with their answers.
struct Exchange {
    request: Role,
    response: Role,
    noun: &'static str,
    request_hint: Option<Arc<Shape>>,
    response_hint: Option<Arc<Shape>>,
    /// The active version, if it has refused a request.
    refuser: Mutex<Option<Types>>,
}

impl Exchange {
    /// Returns `request` in the version's terms. Fails unless the version takes it, and the hint reads
    /// the responses, apart from variants that the hint lacks.
    fn fit(&self, types: &Types, request: &Value) -> Result<Value> {
        let theirs = (self.response)(types);
        if let Some(hint) = &self.response_hint
            && !hint.lacks_only_variants_of(theirs)
            && let Err(why) = hint.reads(theirs)
        {
            return Err(Kind::WrongType.of(format_args!(
                "{hint} cannot read the machine's {}, which are {theirs}: {why}",
                self.noun
            )));
        }
        self.refuser
            .lock()
            .take_if(|refuser| refuser.id() != types.id());
        (self.request)(types).fit(request).map_err(|misfit| {
            *self.refuser.lock() = Some(types.clone());
            Failure::invalid(misfit.reason()).within(misfit.path())
        })
    }

    /// Returns `request` as the refusing version would take it, and as the hint would read that.
    ///
    /// Only empty fields are left out, because the defaults of the Rust program are unknown here.
    fn reduce(&self, request: &Value) -> Option<(Reduced, Data)> {
        let types = self.refuser.lock().clone()?;
        let reduced = read_as((self.request)(&types), request).ok()?;
        let read_back = read_as(self.request_hint.as_ref()?, &reduced).ok()?;
        lacks_only_empty_fields(&read_back, request)
            .then(|| ((types.version(), Data(reduced)), Data(read_back)))
    }

    /// Converts a response to the hint's shape, because a repeat's outcome may be of another version.
    fn read(&self, response: Value) -> Result<Data> {
        match &self.response_hint {
            Some(hint) => read_as(hint, &response).map(Data),
            None => Ok(Data(response)),
        }
    }
}

/// One command or query, which the client fits to each version that it tries.
struct Request {
    exchange: Arc<Exchange>,
    value: Data,
    reduced: Option<Reduced>,
    /// Why the latest version has refused the request, in more detail than an [`Error`] has.
    refusal: Mutex<Option<Failure>>,
}

impl Request {
    fn new(exchange: &Arc<Exchange>, value: Data, reduced: Option<Reduced>) -> Arc<Self> {
        Arc::new(Self {
            exchange: Arc::clone(exchange),
            value,
            reduced,
            refusal: Mutex::default(),
        })
    }

    fn fitter(self: &Arc<Self>) -> impl Fn(&Types) -> core::result::Result<Value, Error> + use<> {
        let request = Arc::clone(self);
        move |types| {
            let value = match &request.reduced {
                Some((version, reduced)) if *version == types.version() => reduced,
                _ => &request.value,
            };
            let fitted = request.exchange.fit(types, &value.0);
            *request.refusal.lock() = fitted.as_ref().err().cloned();
            fitted.map_err(|why| Error::WrongType(why.message))
        }
    }

    fn explain(&self, error: Error) -> Failure {
        let refusal = self.refusal.lock().take();
        let refusal = refusal.filter(|_| matches!(error, Error::WrongType(_)));
        refusal.unwrap_or_else(|| error.into())
    }
}

struct Shared {
    client: Client,
    commands: Arc<Exchange>,
    queries: Arc<Exchange>,
}

impl Shared {
    /// Returns the client of the shard that owns `key`. Without a key, the machine routes.
    async fn shard(&self, key: Option<String>) -> Result<Client> {
        let Some(key) = key else {
            return Ok(self.client.clone());
        };
        let client = self.client.shard(&key).await;
        client.map_err(|why| Failure::from(why).having_run(Some(false)))
    }
}

#[pyclass(frozen)]
pub(crate) struct Machine {
    node: Node,
    shared: Arc<Owned<Shared>>,
}

#[pymethods]
impl Machine {
    #[new]
    fn new(
        node: &Node,
        name: &str,
        codecs: [Py<Codec>; 4],
        timeout: Seconds,
        tickets: Vec<Validator>,
    ) -> Result<Self> {
        let [command, outcome, query, answer] = codecs.each_ref().map(Py::get);
        if [command, outcome, query, answer]
            .into_iter()
            .any(Codec::is_raw)
        {
            return Err(Failure::invalid(
                "only streams and functions can carry Raw; use bytes",
            ));
        }
        let config = require(Config::default(), &tickets, Config::require_ticket);
        node.with(|network| {
            let shared = Shared {
                client: Client::with_config(network, name, &config).with_timeout(timeout.0),
                commands: Arc::new(Exchange {
                    request: Types::command,
                    response: Types::outcome,
                    noun: "outcomes",
                    request_hint: command.shape(),
                    response_hint: outcome.shape(),
                    refuser: Mutex::default(),
                }),
                queries: Arc::new(Exchange {
                    request: Types::query,
                    response: Types::answer,
                    noun: "answers",
                    request_hint: query.shape(),
                    response_hint: answer.shape(),
                    refuser: Mutex::default(),
                }),
            };
            Ok(Self {
                node: node.clone(),
                shared: Arc::new(Owned::new(shared)),
            })
        })
    }

    fn execute(
        &self,
        command: Data,
        reduced: Option<Reduced>,
        id: Option<Vec<u8>>,
        key: Option<String>,
    ) -> Operation {
        let shared = Arc::clone(&self.shared);
        let request = Request::new(&shared.commands, command, reduced);
        self.node.write(async move {
            let command = shared.shard(key).await?.execute_with(request.fitter());
            let outcome = id.into_iter().fold(command, Execute::id).await;
            let outcome = shared
                .commands
                .read(outcome.map_err(|why| request.explain(why))?);
            outcome.map_err(|why| why.having_run(Some(true)))
        })
    }

    fn query(&self, query: Data, reduced: Option<Reduced>, key: Option<String>) -> Operation {
        let shared = Arc::clone(&self.shared);
        let request = Request::new(&shared.queries, query, reduced);
        self.node.read("an answer", async move {
            let answer = shared.shard(key).await?.query_with(request.fitter()).await;
            let answer = answer.map_err(|why| request.explain(why).having_run(Some(false)))?;
            shared.queries.read(answer)
        })
    }

    fn reduce_command(&self, command: &Data) -> Option<(Reduced, Data)> {
        self.shared.commands.reduce(&command.0)
    }

    fn reduce_query(&self, query: &Data) -> Option<(Reduced, Data)> {
        self.shared.queries.reduce(&query.0)
    }

    #[expect(
        clippy::too_many_arguments,
        reason = "these are the keywords in Python"
    )]
    fn history(
        &self,
        is_from_now: bool,
        index: Option<u64>,
        time_ms: Option<u64>,
        shard: Option<usize>,
        key: Option<String>,
        filters: [Option<String>; 2],
        follows: bool,
    ) -> History {
        let since = index.map(Since::Index).or(time_ms.map(Since::UnixMillis));
        let since = since
            .or(is_from_now.then_some(Since::Now))
            .unwrap_or_default();
        let options = history::Options {
            since,
            shard,
            key,
            filters,
            follows,
        };
        History::new(&self.node, &self.shared, options)
    }

    fn version(&self) -> Operation {
        let shared = Arc::clone(&self.shared);
        self.node.read("a member", async move {
            let types = shared.client.types().await.map_err(Failure::from);
            Ok(types.map_err(|why| why.having_run(Some(false)))?.version())
        })
    }

    fn activate(&self, version: u32) -> Operation {
        let shared = Arc::clone(&self.shared);
        self.node
            .write(async move { Ok(shared.client.activate(version).await?) })
    }

    fn resume(&self) -> Operation {
        let shared = Arc::clone(&self.shared);
        self.node
            .write(async move { Ok(shared.client.resume().await?) })
    }
}
