//! Typed data from producers to consumers, in order, with backpressure.

mod config;
pub mod consumer;
pub mod definition;
mod frame;
#[cfg(fuzzing)]
#[doc(hidden)]
pub mod fuzzing;
mod greeting;
mod handle;
mod inspection;
pub mod producer;
mod report;
pub mod status;
mod types;

pub use {
    config::{BackoffFactory, Config, ConfigBuilder, ConfigBuilderError},
    consumer::Consumer,
    definition::StreamDef,
    handle::Streams,
    mosaik_peers::util::{StreamId, backoff},
    mosaik_protocol::subscription::{Criteria, CriteriaError, Field, Literal, ParseCriteriaError},
    producer::Producer,
};
