//! A deterministic simulator for the consensus core.
//!
//! Timing, message delivery, disk behaviour, crashes and partitions all derive from one seed, so
//! every run can be replayed exactly. Invariants are checked after every step.

pub mod campaign;
pub mod chronicle;
pub mod defaults;
pub mod disk;
pub mod failure;
pub mod finale;
pub mod guarded;
pub mod history;
pub mod invariants;
pub mod kept;
pub mod large;
pub mod lifecycle;
pub mod linearizability;
pub mod machine;
pub mod mutants;
pub mod nemesis;
pub mod network;
pub mod node;
mod promises;
pub mod queue;
pub mod repair;
pub mod requests;
pub mod rng;
pub mod run;
pub mod scenario;
pub mod setup;
mod states;
pub mod story;
pub mod trace;
pub mod world;
