//! Known gaps in mutation coverage.

/// The deliberately injected bugs (mutants) that no simulation detects, as `(name, reason)`.
pub const UNNOTICED: &[(&str, &str)] = &[];
