//! The command line of `mosaik-bench regions`.

use {super::Result, std::time::Duration};

pub(super) const USAGE: &str = "\
mosaik-bench regions [CASE]… [OPTION]…

  group        commits of three durable members whose leader is alone at its end of the link
               (80 and 250 ms, 1 % loss, 600 s)
  narrow       calls and commits beside a stream that fills the link
               (80 ms, no loss, 2 and 20 MB/s, a queue of one second, 20 s)
  answers      the rate of 10 MiB answers (80 ms, 1 % loss, 10 s)
  replication  the rate of 256 KiB writes to a durable map (the same)
  snapshot     the time in which a new reader fetches a map of 100 MB (the same link)
  bulk         the last three

  --seconds S        the length of each measurement
  --round-trip MS    the link's round-trip time
  --loss PERCENT     the share of packets that each direction loses
  --bandwidth MB/S   the link's bandwidth
  --callers N        concurrent writers or callers (64; 1 for `narrow` and `answers`)

Without a case, all run. The command fails if an item is lost, an operation fails, or a node sees an
election, a lost link or a removed member. Set RUST_LOG to a level to see more than the warnings.
";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Case {
    Group,
    Narrow,
    Answers,
    Replication,
    Snapshot,
}

const BULK: [Case; 3] = [Case::Answers, Case::Replication, Case::Snapshot];

/// The cases to run. Each option replaces the cases' own values.
#[derive(Debug, Default)]
pub(super) struct Arguments {
    pub(super) cases: Vec<Case>,
    pub(super) window: Option<Duration>,
    pub(super) round_trip: Option<Duration>,
    pub(super) loss: Option<f64>,
    pub(super) bytes_per_second: Option<u64>,
    pub(super) callers: Option<u64>,
}

impl Arguments {
    pub(super) fn parse(mut words: impl Iterator<Item = String>) -> Result<Self> {
        let mut this = Self::default();
        while let Some(word) = words.next() {
            let mut number = |least: f64, most: f64| {
                let number = words.next().and_then(|number| number.parse().ok());
                (number.filter(|number| (least..=most).contains(number)))
                    .ok_or_else(|| format!("{word} takes a number from {least} to {most}"))
            };
            match word.as_str() {
                "group" => this.cases.push(Case::Group),
                "narrow" => this.cases.push(Case::Narrow),
                "answers" => this.cases.push(Case::Answers),
                "replication" => this.cases.push(Case::Replication),
                "snapshot" => this.cases.push(Case::Snapshot),
                "bulk" => this.cases.extend(BULK),
                "--seconds" => this.window = Some(Duration::from_secs_f64(number(1.0, 3_600.0)?)),
                "--round-trip" => {
                    this.round_trip = Some(Duration::from_secs_f64(number(1.0, 2_000.0)? / 1e3));
                }
                "--loss" => this.loss = Some(number(0.0, 50.0)? / 100.0),
                "--bandwidth" => this.bytes_per_second = Some((number(0.01, 1e3)? * 1e6) as u64),
                "--callers" => this.callers = Some(number(1.0, 10_000.0)? as u64),
                _ => return Err(format!("unknown argument {word}").into()),
            }
        }
        if this.cases.is_empty() {
            this.cases = [[Case::Group, Case::Narrow].as_slice(), &BULK].concat();
        }
        Ok(this)
    }
}
