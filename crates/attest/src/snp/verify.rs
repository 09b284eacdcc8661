//! [`verify`]: checks a report's certificate chain, signature and security requirements.

use {
    super::{Firmware, Product, Report, Requirements},
    crate::{Refusal, chain::Certificate},
    chrono::{DateTime, Utc},
    ring::signature::{ECDSA_P384_SHA384_FIXED, RSA_PSS_2048_8192_SHA384, UnparsedPublicKey},
    x509_cert::der::Decode,
};

/// OID prefix of the certificate extensions that hold the firmware versions.
const FIRMWARE: &str = "1.3.6.1.4.1.3704.1.3";
/// OID of the certificate extension that holds the processor id.
const PROCESSOR: &str = "1.3.6.1.4.1.3704.1.4";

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
    /// The processor's unique id, in hexadecimal.
    pub processor: String,
    /// The processor's attested firmware versions.
    pub firmware: Firmware,
}

/// Verifies that a report comes from a genuine processor and meets `requirements`.
///
/// This function is deterministic: it does no I/O and reads no clock.
pub fn verify(
    report: &Report,
    now: DateTime<Utc>,
    requirements: &Requirements,
) -> Result<Claims, Refusal> {
    let certificate = Certificate::read(report.certificate())
        .ok_or_else(|| Refusal::Malformed("the processor's certificate cannot be read".into()))?;
    let product = product_of(&certificate)?;
    if !certificate.is_valid_at(now) {
        return Err(Refusal::CertificateExpired);
    }
    let signature = report.signature().ok_or(Refusal::Signature)?;
    let key = UnparsedPublicKey::new(&ECDSA_P384_SHA384_FIXED, certificate.key());
    let verdict = key.verify(report.signed(), &signature);
    verdict.map_err(|_| Refusal::Signature)?;
    // The certificate names one processor and firmware version. Check both against the report.
    let firmware = report.firmware(product);
    if firmware_of(&certificate) != Some(firmware) {
        return Err(Refusal::OtherProcessor("firmware"));
    }
    let processor = certificate.extension(PROCESSOR).unwrap_or_default();
    // Newer processors have a shorter id, which the report pads with zeros.
    let (id, rest) = report
        .processor()
        .split_at_checked(processor.len())
        .map_or_else(
            || (Vec::new(), vec![1]),
            |(id, rest)| (id.to_vec(), rest.to_vec()),
        );
    if id.is_empty() || id != processor || rest.iter().any(|byte| *byte != 0) {
        return Err(Refusal::OtherProcessor("id"));
    }
    requirements.check(report, firmware)?;
    Ok(Claims {
        measurement: report.measurement(),
        host_data: report.host_data(),
        report_data: report.report_data(),
        product,
        processor: hex::encode(id),
        firmware,
    })
}

/// Finds the product line whose authority signed the certificate.
fn product_of(certificate: &Certificate) -> Result<Product, Refusal> {
    let has_certified = |product: &Product| {
        let authority = product.authority();
        authority.is_some_and(|one| certificate.is_signed_by(one, &RSA_PSS_2048_8192_SHA384))
    };
    let found = Product::ALL.into_iter().find(has_certified);
    found.ok_or(Refusal::QuoteIssuer)
}

fn firmware_of(certificate: &Certificate) -> Option<Firmware> {
    let version = |part: u8| {
        let value = certificate.extension(&format!("{FIRMWARE}.{part}"))?;
        u8::from_der(value).ok()
    };
    Some(Firmware {
        bootloader: version(1)?,
        tee: version(2)?,
        snp: version(3)?,
        microcode: version(8)?,
    })
}
