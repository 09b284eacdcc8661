//! [`FailedWrites`]: counts the writes to a group that have failed on this node.

use {core::time::Duration, parking_lot::Mutex, std::time::Instant};

/// How long after the last failure writes count as failing, unless one succeeds.
const FAILURE_LIFETIME: Duration = Duration::from_secs(30);
/// Writes count as failing after this many failures in a row. An election can fail a single write.
const MIN_CONSECUTIVE_FAILURES: u64 = 2;

#[derive(Debug, Default)]
pub struct FailedWrites(Mutex<Counts>);

#[derive(Debug, Default)]
struct Counts {
    total: u64,
    in_a_row: u64,
    last: Option<(&'static str, Instant)>,
}

impl FailedWrites {
    /// Records a failed write. `why` is a fixed text, because the error's own text may quote the
    /// program's data.
    pub fn failed(&self, why: &'static str) {
        let mut counts = self.0.lock();
        counts.total += 1;
        counts.in_a_row += 1;
        counts.last = Some((why, Instant::now()));
    }

    pub fn succeeded(&self) {
        self.0.lock().in_a_row = 0;
    }

    pub fn total(&self) -> u64 {
        self.0.lock().total
    }

    /// If writes are failing now, returns how many have failed in a row, and why the last did.
    pub fn failing(&self) -> Option<(u64, &'static str)> {
        let counts = self.0.lock();
        let (why, at) = counts.last?;
        (counts.in_a_row >= MIN_CONSECUTIVE_FAILURES && at.elapsed() < FAILURE_LIFETIME)
            .then_some((counts.in_a_row, why))
    }
}
