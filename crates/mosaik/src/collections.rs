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

#[doc(hidden)]
pub use mosaik_collections::Holding;
pub use mosaik_collections::{
    Admission, BoundedPriorityQueue, Cell, CellReader, CellWriter, Change, Changes, Claim,
    CollectionConfig, CollectionDef, CollectionFromDef, CollectionReader, CollectionWriter,
    Displaced, Error, Guard, Integer, JobState, Key, Lock, Locks, MAX_DELAY, MAX_KEY_BYTES,
    MAX_VALUE_BYTES, Map, MapReader, MapWriter, Migratable, Mismatch, Once, OnceReader, OnceWriter,
    OrderedKey, PriorityQueue, PriorityQueueReader, PriorityQueueWriter, Progress, READER,
    ReaderDef, ReaderOf, RetryPolicy, Set, SetReader, SetWriter, StoreId, SyncConfig, Token,
    Transaction, UnboundedPriorityQueue, Unreadable, Update, Value, Vec, VecReader, VecWriter,
    Version, WRITER, When, WriterDef, WriterOf,
};

pub mod client {
    //! Handles without a replica, for short-lived processes and large collections.
    //!
    //! A client asks a voting writer, such as a `mosaik server`, for each operation. It holds no
    //! content and is no member of the group, so it starts at once and any number of clients can run.
    //!
    //! ```
    #![doc = mosaik_peers::util::example!(two_nodes)]
    //! use mosaik::collections::Map;
    //!
    //! # let _kept = Map::<String, u64>::writer(other, "prices");
    //! let prices = Map::<String, u64>::client(network, "prices");
    //! prices.online().await?;
    //! prices.insert("tea".to_owned(), 250).await?;
    //! assert_eq!(prices.get("tea").await?, Some(250));
    //! # Ok(()) }
    //! ```
    //!
    //! Reads are linearizable. An operation that finds no server for 10 s fails with
    //! [`Error::Offline`](super::Error::Offline). If a server fails, a write is repeated on another one, and takes effect at
    //! most once. Without servers, it fails with [`Error::Unknown`](super::Error::Unknown) instead, unless
    //! it certainly did not run. [`dynamic`](super::dynamic) has the untyped forms.
    //!
    //! # Cancel safety
    //! Nothing is sent until a future is polled. Reads, claims and streams are cancel safe. A cancelled
    //! write may still be committed.

    #[doc(hidden)]
    pub use mosaik_collections::client::HasClient;
    pub use mosaik_collections::client::{
        CellClient, CollectionClient, Listing, LockClient, LocksClient, MapClient, QueueClient,
        SetClient, Watch,
    };
}

pub mod dynamic {
    //! Collections whose types are known only at run time, for tools and for bindings to other
    //! languages.
    //!
    //! A collection's kind, types and voter limits are part of its identity, so the name alone does not
    //! open it. [`Search`] finds out the rest from the nodes that have the collection. [`DynamicMap`]
    //! and [`DynamicQueue`] then read and write it as [`Value`](crate::dynamic::Value)s.
    //! [`DynamicMapClient`] and its siblings do so [without a replica](super::client).
    //!
    //! ```no_run
    //! use mosaik::{
    //!     collections::{CollectionConfig, dynamic::{DynamicMap, Search}},
    //!     dynamic::Value,
    //! };
    //!
    //! # async fn example(network: &mosaik::Network) -> Result<(), Box<dyn std::error::Error>> {
    //! let config = CollectionConfig::default().without_vote();
    //! let search = Search::new(network, "products", config.clone());
    //! search.settled().await;
    //! let found = search.results().pop().ok_or("no node has the map")?;
    //! let of = found.collection_type.as_ref().ok_or("its types are unknown")?;
    //!
    //! let config = config.with_voters(found.min_voters, found.max_voters);
    //! let products = DynamicMap::open(network, "products", of, config)?;
    //! products.when().online().await;
    //! let lamp = Value::from_json(r#"{"name": "lamp", "cents": 1999}"#)?;
    //! products.insert(&Value::from_json("7")?, &lamp, None).await?;
    //! # Ok(())
    //! # }
    //! ```
    //!
    //! # Where the types come from
    //! Each value is read with the shape of the type that wrote it, so no field is left out. A write
    //! must fit one of the types that have written to the collection, and is stored as the latest that
    //! it fits.
    //!
    //! The network does not know the fields of a struct or enum in two cases: if it is the key type,
    //! and if it is the value type and no program has written a value yet. Pass its shape to
    //! [`CollectionType::with_key`] or [`CollectionType::with_value`] then. A node's
    //! [`GroupReport`](crate::inspect::GroupReport) has both shapes, for those who may inspect it.
    //!
    //! A program in another language has a type of its own, which it states with
    //! [`CollectionType::with_declared_value`].
    //!
    //! # Cancel safety
    //! As for [typed collections](super#cancel-safety): searches, reads and claims are cancel safe, and
    //! a cancelled write may still be committed.

    pub use mosaik_collections::dynamic::{
        CollectionType, DynamicCellClient, DynamicClaim, DynamicMap, DynamicMapClient,
        DynamicQueue, DynamicQueueClient, DynamicSetClient, Found, Job, JobState, Kind, MapChange,
        Search,
    };
}
