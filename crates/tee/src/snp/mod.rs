//! AMD SEV-SNP: admits peers that run in a genuine guest with a known measurement.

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
