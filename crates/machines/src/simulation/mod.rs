//! Runs a machine in virtual time.
