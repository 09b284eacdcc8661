//! `mosaik server`: keeps the collections of stateless programs, and runs a [`Program`]'s own code.

use {
    super::{
        gateway::{self, HttpArgs},
        topic::parse::size,
    },
    crate::{
        Program,
        admission::{RoleArgs, Rule},
        args::{ListenArgs, NetworkArgs, parse_time},
        environment,
        failure::Failure,
        health::{self, Health},
        offsite::{Backups, OffsiteArgs},
        program::{Configured, Skip, Tasks},
        session::{self, say},
    },
    clap::{Args, ValueHint},
    core::{convert::Infallible, future::pending, ops::ControlFlow, time::Duration},
    mosaik::{
        Network, Tag,
        keepers::{Role, Server},
        network::NetworkBuilder,
    },
    std::{
        collections::BTreeSet,
        net::SocketAddr,
        path::{Path, PathBuf},
        sync::Arc,
    },
    tokio::{net::TcpListener, sync::watch, time::sleep},
};

pub(crate) const HELP: &str = "\
Without --role, this is a single server:
  mosaik server -n shop --data-dir data
Or start three, each with its own directory. Any one of them may then fail, and a new one replaces it:
  mosaik server -n shop --role server:3 --data-dir a --node-name a
Programs and commands use them in the role of a client:
  mosaik map set -n shop --role client prices tea 250
For other machines, give all nodes one key; see `mosaik key --help`. Without a rule for keepers, every
holder of the key can gain a vote, and with --open, so can every node that the network admits.";

/// How long HTTP requests get to finish. The cluster should not wait long for a server that is stopping.
const FINISH_TIMEOUT: Duration = Duration::from_secs(3);
const HEALTH_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug, Args)]
pub(crate) struct ServerArgs {
    #[command(flatten)]
    network: NetworkArgs,
    #[command(flatten)]
    role: RoleArgs,
    /// The directory for this server's data and, by default, its identity [default: `MOSAIK_DATA_DIR`]
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath)]
    data_dir: Option<PathBuf>,
    #[command(flatten)]
    listen: ListenArgs,
    /// Found a new cluster, although this machine knows of another one in the network, as after emptying
    /// the data directory. Refused if the directory has data.
    #[arg(long)]
    new_cluster: bool,
    /// Under server:N, replace a server that has been missing for this long, or for 10s beside a new server without data [default: 60s]
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    replace_after: Option<Duration>,
    /// Have the servers whose --location is nearest to this one lead the busy topics and collections.
    #[arg(long, value_name = "PATH")]
    leader_location: Option<mosaik::discovery::Location>,
    /// A tag of this server, which `mosaik cluster place` can require for some objects. Repeatable.
    #[arg(long = "tag", value_name = "TAG", value_parser = crate::names::parse_tag)]
    tags: Vec<String>,
    /// Serve /livez and /readyz over HTTP.
    #[arg(long, value_name = "ADDRESS:PORT")]
    health: Option<SocketAddr>,
    /// Serve Prometheus metrics over HTTP.
    #[arg(long, value_name = "ADDRESS:PORT")]
    metrics: Option<SocketAddr>,
    /// Also keep collections and topics that require tickets with this rule. Repeatable. For
    /// collections, the server needs such a ticket itself.
    #[arg(long, value_name = "RULE")]
    validator: Vec<Rule>,
    /// Refuse new collections and topics beyond this number [default: 10000]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=65_536))]
    max_collections: Option<u32>,
    /// Refuse writes that add data while all keys, values and topics' state exceed this size, such as 500MB [default: 4GiB]
    #[arg(long, value_name = "SIZE", value_parser = positive_size)]
    max_bytes: Option<u64>,
    /// Skip the command at this position of a machine's log, which has paused the machine or does not return. Its effect is
    /// lost. `inspect` shows the position. Repeatable.
    #[arg(long = "skip", value_name = "NAME[/SHARD]:POSITION")]
    skips: Vec<Skip>,
    #[command(flatten)]
    offsite: OffsiteArgs,
    #[command(flatten)]
    http: HttpArgs,
}

fn positive_size(text: &str) -> Result<u64, &'static str> {
    match size(text)? {
        0 => Err("the size must be at least one byte"),
        bytes => Ok(bytes),
    }
}

fn health_of(network: &Network) -> Health {
    Health {
        alive: Server::check_alive(network).map_err(|why| why.to_string()),
        ready: Server::check_ready(network).map_err(|why| why.to_string()),
    }
}

pub(crate) async fn run(mut args: ServerArgs, program: &Program) -> Result<(), Failure> {
    let role = args.role.role()?.unwrap_or(Role::Keeper { of: 1 });
    if role == Role::Client {
        return Err(Failure::usage(
            "a server needs --role keeper:N or server:N, where N is the number of servers",
        ));
    }
    let directory = args
        .data_dir
        .clone()
        .or_else(environment::data_dir)
        .ok_or_else(|| Failure::usage("a server needs --data-dir DIR or MOSAIK_DATA_DIR"))?;
    let machines = program.machines.configure(&args.skips)?;
    let backups = args.offsite.open(&directory)?;
    let listener = health::bind(args.health).await?;
    while serve(
        &args,
        &machines,
        &program.tasks,
        role,
        &directory,
        backups.as_ref(),
        listener.as_ref(),
    )
    .await?
    .is_continue()
    {
        args.new_cluster = false;
    }
    Ok(())
}

/// Runs one node. The server continues with another if its backup location has given it other data.
async fn serve(
    args: &ServerArgs,
    machines: &Configured<'_>,
    tasks: &Tasks,
    role: Role,
    directory: &Path,
    backups: Option<&Backups>,
    listener: Option<&TcpListener>,
) -> Result<ControlFlow<()>, Failure> {
    let addresses: BTreeSet<_> = args.listen.listen.iter().copied().collect();
    let tags = args.tags.iter().map(|tag| Tag::from(tag.as_str()));
    let mut node = args.network.builder(tags.collect())?;
    if let Some(backups) = backups {
        node = backups.prepare(node).await?;
    }
    let node = args.role.apply(node)?.with(|mut builder| {
        if let Some(location) = args.leader_location.clone() {
            builder = builder.with_leader_location(location);
        }
        if args.new_cluster {
            builder = builder.new_cluster();
        }
        if args.network.access.open {
            builder = builder.allow_any_server();
        }
        args.replace_after
            .into_iter()
            .fold(builder, NetworkBuilder::with_replace_after)
            .with_addresses(addresses)
            .with_role(role)
            .with_prometheus_addr(args.metrics)
    });
    let network = session::start(node.with_data_dir(directory)).await?;
    // The members come first, because a server without them reports that their machines are not kept.
    let opened = machines.open(&network).and_then(|members| {
        let http = args.http.clone();
        Ok((
            members,
            http.bind(&network, &args.validator, FINISH_TIMEOUT)?,
        ))
    });
    let ((mut members, sources), gateway) = match opened {
        Ok(opened) => opened,
        Err(failure) => {
            network.close().await;
            return Err(failure);
        }
    };
    let network = Arc::new(network);
    for address in network.local().addr().ip_addrs() {
        say!("join with --peer {}@{address}", network.local().id());
    }
    let mut server = args
        .validator
        .iter()
        .map(Rule::validator)
        .fold(Server::new(), Server::with_validator);
    if let Some(max) = args.max_collections {
        server = server.with_max_collections(max);
    }
    if let Some(max) = args.max_bytes {
        server = server.with_max_bytes(max);
    }
    let health = watch::Sender::new(health_of(&network));
    let hand_over = async {
        session::interrupted().await;
        Server::hand_over(&network).await;
    };
    let stop = async { tokio::join!(gateway::serve(&network, gateway), hand_over) };
    let back_up = async {
        let Some(backups) = backups else {
            // These would keep the groups of dropped machines.
            drop(sources);
            return pending().await;
        };
        Box::pin(backups.run(&network, sources)).await
    };
    let serving = async {
        tokio::select! {
            biased;
            Err(error) = server.run(&network) => Err(Failure::new(error)),
            ((), ()) = stop => Ok(ControlFlow::Break(())),
            restart = back_up => restart.map(ControlFlow::Continue),
            never = &mut members => match never {},
            never = watch_health(&network, &health) => match never {},
            never = health::serve(listener, health.subscribe()) => match never {},
        }
    };
    let outcome = tasks.run_during(&network, Box::pin(serving)).await;
    let network = Arc::into_inner(network).expect("the tasks have ended");
    network.close().await;
    outcome
}

/// Checks at a fixed rate, so that requests cannot load the node.
async fn watch_health(network: &Network, health: &watch::Sender<Health>) -> Infallible {
    let mut was_ready = false;
    loop {
        let now = health_of(network);
        if now.ready.is_ok() && !core::mem::replace(&mut was_ready, true) {
            say!("the server is ready");
        }
        health.send_modify(|shown| *shown = now);
        sleep(HEALTH_INTERVAL).await;
    }
}
