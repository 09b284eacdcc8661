//! `mosaik-bench servers`: what dropped objects, greedy clients, delayed items, repairs and backups cost servers, which are processes of their own.

mod crowd;
mod cycles;
mod fleet;
mod grants;
mod growth;
mod large;
mod repairs;
mod shares;
mod traffic;
mod uploads;
mod work;
mod writers;

use {
    crate::{end::job::Result, nodes},
    iroh::EndpointAddr,
    mosaik::{
        Network,
        keepers::{Role, Server},
        network::NetworkBuilder,
    },
    std::{
        env,
        path::Path,
        process::{Command, ExitCode},
        time::Duration,
    },
    testkit::{Process, piped},
};

pub(crate) use growth::has_spread;

pub(crate) const COMMAND: &str = "servers";
const SERVER: &str = "server";
const CREDENTIALS: &str = "server.creds";
const GREEDY: &str = "greedy";
const READY_TIMEOUT: Duration = Duration::from_mins(2);

const USAGE: &str = "\
mosaik-bench servers cycles [--servers N] [--cycles N] [--at-once N] [--every N]
mosaik-bench servers shares [--servers N] [--seconds N]
mosaik-bench servers grants [--servers N] [--seconds N]
mosaik-bench servers traffic [--servers N] [--seconds N]
mosaik-bench servers delays [--servers N] [--seconds N] [--items N]
mosaik-bench servers ids [--servers N] [--seconds N]
mosaik-bench servers filters [--servers N] [--items N]
mosaik-bench servers fixture
mosaik-bench servers churn TOOL [--replacements N]
mosaik-bench servers copy TOOL [--objects N] [--data MIB] [--seconds N]
mosaik-bench servers grow TOOL [--objects N] [--data MIB] [--seconds N]
mosaik-bench servers crowd TOOL [--objects N] [--seconds N]
mosaik-bench servers large TOOL
mosaik-bench servers backups TOOL [--topic MIB] [--gain MIB] [--interval N]

  --servers N   servers, with their data in TMPDIR (1)
  --cycles N    how often a map and a topic are created, written and dropped (20000)
  --at-once N   concurrent cycles (32)
  --every N     cycles for each line of the report (1000)
  --items N     delayed items, or items from which a reader selects (1000000)
  --seconds N   how long each state is measured (10)

  TOOL              the `mosaik` program, which runs three servers
  --replacements N  servers that are destroyed in turn (30)
  --objects N       topics and maps that blank servers copy (300)
  --data MIB        their total size (100)
  --topic MIB       the topic's size at the first backup (1024)
  --gain MIB        what it gains before the second (10)
  --interval N      seconds between the backups (90)";

struct Options {
    servers: usize,
    cycles: usize,
    at_once: usize,
    every: usize,
    items: usize,
    seconds: usize,
    replacements: usize,
    objects: usize,
    data_mib: usize,
    topic_mib: usize,
    gain_mib: usize,
    interval: usize,
}

impl Options {
    fn parse(words: &[&str]) -> Result<Self> {
        let mut options = Self {
            servers: 1,
            cycles: 20_000,
            at_once: 32,
            every: 1_000,
            items: 1_000_000,
            seconds: 10,
            replacements: 30,
            objects: 300,
            data_mib: 100,
            topic_mib: 1_024,
            gain_mib: 10,
            interval: 90,
        };
        for pair in words.chunks(2) {
            let (option, max) = match pair[0] {
                "--servers" => (&mut options.servers, 5),
                "--cycles" => (&mut options.cycles, 100_000_000),
                "--at-once" => (&mut options.at_once, 256),
                "--every" => (&mut options.every, 100_000_000),
                "--items" => (&mut options.items, 2_000_000),
                "--seconds" => (&mut options.seconds, 600),
                "--replacements" => (&mut options.replacements, 1_000),
                "--objects" => (&mut options.objects, 9_000),
                "--data" => (&mut options.data_mib, 4_000),
                "--topic" => (&mut options.topic_mib, 100_000),
                "--gain" => (&mut options.gain_mib, 100_000),
                "--interval" => (&mut options.interval, 3_600),
                other => return Err(format!("unknown argument {other}").into()),
            };
            *option = pair
                .get(1)
                .and_then(|text| text.parse::<usize>().ok())
                .filter(|number| (1..=max).contains(number))
                .ok_or_else(|| format!("{} must be between 1 and {max}", pair[0]))?;
        }
        Ok(options)
    }
}

pub(crate) fn main(words: &[String]) -> ExitCode {
    let refuse = |why: &str| {
        eprintln!("{why}\n\n{USAGE}");
        ExitCode::from(2)
    };
    let words: Vec<_> = words.iter().map(String::as_str).collect();
    let runtime = tokio::runtime::Runtime::new().expect("the runtime starts");
    let outcome = match words[..] {
        [SERVER, count, directory, seed] => runtime.block_on(serve(count, directory, seed)),
        [GREEDY, seed] => runtime.block_on(shares::take_all(seed)),
        [traffic::PEER, file, seed] => runtime.block_on(traffic::serve(file, seed)),
        ["fixture"] => runtime.block_on(work::fixture()),
        [
            name @ ("cycles" | "shares" | "grants" | "traffic" | "delays" | "ids" | "filters"),
            ..,
        ] => match Options::parse(&words[1..]) {
            Ok(options) if name == "grants" => runtime.block_on(grants::run(&options)),
            Ok(options) if name == "traffic" => runtime.block_on(traffic::run(&options)),
            Ok(options) => runtime.block_on(measure(name, &options)),
            Err(error) => return refuse(&error.to_string()),
        },
        [
            name @ ("churn" | "copy" | "grow" | "crowd" | "large" | "backups"),
            tool,
            ..,
        ] => match Options::parse(&words[2..]) {
            Ok(options) => runtime.block_on(measure_tool(name, tool, &options)),
            Err(error) => return refuse(&error.to_string()),
        },
        _ => return refuse("expected one of these commands"),
    };
    let outcome = outcome.inspect_err(|error| eprintln!("{error}"));
    outcome.map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

async fn measure(name: &str, options: &Options) -> Result<()> {
    let network = client().build().await?;
    let directory = tempfile::tempdir()?;
    let servers = start_servers(&network, options, directory.path())?;
    let outcome = match name {
        "cycles" => Box::pin(cycles::run(&network, options, &servers, directory.path())).await,
        "delays" => Box::pin(work::delays(&network, options, &servers)).await,
        "ids" => Box::pin(work::ids(&network, options, &servers)).await,
        "filters" => Box::pin(work::filters(&network, options)).await,
        _ => Box::pin(shares::run(&network, options)).await,
    };
    for line in servers.iter().flat_map(Process::said) {
        eprintln!("server: {line}");
    }
    outcome
}

async fn measure_tool(name: &str, tool: &str, options: &Options) -> Result<()> {
    let network = client().build().await?;
    let mut fleet = fleet::Fleet::start(&network, tool)?;
    let outcome = match (fleet.wait_ready(), name) {
        (Err(error), _) => Err(error),
        (_, "churn") => Box::pin(repairs::churn(&network, options, &mut fleet)).await,
        (_, "copy") => Box::pin(repairs::copy(&network, options, &mut fleet)).await,
        (_, "grow") => Box::pin(growth::run(&network, options, &mut fleet)).await,
        (_, "crowd") => Box::pin(crowd::run(&network, options, &mut fleet)).await,
        (_, "large") => Box::pin(large::run(&network, &fleet)).await,
        _ => Box::pin(uploads::run(&network, options, &mut fleet)).await,
    };
    for (number, machine) in fleet.machines.iter().enumerate() {
        for line in machine.process.said() {
            eprintln!("server {number}: {line}");
        }
    }
    outcome
}

fn client() -> NetworkBuilder {
    nodes::builder(None).with_role(Role::Client)
}

/// The servers use the file [`CREDENTIALS`] if the directory has one.
fn start_servers(network: &Network, options: &Options, directory: &Path) -> Result<Vec<Process>> {
    let (mut servers, count) = (Vec::new(), options.servers.to_string());
    for number in 0..options.servers {
        servers.push(start(
            network,
            &[SERVER, &count, &format!("{}/{number}", directory.display())],
        )?);
    }
    for server in &servers {
        first_line(server)?;
    }
    Ok(servers)
}

fn seed(network: &Network) -> Result<String> {
    let address = *network
        .local()
        .addr()
        .ip_addrs()
        .next()
        .ok_or("no address")?;
    Ok(format!("{}@{address}", network.local().id()))
}

/// Starts a child process, whose last argument lets it [`join`] the network.
fn start(network: &Network, words: &[&str]) -> Result<Process> {
    let mut command = Command::new(env::current_exe()?);
    command.arg(COMMAND).args(words).arg(seed(network)?);
    Ok(Process::start(piped(&mut command)))
}

fn first_line(child: &Process) -> Result<String> {
    let line = child.written_within(READY_TIMEOUT, |lines| lines.first().cloned());
    line.ok_or_else(|| format!("a child process is not ready: {:?}", child.said()).into())
}

async fn join(network: &Network, seed: &str) -> Result<()> {
    let (id, address) = seed.split_once('@').ok_or("expected ID@ADDRESS")?;
    let peer = EndpointAddr::new(id.parse()?).with_ip_addr(address.parse()?);
    network.discovery().dial(peer).await;
    Ok(())
}

async fn serve(count: &str, directory: &str, seed: &str) -> Result<()> {
    let builder = nodes::builder(None).with_role(Role::Keeper { of: count.parse()? });
    let file = Some(Path::new(directory).with_file_name(CREDENTIALS)).filter(|it| it.exists());
    let builder = file
        .into_iter()
        .fold(builder, NetworkBuilder::with_credentials_file);
    let network = builder.with_data_dir(directory).build().await?;
    join(&network, seed).await?;
    let announce = async {
        while Server::check_ready(&network).is_err() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        println!("ready");
        Ok(())
    };
    match tokio::try_join!(Server::new().run(&network), announce)?.0 {}
}

#[test]
fn invalid_options_are_refused() {
    for line in [
        "--cycles",
        "--every 0",
        "--at-once x",
        "--servers 6",
        "--nonsense 1",
    ] {
        assert!(
            Options::parse(&line.split(' ').collect::<Vec<_>>()).is_err(),
            "{line}"
        );
    }
}
