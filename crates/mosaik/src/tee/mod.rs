//! Trusted execution environments: admit only peers whose hardware proves what they run.
//!
//! A peer in a confidential virtual machine publishes a ticket with evidence that its processor has
//! signed. A producer, consumer, group or collection that [requires](crate::tickets) such tickets admits
//! nobody else. `docs/attestation.md` says what this proves and what it does not.
//!
//! | module | hardware | feature |
//! |---|---|---|
//! | [`snp`] | AMD SEV-SNP | `tee` |
//! | [`cca`] | Arm CCA | `tee` |
//! | `tdx` | Intel TDX | `tdx` |
//! | `testing` | none: a vendor in software, for tests and examples | `tee-testing` |

pub mod cca;
mod own_ticket;
pub mod snp;
#[cfg(feature = "tdx")]
pub mod tdx;

#[cfg(feature = "tee-testing")]
pub use mosaik_attest::testing;
pub use {
    mosaik_attest::{KeyOrigin, MAX_LIFETIME, Platform, Refusal, tsm},
    mosaik_peers::attestation::revocable::{Attests, Machine, Revocable},
};
