//! Typed data from producers to consumers, in order, with backpressure.
//!
//! A producer has one bounded queue, in which each subscribed consumer has its own position. The
//! slowest consumer sets the pace, and the producer also waits for one that is away
//! ([`producer::Builder::with_resume_window`]). A consumer that loses items nevertheless stops at
//! the gap ([`Consumer::take_gap`]). A producer can choose to drop slow consumers instead
//! ([`producer::Builder::disconnect_lagging`]), which then reconnect and learn what they missed.
//!
//! Producers and consumers can be created in any order, before or after their nodes know each
//! other. A consumer subscribes to every producer of its stream on other nodes, but not to
//! producers on its own node.
//!
//! For each producer and consumer, mosaik promises that items arrive in order and without
//! duplicates, and that every loss is announced, with a count if it can be known. Consumers that
//! existed before the producer get everything from its first item on, within the time limits
//! described at [`Producer`]. Delivery to consumers that are not connected is not promised.
//!
//! A program that sends items and then exits should first wait for [`Producer::finish`], which
//! returns whether every consumer has everything, or close its network.

mod config;
pub mod consumer;
pub(crate) mod definition;
mod frame;
#[cfg(fuzzing)]
pub(crate) mod fuzzing;
mod greeting;
mod handle;
mod inspection;
pub mod producer;
mod report;
pub mod status;
mod types;

pub use {
    crate::ext::streams::{
        ConsumerDef, ConsumerOf, ProducerDef, ProducerOf, StreamConsumer, StreamProducer,
    },
    config::{BackoffFactory, Config, ConfigBuilder, ConfigBuilderError},
    consumer::Consumer,
    definition::StreamDef,
    handle::Streams,
    mosaik_peers::util::{StreamId, backoff},
    mosaik_protocol::subscription::{Criteria, CriteriaError, Field, Literal, ParseCriteriaError},
    producer::Producer,
};
