//! Parts that every layer may use: ids, retry delays, quotas, and helpers for metrics, logs and inspection.

pub mod backoff;
mod builder_error;
mod debug;
mod example;
mod file;
mod ids;
pub(crate) mod inspection;
pub(crate) mod late;
pub(crate) mod leases;
pub(crate) mod level;
mod log_once;
pub(crate) mod logged;
mod meter;
pub(crate) mod paths;
pub(crate) mod pinned;
pub(crate) mod private_file;
pub(crate) mod progress;
mod quota;
mod short;
pub(crate) mod slots;
pub(crate) mod space;
pub(crate) mod texts;
mod threads;
mod timeouts;
mod unlogged;
mod untyped;
pub(crate) mod variables;

pub use {
    file::{replace_file, replace_public_file},
    ids::{FunctionId, GroupId, NetworkId, PeerId, StreamId},
};

pub(crate) use {
    builder_error::builder_error,
    debug::impl_debug,
    example::example,
    file::{make_room, remove_directory, remove_if_empty, unless_missing},
    inspection::report::report,
    late::{ByReason, metrics},
    log_once::LogOnce,
    meter::{label, meter},
    mosaik_primitives::backoff::Backoff,
    quota::{Permit, Quota},
    short::show_short,
    threads::{Blocking, blocking, spawn_blocking},
    timeouts::{BlockingCalls, SLOW_WARNING_INTERVAL, warn_while_slow},
    unlogged::Unlogged,
    untyped::{anything, reading_of, undeclared, warn_if_doubtful, warn_of_doubtful_keys},
};

/// The name of the file in a data directory that holds the node's key.
pub(crate) const IDENTITY_FILE: &str = "identity";
