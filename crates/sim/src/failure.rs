//! Why a run failed.

use {
    crate::queue::{MILLI, Nanos},
    core::fmt,
};

/// A violation found during a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The virtual time at which the violation was found.
    pub at: Nanos,
    /// The invariant or expectation that does not hold.
    pub what: &'static str,
    /// The details of the violation.
    pub facts: String,
}

impl Failure {
    /// Creates a failure at time zero. The simulation sets the actual time later.
    pub fn new(what: &'static str, facts: impl Into<String>) -> Self {
        Self {
            at: 0,
            what,
            facts: facts.into(),
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let at = self.at as f64 / MILLI as f64;
        write!(
            f,
            "check `{}` failed at {at:.3} ms: {}",
            self.what, self.facts
        )
    }
}
