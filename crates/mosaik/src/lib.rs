//! mosaik: processes that form a distributed system from a network name alone.
//!
//! A [`Network`] is one node in a network. It gives access to the subsystems: [`discovery`] finds
//! the other nodes, [`streams`] carry typed data between them, [`functions`] are calls that other nodes
//! answer, [`collections`] are maps, vectors and the like that all nodes share, and [`machines`] replicate
//! state of your own, on [`groups`] that agree on one order of commands. [`tickets`] control who may take part.
//! [`topics`] are streams that servers keep on disk, and [`channels`] carry protocols of your own.
//! [`deployments`] combine these parts into a service that other programs use by its name, and
//! [`inspect`] reports what a running node is doing.
//!
//! ```no_run
//! use futures::{SinkExt, StreamExt};
//! use mosaik::{Network, StreamConsumer, StreamProducer};
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Serialize, Deserialize)]
//! struct Reading {
//!     station: String,
//!     celsius: f64,
//! }
//!
//! // Producers and consumers find each other by this name. Without it, the stream is named after
//! // the path of its type, which differs between two programs that declare the same struct.
//! mosaik::stream!(Readings = Reading, "weather.readings");
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let network = Network::new("weather").await?;
//! let mut readings = Readings::producer(&network);
//! let station = "harbour".to_owned();
//! readings.send(Reading { station, celsius: 21.5 }).await?;
//! network.close().await;
//!
//! // In another process:
//! let network = Network::new("weather").await?;
//! let mut readings = Readings::consumer(&network);
//! while let Some(reading) = readings.next().await {
//!     println!("{}: {} °C", reading.station, reading.celsius);
//! }
//! if let Some(gap) = readings.take_gap() {
//!     return Err(gap.into());
//! }
//! # Ok(())
//! # }
//! ```

#![cfg_attr(not(unix), allow(dead_code, reason = "only Unix has control sockets"))]

pub mod channels;
pub mod collections;
pub mod credentials;
pub mod declare;
pub mod deployments;
pub mod discovery;
pub mod dynamic;
pub mod functions;
#[cfg(fuzzing)]
#[doc(hidden)]
pub mod fuzzing;
#[doc(hidden)]
pub mod gateway;
pub mod groups;
pub mod keepers;
pub mod machines;
pub mod network;
pub mod primitives;
pub mod streams;
#[cfg(feature = "tee")]
pub mod tee;
pub mod testing;
pub mod tickets;
pub mod topics;
#[cfg(feature = "zones")]
pub mod zones;

#[cfg(feature = "tdx")]
pub use tee::tdx::{self, NetworkTdxExt};
#[cfg(feature = "tee")]
pub use tee::{cca::NetworkCcaExt, snp::NetworkSnpExt};

pub use {
    bytes::{Bytes, BytesMut},
    collections::{
        CollectionConfig, CollectionReader, CollectionWriter, ReaderOf, StoreId, WriterOf,
    },
    functions::{
        CallContext, CallerOf, Function, FunctionCaller, FunctionHandler, FunctionId, HandlerOf,
    },
    futures,
    groups::{
        Consistency,
        Consistency::{Strong, Weak},
        Group, GroupId, GroupKey,
    },
    iroh,
    iroh::{SecretKey, Signature},
    mosaik_macros::{
        __collection_impl, __deployment_impl, __function_impl, __stream_impl, __topic_impl,
        __unique_id_impl,
    },
    network::{Network, NetworkId, PeerId, inspect, shutdown_signal},
    primitives::{Datum, Digest, Tag, UniqueId},
    streams::{ConsumerOf, Criteria, ProducerOf, StreamConsumer, StreamId, StreamProducer},
};
