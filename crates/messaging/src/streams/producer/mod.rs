//! Producers: one queue per stream and one writer per subscription.

mod absence;
mod admission;
mod builder;
mod dynamic;
mod error;
mod eviction;
mod fanout;
mod handle;
mod inspection;
mod opening;
mod place;
pub(super) mod server;
mod shared;
mod stall;
mod tally;
mod writer;

#[cfg(test)]
mod model_tests;

pub(super) use {
    admission::expired,
    builder::OnlineWhen,
    shared::{Registered, Shared},
};
pub use {
    builder::{Builder, ProducerConfig},
    error::{BuilderError, Error},
    handle::Producer,
    tally::{Delivered, Undelivered},
};
