//! Topics: durable streams with replay and consumer groups.
//!
//! This crate is a part of `mosaik`, which programs depend on instead. `mosaik` re-exports the public
//! items, and has the introduction to each module. The other items may change in any release.

// For `warn!` and the other macros of `util::logging`.
#[macro_use]
extern crate mosaik_peers;

pub mod client;
mod config;
mod error;
#[cfg(fuzzing)]
#[doc(hidden)]
pub mod fuzzing;
#[doc(hidden)]
pub mod wire;

pub use mosaik_state::topics as state;
pub use {
    client::{
        Topic,
        item::{DeadLetter, Item},
        job::Job,
        list,
        publish::{Batch, Publish},
        publisher::Publisher,
        reader::Reader,
        receipt::Receipt,
        repairs::Pending,
        worker::Worker,
    },
    config::{Config, Start, WhenFull},
    error::Error,
    mosaik_peers::util::progress::{JobState, MAX_DELAY, Progress},
};

/// The largest encoded item.
pub const MAX_ITEM_BYTES: usize = state::MAX_ITEM_BYTES;
/// The limit on an item's headers. Each counts with its name, its value and two or three more
/// bytes.
pub const MAX_HEADER_BYTES: usize = state::MAX_HEADER_BYTES;
/// The most items in a [`Batch`].
pub const MAX_BATCH_ITEMS: usize = state::MAX_BATCH;
/// The limit on the values, keys and headers of a [`Batch`].
pub const MAX_BATCH_BYTES: usize = 2 << 20;

mosaik_peers::util::pinned::shapes!("topics' commands and state": state::Command, state::State, DeadLetter);
