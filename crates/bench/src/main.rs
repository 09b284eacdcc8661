//! Benchmarks mosaik against raw iroh.
//!
//! Nodes communicate over loopback and share this machine's CPUs. The meaningful result is
//! therefore the ratio to raw iroh, which is measured alongside each benchmark.
//! `docs/internals/measurements.md` explains the report.

mod child;
mod collections;
mod end;
#[cfg(target_os = "linux")]
mod fleet;
mod functions;
mod groups;
#[cfg(target_os = "linux")]
mod http;
#[cfg(target_os = "linux")]
mod idle;
mod inspection;
#[cfg(target_os = "linux")]
mod keys;
#[cfg(target_os = "linux")]
mod ledger;
#[cfg(target_os = "linux")]
mod links;
mod load;
#[cfg(target_os = "linux")]
mod machines;
mod measure;
mod nodes;
mod raw;
#[cfg(target_os = "linux")]
mod regions;
mod report;
#[cfg(target_os = "linux")]
mod servers;
mod streams;
mod structs;
mod suite;
mod tickets;
mod together;
mod zones;

use {
    clap::{CommandFactory, Parser, Subcommand, error::ErrorKind},
    core::{fmt::Display, str::FromStr, time::Duration},
    end::job::{self, Job, Result},
    iroh::EndpointAddr,
    report::{Benchmark, Line, Report},
    std::{path::PathBuf, process::ExitCode},
};

/// Measures mosaik. Without a command, all nodes run in this process, beside raw iroh.
#[derive(Parser)]
#[command(args_conflicts_with_subcommands = true)]
struct Arguments {
    #[command(subcommand)]
    command: Option<Command>,
    /// Measure only the figures whose name begins with NAME
    #[arg(long, value_name = "NAME")]
    only: Vec<String>,
    /// How long each figure is measured in a round
    #[arg(long, default_value_t = 2.0, value_parser = between(0.05_f64, 600.0))]
    seconds: f64,
    /// The number of rounds, whose medians the report gives
    #[arg(long, default_value_t = 3, value_parser = up_to(1_000))]
    rounds: usize,
    /// Print the report as JSON
    #[arg(long)]
    json: bool,
    /// Print the names of the figures
    #[arg(long)]
    list: bool,
}

#[derive(Subcommand)]
enum Command {
    /// One process of `cargo xtask compare`
    #[command(after_help = job::USAGE)]
    End {
        // `Job` parses these, because the other systems' ends must read them in the same way.
        #[arg(allow_hyphen_values = true, hide = true)]
        words: Vec<String>,
    },
    #[cfg(target_os = "linux")]
    #[command(flatten)]
    Linux(Box<LinuxCommand>),
    /// Prints a figure that needs a process of its own
    #[command(hide = true)]
    Isolated { figure: String },
    /// Leads a group until it is killed
    #[command(hide = true)]
    Lead {
        #[arg(value_parser = nodes::parse_seed)]
        seed: EndpointAddr,
    },
    /// Fills a durable map, and waits to be killed
    #[command(hide = true)]
    Fill { directory: PathBuf },
}

#[cfg(target_os = "linux")]
#[derive(Subcommand)]
enum LinuxCommand {
    /// Groups, calls and bulk data across a long link
    Regions(regions::Arguments),
    #[command(hide = true)]
    RegionsNode { number: usize, directory: PathBuf },
    /// What dropped objects, greedy clients, repairs and backups cost servers
    #[command(subcommand)]
    Servers(servers::Case),
    /// What a machine costs, and a sequencer through faults
    #[command(subcommand)]
    Machines(machines::Case),
    /// A ledger whose transfers are in tables, on three servers
    Ledger(ledger::Arguments),
    /// The HTTP API, beside etcd's gateway
    Http {
        /// The path of an optimised `mosaik`
        tool: PathBuf,
    },
    /// Round trips, bytes and catalogs with a network key and without
    Keys {
        #[arg(hide = true)]
        end: Option<keys::End>,
    },
    /// A stream on awkward links, beside the kernel's TCP
    Links,
    #[command(hide = true)]
    TcpEnd {
        #[arg(allow_hyphen_values = true)]
        words: Vec<String>,
    },
    /// How soon processes meet, and what they then cost
    Idle {
        /// The number of processes in each measurement
        #[arg(default_values = ["20", "100"], value_parser = between(2_usize, 100_000))]
        counts: Vec<usize>,
    },
    #[command(hide = true)]
    IdleNode { count: usize },
}

/// Returns a parser of the numbers from `least` to `most`. Their type must be the option's.
fn between<T>(least: T, most: T) -> impl Fn(&str) -> Result<T> + Clone
where
    T: FromStr + PartialOrd + Display + Copy,
{
    move |word| match word.parse() {
        Ok(number) if (least..=most).contains(&number) => Ok(number),
        _ => Err(format!("expected a number from {least} to {most}").into()),
    }
}

fn up_to(most: usize) -> impl Fn(&str) -> Result<usize> + Clone {
    between(1, most)
}

/// Exits as for any invalid argument.
fn refuse(why: impl Display) -> ! {
    Arguments::command()
        .error(ErrorKind::InvalidValue, why)
        .exit()
}

fn parse_job(words: Vec<String>) -> Job {
    Job::parse(words.into_iter())
        .unwrap_or_else(|error| refuse(format!("{error}\n\n{}", job::USAGE)))
}

fn main() -> ExitCode {
    #[cfg(target_os = "linux")]
    if let Some(server) = ledger::server() {
        return server.main();
    }
    let arguments = Arguments::parse();
    let outcome = match arguments.command {
        Some(command) => command.run(),
        None => run_suite(&arguments),
    };
    let outcome = outcome.inspect_err(|error| eprintln!("{error}"));
    outcome.map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

impl Command {
    fn run(self) -> Result<()> {
        match self {
            Self::End { words } => end::run(&parse_job(words))?,
            #[cfg(target_os = "linux")]
            Self::Linux(command) => command.run()?,
            Self::Isolated { figure } => println!("{}", measure_here(&figure)?),
            Self::Lead { seed } => groups::lead_until_killed(seed),
            Self::Fill { directory } => collections::keep_until_killed(&directory),
        }
        Ok(())
    }
}

#[cfg(target_os = "linux")]
impl LinuxCommand {
    fn run(self) -> Result<()> {
        match self {
            Self::Regions(arguments) => regions::run(&arguments),
            Self::RegionsNode { number, directory } => regions::run_node(number, directory),
            Self::Servers(case) => case.run(),
            Self::Machines(case) => case.run(),
            Self::Ledger(arguments) => ledger::run(&arguments),
            Self::Http { tool } => http::run(&tool),
            Self::Keys { end } => keys::run(end),
            Self::Links => links::run(),
            Self::TcpEnd { words } => links::tcp_end(&parse_job(words)),
            Self::Idle { counts } => counts.into_iter().try_for_each(idle::measure),
            Self::IdleNode { count } => idle::node(count),
        }
    }
}

#[tokio::main]
async fn measure_here(figure: &str) -> Result<f64> {
    Ok(match figure {
        "group-1000" | "group-1000-idle" | "group-memory" => groups::many_here(figure).await,
        "idle-node" => nodes::idle_node().await,
        "idle-subscription" => nodes::idle_subscription().await,
        _ if figure.starts_with("collections-") => collections::large_here(figure).await,
        _ => return Err(format!("unknown memory measurement {figure}").into()),
    })
}

fn run_suite(arguments: &Arguments) -> Result<()> {
    let benchmarks = suite::select(&arguments.only);
    if benchmarks.is_empty() {
        refuse("no figure matches that name; see --list");
    }
    if arguments.list {
        for Benchmark { figure, .. } in benchmarks {
            println!("{:<16} {}", figure.name, figure.what);
        }
        return Ok(());
    }
    let window = Duration::from_secs_f64(arguments.seconds);
    let mut outcomes = vec![Vec::new(); benchmarks.len()];
    for round in 0..arguments.rounds {
        for (benchmark, outcomes) in benchmarks.iter().zip(&mut outcomes) {
            if !arguments.json {
                eprint!(
                    "\r\x1b[2K{}/{} {}",
                    round + 1,
                    arguments.rounds,
                    benchmark.figure.what
                );
            }
            outcomes.push(suite::measure(benchmark, window));
        }
    }
    if !arguments.json {
        eprint!("\r\x1b[2K");
    }
    let report = Report {
        processors: std::thread::available_parallelism().map_or(1, usize::from),
        seconds: arguments.seconds,
        rounds: arguments.rounds,
        figures: benchmarks
            .iter()
            .zip(&outcomes)
            .map(|(benchmark, outcomes)| Line::new(&benchmark.figure, outcomes))
            .collect(),
    };
    if arguments.json {
        println!("{}", serde_json::to_string_pretty(&report)?);
    } else {
        println!("{}", report.table());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(crate) fn parse(line: &str) -> core::result::Result<Arguments, clap::Error> {
        Arguments::try_parse_from(["mosaik-bench"].into_iter().chain(line.split_whitespace()))
    }

    /// Clap notices only while parsing that an option and its parser differ in type.
    #[cfg(target_os = "linux")]
    #[test]
    fn every_kind_of_command_line_is_accepted() {
        Arguments::command().debug_assert();
        let seed = format!("{}@127.0.0.1:1", mosaik::SecretKey::generate().public());
        let placement = format!("--peer {seed} --data-dir data --node-name 1");
        for line in [
            "--only structs --only collections-insert-leader --seconds 1 --rounds 1",
            "end large-topic --bind 127.0.0.1:41000 --bytes 8 --directory data",
            "regions",
            "regions group bulk --seconds 1.5 --round-trip 80 --loss 0 --bandwidth 2 --callers 3",
            "regions-node 0 data",
            "servers ids --servers 1 --seconds 20",
            "servers grow mosaik --objects 200 --data 1024",
            "servers backups mosaik --topic 1 --gain 1 --interval 1",
            &format!("servers keeper 3 --credentials file {placement}"),
            &format!("servers peer {seed} file"),
            "machines faults",
            &format!("machines server chain1 {placement}"),
            "ledger",
            "ledger kept catch-up --transfers 100000 --callers 2 --seconds 1 --baseline ledger",
            "ledger backup timers ids --backup-seconds 5 --timers 10 --ids 10",
            "http mosaik",
            "keys",
            "keys transfer",
            "links",
            "tcp-end publish --bind 127.0.0.1:1",
            "idle",
            "idle 2 3",
            "idle-node 2",
            &format!("lead {seed}"),
        ] {
            assert_eq!(
                parse(line).err().map(|error| error.to_string()),
                None,
                "{line}"
            );
        }
    }

    #[test]
    fn invalid_arguments_are_refused() {
        for line in [
            "--seconds",
            "--seconds x",
            "--seconds 0",
            "--rounds 0",
            "--nonsense",
        ] {
            assert!(parse(line).is_err(), "{line}");
        }
    }

    #[test]
    fn benchmarks_are_selected_by_name_prefix() {
        let all = parse("").unwrap();
        assert!(suite::select(&all.only).len() > 3);
        let some = parse("--only raw --seconds 0.5 --json").unwrap();
        assert!(
            suite::select(&some.only)
                .iter()
                .all(|one| one.figure.name.starts_with("raw"))
        );
        assert!(some.json);
        assert!(suite::select(&["nothing".to_owned()]).is_empty());
    }
}
