//! Parts that every layer may use: ids, retry delays, quotas, and helpers for metrics, logs and inspection.

#[macro_use]
#[doc(hidden)]
pub mod logging;

pub mod backoff;
mod bounded;
mod builder_error;
mod debug;
mod example;
mod file;
mod ids;
pub mod inspection;
#[doc(hidden)]
pub mod late;
pub mod leases;
pub mod level;
mod log_once;
pub mod logged;
mod meter;
pub mod paths;
pub mod pinned;
pub mod private_file;
pub mod progress;
#[doc(hidden)]
mod quota;
mod short;
#[doc(hidden)]
pub mod slots;
pub mod space;
pub mod texts;
pub(crate) mod threads;
#[doc(hidden)]
mod timeouts;
#[doc(hidden)]
mod unlogged;
mod untyped;
pub mod variables;

pub use {
    file::{replace_file, replace_public_file},
    ids::{FunctionId, GroupId, NetworkId, PeerId, StreamId},
};

pub(crate) use {bounded::BoundedMap, short::show_short, timeouts::SLOW_WARNING_INTERVAL};
pub use {
    bounded::push_bounded,
    builder_error::builder_error,
    debug::impl_debug,
    example::example,
    file::{make_room, remove_directory, remove_if_empty, unless_missing},
    ids::{prefix, random_u64},
    inspection::report::report,
    late::{ByReason, metrics},
    log_once::LogOnce,
    meter::{label, meter},
    mosaik_primitives::backoff::Backoff,
    quota::{Permit, Quota},
    threads::{Blocking, blocking, spawn_blocking, spawn_detached},
    timeouts::{BlockingCalls, sleep_until_some, warn_while_slow},
    unlogged::Unlogged,
    untyped::{anything, reading_of, undeclared, warn_if_doubtful, warn_of_doubtful_keys},
};

/// The name of the file in a data directory that holds the node's key.
pub const IDENTITY_FILE: &str = "identity";
