//! The runner's command line.

use {
    crate::{
        cases::{CASES, Case, System},
        report::{Cell, Row},
    },
    clap::{Parser, value_parser},
    std::{path::PathBuf, time::Duration},
};

/// Measures mosaik beside Zenoh, NATS and etcd.
#[derive(Debug, Parser)]
#[command(override_usage = "cargo xtask compare [OPTIONS]", args_override_self = true, after_help = names())]
pub(crate) struct Options {
    /// Measure the cases whose name begins with NAME
    #[arg(long, value_name = "NAME")]
    only: Vec<String>,
    /// Measure the systems whose name begins with A or B
    #[arg(long, value_name = "A,B", value_delimiter = ',', value_parser = system_prefix)]
    systems: Vec<String>,
    /// The number of rounds; the report gives medians
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u64).range(1..=1_000))]
    pub(crate) rounds: u64,
    /// The length of a measurement; twice that on the long link
    #[arg(long = "seconds", value_name = "S", default_value = "1.5", value_parser = window)]
    pub(crate) window: Duration,
    /// Also count the servers' system calls, packets and allocations. This needs perf, and slows
    /// the servers a little
    #[arg(long)]
    pub(crate) counts: bool,
    /// Where compare.md and compare.svg are written, and durable data is kept during the run
    #[arg(long, value_name = "DIR", default_value = REPORT_DIRECTORY)]
    pub(crate) out: PathBuf,
    /// The path of `mosaik-bench`, which `cargo xtask compare` passes
    #[arg(long, hide = true)]
    pub(crate) mosaik_bench: PathBuf,
}

const REPORT_DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/target/report");

impl Options {
    /// Returns the selected cases, each with an empty cell for each selected system.
    pub(crate) fn rows(&self) -> Vec<Row> {
        let is_selected = |prefixes: &[String], name: &str| {
            prefixes.is_empty() || prefixes.iter().any(|prefix| name.starts_with(prefix))
        };
        let row = |case: Case| {
            let systems = case.systems().iter().copied();
            let systems = systems.filter(|system| is_selected(&self.systems, &system.name()));
            let cells = systems.map(Cell::new).collect();
            Row { case, cells }
        };
        let rows = CASES.into_iter().map(row);
        rows.filter(|row| is_selected(&self.only, row.case.name) && !row.cells.is_empty())
            .collect()
    }
}

fn names() -> String {
    let cases = CASES.map(|case| case.name).join(", ");
    let systems = System::ALL.map(System::name).join(", ");
    format!("cases: {cases}\nsystems: {systems}")
}

fn system_prefix(prefix: &str) -> Result<String, &'static str> {
    let is_known = System::ALL
        .iter()
        .any(|system| system.name().starts_with(prefix));
    is_known.then(|| prefix.to_owned()).ok_or("unknown system")
}

fn window(text: &str) -> Result<Duration, &'static str> {
    match text.parse() {
        Ok(seconds @ 0.05..=600.0) => Ok(Duration::from_secs_f64(seconds)),
        _ => Err("expected a number between 0.05 and 600"),
    }
}
