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

pub use mosaik_topics::{
    Batch, Config, DeadLetter, Error, Item, Job, JobState, MAX_BATCH_BYTES, MAX_BATCH_ITEMS,
    MAX_DELAY, MAX_HEADER_BYTES, MAX_ITEM_BYTES, Pending, Progress, Publish, Publisher, Reader,
    Receipt, Start, Topic, WhenFull, Worker, list,
};
