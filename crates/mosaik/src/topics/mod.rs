//! Topics: durable streams with replay and consumer groups.
//!
//! A topic is a log of items that the [servers](crate::keepers::Server) replicate on their disks. A
//! [`Publisher`] appends to it, each [`Reader`] gets all items in order, and the [`Worker`]s of a
//! consumer group share them.
//!
//! ```no_run
//! use mosaik::topics::{Error, Start};
//!
//! mosaik::topic!(Orders = String, "orders", max_bytes: 4 << 30);
//!
//! # async fn example(network: mosaik::Network) -> Result<(), Error> {
//! let offset = Orders::publisher(&network).publish("tea".to_owned()).id("order 17").await?;
//! let first = Orders::reader(&network, Start::Offset(offset)).next().await?;
//!
//! let mut billing = Orders::worker(&network, "billing");
//! while let Some(job) = billing.next().await? {
//!     println!("charging for {}", job.value());
//!     job.done().await?;
//! }
//! # Ok(()) }
//! ```
//!
//! With [`Value`](crate::dynamic::Value) as their item type, the same handles use a topic of any
//! type.

pub(crate) mod client;
mod config;
mod error;
#[cfg(fuzzing)]
pub(crate) mod fuzzing;
pub(crate) mod wire;

pub(crate) use mosaik_state::topics as state;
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
