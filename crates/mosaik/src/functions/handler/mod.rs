//! Handlers: they answer calls.

mod answers;
mod builder;
pub(super) mod description;
mod handle;
pub(crate) mod keys;
mod quota;
mod run;
pub(super) mod server;
mod serving;
mod shutdown;
mod timing;

pub(crate) use run::Outcome;
pub use {
    crate::collections::shared_keys::ClaimedCalls,
    builder::{Builder, BuilderError, HandlerConfig},
    handle::Handler,
    keys::ClaimedCall,
    serving::Stats,
};
pub(super) use {builder::by_types, quota::CallQuota, serving::Serving, shutdown::Shutdown};
