//! Conformance tests for any [`LogStore`], including your own.
//!
//! Write a [`Fixture`] that creates and reopens your store, then call [`run`] in a test:
//!
//! ```
//! use mosaik_storage::{MemoryStore, conformance};
//!
//! struct InMemory;
//!
//! impl conformance::Fixture for InMemory {
//!     type Store = MemoryStore;
//!
//!     fn fresh(&mut self) -> MemoryStore {
//!         MemoryStore::new()
//!     }
//!
//!     // Never called: the store says that it is not durable.
//!     fn reopen(&mut self, store: MemoryStore) -> MemoryStore {
//!         store
//!     }
//! }
//!
//! conformance::run(&mut InMemory);
//! ```
//!
//! If the store breaks a promise, the test panics and names it. [`run`] tests each promise, and
//! then compares the store with a model over random batches. [`run_random`] does only the latter,
//! with steps that you choose. Power failures, failing disks, damaged files and access by two
//! processes are not tested here, because only the author of the store can cause them.

mod cases;
mod model;
mod random;
mod waiting;
mod workload;

pub use {
    cases::{Case, cases},
    random::{RawStep, random_steps, run_random},
    workload::Workload,
};

use mosaik_protocol::store::LogStore;

/// Creates the stores to test.
pub trait Fixture {
    /// The type of the store.
    type Store: LogStore;

    /// Creates an empty store in a location of its own.
    fn fresh(&mut self) -> Self::Store;

    /// Closes the store and opens it again, like a process that restarts. Called only if the store
    /// [is durable](LogStore::is_durable).
    fn reopen(&mut self, store: Self::Store) -> Self::Store;
}

/// Runs all tests, then random batches from eight seeds.
///
/// # Panics
/// If the store breaks a promise.
pub fn run<F: Fixture>(fixture: &mut F) {
    for (promise, case) in cases() {
        // Print the case's name, so that a failure can be traced to it. The test harness shows
        // this output only on failure.
        println!("checking: {promise}");
        case(fixture);
    }
    for seed in 0..8 {
        println!("checking: random batches of seed {seed}");
        run_random(fixture, &random_steps(seed, 200));
    }
}
