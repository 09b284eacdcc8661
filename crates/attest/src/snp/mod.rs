//! Verifies attestation reports of AMD SEV-SNP guests.
//!
//! The evidence is a [`Report`], which the processor signs with its own key (VCEK), and that key's
//! certificate. [`verify`] checks the chain up to AMD's root certificates, which this crate embeds.
//! Reports signed with a cloud provider's key (VLEK) need further [`Authorities`].
//!
//! AMD publishes no list of up-to-date firmware versions, so a policy sets its own minimum with
//! [`Requirements::require_firmware`]. It also needs AMD's [`RevocationLists`].

mod authorities;
mod certificates;
mod policy;
mod report;
mod requirements;
mod revocations;
mod roots;
mod verify;

pub use {
    authorities::Authorities,
    policy::{Admission, Snp},
    report::{Firmware, MAX_CERTIFICATE, Report, SigningKey},
    requirements::Requirements,
    revocations::RevocationLists,
    roots::Product,
    verify::{Claims, verify},
};
