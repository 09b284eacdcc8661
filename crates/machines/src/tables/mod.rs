//! Tables: ordered maps whose older rows are in files (ADR 81).
//!
//! A program sees `table`, with its `key`s, and lists its tables through `binding`. Below those,
//! `rows` is a log-structured merge tree of bytes. Its latest rows are in a `memtable`. Each full
//! memtable ends a *generation*, and becomes a `layer` of immutable `piece`s, which `merge`s combine
//! as the `plan` says. A `scan` reads all of these in `page`s, and skips the `gaps` of removed rows.
//! `saved` is what a snapshot has of a table, and `guard` ends a call that cannot go on reading.
//! Migrations and exports read a `whole` table, in the shapes of its `format`.
//!
//! Generations and merges depend only on the writes, and a piece is named by the hash of its rows.
//! Members therefore tend to have the same pieces, which makes repairs and catching up cheap. No
//! result depends on that. All I/O is behind the traits of `store`.

mod binding;
mod format;
mod gaps;
mod guard;
mod key;
mod layer;
mod memtable;
mod merge;
mod page;
mod piece;
mod plan;
mod rows;
mod saved;
mod scan;
mod store;
mod table;
#[cfg(test)]
mod tests;
mod whole;

pub use {
    binding::Tables,
    key::{AsKey, Key, KeyReader, KeyWriter},
    page::{Page as RowPage, Window},
    store::{File, Memory, Store},
    table::{Range, RowTooLarge, Table},
};
pub(crate) use {
    binding::{Binding, Generations, Mode, Named as NamedRows, TableType, describe},
    format::{Converters, RowReader},
    guard::{Interrupted, Lost, catch_loss, limit_reads},
    key::encode as encode_key,
    rows::Rows,
    saved::Saved,
    store::Shelf,
    table::UNLISTED,
    whole::Scope,
};
