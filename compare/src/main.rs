//! Measures mosaik beside Zenoh, NATS and etcd. `cargo xtask compare` builds and starts this program.
//!
//! Every measurement has fresh processes, one for each end, in network namespaces of their own. The
//! ends of mosaik are `mosaik-bench end`. Those of the other systems are this program again.

mod cases;
mod clients;
mod counts;
#[path = "../../crates/bench/src/end/job.rs"]
mod job;
#[path = "../../crates/bench/src/end/method.rs"]
mod method;
mod options;
mod processes;
mod report;
mod trial;
mod usage;

use {
    clap::Parser,
    job::Result,
    options::Options,
    report::{Machine, Row},
    std::{env, fs, process::ExitCode},
};

fn main() -> ExitCode {
    let mut words = env::args().skip(1).peekable();
    let outcome = if words.next_if_eq(clients::COMMAND).is_some() {
        clients::run(words)
    } else {
        compare(&Options::parse())
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn compare(options: &Options) -> Result<()> {
    let mut rows = options.rows();
    if rows.is_empty() {
        return Err("no case matches --only and --systems; see --help".into());
    }
    let machine = Machine::inspect(&rows, options.counts)?;
    fs::create_dir_all(&options.out)?;

    // The systems take turns, so that a slow period of the machine affects all of them.
    for round in 1..=options.rounds {
        for Row { case, cells } in &mut rows {
            for cell in cells {
                eprint!(
                    "{round}/{} {} {}: ",
                    options.rounds,
                    case.name,
                    cell.system.name()
                );
                let outcome = trial::run(case, cell.system, options, round);
                match &outcome {
                    Ok(round) => eprintln!("{}", report::figure(case, round.measured)),
                    Err(error) => eprintln!("failed: {error}"),
                }
                cell.rounds.push(outcome.map_err(|error| error.to_string()));
            }
        }
    }

    let table = report::table(&rows, &machine, options);
    print!("{table}");
    fs::write(options.out.join("compare.md"), table)?;
    fs::write(options.out.join("compare.svg"), report::chart(&rows))?;
    eprintln!(
        "wrote compare.md and compare.svg to {}",
        options.out.display()
    );
    let mut cells = rows.iter().flat_map(|row| &row.cells);
    if cells.any(|cell| cell.median().is_err()) {
        return Err("some measurements failed".into());
    }
    Ok(())
}
