//! Collections: maps, vectors, sets, cells and queues that all nodes of a network share.
//!
//! Nodes that open a collection of the same type with the same id have the same content. Reads are
//! answered from memory and never wait. Writes go through a [group](crate::groups): a majority of
//! the voting writers commits them, and all nodes apply them in the same order.
//!
//! ```no_run
//! use mosaik::{Network, collections::Map};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let network = Network::new("shop").await?;
//! let prices = Map::<String, u64>::writer(&network, "prices");
//! prices.when().online().await;
//!
//! let version = prices.insert("apple".to_owned(), 45).await?;
//! assert_eq!(prices.get("apple"), Some(45));
//!
//! // Raise the price only if it is still 45.
//! let raised = prices.compare_exchange("apple".to_owned(), Some(45), Some(50)).await?;
//! println!("{}", if raised.applied() { "raised" } else { "somebody was faster" });
//! # Ok(())
//! # }
//! ```
//!
//! # Readers and writers
//! *Writers* vote: the content survives as long as a majority of their nodes does. *Readers* only
//! replicate, and do not affect the quorum. A node can open a collection several times in either
//! role. The handles share one replica, and dropping the last one leaves the collection.
//!
//! A [`client`] keeps no replica, and asks a writer for each operation.
//!
//! If the network has a data directory, nodes persist each write before acknowledging it.
//!
//! By default, any node that knows a collection's id can open it. Restrict access with
//! [`CollectionConfig::require_ticket`], and writes with
//! [`CollectionConfig::require_writer_ticket`].
//!
//! # What a write returns
//! A write is submitted even if its future is never polled. The future yields a [`Version`]:
//!
//! - [`Version::applied`] tells whether the write had an effect. A missing key, an index out of
//!   range or an unexpected value is not an error.
//! - [`When::reaches`], called on any node, waits until that node's replica reflects the write.
//!
//! `changes()` is a stream of everything that happens to a collection: see [`Update`].
//!
//! If the outcome is not known in time, the error is always [`Error::Unknown`].
//!
//! # Coordination
//! - [`Map::update`] changes a value atomically, [`Map::add`] adds to a number, and
//!   [`Map::transaction`] changes several entries at once.
//! - [`Map::insert_with_ttl`] and [`Set::insert_with_ttl`] add entries that expire.
//! - A [`Lock`] has one holder at a time, and is released if the holder dies. [`Locks`] provides
//!   one lock per name.
//! - [`PriorityQueue::claim`] gives a job to one worker at a time.
//! - `fenced(token)` attaches the [`Token`] of a lock or claim to writes, which then fail with
//!   [`Error::Fenced`] once a later holder has written.
//!
//! # When voters are missing
//! A collection that has lost its majority *stalls*: local reads still work, and writes fail with
//! [`Error::Offline`]. [`When::stalled`], [`Changes::with_stalls`], `status()`, `events()` and the
//! log report the missing voters and the remedy. See also [`Map::recover`], [`Map::leave`] and
//! [`Map::delete`], which every collection has.
//!
//! # Merging
//! Partitioned nodes can each start the same collection. When they connect, the losing side's
//! writes are applied to the winning side, and the losing side's locks and claims end. A
//! conflicting write is discarded and logged, and `displaced()` returns it, see [`Displaced`]. On
//! each node and client of the losing side, the next write or strong read then fails once with
//! [`Error::Displaced`], without running.
//!
//! # Types
//! Collections store any type that serde can serialise. A later version of a program can rename a
//! value's struct and add fields with defaults, because stored values are decoded by field name.
//!
//! A collection's id covers the key type's whole structure, but only the outline of the value type,
//! in which any struct matches any struct and any enum matches any enum. Changing the key type or
//! that outline opens a different collection, which [`CollectionConfig::migrating_from`] fills from
//! the old one. An incompatible change within a struct or enum, such as a new required field, opens
//! the same collection and gives [`Error::OtherType`], which names both types.
//!
//! An encoded value may take up to [`MAX_VALUE_BYTES`], and an encoded key up to [`MAX_KEY_BYTES`].
//!
//! To open a map or queue without its Rust types, see [`dynamic`].
//!
//! # Two versions side by side
//! An older program keeps the fields that a newer one has added when it changes a value with
//! [`Map::update`], compare-exchange or a [`Transaction`]. A write that would erase them fails with
//! [`Error::UnknownFields`].
//!
//! While the older program is connected as a writer, a value that it cannot decode at all, such as
//! one with a new enum variant, is refused with [`Error::UnreadableByMember`]. If such a value is
//! stored anyway, it is [`Unreadable`], and never counts as absent.
//!
//! # Cancel safety
//! Reads and [claims](PriorityQueue::claim) are cancel safe. Writes, including `pop_front` and
//! `pop_back`, are not: a cancelled write may still be committed, so treat it like
//! [`Error::Unknown`]. Those that are an `async fn` submit nothing until they are polled. A
//! cancelled `leave`, `delete`, `recover` or `remove_member` may also have taken effect, and
//! `delete` may have removed the content without leaving.

// Each folder uses only those before it: wire, machine, reading, replicated, remote, locks, types,
// claims, migration, client, dynamic.

pub(crate) mod claims;
pub mod client;
mod config;
mod definition;
pub(crate) mod description;
pub mod dynamic;
mod error;
mod locks;
pub(crate) mod machine;
mod metrics;
mod migration;
mod reading;
pub(crate) mod remote;
pub(crate) mod replicated;
pub(crate) mod shared_keys;
mod site;
#[cfg(test)]
mod tests;
mod token;
mod type_names;
pub(crate) mod types;
mod value;
mod version;
mod when;
pub(crate) mod wire;

#[doc(hidden)]
pub use locks::holding::Holding;
pub(crate) use mosaik_state::collections as state;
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

/// Marks handles that can write.
pub const WRITER: bool = true;
/// Marks handles that only read.
pub const READER: bool = false;
