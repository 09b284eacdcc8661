//! Verifies attestation reports of AMD SEV-SNP guests.
//!
//! The evidence is a [`Report`], which the processor signs with its own key (VCEK), and that key's
//! certificate. [`verify`] checks the chain up to AMD's root certificates, which this crate embeds.
//!
//! AMD publishes no list of up-to-date firmware versions, so a policy sets its own minimum with
//! [`Requirements::require_firmware`].

mod policy;
mod report;
mod requirements;
mod revocations;
mod roots;
mod verify;

pub use {
    policy::{Admission, Snp},
    report::{Firmware, MAX_CERTIFICATE, Report},
    requirements::Requirements,
    revocations::RevocationLists,
    roots::Product,
    verify::{Claims, verify},
};
