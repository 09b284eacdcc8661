//! Collections as programs use them, on loopback.

#![allow(unreachable_pub, reason = "modules of one test binary")]

mod apart;
mod content;
mod durable;
mod expiry;
mod handles;
mod kinds;
mod lifecycle;
mod linearizable;
mod locks;
mod named_locks;
mod outcomes;
mod permits;
mod processes;
mod refusals;
#[path = "../support/mod.rs"]
mod support;
mod transactions;
mod types;
mod watching;

use {
    crate::support::groups::{late, quick, together},
    mosaik::{collections::CollectionConfig, groups::ConsensusConfig},
};

fn config(consensus: ConsensusConfig) -> CollectionConfig {
    CollectionConfig::default().with_consensus(consensus)
}

/// For the only writer of a test.
fn alone() -> CollectionConfig {
    config(quick())
}

/// For several writers that start at the same time. Their readers need it too.
fn among(writers: usize) -> CollectionConfig {
    config(together(writers))
}

/// For whoever joins a single writer.
fn later() -> CollectionConfig {
    config(late())
}
