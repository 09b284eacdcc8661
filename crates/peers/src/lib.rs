//! Finds, admits and connects the peers of a mosaik network.
//!
//! This crate is a part of `mosaik`, which programs depend on instead. `mosaik` re-exports the public
//! items, and has the introduction to each module. The other items may change in any release.

#![cfg_attr(not(unix), allow(dead_code, reason = "only Unix has control sockets"))]

#[macro_use]
pub mod util;

#[cfg(feature = "tee")]
pub mod attestation;
pub mod credentials;
pub mod discovery;
pub mod dynamic;
pub mod peer;
pub mod primitives;
pub mod tickets;
pub mod transport;
