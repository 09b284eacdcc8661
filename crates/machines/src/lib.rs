//! The rules of mosaik's state machines: versions, digests, sessions, outputs, shards, timers,
//! panics, tables, history and migrations (ADRs 63, 69 and 79 to 83).
//!
//! A [`Replica`] wraps a program's [`Machine`], and applies the entries of a group's log to it. The
//! replica also says which entries its member should propose. Nothing here does I/O or reads a
//! clock, so the library and the `simulation` run the same code.
//!
//! Programs use this crate through `mosaik::machines`. What that module does not export may change
//! in any version. The formats of entries and snapshots are stored, and do not change.

mod build;
mod codec;
mod context;
mod entry;
mod error;
mod extension;
mod fingerprint;
mod history;
mod machine;
mod messages;
mod migration;
mod named;
mod outline;
mod outputs;
mod panics;
mod program;
mod replica;
mod requests;
mod schedule;
#[cfg(feature = "simulation")]
pub mod simulation;
mod tables;
mod term;
mod types;

pub use {
    context::{Context, MAX_OUTPUT_BYTES, OutputTooLarge},
    error::{Error, Skipped, Stopped},
    history::{Cause, Cursor, Since},
    machine::Machine,
    migration::Migration,
    outputs::{InvalidPosition, Position},
    tables::{AsKey, Key, KeyReader, KeyWriter, Range, RowTooLarge, Table, Tables},
    term::Term,
    types::Types,
};

#[doc(hidden)]
pub use {
    build::Build,
    codec::Codec,
    entry::{Batch, Encoded, Entry, MAX_COMMAND_BYTES, Order, Origin, Outcomes, Refused, Reply},
    history::{Head, HistoryPage, Past, Progress, Retention, Step, cut, first_unmatched},
    messages::{Delivery, Pair, Pairs, Pending},
    mosaik_state::cluster::{MAX_SHARDS, Shard},
    named::{Backlog, Keyed, NamedPage},
    outputs::{Link, Output, Page, Succession},
    program::Frozen,
    replica::{
        Caller, Content, Export, Job, Part, PartName, Pause, Place, Replica, Skip, Status, Timers,
        View,
    },
    tables::{File, Memory, RowPage, Store, Window},
    term::{Boxed, Leader},
};

use mosaik_state::collections::planted::planted;
