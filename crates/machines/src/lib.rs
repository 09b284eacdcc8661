//! The rules of mosaik's state machines: versions, digests, sessions, outputs and shards (ADRs 63 and 69).
//!
//! A [`Replica`] wraps a program's [`Machine`], and applies the entries of a group's log to it. The
//! replica also says which entries its member should propose. Nothing here does I/O or reads a
//! clock, so the library and the `simulation` run the same code.
//!
//! Programs use this crate through `mosaik::machines`. What that module does not export may change
//! in any version. The formats of entries and snapshots are stored, and do not change.

mod build;
mod entry;
mod error;
mod extension;
mod fingerprint;
mod machine;
mod messages;
mod outputs;
mod replica;
#[cfg(feature = "simulation")]
pub mod simulation;
mod term;
mod types;

pub use {
    error::{Error, Stopped},
    machine::{Context, MAX_OUTPUT_BYTES, Machine, OutputTooLarge},
    outputs::{InvalidPosition, Position},
    term::Term,
    types::Types,
};

#[doc(hidden)]
pub use {
    build::Build,
    entry::{Batch, Encoded, Entry, MAX_COMMAND_BYTES, Order, Origin, Outcomes, Refused, Reply},
    messages::{Delivery, Pair, Pairs, Pending},
    mosaik_state::cluster::{MAX_SHARDS, Shard},
    outputs::{Link, Output, Page, Succession},
    replica::{Job, Place, Replica, Status, Timers, View},
    term::{Boxed, Leader},
    types::Codec,
};

use mosaik_state::collections::planted::planted;
