//! AMD SEV-SNP: admits peers that run in a genuine guest with a known measurement.
//!
//! [`Snp`] is the validator. A node in a guest publishes its ticket with
//! [`install_own_ticket`](NetworkSnpOps::install_own_ticket):
//!
//! ```no_run
//! use mosaik::{Network, tee::snp::{Firmware, NetworkSnpExt, Requirements, RevocationLists, Snp}};
//!
//! # async fn example(vault: &Network, measurement: &str, oldest: Firmware, lists: RevocationLists) -> Result<(), Box<dyn std::error::Error>> {
//! // On the admitting node:
//! let requirements = Requirements::DEFAULT.require_firmware(oldest);
//! let policy = Snp::new().allow_measurement(measurement).with_requirements(requirements)
//!     .with_revocation_lists(lists);
//! let secrets = vault.streams().producer::<String>().require_ticket(policy).build()?;
//!
//! // In the guest:
//! let network = Network::builder("vault").open().build().await?;
//! network.snp().install_own_ticket()?;
//! # Ok(())
//! # }
//! ```
//!
//! A ticket contains the certificate of the processor's key, which the guest gets from its host or
//! from AMD's [`KeyService`]. The admitting node fetches nothing, so the program supplies AMD's
//! [`RevocationLists`].

mod key_service;
mod network;

pub use {
    key_service::{KeyService, KeyServiceError},
    mosaik_attest::{
        Statement, Ticket,
        snp::{
            Admission, Authorities, Claims, Firmware, MAX_CERTIFICATE, Product, Report,
            Requirements, RevocationLists, SigningKey, Snp, verify,
        },
    },
    network::{NetworkSnpError, NetworkSnpExt, NetworkSnpOps},
};
