//! [`TrustAnchor`]: the trusted root certificate.

use {
    crate::{Refusal, chain::Certificate},
    mosaik_primitives::Digest,
};

/// Intel's root for provisioning certificates, which vouches for every genuine processor.
const INTEL: &[u8] = include_bytes!("intel_root.der");

/// The root certificate to which all evidence and collateral must chain.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum TrustAnchor {
    /// Intel's root certificate. Only genuine processors chain to it.
    #[default]
    Intel,
    /// A DER-encoded root certificate for tests. **Anyone with its key can forge evidence.**
    Test(Vec<u8>),
}

impl TrustAnchor {
    pub(crate) fn der(&self) -> &[u8] {
        match self {
            Self::Intel => INTEL,
            Self::Test(der) => der,
        }
    }

    pub(crate) fn certificate(&self) -> Result<Certificate, Refusal> {
        Certificate::read(self.der())
            .ok_or_else(|| Refusal::Malformed("the trust anchor is not a valid certificate".into()))
    }

    /// Returns a hash of the root certificate, which distinguishes policies that trust a test root
    /// from policies that trust Intel.
    pub fn fingerprint(&self) -> Digest {
        Digest::from_parts(&[self.der()])
    }
}
