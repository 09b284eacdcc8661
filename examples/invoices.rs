//! A whole service: it hands out invoice numbers, never the same one twice, to clients that have a
//! ticket. Its operator can replace it with a version that uses another prefix.

use {
    mosaik::{
        Digest, GroupKey, Network, SecretKey, UniqueId,
        deployments::{Access, BindError, Configuration, Deployment, Instance, Successor},
        functions::CallError,
        groups::{ApplyContext, ConsensusConfig, LogReplaySync, StateMachine},
        network::Preset,
        primitives::encoding::{deserialize, try_serialize, try_serialize_to_writer},
        tickets::{ChronoDuration, EdDsa, EdDsaSigningKey, Jwt, JwtTicketBuilder, Ticket},
    },
    serde::{Deserialize, Serialize},
    std::{
        env, fs,
        io::{self, Read, Write},
        time::Duration,
    },
};

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

/// Everything on which servers and clients must agree.
#[derive(Clone, Configuration)]
struct Config {
    #[intent]
    instance: Instance,
    #[content(1)]
    prefix: String,
    /// The first number that this version hands out.
    #[content(2)]
    first: u64,
    #[access(3)]
    clients: Access,
    #[access(4)]
    servers: Access,
}

impl Config {
    /// Returns the first version, for the operator whose public key is in `operator.pub`.
    fn original() -> Outcome<Self> {
        let operator = read_key("operator.pub")?;
        let role = |role: &str| {
            Access::OPEN.require(Jwt::with_key(EdDsa::new(operator)).require_claim("role", role))
        };
        Ok(Self {
            instance: Instance::new("acme").with_operator(operator),
            prefix: "A".to_owned(),
            first: 1,
            clients: role("client"),
            servers: role("server"),
        })
    }

    /// Returns the next version. `payload` holds its prefix and its first number.
    fn next(&self, payload: &[u8]) -> Outcome<Self> {
        let mut next = self.clone();
        next.instance = next.instance.with_epoch(self.instance.epoch() + 1);
        (next.prefix, next.first) = deserialize(payload)?;
        Ok(next)
    }
}

#[derive(Debug, Serialize, Deserialize)]
enum Refusal {
    /// This version has ended; its successor continues.
    Frozen,
    Failed(String),
}

mosaik::declare::deployment! {
    Invoices for Config, "invoices", schema: 1;
    /// Returns an unused invoice number.
    function take = () -> Result<String, Refusal>,
        users: |config| config.clients.clone(), operators: |config| config.servers.clone();
    /// Ends this version, and returns the first number that it did not hand out.
    function freeze = () -> Result<u64, Refusal>,
        users: |config| config.servers.clone(), operators: |config| config.servers.clone(),
        idempotent: true;
}

#[derive(Clone, Serialize, Deserialize)]
enum Command {
    Take,
    Freeze,
}

#[derive(Serialize, Deserialize)]
struct Counter {
    next: u64,
    is_frozen: bool,
}

impl StateMachine for Counter {
    type Command = Command;
    type Query = ();
    type QueryResult = u64;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        UniqueId::from("invoices.counter")
    }

    fn apply(&mut self, command: Command, context: &dyn ApplyContext) {
        self.apply_with_result(command, context);
    }

    fn apply_with_result(&mut self, command: Command, _: &dyn ApplyContext) -> Option<u64> {
        let number = self.next;
        match command {
            Command::Take if self.is_frozen => return None,
            Command::Take => self.next += 1,
            Command::Freeze => self.is_frozen = true,
        }
        Some(number)
    }

    fn query(&self, (): ()) -> u64 {
        self.next
    }

    // `save` and `restore` enable snapshots, without which the log would grow forever.
    fn save(&self, mut out: &mut dyn Write) -> io::Result<bool> {
        try_serialize_to_writer(self, &mut out).map_err(io::Error::other)?;
        Ok(true)
    }

    fn restore(&mut self, from: &mut dyn Read) -> io::Result<bool> {
        let mut bytes = Vec::new();
        from.read_to_end(&mut bytes)?;
        *self = deserialize(bytes).map_err(io::Error::other)?;
        Ok(true)
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}

fn read(file: &str) -> Outcome<Vec<u8>> {
    Ok(fs::read(file).map_err(|error| format!("{file}: {error}"))?)
}

fn read_key(file: &str) -> Outcome<[u8; 32]> {
    let key = read(file)?.try_into();
    Ok(key.map_err(|_| format!("{file}: not a key"))?)
}

/// Writes a file that only its owner can read. Never replaces one.
fn create(file: &str, bytes: &[u8]) -> Outcome {
    let mut options = fs::File::options();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    let created = options.write(true).create_new(true).open(file);
    let mut created = created.map_err(|error| format!("{file}: {error}"))?;
    created.write_all(bytes)?;
    Ok(created.sync_all()?)
}

fn init() -> Outcome {
    let key = SecretKey::generate();
    create("operator.key", &key.to_bytes())?;
    create("operator.pub", key.public().as_bytes())
}

/// Creates a node's key, and a ticket that gives it a role for 30 days.
fn admit(node: &str, role: &str) -> Outcome {
    let issuer = EdDsaSigningKey::from_bytes(read_key("operator.key")?);
    let tickets = JwtTicketBuilder::new(issuer).claim("role", role);
    let key = SecretKey::generate();
    let ticket = tickets
        .expires_in(ChronoDuration::days(30))
        .build(&key.public());
    create(&format!("{node}.key"), &key.to_bytes())?;
    create(&format!("{node}.ticket"), ticket.data())
}

/// Starts a node, and publishes its ticket.
async fn join(node: &str) -> Outcome<Network> {
    let network = Network::builder("example.office")
        .with_preset(Preset::Local)
        .with_secret_key(SecretKey::from_bytes(&read_key(&format!("{node}.key"))?))
        .with_data_dir(format!("{node}.data"))
        .build()
        .await?;
    let ticket = Ticket::new(Jwt::CLASS, read(&format!("{node}.ticket"))?.into());
    network.discovery().add_ticket(ticket);
    Ok(network)
}

/// Returns the latest version and the records that lead to it, from the files `successor.N`.
fn latest() -> Outcome<(Config, Vec<Successor>)> {
    let (mut config, mut records) = (Config::original()?, Vec::new());
    loop {
        let file = format!("successor.{}", records.len() + 1);
        if !fs::exists(&file)? {
            return Ok((config, records));
        }
        let record = Successor::from_bytes(&read(&file)?)?;
        record.verify(&Invoices::fingerprint(&config))?;
        config = config.next(record.payload())?;
        records.push(record);
    }
}

/// Serves the latest version until `stop` resolves.
async fn serve<T>(node: &str, stop: impl Future<Output = T>) -> Outcome<T> {
    let (config, records) = latest()?;
    let network = join(node).await?;
    let server = Invoices::serve(&network, &config)?;
    for record in records {
        server.advertise_successor(record)?;
    }

    let counter = Counter {
        next: config.first,
        is_frozen: false,
    };
    let consensus = ConsensusConfig {
        // With several servers, make this more than half of their number.
        min_voters: 1,
        bootstrap_delay: Duration::from_millis(500),
        ..ConsensusConfig::default()
    };
    let group = network
        .groups()
        .with_key(GroupKey::new(server.id("counter")));
    let mut group = group
        .with_state_machine(counter)
        .with_consensus_config(consensus);
    // Anybody can compute the group's key, so only tickets keep others out.
    for validator in config.servers.validators() {
        group = group.require_ticket(validator.clone());
    }
    let group = group.join();
    let online = group.when().online();
    let execute = move |command| {
        let result = group.execute_with_result(command);
        async move {
            let number = result
                .await
                .map_err(|error| Refusal::Failed(error.to_string()))?;
            number.ok_or(Refusal::Frozen)
        }
    };

    let mut stop = std::pin::pin!(stop);
    let outcome = tokio::select! {
        outcome = &mut stop => outcome,
        () = online => {
            let freeze = execute.clone();
            let _freeze = server.freeze().serve(move |(), _| freeze(Command::Freeze))?;
            let _take = server.take().serve(move |(), _| {
                let (number, prefix) = (execute(Command::Take), config.prefix.clone());
                async move { Ok(format!("{prefix}-{}", number.await?)) }
            })?;
            println!("serving epoch {}", server.binding().fingerprint().epoch());
            stop.await
        }
    };
    network.close().await;
    Ok(outcome)
}

/// Takes a number. The client knows only the first version, and follows its successors.
async fn take(node: &str) -> Outcome<String> {
    let (network, mut config) = (join(node).await?, Config::original()?);
    let number = loop {
        let successor = match Invoices::bind(&network, &config).await {
            Ok(invoices) => match invoices.take().call(()).await {
                Ok(number) => break number,
                Err(CallError::Application(Refusal::Frozen)) => {
                    println!("waiting for the next version");
                    invoices.binding().superseded().await
                }
                Err(CallError::Application(Refusal::Failed(why))) => return Err(why.into()),
                Err(error) => return Err(error.into()),
            },
            Err(BindError::Superseded { successor, .. }) => successor,
            Err(error) => return Err(error.into()),
        };
        config = config.next(successor.payload())?;
        successor.leads_to(&Invoices::fingerprint(&config))?;
    };
    network.close().await;
    Ok(number)
}

/// Freezes the latest version, and signs a successor that continues its numbers.
async fn replace(node: &str, prefix: &str) -> Outcome {
    let key = SecretKey::from_bytes(&read_key("operator.key")?);
    let (network, (old, _)) = (join(node).await?, latest()?);
    let first = Invoices::bind(&network, &old)
        .await?
        .freeze()
        .call(())
        .await?;
    network.close().await;

    let payload = try_serialize(&(prefix, first))?;
    let new = old.next(&payload)?;
    let (from, to) = (Invoices::fingerprint(&old), Invoices::fingerprint(&new));
    let record = Successor::sign(&key, &from, &to, Digest::from_u64(first), payload)?;
    create(&format!("successor.{}", record.epoch()), &record.to_bytes())
}

/// Plays all roles in a temporary directory.
async fn tour() -> Outcome {
    let directory = env::temp_dir().join(format!("invoices-{}", Digest::random()));
    fs::create_dir(&directory)?;
    env::set_current_dir(&directory)?;
    init()?;
    admit("server", "server")?;
    admit("admin", "server")?;
    admit("alice", "client")?;
    let mut numbers = vec![serve("server", take("alice")).await??];
    // The server restarts each time, and continues from its data directory.
    numbers.push(serve("server", take("alice")).await??);
    serve("server", replace("admin", "B")).await??;
    numbers.push(serve("server", take("alice")).await??);
    assert_eq!(numbers, ["A-1", "A-2", "B-3"]);
    println!("{numbers:?}");
    env::set_current_dir(env::temp_dir())?;
    Ok(fs::remove_dir_all(directory)?)
}

async fn run(args: &[&str]) -> Outcome {
    match *args {
        [] => Box::pin(tour()).await,
        ["init"] => init(),
        ["admit", node, role @ ("client" | "server")] => admit(node, role),
        ["serve", node] => serve(node, mosaik::shutdown_signal()).await,
        ["take", node] => take(node).await.map(|number| println!("{number}")),
        ["replace", node, prefix] => replace(node, prefix).await,
        _ => Err(
            "usage: init | admit NODE ROLE | serve NODE | take NODE | replace NODE PREFIX".into(),
        ),
    }
}

#[tokio::main]
async fn main() {
    let args: Vec<String> = env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    if let Err(error) = Box::pin(run(&args)).await {
        eprintln!("error: {error}");
        std::process::exit(1);
    }
}
