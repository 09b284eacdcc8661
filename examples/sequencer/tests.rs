//! Runs the chain under faults, in virtual time.
