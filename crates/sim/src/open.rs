//! Known gaps in mutation coverage.

/// The mutants that no simulation detects, each with the reason.
pub const UNNOTICED: &[(&str, &str)] = &[];
