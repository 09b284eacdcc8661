//! [`verify`]: checks a report's certificate chain, signature and security requirements.

use {
    super::{Authorities, Firmware, Product, Report, Requirements, RevocationLists, SigningKey},
    crate::{Refusal, chain::Certificate, refusal::malformed},
    chrono::{DateTime, Utc},
    x509_cert::der::{Decode, asn1::AnyRef},
};

/// OID prefix of the certificate extensions that hold the firmware versions.
const FIRMWARE: &str = "1.3.6.1.4.1.3704.1.3";
/// OID of the certificate extension that holds the processor id.
const PROCESSOR: &str = "1.3.6.1.4.1.3704.1.4";
/// OID of the certificate extension that names the cloud provider of a VLEK.
const PROVIDER: &str = "1.3.6.1.4.1.3704.1.5";

/// The verified claims of a report.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Claims {
    /// The measurement of the guest's initial memory.
    pub measurement: [u8; 48],
    /// Data that the host chooses freely at launch.
    pub host_data: [u8; 32],
    /// The data that the guest asked the processor to sign.
    pub report_data: [u8; 64],
    /// The processor's product line.
    pub product: Product,
    /// The processor's unique id, in hexadecimal. With a VLEK, the host may hide it; it is then
    /// all zeros.
    pub processor: String,
    /// The processor's attested firmware versions.
    pub firmware: Firmware,
    /// The attested version of the first mutable code, on processors that have it.
    pub fmc: Option<u8>,
    /// The kind of key that signed the report.
    pub signing_key: SigningKey,
    /// The cloud provider that the certificate of a VLEK names.
    pub provider: Option<String>,
}

/// Verifies that a report comes from a genuine processor and meets `requirements`.
///
/// It has no revocation lists, so it needs [`Requirements::allow_revoked_authorities`]. To check them,
/// use [`Authorities::verify_with_lists`].
///
/// This function is deterministic: it does no I/O and reads no clock.
pub fn verify(
    report: &Report,
    now: DateTime<Utc>,
    requirements: &Requirements,
) -> Result<Claims, Refusal> {
    Authorities::AMD.verify(report, now, requirements)
}

impl Authorities {
    /// Like [`verify`], but trusts these authorities.
    pub fn verify(
        &self,
        report: &Report,
        now: DateTime<Utc>,
        requirements: &Requirements,
    ) -> Result<Claims, Refusal> {
        Ok(self.judge(report, now, requirements, None)?.0)
    }

    /// Like [`Authorities::verify`], and fails if AMD has revoked the processor's authority, or if
    /// `lists` has no valid list for its product line.
    pub fn verify_with_lists(
        &self,
        report: &Report,
        now: DateTime<Utc>,
        requirements: &Requirements,
        lists: &RevocationLists,
    ) -> Result<Claims, Refusal> {
        Ok(self.judge(report, now, requirements, Some(lists))?.0)
    }

    /// Also returns when the revocation list that was used expires.
    pub(super) fn judge(
        &self,
        report: &Report,
        now: DateTime<Utc>,
        requirements: &Requirements,
        lists: Option<&RevocationLists>,
    ) -> Result<(Claims, Option<DateTime<Utc>>), Refusal> {
        let certificate = Certificate::read(report.certificate())
            .ok_or_else(|| malformed("the processor's certificate cannot be read"))?;
        let (product, issuer) = self.issuer(&certificate, report.signing_key(), now)?;
        if !certificate.is_valid_at(now) {
            return Err(Refusal::CertificateExpired);
        }
        if !report.is_signed_with(&certificate) {
            return Err(Refusal::Signature);
        }
        // The certificate names a firmware version, and a processor or a provider.
        let (firmware, fmc) = (report.firmware(product), report.fmc(product));
        let is_other_fmc = fmc.is_some() && fmc != version_of(&certificate, 9);
        if firmware_of(&certificate) != Some(firmware) || is_other_fmc {
            return Err(Refusal::OtherProcessor("firmware"));
        }
        let (processor, provider) = match report.signing_key() {
            SigningKey::Vcek => (processor_of(&certificate, report)?, None),
            SigningKey::Vlek => (report.processor_id(product), provider_of(&certificate)),
        };
        requirements.check(report, firmware, fmc)?;
        let list_ends = match lists {
            Some(lists) => Some(lists.validate(product, issuer, now)?),
            None if requirements.allows_revoked_authorities => None,
            None => return Err(Refusal::NoRevocationLists),
        };
        let claims = Claims {
            measurement: report.measurement(),
            host_data: report.host_data(),
            report_data: report.report_data(),
            product,
            processor,
            firmware,
            fmc,
            signing_key: report.signing_key(),
            provider,
        };
        Ok((claims, list_ends))
    }
}

/// Returns the id in the certificate, if it is the report's.
fn processor_of(certificate: &Certificate, report: &Report) -> Result<String, Refusal> {
    let id = certificate.extension(PROCESSOR).unwrap_or_default();
    // Newer processors have a shorter id, which the report pads with zeros.
    let padded = report.processor();
    let padding = padded.strip_prefix(id).filter(|_| !id.is_empty());
    if !padding.is_some_and(|padding| padding.iter().all(|byte| *byte == 0)) {
        return Err(Refusal::OtherProcessor("id"));
    }
    Ok(hex::encode(id))
}

fn provider_of(certificate: &Certificate) -> Option<String> {
    let name = AnyRef::from_der(certificate.extension(PROVIDER)?).ok()?;
    String::from_utf8(name.value().to_vec()).ok()
}

fn version_of(certificate: &Certificate, part: u8) -> Option<u8> {
    u8::from_der(certificate.extension(&format!("{FIRMWARE}.{part}"))?).ok()
}

fn firmware_of(certificate: &Certificate) -> Option<Firmware> {
    Some(Firmware {
        bootloader: version_of(certificate, 1)?,
        tee: version_of(certificate, 2)?,
        snp: version_of(certificate, 3)?,
        microcode: version_of(certificate, 8)?,
    })
}
