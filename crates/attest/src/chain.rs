//! Minimal parsing of X.509 certificates and revocation lists. This crate uses it to check
//! certificates itself, and to find out why `dcap-qvl` rejected a quote.

use {
    chrono::{DateTime, Utc},
    ring::signature::{UnparsedPublicKey, VerificationAlgorithm},
    x509_cert::{
        crl::CertificateList,
        der::{Decode, Encode, Reader, SliceReader, asn1::AnyRef, asn1::BitStringRef},
        time::Time,
    },
};

/// A parsed but unverified certificate.
#[derive(Clone, Debug)]
pub(crate) struct Certificate {
    der: Vec<u8>,
    parsed: x509_cert::Certificate,
}

/// A parsed but unverified certificate revocation list.
pub(crate) struct RevocationList {
    der: Vec<u8>,
    parsed: CertificateList,
}

/// Splits a certificate or revocation list into its signed bytes and its signature.
fn signed_parts(der: &[u8]) -> Option<(&[u8], &[u8])> {
    let outer = AnyRef::from_der(der).ok()?;
    let mut reader = SliceReader::new(outer.value()).ok()?;
    let message = reader.tlv_bytes().ok()?;
    let _algorithm = reader.tlv_bytes().ok()?;
    let signature = BitStringRef::decode(&mut reader).ok()?;
    Some((message, signature.raw_bytes()))
}

/// Encodes a chain of DER certificates in PEM.
pub(crate) fn to_pem(certificates: &[&[u8]]) -> String {
    let block = |der: &&[u8]| pem::Pem::new("CERTIFICATE", *der);
    pem::encode_many(&certificates.iter().map(block).collect::<Vec<_>>())
}

fn moment(time: Time) -> DateTime<Utc> {
    DateTime::from(time.to_system_time())
}

impl Certificate {
    pub(crate) fn read(der: &[u8]) -> Option<Self> {
        let parsed = x509_cert::Certificate::from_der(der).ok()?;
        Some(Self {
            der: der.to_vec(),
            parsed,
        })
    }

    /// Parses a PEM certificate chain. Returns `None` if any certificate is malformed.
    pub(crate) fn read_chain(pem: &[u8]) -> Option<Vec<Self>> {
        let blocks = pem::parse_many(pem).ok()?;
        blocks
            .iter()
            .map(|block| Self::read(block.contents()))
            .collect()
    }

    /// Returns the subject's public key, without the algorithm identifier.
    pub(crate) fn key(&self) -> &[u8] {
        let info = self.parsed.tbs_certificate().subject_public_key_info();
        info.subject_public_key.raw_bytes()
    }

    pub(crate) fn der(&self) -> &[u8] {
        &self.der
    }

    pub(crate) fn is_signed_by(
        &self,
        issuer: &Self,
        algorithm: &'static dyn VerificationAlgorithm,
    ) -> bool {
        let named = self.parsed.tbs_certificate().issuer();
        named == issuer.parsed.tbs_certificate().subject()
            && is_signed_by(&self.der, issuer.key(), algorithm)
    }

    pub(crate) fn issuer(&self) -> Option<Vec<u8>> {
        self.parsed.tbs_certificate().issuer().to_der().ok()
    }

    /// Returns whether the unsigned envelope is as the issuer wrote it.
    pub(crate) fn is_intact(&self) -> bool {
        self.parsed.signature_algorithm() == self.parsed.tbs_certificate().signature()
            && self.parsed.signature().unused_bits() == 0
    }

    pub(crate) fn is_valid_at(&self, now: DateTime<Utc>) -> bool {
        let validity = self.parsed.tbs_certificate().validity();
        (moment(validity.not_before)..=moment(validity.not_after)).contains(&now)
    }

    /// Returns the value of the extension with the dotted OID `id`.
    pub(crate) fn extension(&self, id: &str) -> Option<&[u8]> {
        let extensions = self.parsed.tbs_certificate().extensions()?;
        let mut all = extensions.iter();
        let found = all.find(|extension| extension.extn_id.to_string() == id)?;
        Some(found.extn_value.as_bytes())
    }
}

impl RevocationList {
    pub(crate) fn read(der: &[u8]) -> Option<Self> {
        let parsed = CertificateList::from_der(der).ok()?;
        Some(Self {
            der: der.to_vec(),
            parsed,
        })
    }

    pub(crate) fn issuer(&self) -> Option<Vec<u8>> {
        self.parsed.tbs_cert_list.issuer.to_der().ok()
    }

    pub(crate) fn is_signed_by(
        &self,
        issuer: &Certificate,
        algorithm: &'static dyn VerificationAlgorithm,
    ) -> bool {
        is_signed_by(&self.der, issuer.key(), algorithm)
    }

    /// Returns whether the certificate's serial number is on the list. The caller must check that
    /// both have the same issuer.
    pub(crate) fn revokes(&self, certificate: &Certificate) -> bool {
        let serial = certificate.parsed.tbs_certificate().serial_number();
        let revoked = self.parsed.tbs_cert_list.revoked_certificates.iter();
        revoked.flatten().any(|one| one.serial_number == *serial)
    }

    /// Returns whether the unsigned envelope is as the issuer wrote it.
    pub(crate) fn is_intact(&self) -> bool {
        self.parsed.signature_algorithm == self.parsed.tbs_cert_list.signature
            && self.parsed.signature.unused_bits() == 0
    }

    /// Returns the number of revoked certificates.
    pub(crate) fn count(&self) -> usize {
        let revoked = self.parsed.tbs_cert_list.revoked_certificates.as_ref();
        revoked.map_or(0, Vec::len)
    }

    pub(crate) fn starts(&self) -> DateTime<Utc> {
        moment(self.parsed.tbs_cert_list.this_update)
    }

    pub(crate) fn ends(&self) -> Option<DateTime<Utc>> {
        self.parsed.tbs_cert_list.next_update.map(moment)
    }

    /// Returns the CRL number, which increases with each new list, if it fits in 64 bits.
    pub(crate) fn number(&self) -> Option<u64> {
        let extensions = self.parsed.tbs_cert_list.crl_extensions.as_ref()?;
        let mut all = extensions.iter();
        let number = all.find(|extension| extension.extn_id.to_string() == "2.5.29.20")?;
        u64::from_der(number.extn_value.as_bytes()).ok()
    }
}

fn is_signed_by(der: &[u8], key: &[u8], algorithm: &'static dyn VerificationAlgorithm) -> bool {
    let Some((message, signature)) = signed_parts(der) else {
        return false;
    };
    let key = UnparsedPublicKey::new(algorithm, key);
    key.verify(message, signature).is_ok()
}
