//! Collects the nodes' reports and combines them into the [`Overview`] that `mosaik inspect`,
//! `mosaik top` and `mosaik dashboard` show.
//!
//! `source` and `watcher` choose and ask the nodes. `combine`, `roster`, `plans` and `activity` merge their
//! reports, without I/O. `servers` and `unserved` add the problems that no report has.

mod activity;
mod combine;
pub(crate) mod expected;
pub(crate) mod overview;
pub(crate) mod plans;
mod roster;
mod servers;
mod source;
pub(crate) mod text;
mod unserved;
mod watcher;

pub(crate) use {overview::Overview, source::SourceArgs, watcher::Watcher};
