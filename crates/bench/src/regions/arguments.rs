//! The command line of `mosaik-bench regions`.

use crate::between;

const CASES: &str = "\
Cases:
  group        commits of three durable members whose leader is alone at its end of the link
               (80 and 250 ms, 1 % loss, 600 s)
  narrow       calls and commits beside a stream that fills the link
               (80 ms, no loss, 2 and 20 MB/s, a queue of one second, 20 s)
  answers      the rate of 10 MiB answers (80 ms, 1 % loss, 10 s)
  replication  the rate of 256 KiB writes to a durable map (the same)
  snapshot     the time in which a new reader fetches a map of 100 MB (the same link)
  bulk         the last three

Each option replaces the cases' own values. The command fails if an item is lost, an operation
fails, or a node sees an election, a lost link or a removed member. Set RUST_LOG to a level to see
more than the warnings.";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Case {
    Group,
    Narrow,
    Answers,
    Replication,
    Snapshot,
}

#[derive(clap::Args)]
#[command(after_help = CASES)]
pub(crate) struct Arguments {
    #[arg(default_values = ["group", "narrow", "bulk"], value_parser = cases)]
    pub(super) cases: Vec<&'static [Case]>,
    /// The length of each measurement
    #[arg(long, value_parser = between(1.0_f64, 3_600.0))]
    pub(super) seconds: Option<f64>,
    /// The link's round-trip time
    #[arg(long, value_name = "MS", value_parser = between(1.0_f64, 2_000.0))]
    pub(super) round_trip: Option<f64>,
    /// The share of packets that each direction loses
    #[arg(long, value_name = "PERCENT", value_parser = between(0.0_f64, 50.0))]
    pub(super) loss: Option<f64>,
    /// The link's bandwidth
    #[arg(long, value_name = "MB/S", value_parser = between(0.01_f64, 1e3))]
    pub(super) bandwidth: Option<f64>,
    /// Concurrent writers or callers (64; 1 for `narrow` and `answers`)
    #[arg(long, value_parser = between(1_u64, 10_000))]
    pub(super) callers: Option<u64>,
}

fn cases(name: &str) -> Result<&'static [Case], &'static str> {
    Ok(match name {
        "group" => &[Case::Group],
        "narrow" => &[Case::Narrow],
        "answers" => &[Case::Answers],
        "replication" => &[Case::Replication],
        "snapshot" => &[Case::Snapshot],
        "bulk" => &[Case::Answers, Case::Replication, Case::Snapshot],
        _ => return Err("unknown case"),
    })
}
