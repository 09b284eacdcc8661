//! Callers, which route requests to handlers.

mod attempt;
mod budget;
mod builder;
mod coordinator;
mod dynamic;
mod engine;
mod error;
mod handle;
mod health;
mod latency;
mod mismatch;
mod pool;
mod prefer;
mod record;
mod routes;
mod stream;

pub use {
    builder::{Builder, Config},
    error::{AnswerTooLarge, CallError},
    handle::{Call, Caller},
    prefer::Preference,
    stream::Answers,
};
pub(super) use {record::Record, routes::KeyRoutes};
