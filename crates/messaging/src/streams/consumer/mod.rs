//! Consumers: one worker per producer, merged fairly into one bounded queue.

mod builder;
mod coordinator;
mod dynamic;
mod event;
mod gap;
mod handle;
mod inspection;
mod intake;
mod offsets;
mod pauses;
mod preferred;
mod queue;
mod reader;
mod sources;
mod waits;
mod worker;

use mosaik_peers::discovery::nearness;

#[cfg(fuzzing)]
pub(super) use reader::parse_all;
pub use {
    builder::{Builder, ConsumerConfig},
    event::{ConsumerEvent, Events},
    gap::Gap,
    handle::Consumer,
    sources::{Source, SourceState},
};
