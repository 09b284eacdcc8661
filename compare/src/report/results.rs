//! Medians and ratios of the measurements, and how they are written.

use crate::{
    cases::{Case, Load, System},
    job::{Measured, Task},
};

/// Explains the mark that [`figure`] adds.
pub(super) const LOST_ITEMS: &str = "† lost items; the rate counts those that arrived";

pub(crate) struct Row {
    pub(crate) case: Case,
    pub(crate) cells: Vec<Cell>,
}

impl Row {
    /// Returns the best of the other systems in `among` that neither failed nor lost items, and how
    /// many times as fast mosaik is.
    pub(super) fn against_best(&self, among: &[System]) -> Option<(System, f64)> {
        let speed = |cell: &Cell| {
            let median = cell.median().ok().filter(|median| !median.lost_items)?;
            Some(match self.case.load {
                Load::Calls => median.value.recip(),
                _ => median.value,
            })
        };
        let is_ours = |cell: &&Cell| cell.system == System::Mosaik;
        let ours = speed(self.cells.iter().find(is_ours)?)?;
        (self.cells.iter())
            .filter(|cell| !is_ours(cell) && among.contains(&cell.system))
            .filter_map(|cell| Some((cell.system, ours / speed(cell)?)))
            .min_by(|a, b| a.1.total_cmp(&b.1))
    }
}

/// The measurements of one system in one case.
pub(crate) struct Cell {
    pub(crate) system: System,
    pub(crate) rounds: Vec<Result<Measured, String>>,
}

impl Cell {
    pub(crate) const fn new(system: System) -> Self {
        let rounds = Vec::new();
        Self { system, rounds }
    }

    /// Returns the median of the rounds, or the first failure. A loss in any round is kept.
    pub(crate) fn median(&self) -> Result<Measured, &String> {
        let rounds = self.rounds.iter().map(Result::as_ref);
        let mut rounds = rounds.collect::<Result<Vec<_>, _>>()?;
        rounds.sort_by(|a, b| a.value.total_cmp(&b.value));
        let (lower, upper) = (rounds[(rounds.len() - 1) / 2], rounds[rounds.len() / 2]);
        Ok(Measured {
            value: lower.value.midpoint(upper.value),
            lost_items: rounds.iter().any(|round| round.lost_items),
        })
    }

    pub(super) fn text(&self, case: &Case) -> String {
        (self.median()).map_or_else(|_| "failed".to_owned(), |median| figure(case, median))
    }
}

/// Formats a measurement with about three digits and its unit.
pub(crate) fn figure(case: &Case, measured: Measured) -> String {
    let (value, unit) = match case.load {
        Load::LongStream { .. } => (measured.value * case.bytes as f64 / 1e6, "MB/s"),
        Load::Client(Task::Watch | Task::Migrate) => (measured.value / 1e6, "s"),
        Load::Calls => (measured.value, "µs"),
        _ if measured.value >= 1e6 => (measured.value / 1e6, "M/s"),
        _ => (measured.value / 1e3, "k/s"),
    };
    let decimals = usize::from(value < 100.0) + usize::from(value < 10.0);
    let mark = if measured.lost_items { " †" } else { "" };
    format!("{value:.decimals$} {unit}{mark}")
}
