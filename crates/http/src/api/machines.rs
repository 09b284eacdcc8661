//! Executes commands and queries on machines, with the types of their active versions, and reads
//! their histories.

use {
    super::functions,
    crate::{
        caller::Context,
        json::{self, number, object, text},
        limits::SERVER_TIMEOUT,
        problem::{Kind, Problem},
        request::Request,
        response::Reply,
        routes::{FOLLOW, HISTORY_FROM, HISTORY_TIME, NAMED, SENDER, SHARD, SHARD_KEY},
    },
    core::slice,
    mosaik::{
        dynamic::{Shape, Value},
        gateway::MACHINE_PREFIX,
        machines::{Client, Execute, Recorded, Since, Types},
    },
    parking_lot::Mutex,
    std::{sync::Arc, time::UNIX_EPOCH},
};

/// Selects one of a version's shapes.
type Role = fn(&Types) -> &Arc<Shape>;

pub(crate) struct Machine {
    client: Client,
    /// The active version as last seen. A value that does not fit it may belong to a later one.
    types: Arc<Mutex<Types>>,
}

impl Machine {
    pub(crate) async fn open(context: &Context, name: &str) -> Result<Self, Problem> {
        // A client would wait for a member until its timeout.
        if !functions::is_offered(context, &format!("{MACHINE_PREFIX}{name}")) {
            return Err(Kind::NotFound.because(format_args!(
                "no running node has a member of the machine {name:?}"
            )));
        }
        let client = Client::new(&context.caller.network, name).with_timeout(SERVER_TIMEOUT);
        let types = Arc::new(Mutex::new(client.types().await.map_err(Problem::of_read)?));
        Ok(Self { client, types })
    }

    /// Returns the request's machine, or the shard that owns its key.
    async fn of(request: &Request) -> Result<Self, Problem> {
        let (context, name) = (&request.context, &request.names[0]);
        let opening = async { Ok((Self::open(context, name).await?, false)) };
        let Self { client, types } = &*context.handle("machine", &[name], opening).await?;
        let client = match request.params.get(&SHARD_KEY) {
            Some(key) => client.shard(key).await.map_err(Problem::of_read)?,
            None => client.clone(),
        };
        let types = Arc::clone(types);
        Ok(Self { client, types })
    }

    pub(crate) fn known(&self) -> Types {
        self.types.lock().clone()
    }

    async fn current(&self) -> Result<Types, Problem> {
        let types = self.client.types().await.map_err(Problem::of_read)?;
        self.types.lock().clone_from(&types);
        Ok(types)
    }

    async fn fitted(&self, request: &Request, role: Role) -> Result<Value, Problem> {
        let fit = |types: Types| json::fitted(&request.body, slice::from_ref(role(&types)));
        if let Ok(value) = fit(self.known()) {
            return Ok(value);
        }
        fit(self.current().await?).inspect_err(|_| request.context.confirm())
    }

    async fn reply(&self, value: Value, role: Role) -> Reply {
        let mut types = self.known();
        if role(&types).fit(&value).is_err() {
            // An outcome must reach its caller, even if only the older shape can spell it.
            types = self.current().await.unwrap_or(types);
        }
        json::shown(value, slice::from_ref(role(&types))).into()
    }
}

pub(crate) async fn describe(request: &Request) -> Result<Reply, Problem> {
    let types = Machine::of(request).await?.current().await?;
    let members = [
        ("version", number(types.version())),
        ("command", text(types.command().to_text())),
        ("outcome", text(types.outcome().to_text())),
        ("query", text(types.query().to_text())),
        ("answer", text(types.answer().to_text())),
        ("output", text(types.output().to_text())),
    ];
    Ok(object(members).into())
}

pub(crate) async fn execute(request: &Request) -> Result<Reply, Problem> {
    let id = request.params.idempotency_key()?;
    let machine = Machine::of(request).await?;
    let command = machine.fitted(request, Types::command).await?;
    let command = machine.client.execute(command);
    let outcome = id.into_iter().fold(command, Execute::id).await?;
    Ok(machine.reply(outcome, Types::outcome).await)
}

pub(crate) async fn query(request: &Request) -> Result<Reply, Problem> {
    let machine = Machine::of(request).await?;
    let query = machine.fitted(request, Types::query).await?;
    let answer = machine.client.query(query).await;
    let answer = answer.map_err(Problem::of_read)?;
    Ok(machine.reply(answer, Types::answer).await)
}

fn since(request: &Request) -> Result<Since, Problem> {
    Ok(match request.params.get(&HISTORY_FROM) {
        None => request
            .params
            .integer(&HISTORY_TIME)
            .map_or(Since::First, Since::UnixMillis),
        Some("first") => Since::First,
        Some("now") => Since::Now,
        Some(text) if let Ok(index) = text.parse() => Since::Index(index),
        Some(text) => Since::Cursor(text.parse().map_err(|why| Kind::Malformed.because(why))?),
    })
}

fn shown(mut recorded: Recorded) -> Value {
    let types = recorded.types.clone();
    let show = |value, role: Role| json::shown(value, slice::from_ref(role(&types)));
    recorded.command = show(recorded.command, Types::command);
    recorded.outcome = recorded
        .outcome
        .map(|kept| kept.map(|outcome| show(outcome, Types::outcome)));
    Value::Struct(recorded.into_fields())
}

pub(crate) async fn history(request: &Request) -> Result<Reply, Problem> {
    let (since, params) = (since(request)?, &request.params);
    let mut client = Machine::of(request).await?.client;
    let shards = client.shards().await.map_err(Problem::of_read)?;
    if params.get(&SHARD_KEY).is_none() {
        let index = params.integer(&SHARD).or((shards.len() == 1).then_some(0));
        let chosen = index.and_then(|index| shards.get(index as usize));
        let why = format!(
            "the parameter `shard` must be from 0 to {}",
            shards.len() - 1
        );
        client = chosen.ok_or_else(|| Kind::Malformed.because(why))?.clone();
    }
    let mut history = client.history().from(since);
    if let Some(sender) = params.get(&SENDER) {
        history = history.by(sender);
    }
    if let Some(variant) = params.get(&NAMED) {
        history = history.named(variant);
    }
    if params.get(&FOLLOW) == Some("true") {
        history = history.follow();
    }
    let (commands, next, is_last) = history.page().await.map_err(Problem::of_read)?;
    let begins = history
        .begins_after()
        .and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    let members = [
        (
            "commands",
            Value::Seq(commands.into_iter().map(shown).collect()),
        ),
        ("next", text(next)),
        ("is_last", Value::Bool(is_last)),
        ("shards", number(shards.len() as u64)),
    ];
    let begins = begins.map(|time| ("begins_after_ms", number(time.as_millis())));
    Ok(object(members.into_iter().chain(begins)).into())
}
