//! Collects the nodes' reports and combines them into the [`Overview`] that `mosaik inspect`,
//! `mosaik top` and `mosaik dashboard` show.

pub(crate) mod overview;
pub(crate) mod text;
mod watcher;

pub(crate) use {
    overview::Overview,
    watcher::{SourceArgs, Watcher},
};
