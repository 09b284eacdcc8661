//! Verifies realm attestation tokens of the Arm Confidential Compute Architecture.
//!
//! **Tested with published and simulated tokens only.** No evidence from real hardware is public.
//!
//! A token has two parts (Realm Management Monitor specification, appendix A7.2): the platform
//! token, signed with the platform's key, and the realm token, signed with a key that the platform
//! vouches for. There is no common root of trust, so [`verify`] takes the trusted [`PlatformKey`]s.

mod cbor;
mod key;
mod measurement;
mod policy;
mod signed;
pub(crate) mod token;

pub use {
    key::PlatformKey,
    measurement::Measurement,
    policy::{Admission, Cca},
    token::{Claims, Token, verify},
};
