//! Typed calls to whoever serves them best.
//!
//! A node answers calls of a function with a [`Handler`]. Others call it through a [`Caller`], which
//! finds the handlers, chooses one for each call, and goes on to the next if one does not take it. A
//! call is one sub-stream on the link that two nodes have anyway.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use mosaik::{FunctionCaller, FunctionHandler, Network};
//!
//! // From a length in metres to one in feet.
//! mosaik::function!(pub ToFeet = f64 -> f64, "convert.to-feet");
//!
//! let network = Network::new("convert").await?;
//! let _handler = ToFeet::handler(&network, |metres, _| async move { Ok(metres / 0.3048) })?;
//!
//! // In another process:
//! let network = Network::new("convert").await?;
//! let feet = ToFeet::caller(&network).call(8_849.0).await?;
//! # Ok(())
//! # }
//! ```
//!
//! # What a call promises
//!
//! An answer belongs to its request. A request is carried out at most once, unless the function is
//! declared [idempotent](Function::IDEMPOTENT): only then is it sent again if a handler may have
//! begun with it. Otherwise the call ends as [`CallError::Unknown`] or [`CallError::Timeout`].
//! [`CallError::has_run`] tells what is known.
//!
//! With an [idempotency key](caller::Call::key), a handler carries a request out once, and repeats
//! its answer. This is the promise of one handler, as long as it remembers the key: another handler
//! knows nothing of it.
//!
//! A caller does not call handlers on its own node.
//!
//! # How it is built
//!
//! `wire` is what two nodes say to each other, and `types` how they find out whether they mean the
//! same. In `handler`, `server` admits a call and `run` carries it out. In `caller`, `coordinator`
//! knows the handlers there are, `pool` chooses one, and `engine` makes attempts until one is
//! answered.

mod admission;
pub mod caller;
mod config;
mod context;
mod definition;
#[cfg(fuzzing)]
pub(crate) mod fuzzing;
mod handle;
pub mod handler;
mod metrics;
pub mod status;
mod trace;
mod types;
mod wire;

pub(crate) use metrics::{COUNTERS, GAUGES};
pub use {
    crate::{
        ext::functions::{CallerOf, FunctionCaller, FunctionHandler, HandlerOf},
        util::FunctionId,
    },
    caller::{CallError, Caller, Preference},
    config::{Config, ConfigBuilder, ConfigBuilderError},
    context::CallContext,
    definition::{Function, FunctionDef},
    handle::Functions,
    handler::Handler,
    trace::{InvalidTrace, TraceContext},
};
