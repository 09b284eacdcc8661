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

mod declared;

pub use {
    declared::{ConsumerDef, ConsumerOf, ProducerDef, ProducerOf, StreamConsumer, StreamProducer},
    mosaik_messaging::streams::{
        BackoffFactory, Config, ConfigBuilder, ConfigBuilderError, Consumer, Criteria,
        CriteriaError, Field, Literal, ParseCriteriaError, Producer, StreamDef, StreamId, Streams,
        backoff,
    },
};

pub mod consumer {
    //! Consumers: one worker per producer, merged fairly into one bounded queue.

    pub use mosaik_messaging::streams::consumer::{
        Builder, Consumer, ConsumerConfig, ConsumerEvent, Events, Gap, Source, SourceState,
    };
}

pub mod producer {
    //! Producers: one queue per stream and one writer per subscription.

    pub use mosaik_messaging::streams::producer::{
        Builder, BuilderError, Delivered, Error, Producer, ProducerConfig, Undelivered,
    };
}

pub mod status {
    //! The state of the channels between producers and consumers, and ways to wait for it.

    pub use mosaik_messaging::streams::status::{
        ActiveChannelsMap, ChannelConditions, ChannelInfo, State, Stats, When,
    };
}
