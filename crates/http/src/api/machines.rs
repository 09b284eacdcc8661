//! Executes commands and queries on machines, with the types of their active versions.

use {
    super::functions,
    crate::{
        caller::Context,
        json::{self, number, object, text},
        limits::SERVER_TIMEOUT,
        problem::{Kind, Problem},
        request::Request,
        response::Reply,
        routes::SHARD_KEY,
    },
    core::slice,
    mosaik::{
        dynamic::{Shape, Value},
        gateway::MACHINE_PREFIX,
        machines::{Client, Execute, Types},
    },
    parking_lot::Mutex,
    std::sync::Arc,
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
