//! [`Authorities`]: who may certify the keys that sign reports.

use {
    super::{Product, SigningKey, certificates},
    crate::{Refusal, chain::Certificate, refusal::malformed},
    chrono::{DateTime, Utc},
    mosaik_primitives::Digest,
    ring::signature::RSA_PSS_2048_8192_SHA384,
    std::{collections::BTreeSet, sync::Arc},
};

/// The certificate authorities that a verifier trusts.
///
/// By default, these are AMD's authorities for the processors' own keys (VCEK). Some cloud
/// providers have their processors sign with a key that AMD issues to the provider (VLEK). Such
/// reports are refused unless their authority is added with [`Authorities::allow_vlek`].
#[derive(Clone, Debug, Default)]
pub struct Authorities {
    /// Replaces AMD's roots.
    test: Option<Arc<TestRoot>>,
    vlek: Vec<(Product, Certificate)>,
}

#[derive(Debug)]
struct TestRoot {
    product: Product,
    root: Certificate,
    authority: Certificate,
}

fn is_issued_by(certificate: &Certificate, issuer: &Certificate) -> bool {
    certificate.is_signed_by(issuer, &RSA_PSS_2048_8192_SHA384)
}

impl Authorities {
    /// AMD's built-in authorities for the processors' own keys.
    pub const AMD: Self = Self {
        test: None,
        vlek: Vec::new(),
    };

    /// Trusts a test root and its authority (both DER) **instead of AMD**, and logs a warning.
    /// Anyone with one of their keys can forge evidence.
    pub fn test(product: Product, root: &[u8], authority: &[u8]) -> Result<Self, Refusal> {
        let chain = Certificate::read(root).zip(Certificate::read(authority));
        let chain = chain.filter(|(root, authority)| is_issued_by(authority, root));
        let (root, authority) = chain
            .ok_or_else(|| malformed("expected a test root and an authority that it has signed"))?;
        tracing::warn!(
            root = %Digest::from_parts(&[root.der()]),
            "a TEST ROOT is trusted for attestation: anyone with its key can forge any evidence"
        );
        Ok(Self {
            test: Some(Arc::new(TestRoot {
                product,
                root,
                authority,
            })),
            vlek: Vec::new(),
        })
    }

    /// Also accepts reports signed with a cloud provider's key (VLEK) from this authority (ASVK).
    ///
    /// `chain` is the authority's certificate in PEM or DER, or the chain that AMD's key service
    /// returns for `vlek/v1/PRODUCT/cert_chain`. A trusted root must have signed the authority.
    /// It certifies the keys of all providers; see [`Claims::provider`](super::Claims::provider).
    pub fn allow_vlek(mut self, chain: &[u8]) -> Result<Self, Refusal> {
        let before = self.vlek.len();
        for certificate in certificates::read(chain)? {
            let has_issued = |product: &Product| {
                self.chain(*product).is_some_and(|(root, vcek)| {
                    ![root.key(), vcek.key()].contains(&certificate.key())
                        && is_issued_by(&certificate, root)
                })
            };
            if let Some(product) = Product::ALL.into_iter().find(has_issued) {
                self.vlek.push((product, certificate));
            }
        }
        if self.vlek.len() == before {
            return Err(malformed(
                "no certificate is an authority for VLEKs that a trusted root has signed; \
                 AMD's key service has it at vlek/v1/PRODUCT/cert_chain",
            ));
        }
        Ok(self)
    }

    /// Returns the root and the authority for processors' own keys.
    fn chain(&self, product: Product) -> Option<(&Certificate, &Certificate)> {
        match &self.test {
            Some(test) => (test.product == product).then_some((&test.root, &test.authority)),
            None => product.root().zip(product.authority()),
        }
    }

    /// Finds the authority that signed the certificate of a `key`, and its product line.
    pub(super) fn issuer(
        &self,
        certificate: &Certificate,
        key: SigningKey,
        now: DateTime<Utc>,
    ) -> Result<(Product, &Certificate), Refusal> {
        let has_issued = |(_, one): &(Product, &Certificate)| is_issued_by(certificate, one);
        if key == SigningKey::Vcek {
            let of = |product| Some((product, self.chain(product)?.1));
            let found = Product::ALL.into_iter().filter_map(of).find(has_issued);
            return found.ok_or(Refusal::QuoteIssuer);
        }
        let all = self.vlek.iter().map(|(product, one)| (*product, one));
        let mut issuers = all.filter(has_issued).peekable();
        issuers.peek().ok_or(Refusal::NoVlekAuthority)?;
        let valid = issuers.find(|(_, one)| one.is_valid_at(now));
        valid.ok_or(Refusal::CertificateExpired)
    }

    /// Mixes all but the built-in authorities into a policy's fingerprint.
    pub(super) fn sign(&self, mut signature: Digest) -> Digest {
        if let Some(test) = &self.test {
            let name = test.product.name().as_bytes();
            let root = Digest::from_parts(&[name, test.root.der(), test.authority.der()]);
            signature = signature.derive("test root").derive(root.as_bytes());
        }
        let keys = self
            .vlek
            .iter()
            .map(|(_, one)| Digest::from_parts(&[one.key()]));
        for key in keys.collect::<BTreeSet<_>>() {
            signature = signature.derive("vlek").derive(key.as_bytes());
        }
        signature
    }
}
