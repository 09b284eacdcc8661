//! Carries mosaik's streams, calls and channels.
//!
//! This crate is a part of `mosaik`, which programs depend on instead. `mosaik` re-exports the public
//! items, and has the introduction to each module. The other items may change in any release.

// For `warn!` and the other macros of `util::logging`.
#[macro_use]
extern crate mosaik_peers;

pub mod channels;
pub mod functions;
pub mod streams;
