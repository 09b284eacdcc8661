//! Medians and ratios of the measurements, and how they are written.

use {
    crate::{
        cases::{Case, Load, System},
        counts::Counts,
        job::{Measured, Task, TopicTask},
        usage::Usage,
    },
    std::time::Duration,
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
            Some(if self.case.is_time() {
                median.value.recip()
            } else {
                median.value
            })
        };
        let is_ours = |cell: &&Cell| cell.system == System::Mosaik;
        let ours = speed(self.cells.iter().find(is_ours)?)?;
        (self.cells.iter())
            .filter(|cell| !is_ours(cell) && cell.system != System::Floor)
            .filter(|cell| among.contains(&cell.system))
            .filter_map(|cell| Some((cell.system, ours / speed(cell)?)))
            .min_by(|a, b| a.1.total_cmp(&b.1))
    }
}

/// One measurement.
#[derive(Clone, Copy)]
pub(crate) struct Round {
    pub(crate) measured: Measured,
    /// What each server used meanwhile.
    pub(crate) usage: Option<Usage>,
    pub(crate) counts: Counts,
    /// How long a killed server took to be ready again.
    pub(crate) restart: Option<Duration>,
}

/// The measurements of one system in one case.
pub(crate) struct Cell {
    pub(crate) system: System,
    pub(crate) rounds: Vec<Result<Round, String>>,
}

impl Cell {
    pub(crate) const fn new(system: System) -> Self {
        let rounds = Vec::new();
        Self { system, rounds }
    }

    /// Returns the median of the rounds, or the first failure. A loss in any round is kept.
    pub(crate) fn median(&self) -> Result<Measured, &String> {
        let rounds = self.rounds.iter().map(Result::as_ref);
        let rounds = rounds.collect::<Result<Vec<_>, _>>()?;
        let value = self.median_of(|round| Some(round.measured.value));
        Ok(Measured {
            lost_items: rounds.iter().any(|round| round.measured.lost_items),
            ..Measured::new(value.expect("a run has at least one round"))
        })
    }

    /// Returns the median of a figure over the rounds that have it.
    pub(super) fn median_of(&self, figure: impl Fn(&Round) -> Option<f64>) -> Option<f64> {
        let mut values: Vec<_> = self.rounds.iter().flatten().filter_map(figure).collect();
        values.sort_by(f64::total_cmp);
        let upper = values.get(values.len() / 2)?;
        Some(upper.midpoint(values[(values.len() - 1) / 2]))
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
        Load::Topic(TopicTask::Create) => (measured.value / 1e3, "ms"),
        Load::Client(Task::Idle) => (measured.value * 100.0, "% of a processor"),
        _ if measured.value >= 1e6 => (measured.value / 1e6, "M/s"),
        _ => (measured.value / 1e3, "k/s"),
    };
    let mark = if measured.lost_items { " †" } else { "" };
    format!("{} {unit}{mark}", rounded(value))
}

pub(super) fn rounded(value: f64) -> String {
    let decimals = usize::from(value < 100.0) + usize::from(value < 10.0);
    format!("{value:.decimals$}")
}
