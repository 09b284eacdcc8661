//! `mosaik machine`: a client of any program's machine, through the shapes of its active version.

mod export;
mod history;
pub(super) mod stored;

use {
    super::{objects::regular_file, topic::Client},
    crate::{
        failure::Failure,
        io::{confirm::confirm, input, json, shown::print_json},
        names,
        session::{self, PROGRESS_DELAY, interrupted, meanwhile, say, unless_interrupted},
        terminal::text::safe,
    },
    clap::{
        Args, Subcommand, ValueHint,
        builder::{PathBufValueParser, TypedValueParser},
    },
    core::time::Duration,
    mosaik::{
        dynamic::{Shape, Value},
        futures::future::join_all,
        machines::{Client as Machine, Error, Execute, MAX_COMMAND_BYTES, Types},
        primitives::text,
    },
    std::{
        io::{self, IsTerminal, Write},
        path::PathBuf,
    },
    tokio::time::sleep,
};

pub(crate) const HELP: &str = "\
A program runs the machine's members. Commands and queries are JSON that fits the types of the active version,
and a string or the name of a variant needs no quotes:

  mosaik machine show -n shop ledger
  mosaik machine execute -n shop ledger '{\"Deposit\": {\"to\": \"ada\", \"cents\": 250}}' --id order-17
  mosaik machine query -n shop ledger ada
  mosaik machine query -n shop sharded-ledger --key ada ada

Outcomes and answers are printed as JSON. The exit code is 0 for every outcome, including one with which the machine
refuses a command, such as {\"Err\": ...}.";

/// JSON can be far longer than its encoding, which the library checks.
const MAX_INPUT_MEBIBYTES: u64 = 16;
const STANDARD_INPUT: &str = "-";

#[derive(Debug, Subcommand)]
pub(crate) enum MachineCommand {
    /// Execute a command, and print its outcome.
    #[command(after_help = HELP)]
    Execute {
        #[command(flatten)]
        target: Target,
        /// The command, or `-` for all of standard input.
        #[arg(default_value = STANDARD_INPUT, allow_negative_numbers = true)]
        command: String,
        /// The command's id. A repeat within two minutes or the machine's last 100,000 ids is not applied, and prints the first outcome.
        #[arg(long, value_parser = names::parse_id)]
        id: Option<String>,
        /// Choose the shard that owns this key. Needed only if the machine has shards, and gives the request no key itself.
        #[arg(long, allow_hyphen_values = true)]
        key: Option<String>,
        /// Accept only JSON, and no string without its quotes.
        #[arg(long)]
        json: bool,
    },
    /// Print the answer to a query.
    #[command(after_help = HELP)]
    Query {
        #[command(flatten)]
        target: Target,
        /// The query, or `-` for all of standard input [default: null]
        #[arg(allow_negative_numbers = true)]
        query: Option<String>,
        /// Choose the shard that owns this key. Needed only if the machine has shards, and gives the request no key itself.
        #[arg(long, allow_hyphen_values = true)]
        key: Option<String>,
        /// Accept only JSON, and no string without its quotes.
        #[arg(long)]
        json: bool,
    },
    /// Print the commands that the machine has applied.
    #[command(after_help = history::HELP)]
    History(history::HistoryArgs),
    /// Write the state and the tables to a file of JSON lines, for other programs. Nothing imports that file.
    Export {
        #[command(flatten)]
        target: Target,
        /// The new file.
        #[arg(value_hint = ValueHint::FilePath, value_parser = PathBufValueParser::new().try_map(regular_file))]
        file: PathBuf,
    },
    /// Make a version the active one, once every voter can run it. This cannot be undone.
    #[command(mut_arg("timeout", |it| it.default_value("10s").help("How long to wait for the voters")))]
    Activate {
        #[command(flatten)]
        target: Target,
        /// The version. Builds that lack it stop from then on.
        #[arg(value_name = "VERSION", value_parser = parse_version)]
        number: u32,
        /// Do not ask for confirmation on a terminal.
        #[arg(short, long)]
        yes: bool,
    },
    /// Let shards apply each other's commands again, after one has gone back to an earlier state.
    #[command(mut_arg("timeout", |timeout| timeout.default_value("10s").help("How long to wait for each shard")))]
    AcceptLoss {
        #[command(flatten)]
        target: Target,
        /// Do not ask for confirmation on a terminal.
        #[arg(short, long)]
        yes: bool,
    },
    /// Let timers and leaders' tasks run again after a restore. They may repeat what they did after the backup.
    #[command(mut_arg("timeout", |timeout| timeout.default_value("10s").help("How long to wait for each shard")))]
    Resume {
        #[command(flatten)]
        target: Target,
        /// Do not ask for confirmation on a terminal.
        #[arg(short, long)]
        yes: bool,
    },
    /// Print the active version and its types.
    #[command(mut_arg("timeout", |timeout| timeout.default_value("10s").help("How long to wait for a member")))]
    Show {
        #[command(flatten)]
        target: Target,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
}

fn parse_version(text: &str) -> Result<u32, &'static str> {
    let number = text.trim().parse().ok().filter(|it| *it > 0);
    number.ok_or("a version is a whole number from 1, such as 2")
}

#[derive(Debug, Args)]
pub(crate) struct Target {
    #[command(flatten)]
    client: Client,
    /// The machine's name.
    #[arg(value_parser = names::parse)]
    machine: String,
}

impl Target {
    /// Runs `work`, which handles signals itself.
    async fn open(
        &self,
        work: impl AsyncFnOnce(Machine) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        session::warn_odd_names([self.machine.as_str()]);
        let timeout = self.client.timeout.timeout.unwrap_or(Duration::MAX);
        self.client
            .run(async |network| {
                work(Machine::new(network, &self.machine).with_timeout(timeout)).await
            })
            .await
    }

    async fn run(
        &self,
        work: impl AsyncFnOnce(Machine) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        self.open(async |machine| unless_interrupted(work(machine)).await)
            .await
    }
}

fn failure(error: &Error, remark: &str) -> Failure {
    let message = format!("{}{remark}", safe(error.to_string().trim_end_matches('.')));
    match error {
        Error::Unavailable(_) => Failure::timeout(message),
        Error::Invalid(_)
        | Error::WrongType(_)
        | Error::NotInVersion { .. }
        | Error::WrongShard { .. }
        | Error::TooLarge { .. } => Failure::usage(message),
        Error::VotersLackVersion { .. } => Failure::unmet(message),
        _ => Failure::new(message),
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        failure(&error, "")
    }
}

pub(crate) async fn run(command: MachineCommand) -> Result<(), Failure> {
    match command {
        MachineCommand::Execute {
            target,
            command,
            id,
            key,
            json,
        } => {
            let command = read("a command", command).await?;
            target
                .open(async |machine| execute(&machine, key, &command, id, json).await)
                .await
        }
        MachineCommand::Query {
            target,
            query,
            key,
            json,
        } => {
            let query = read("a query", query.unwrap_or_default()).await?;
            target
                .run(async |machine| {
                    let (machine, active) = shard(&machine, key).await?;
                    let query = parse("query", &query, active.query(), json)?;
                    let asked = meanwhile(machine.query(query), "waiting for the answer");
                    print(&explained(&machine, asked).await?)
                })
                .await
        }
        MachineCommand::History(args) => {
            args.target
                .run(async |machine| history::print(machine, &args).await)
                .await
        }
        MachineCommand::Export { target, file } => {
            let output = export::Output::create(&file)?;
            target
                .run(async |machine| export::write(&machine, output).await)
                .await
        }
        MachineCommand::Activate {
            target,
            number,
            yes,
        } => {
            target
                .run(async |machine| activate(&machine, number, yes).await)
                .await
        }
        MachineCommand::AcceptLoss { target, yes } => {
            target
                .run(async |machine| accept_loss(&machine, yes).await)
                .await
        }
        MachineCommand::Resume { target, yes } => {
            target
                .run(async |machine| resume(&machine, yes).await)
                .await
        }
        MachineCommand::Show { target, json } => {
            target
                .run(async |machine| show(&types(&machine).await?, json))
                .await
        }
    }
}

async fn read(what: &str, argument: String) -> Result<String, Failure> {
    if argument != STANDARD_INPUT {
        return Ok(argument);
    }
    input::prompt(what);
    let bytes = unless_interrupted(input::read_all(what, MAX_INPUT_MEBIBYTES)).await?;
    let text = text::decode(&bytes)
        .map_err(|_| Failure::usage("standard input is not valid UTF-8; nothing was sent"))?;
    json::check_size(&text, MAX_COMMAND_BYTES)
        .map_err(|why| Failure::usage(format!("standard input: {why}; nothing was sent")))?;
    Ok(input::without_line_ending(&text).to_owned())
}

/// Parses a command or a query. An empty one stands for `null`.
fn parse(noun: &str, input: &str, shape: &Shape, is_strict: bool) -> Result<Value, Failure> {
    let parsed = match input.trim() {
        "" => json::parse("null", shape, true).map_err(|_| "it is empty".to_owned()),
        _ => json::parse(input, shape, is_strict),
    };
    parsed.map_err(|why| {
        Failure::usage(format!(
            "the {noun} was not sent: {}\nthe active version takes {}",
            safe(&why),
            safe(&shape.to_text())
        ))
    })
}

async fn types(machine: &Machine) -> Result<Types, Error> {
    let explain = async {
        // The real request may have no timeout, so a shorter one finds the cause of the wait.
        if let Err(Error::Unavailable(why)) = machine.with_timeout(PROGRESS_DELAY).types().await {
            say!("waiting for the machine: {}", safe(&why));
        }
        core::future::pending().await
    };
    tokio::select! {
        biased;
        types = machine.types() => types,
        never = explain => never,
    }
}

/// Returns why a shard does not serve, if one does not.
async fn obstacle(machine: &Machine) -> Option<String> {
    let shards = machine.with_timeout(PROGRESS_DELAY).shards().await.ok()?;
    let answers = join_all(shards.iter().map(Machine::types)).await;
    answers.into_iter().find_map(|answer| match answer {
        Err(Error::Unavailable(why)) => Some(why),
        _ => None,
    })
}

/// Awaits a request, which may have no timeout, and says once what may be holding it up.
async fn explained<T>(machine: &Machine, request: impl Future<Output = T>) -> T {
    let explain = async {
        loop {
            sleep(PROGRESS_DELAY).await;
            if let Some(why) = obstacle(machine).await {
                say!("a shard of the machine does not serve: {}", safe(&why));
                return core::future::pending().await;
            }
        }
    };
    tokio::select! {
        biased;
        answer = request => answer,
        never = explain => never,
    }
}

/// Returns the shard that owns `key`, with its active version. Without a key, the machine routes.
async fn shard(machine: &Machine, key: Option<String>) -> Result<(Machine, Types), Error> {
    let active = types(machine).await?;
    let Some(key) = key else {
        return Ok((machine.clone(), active));
    };
    let shard = machine.shard(&key).await?;
    let active = types(&shard).await?;
    Ok((shard, active))
}

fn print(value: &Value) -> Result<(), Failure> {
    Ok(print_json(&value.to_json())?)
}

async fn execute(
    machine: &Machine,
    key: Option<String>,
    command: &str,
    id: Option<String>,
    is_strict: bool,
) -> Result<(), Failure> {
    const NOT_RUN: &str = "; the command has not run";
    let asking = async {
        shard(machine, key)
            .await
            .map_err(|why| failure(&why, NOT_RUN))
    };
    let (machine, active) = unless_interrupted(asking).await?;
    let command = parse("command", command, active.command(), is_strict)?;
    let advice = if id.is_some() {
        "it is safe to repeat with the same --id"
    } else {
        "only a command with --id is safe to repeat"
    };
    let sent = id.into_iter().fold(machine.execute(command), Execute::id);
    let outcome = tokio::select! {
        outcome = explained(&machine, meanwhile(sent.send(), "waiting for the outcome")) => outcome,
        () = interrupted() => {
            session::warn(format_args!("the command may have run; {advice}"));
            return Err(Failure::interrupted());
        }
    };
    print(&outcome.map_err(|error| match (error.has_run(), &error) {
        (_, Error::Skipped { .. }) => failure(&error, ""),
        (Some(false), _) => failure(&error, NOT_RUN),
        (Some(true), _) => failure(&error, "; the command has run"),
        (None, Error::Unknown(_)) => failure(&error, &format!("; {advice}")),
        (None, _) => failure(&error, &format!("; the command may have run, and {advice}")),
    })?)
}

async fn activate(machine: &Machine, version: u32, is_confirmed: bool) -> Result<(), Failure> {
    if types(machine).await?.version() < version && !is_confirmed && io::stdin().is_terminal() {
        confirm(&format!(
            "activate version {version}, after which no member can go back"
        ))
        .await?;
    }
    meanwhile(
        machine.activate(version),
        "waiting for the voters, and for any migration's trial",
    )
    .await?;
    say!("version {version} is active");
    Ok(())
}

async fn accept_loss(machine: &Machine, is_confirmed: bool) -> Result<(), Failure> {
    types(machine).await?;
    if !is_confirmed && io::stdin().is_terminal() {
        confirm(
            "continue, although some commands between shards have taken effect on only one side",
        )
        .await?;
    }
    match meanwhile(machine.accept_loss(), "waiting for the shards").await? {
        0 => say!("no pair of shards has stopped"),
        1 => say!("1 pair of shards continues"),
        count => say!("{count} pairs of shards continue"),
    }
    Ok(())
}

async fn resume(machine: &Machine, is_confirmed: bool) -> Result<(), Failure> {
    types(machine).await?;
    if !is_confirmed && io::stdin().is_terminal() {
        confirm(
            "resume timers and leaders' tasks, which may repeat what they did after the backup",
        )
        .await?;
    }
    match meanwhile(machine.resume(), "waiting for the shards").await? {
        0 => say!("nothing was waiting"),
        1 => say!("1 shard has resumed"),
        count => say!("{count} shards have resumed"),
    }
    Ok(())
}

fn show(types: &Types, is_json: bool) -> Result<(), Failure> {
    let shapes = [
        ("command", types.command()),
        ("outcome", types.outcome()),
        ("query", types.query()),
        ("answer", types.answer()),
        ("output", types.output()),
    ];
    if is_json {
        let mut fields = vec![(
            "version".to_owned(),
            Value::Unsigned(types.version().into()),
        )];
        fields.extend(shapes.map(|(role, shape)| (role.to_owned(), Value::Text(shape.to_text()))));
        return print(&Value::Struct(fields));
    }
    let mut out = io::stdout().lock();
    writeln!(out, "version: {}", types.version())?;
    for (role, shape) in shapes {
        writeln!(out, "{role}: {}", safe(&shape.to_text()))?;
    }
    Ok(())
}
