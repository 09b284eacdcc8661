//! Collections: maps, vectors, sets, cells and queues that all nodes of a network share.
//!
//! This crate is a part of `mosaik`, which programs depend on instead. `mosaik` re-exports the public
//! items, and has the introduction to each module. The other items may change in any release.

// For `warn!` and the other macros of `util::logging`.
#[macro_use]
extern crate mosaik_peers;

pub mod claims;
pub mod client;
mod config;
mod definition;
#[doc(hidden)]
pub mod description;
pub mod dynamic;
mod error;
mod locks;
#[doc(hidden)]
pub mod machine;
mod metrics;
mod migration;
mod reading;
pub mod remote;
pub mod replicated;
pub mod shared_keys;
mod site;
#[cfg(test)]
mod tests;
mod token;
mod type_names;
pub mod types;
mod value;
mod version;
mod when;
#[doc(hidden)]
pub mod wire;

#[doc(hidden)]
pub use locks::holding::Holding;
pub use mosaik_state::collections as state;
pub use {
    claims::{Claim, RetryPolicy},
    config::{CollectionConfig, SyncConfig},
    definition::{
        CollectionDef, CollectionFromDef, CollectionReader, CollectionWriter, ReaderDef, ReaderOf,
        WriterDef, WriterOf,
    },
    error::{Error, Mismatch},
    migration::Migratable,
    mosaik_peers::util::progress::{JobState, MAX_DELAY, Progress},
    reading::unreadable::Unreadable,
    replicated::{
        displaced::Displaced,
        watch::{Change, Changes, Update},
    },
    token::Token,
    types::{
        cell::{Cell, CellReader, CellWriter},
        lock::{Guard, Lock},
        locks::Locks,
        map::{Map, MapReader, MapWriter},
        once::{Once, OnceReader, OnceWriter},
        queue::{
            Admission, BoundedPriorityQueue, PriorityQueue, PriorityQueueReader,
            PriorityQueueWriter, UnboundedPriorityQueue,
        },
        set::{Set, SetReader, SetWriter},
        transaction::Transaction,
        vec::{Vec, VecReader, VecWriter},
    },
    value::{Integer, Key, MAX_KEY_BYTES, MAX_VALUE_BYTES, OrderedKey, Value},
    version::Version,
    when::When,
};

/// The id of a collection. A name converts to an id by hashing.
pub type StoreId = mosaik_peers::primitives::UniqueId;

// The handles' types use `true` and `false`, because rustdoc garbles another crate's constants.
/// Marks handles that can write.
pub const WRITER: bool = true;
/// Marks handles that only read.
pub const READER: bool = false;
