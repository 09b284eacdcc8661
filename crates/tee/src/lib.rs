//! Trusted execution environments: admit only peers whose hardware proves what they run.
//!
//! This crate is a part of `mosaik`, which programs depend on instead. `mosaik` re-exports the public
//! items, and has the introduction to each module. The other items may change in any release.

// For `warn!` and the other macros of `util::logging`.
#[macro_use]
extern crate mosaik_peers;

pub mod cca;
mod own_ticket;
pub mod snp;
#[cfg(feature = "tdx")]
pub mod tdx;
#[cfg(feature = "zones")]
pub mod zones;

#[cfg(feature = "tee-testing")]
pub use mosaik_attest::testing;
pub use {
    mosaik_attest::{KeyOrigin, MAX_LIFETIME, Platform, Refusal, tsm},
    mosaik_peers::attestation::revocable::{Attests, Machine, Revocable},
};
