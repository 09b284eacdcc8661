//! The runner's command line.

use {
    crate::{
        cases::{CASES, Case, System},
        job::{Result, value},
        report::{Cell, Row},
    },
    std::{
        path::{Path, PathBuf},
        time::Duration,
    },
};

pub(crate) fn usage() -> String {
    format!(
        "\
cargo xtask compare [--only NAME]… [--systems A,B] [--rounds N] [--seconds S] [--counts] [--out DIR]

  --only NAME    measure the cases whose name begins with NAME
  --systems A,B  measure the systems whose name begins with A or B
  --rounds N     rounds; the report gives medians (3)
  --seconds S    the length of a measurement; twice that on the long link (1.5)
  --counts       also count the servers' system calls, packets and allocations.
                 This needs perf, and slows the servers a little
  --out DIR      where compare.md and compare.svg are written, and durable data is
                 kept during the run (compare/target/report)

cases: {}
systems: {}
",
        CASES.map(|case| case.name).join(", "),
        System::ALL.map(System::name).join(", "),
    )
}

#[derive(Debug)]
pub(crate) struct Options {
    only: Vec<String>,
    systems: Vec<System>,
    pub(crate) rounds: u64,
    pub(crate) window: Duration,
    pub(crate) counts: bool,
    pub(crate) out: PathBuf,
    pub(crate) mosaik_bench: PathBuf,
}

impl Options {
    pub(crate) fn parse(mut words: impl Iterator<Item = String>) -> Result<Self> {
        let (mut only, mut systems, mut counts) = (Vec::new(), System::ALL.to_vec(), false);
        let (mut rounds, mut seconds, mut mosaik_bench) = (3, 1.5, None);
        let mut out = Path::new(env!("CARGO_MANIFEST_DIR")).join("target/report");
        while let Some(option) = words.next() {
            match option.as_str() {
                "--only" => only.push(value(&option, words.next())?),
                "--systems" => systems = systems_named(&value::<String>(&option, words.next())?)?,
                "--rounds" => rounds = value(&option, words.next())?,
                "--seconds" => seconds = value(&option, words.next())?,
                "--counts" => counts = true,
                "--out" => out = value(&option, words.next())?,
                "--mosaik-bench" => mosaik_bench = Some(value(&option, words.next())?),
                _ => return Err(format!("unknown argument {option}").into()),
            }
        }
        if !(1..=1_000).contains(&rounds) {
            return Err("--rounds must be between 1 and 1000".into());
        }
        if !(0.05..=600.0).contains(&seconds) {
            return Err("--seconds must be between 0.05 and 600".into());
        }
        Ok(Self {
            only,
            systems,
            rounds,
            window: Duration::from_secs_f64(seconds),
            counts,
            out,
            mosaik_bench: mosaik_bench
                .ok_or("--mosaik-bench must give the path of that program")?,
        })
    }

    /// Returns the selected cases, each with an empty cell for each selected system.
    pub(crate) fn rows(&self) -> Vec<Row> {
        let is_selected = |case: &Case| {
            self.only.is_empty() || self.only.iter().any(|name| case.name.starts_with(name))
        };
        let row = |case: Case| {
            let systems = case.systems().iter().copied();
            let systems = systems.filter(|system| self.systems.contains(system));
            let cells = systems.map(Cell::new).collect();
            Row { case, cells }
        };
        let rows = CASES.into_iter().filter(is_selected).map(row);
        rows.filter(|row| !row.cells.is_empty()).collect()
    }
}

fn systems_named(list: &str) -> Result<Vec<System>> {
    let mut systems = Vec::new();
    for name in list.split(',') {
        let before = systems.len();
        let all = System::ALL.into_iter();
        systems.extend(all.filter(|system| system.name().starts_with(name)));
        if systems.len() == before {
            return Err(format!("unknown system `{name}`").into());
        }
    }
    Ok(systems)
}
