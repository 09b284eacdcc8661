//! [`DiskStore`]: all groups of a node behind one writer thread, with one fsync for all waiting
//! writes.
//!
//! A commit is acknowledged once it is in the journal, which takes one in-place write and one
//! fsync. From there, a second thread applies it to the tables in a redb file. The tables are made
//! durable only when the journal needs to reuse one of its two files. After a crash, the journal
//! restores what the tables lack.
//!
//! redb makes the commits to the tables atomic. This module adds group commit, typed errors, and a
//! checksum for every record that includes its key. It refuses damaged files instead of repairing
//! them, and never writes to a file again after an fsync on it has failed.

mod ahead;
mod applier;
mod assembly;
mod attachments;
mod claim;
mod copy;
mod database;
mod frame;
mod frozen;
#[cfg(fuzzing)]
pub mod fuzzing;
mod group;
mod journal;
mod lock;
mod medium;
mod pipeline;
mod place;
mod private;
mod queue;
mod read;
mod record;
mod reserve;
mod scrub;
mod shared;
mod shortage;
mod store;
mod suspects;
mod sync;
mod view;
mod writer;

#[cfg(feature = "tables")]
pub(crate) use lock::sync_with_ancestors;
pub use {
    assembly::Parts,
    copy::{BackUp, BackUpError, BackUpFailure},
    frozen::{Export, Frozen},
    lock::{OpenError, create_private},
    medium::{FileMedium, Media, Medium, SyncObserver},
    shortage::Shortage,
    store::{DiskOptions, DiskStore},
    sync::sync_file,
};
