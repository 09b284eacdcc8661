//! Verifies realm attestation tokens of the Arm Confidential Compute Architecture.
//!
//! **Tested with test vectors only.** No evidence from real hardware is public; the vectors come
//! from other projects and use synthetic keys.
//!
//! A token has two parts (Realm Management Monitor specification, appendix A7.2): the platform
//! token, signed with the platform's key, and the realm token, signed with a key that the platform
//! vouches for. There is no common root of trust, so [`verify`] takes the trusted [`PlatformKey`]s.

mod cbor;
mod signed;
mod verify;

pub use verify::{Claims, PlatformKey, verify};
