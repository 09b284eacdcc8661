//! [`Machine`]: the client of a machine whose members a Rust program runs.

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
        machines::{Client, Config, Execute, Types},
    },
    parking_lot::Mutex,
    pyo3::prelude::*,
    std::sync::Arc,
};

/// Selects one of a version's shapes.
type Role = fn(&Types) -> &Arc<Shape>;

/// Commands with their outcomes, or queries with their answers.
struct Exchange {
    request: Role,
    response: Role,
    noun: &'static str,
    /// The hint of the responses.
    hint: Option<Arc<Shape>>,
}

impl Exchange {
    /// Fails unless the version takes `request`, and the hint reads its responses, apart from variants that it lacks.
    fn check(&self, types: &Types, request: &Value) -> Result<()> {
        let theirs = (self.response)(types);
        if let Some(hint) = &self.hint
            && !hint.lacks_only_variants_of(theirs)
            && let Err(why) = hint.reads(theirs)
        {
            return Err(Kind::WrongType.of(format_args!(
                "{hint} cannot read the machine's {}, which are {theirs}: {why}",
                self.noun
            )));
        }
        let fitted = (self.request)(types).fit(request).map(drop);
        fitted.map_err(|misfit| Failure::invalid(misfit.reason()).within(misfit.path()))
    }

    /// Converts a response to the hint's shape by names, because it may be of a later version than the checked one.
    fn read(&self, response: Value) -> Result<Data> {
        let Some(hint) = &self.hint else {
            return Ok(Data(response));
        };
        let anything = Shape::of::<Value>().expect("dynamic values have a shape");
        let bytes = response.encode().map_err(|why| Kind::Unreadable.of(why))?;
        let read = Value::decode_as(hint, &anything, &bytes);
        read.map(Data).map_err(|why| Kind::Unreadable.of(why))
    }
}

struct Shared {
    client: Client,
    commands: Exchange,
    queries: Exchange,
    /// The active version as last seen.
    types: Mutex<Option<Types>>,
}

impl Shared {
    /// Returns the client of the shard that owns `key`, once that takes `request`.
    async fn checked(
        &self,
        key: Option<String>,
        exchange: &Exchange,
        request: &Value,
    ) -> Result<Client> {
        let client = match key {
            Some(key) => self.client.shard(&key).await,
            None => Ok(self.client.clone()),
        };
        let client = client.map_err(|why| Failure::from(why).having_run(Some(false)))?;
        let known = self.types.lock().clone();
        // After a misfit too, because a later version may have been activated.
        if known.is_none_or(|types| exchange.check(&types, request).is_err()) {
            exchange.check(&self.current(&client).await?, request)?;
        }
        Ok(client)
    }

    async fn current(&self, client: &Client) -> Result<Types> {
        let types = client.types().await.map_err(Failure::from);
        let types = types.map_err(|why| why.having_run(Some(false)))?;
        *self.types.lock() = Some(types.clone());
        Ok(types)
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
                commands: Exchange {
                    request: Types::command,
                    response: Types::outcome,
                    noun: "outcomes",
                    hint: outcome.shape(),
                },
                queries: Exchange {
                    request: Types::query,
                    response: Types::answer,
                    noun: "answers",
                    hint: answer.shape(),
                },
                types: Mutex::default(),
            };
            Ok(Self {
                node: node.clone(),
                shared: Arc::new(Owned::new(shared)),
            })
        })
    }

    fn execute(&self, command: Data, id: Option<Vec<u8>>, key: Option<String>) -> Operation {
        let shared = Arc::clone(&self.shared);
        self.node.write(async move {
            let client = shared.checked(key, &shared.commands, &command.0).await?;
            let command = client.execute(command.0);
            let outcome = id.into_iter().fold(command, Execute::id).await?;
            let outcome = shared.commands.read(outcome);
            outcome.map_err(|why| why.having_run(Some(true)))
        })
    }

    fn query(&self, query: Data, key: Option<String>) -> Operation {
        let shared = Arc::clone(&self.shared);
        self.node.read("an answer", async move {
            let client = shared.checked(key, &shared.queries, &query.0).await?;
            let answer = client.query(query.0).await;
            let answer = answer.map_err(|why| Failure::from(why).having_run(Some(false)))?;
            shared.queries.read(answer)
        })
    }

    fn version(&self) -> Operation {
        let shared = Arc::clone(&self.shared);
        self.node.read("a member", async move {
            Ok(shared.current(&shared.client).await?.version())
        })
    }

    fn activate(&self, version: u32) -> Operation {
        let shared = Arc::clone(&self.shared);
        self.node
            .write(async move { Ok(shared.client.activate(version).await?) })
    }
}
