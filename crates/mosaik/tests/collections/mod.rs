//! Collections, tested through the public API on loopback.

pub mod alternatives;
mod apart;
mod content;
mod dead_letters;
mod durable;
mod equality;
mod expiry;
mod fencing;
#[cfg(unix)]
mod founding;
#[cfg(target_os = "linux")]
mod full_disk;
mod handles;
mod kinds;
mod lifecycle;
#[cfg(target_os = "linux")]
mod linearizable;
mod lock_turns;
mod locks;
mod named_locks;
mod outcomes;
mod permits;
mod processes;
mod queues;
mod refusals;
mod released;
mod secrets;
mod transactions;
mod types;
mod versions;
mod watching;

use {
    crate::support::{
        self,
        groups::{late, quick, together},
    },
    mosaik::{collections::CollectionConfig, groups::ConsensusConfig},
};

fn config(consensus: ConsensusConfig) -> CollectionConfig {
    CollectionConfig::default().with_consensus(consensus)
}

/// Returns the configuration for a test's only writer.
fn alone() -> CollectionConfig {
    config(quick())
}

/// Returns the configuration for all nodes of a test in which `writers` writers start at once.
fn among(writers: usize) -> CollectionConfig {
    config(together(writers))
}

/// Returns the configuration for a node that joins an existing collection, and so does not
/// bootstrap one itself.
fn later() -> CollectionConfig {
    config(late())
}
