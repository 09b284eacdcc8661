//! Typed remote calls with discovery, load balancing and failover.
//!
//! `wire` defines the protocol and `types` checks compatibility. In `handler`, `server` admits
//! calls, `run` executes them and `shutdown` waits for their answers. In `caller`, `coordinator`
//! tracks handlers, `pool` picks one, `health` avoids those that fail, and `engine` retries.
//! `requirements` and `caller::mismatch` explain why required tickets keep the two sides apart.

mod admission;
pub mod caller;
mod config;
mod context;
mod definition;
#[cfg(fuzzing)]
#[doc(hidden)]
pub mod fuzzing;
mod handle;
pub mod handler;
mod metrics;
mod requirements;
pub mod status;
mod trace;
mod types;
mod wire;

pub use {
    caller::{CallError, Caller, Preference},
    config::{Config, ConfigBuilder, ConfigBuilderError},
    context::CallContext,
    definition::{Function, FunctionDef},
    handle::Functions,
    handler::Handler,
    mosaik_peers::util::FunctionId,
    trace::{InvalidTrace, TraceContext},
    types::Shapes,
};
