//! Benchmarks mosaik against raw iroh.
//!
//! Nodes communicate over loopback and share this machine's CPUs. The meaningful result is
//! therefore the ratio to raw iroh, which is measured alongside each benchmark.
//! `docs/internals/measurements.md` explains the report.

mod collections;
mod end;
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
    core::time::Duration,
    report::{Line, Report},
    std::process::ExitCode,
    suite::Settings,
};

const USAGE: &str = "\
mosaik-bench [--only NAME]… [--seconds S] [--rounds N] [--json] [--list]
mosaik-bench end ROLE …   one process of `cargo xtask compare`
mosaik-bench regions …    groups, calls and bulk data across a long link
mosaik-bench servers …    what dropped objects, greedy clients, repairs and backups cost servers
mosaik-bench machines …   what a machine costs, and a sequencer through faults
mosaik-bench http TOOL    the HTTP API of that program, beside etcd's gateway
mosaik-bench keys         round trips, bytes and catalogs with a network key and without
mosaik-bench links        a stream on awkward links, beside the kernel's TCP
mosaik-bench idle [N]…    how soon N processes meet, and what they then cost (20 and 100)

  --only NAME   measure figures whose name begins with NAME
  --seconds S   how long each figure is measured in a round (2)
  --rounds N    rounds; the report gives medians (3)
  --json        print the report as JSON
  --list        print the names of the figures
";

struct Arguments {
    only: Vec<String>,
    seconds: f64,
    rounds: usize,
    json: bool,
    list: bool,
}

fn arguments(given: impl Iterator<Item = String>) -> Result<Arguments, String> {
    let mut arguments = Arguments {
        only: Vec::new(),
        seconds: 2.0,
        rounds: 3,
        json: false,
        list: false,
    };
    let mut given = given;
    while let Some(argument) = given.next() {
        let mut value = || {
            given
                .next()
                .ok_or_else(|| format!("{argument} needs a value"))
        };
        match argument.as_str() {
            "--only" => arguments.only.push(value()?),
            "--seconds" => {
                let seconds: f64 = value()?.parse().map_err(|_| "--seconds takes a number")?;
                if !(0.05..=600.0).contains(&seconds) {
                    return Err("--seconds must be between 0.05 and 600".to_owned());
                }
                arguments.seconds = seconds;
            }
            "--rounds" => {
                arguments.rounds = value()?.parse().map_err(|_| "--rounds takes a number")?;
                if !(1..=1_000).contains(&arguments.rounds) {
                    return Err("--rounds must be between 1 and 1000".to_owned());
                }
            }
            "--json" => arguments.json = true,
            "--list" => arguments.list = true,
            other => return Err(format!("unknown argument {other}")),
        }
    }
    Ok(arguments)
}

/// Runs one measurement in this child process, isolated from other benchmarks, and prints the
/// result.
fn print_memory(what: &str) -> ExitCode {
    let runtime = tokio::runtime::Runtime::new().expect("the runtime starts");
    let measured = runtime.block_on(async {
        match what {
            "group-1000" | "group-1000-idle" | "group-memory" => Ok(groups::many_here(what).await),
            _ if what.starts_with("collections-") => Ok(collections::large_here(what).await),
            _ => nodes::memory_here(what).await,
        }
    });
    match measured {
        Ok(kib) => {
            println!("{kib}");
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("{error}");
            ExitCode::from(2)
        }
    }
}

/// Runs the body of a child process that a crash benchmark will kill.
fn until_killed(doing: impl Future<Output = ()>) -> ExitCode {
    let runtime = tokio::runtime::Runtime::new().expect("the runtime starts");
    runtime.block_on(doing);
    ExitCode::SUCCESS
}

fn main() -> ExitCode {
    let mut given = std::env::args().skip(1);
    match (given.next().as_deref(), given.next()) {
        (Some(end::COMMAND), _) => return end::main(std::env::args().skip(2)),
        #[cfg(target_os = "linux")]
        (Some(regions::COMMAND), _) => return regions::main(std::env::args().skip(2)),
        #[cfg(target_os = "linux")]
        (
            Some(
                command @ (http::COMMAND
                | idle::COMMAND
                | keys::COMMAND
                | links::COMMAND
                | machines::COMMAND),
            ),
            _,
        ) => {
            let run = match command {
                http::COMMAND => http::main,
                idle::COMMAND => idle::main,
                keys::COMMAND => keys::main,
                machines::COMMAND => machines::main,
                _ => links::main,
            };
            let words: Vec<_> = std::env::args().skip(2).collect();
            let outcome = run(&words).inspect_err(|error| eprintln!("{error}"));
            return outcome.map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS);
        }
        #[cfg(target_os = "linux")]
        (Some(servers::COMMAND), _) => {
            return servers::main(&std::env::args().skip(2).collect::<Vec<_>>());
        }
        (Some(nodes::CHILD), what) => return print_memory(&what.unwrap_or_default()),
        (Some(groups::LEADER), peer) => {
            return until_killed(groups::lead_until_killed(&peer.unwrap_or_default()));
        }
        (Some(collections::KEEPER), directory) => {
            let directory = directory.unwrap_or_default();
            return until_killed(collections::keep_until_killed(&directory));
        }
        _ => {}
    }
    let arguments = match arguments(std::env::args().skip(1)) {
        Ok(arguments) => arguments,
        Err(error) => {
            eprintln!("{error}\n\n{USAGE}");
            return ExitCode::from(2);
        }
    };
    let figures = suite::select(&arguments.only);
    if figures.is_empty() {
        eprintln!("no figure matches that name; see --list");
        return ExitCode::from(2);
    }
    if arguments.list {
        for figure in figures {
            println!("{:<16} {}", figure.name, figure.what);
        }
        return ExitCode::SUCCESS;
    }
    let settings = Settings {
        window: Duration::from_secs_f64(arguments.seconds),
    };
    let mut outcomes = vec![Vec::new(); figures.len()];
    for round in 0..arguments.rounds {
        for (figure, outcomes) in figures.iter().zip(&mut outcomes) {
            if !arguments.json {
                eprint!(
                    "\r\x1b[2K{}/{} {}",
                    round + 1,
                    arguments.rounds,
                    figure.what
                );
            }
            outcomes.push(suite::measure(figure, settings));
        }
    }
    if !arguments.json {
        eprint!("\r\x1b[2K");
    }
    let report = Report {
        processors: std::thread::available_parallelism().map_or(1, usize::from),
        seconds: arguments.seconds,
        rounds: arguments.rounds,
        figures: figures
            .iter()
            .zip(&outcomes)
            .map(|(one, all)| Line::new(one, all))
            .collect(),
    };
    if arguments.json {
        match serde_json::to_string_pretty(&report) {
            Ok(json) => println!("{json}"),
            Err(error) => {
                eprintln!("the report cannot be written as JSON: {error}");
                return ExitCode::FAILURE;
            }
        }
    } else {
        println!("{}", report.table());
    }
    ExitCode::SUCCESS
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Arguments, String> {
        arguments(line.split_whitespace().map(str::to_owned))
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
                .all(|one| one.name.starts_with("raw"))
        );
        assert!(some.json);
        assert!(suite::select(&["nothing".to_owned()]).is_empty());
    }
}
