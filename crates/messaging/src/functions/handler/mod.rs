//! Handlers: they answer calls.

mod answers;
mod builder;
pub(super) mod description;
mod handle;
pub mod keys;
mod quota;
#[doc(hidden)]
mod run;
pub(super) mod server;
mod serving;
mod shutdown;
mod timing;

pub use run::Outcome;
pub(super) use {builder::by_types, quota::CallQuota, serving::Serving, shutdown::Shutdown};
pub use {
    builder::{Builder, BuilderError, HandlerConfig},
    handle::Handler,
    keys::ClaimedCall,
    serving::Stats,
};
