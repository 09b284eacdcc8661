//! [`FailureLog`]: a rate-limited log of failures that are retried.

use {
    parking_lot::Mutex,
    std::{
        fmt::Display,
        time::{Duration, Instant},
    },
};

/// The minimum interval between lines. Thousands of operations can fail for the same reason.
const LOG_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct FailureLog {
    /// The plural name of the operations.
    operations: &'static str,
    /// The number of failures, and when the last line was logged.
    state: Mutex<(u64, Option<Instant>)>,
}

impl FailureLog {
    pub(crate) fn new(operations: &'static str) -> Self {
        let state = Mutex::default();
        Self { operations, state }
    }

    pub(crate) fn add(&self, why: &dyn Display) {
        let (count, logged) = &mut *self.state.lock();
        *count += 1;
        if logged.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
            let operations = self.operations;
            eprintln!("{count} {operations} failed so far; last error: {why}");
            *logged = Some(Instant::now());
        }
    }
}
