//! A shard's history: the entries that it has applied, with their commands' outcomes (ADR 82).
//!
//! `record` is what is kept of one entry, and `segments` keeps the records in tables. `read` finds
//! the commands for a reader. A backup location gets each record's `step`, from which a restore
//! chooses a `cut` through all shards. `unsent` has the outputs that the restored topics lack.

#![allow(missing_docs, reason = "these items are hidden")]

mod cut;
mod read;
mod record;
mod segments;
mod step;
mod unsent;

pub use {
    cut::{cut, first_unmatched},
    read::{Cause, Cursor, HistoryPage, Past, Since},
    record::Head,
    segments::Retention,
    step::{Progress, Step},
};
pub(crate) use {
    record::{Origin, Ran, Record},
    segments::History,
    step::Counts,
    unsent::Unsent,
};
