//! The steps of verification on their own, chiefly to diagnose why a quote was rejected.
//!
//! `dcap-qvl` reports errors as text that may change between versions. To obtain a typed refusal,
//! this module repeats the checks and reports the first that fails. It never accepts a quote: if
//! all its checks pass, the refusal carries the original error text.

use {
    super::{Collateral, Quote, Requirements, TrustAnchor, signatures::is_signed},
    crate::{
        Refusal,
        chain::{Certificate, RevocationList},
    },
    chrono::{DateTime, Utc},
    dcap_qvl::{
        TcbStatus,
        quote::{AuthDataV3, EnclaveReport},
    },
    parity_scale_codec::Decode,
    ring::{
        digest::{SHA256, digest},
        signature::{ECDSA_P256_SHA256_ASN1, ECDSA_P256_SHA256_FIXED, UnparsedPublicKey},
    },
};

pub(super) fn explain(
    quote: &Quote,
    collateral: &Collateral,
    anchor: &TrustAnchor,
    now: DateTime<Utc>,
    requirements: &Requirements,
    otherwise: &str,
) -> Refusal {
    let fault = find_fault(quote, collateral, anchor, now);
    fault
        .and_then(|()| requirements.check_guest(quote))
        .err()
        .unwrap_or_else(|| Refusal::Other(otherwise.to_owned()))
}

fn find_fault(
    quote: &Quote,
    collateral: &Collateral,
    anchor: &TrustAnchor,
    now: DateTime<Utc>,
) -> Result<(), Refusal> {
    let certificates = quote.certificates()?;
    let issuers = check_issuers(&certificates, anchor);
    let signatures = collateral.check_signatures(anchor);
    if issuers.is_err() && signatures == Err(Refusal::CollateralIssuer) {
        return Err(Refusal::OtherRoot);
    }
    issuers.and(signatures)?;
    check_certificates(&certificates, collateral, now)?;
    let signatures = quote.signatures();
    check_enclave(&signatures, &certificates[0], collateral)?;
    if statuses(quote, collateral)?.contains(&TcbStatus::Revoked) {
        return Err(Refusal::Revoked);
    }
    Ok(())
}

pub(super) fn check_origin(quote: &Quote, anchor: &TrustAnchor) -> Result<(), Refusal> {
    let certificates = quote.certificates()?;
    check_issuers(&certificates, anchor)?;
    enclave_report(&quote.signatures(), &certificates[0])?;
    check_signature(quote)
}

/// Returns whether the collateral lists the quote's machine and finds no update missing.
pub(super) fn is_up_to_date(quote: &Quote, collateral: &Collateral) -> bool {
    use TcbStatus::{OutOfDate, OutOfDateConfigurationNeeded, Revoked};
    let is_bad = |status| matches!(status, OutOfDate | OutOfDateConfigurationNeeded | Revoked);
    statuses(quote, collateral).is_ok_and(|statuses| !statuses.into_iter().any(is_bad))
}

fn check_issuers(certificates: &[Certificate], anchor: &TrustAnchor) -> Result<(), Refusal> {
    let root = anchor.certificate()?;
    let (own, authority) = (&certificates[0], &certificates[1]);
    let algorithm = &ECDSA_P256_SHA256_ASN1;
    let is_issued =
        own.is_signed_by(authority, algorithm) && authority.is_signed_by(&root, algorithm);
    is_issued.ok_or(Refusal::QuoteIssuer)
}

fn check_certificates(
    certificates: &[Certificate],
    collateral: &Collateral,
    now: DateTime<Utc>,
) -> Result<(), Refusal> {
    let revokes = |der: &[u8], certificate| {
        let list = RevocationList::read(der);
        list.is_some_and(|list| list.revokes(certificate))
    };
    let source = collateral.source();
    if revokes(&source.root_ca_crl, &certificates[1]) {
        return Err(Refusal::AuthorityRevoked);
    }
    if certificates[0].issuer().as_ref() != Some(collateral.key().1) {
        let family = format!("{}, certified by another authority", collateral.family());
        return Err(Refusal::NoCollateral(family));
    }
    if revokes(&source.pck_crl, &certificates[0]) {
        return Err(Refusal::CertificateRevoked);
    }
    let mut chain = certificates.iter().take(2);
    if !chain.all(|certificate| certificate.is_valid_at(now)) {
        return Err(Refusal::CertificateExpired);
    }
    Ok(())
}

/// Returns the quoting enclave's report, if the processor signed it and it names the quote's key.
fn enclave_report(
    signatures: &AuthDataV3,
    processor: &Certificate,
) -> Result<EnclaveReport, Refusal> {
    let key = UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, processor.key());
    key.verify(&signatures.qe_report, &signatures.qe_report_signature)
        .map_err(|_| Refusal::QuotingEnclave("its report is not signed by the processor"))?;
    let enclave = EnclaveReport::decode(&mut &signatures.qe_report[..])
        .map_err(|_| Refusal::QuotingEnclave("its report cannot be read"))?;
    let mut named = signatures.ecdsa_attestation_key.to_vec();
    named.extend_from_slice(&signatures.qe_auth_data.data);
    if digest(&SHA256, &named).as_ref() != &enclave.report_data[..32] {
        return Err(Refusal::QuotingEnclave("attestation key mismatch"));
    }
    Ok(enclave)
}

/// Checks that the processor signed the quoting enclave's report, and that the enclave matches
/// Intel's published identity.
fn check_enclave(
    signatures: &AuthDataV3,
    processor: &Certificate,
    collateral: &Collateral,
) -> Result<(), Refusal> {
    let enclave = enclave_report(signatures, processor)?;
    let known = collateral.identity();
    let signer = enclave.mr_signer == known.mrsigner && enclave.isv_prod_id == known.isvprodid;
    if !signer {
        return Err(Refusal::QuotingEnclave("signer mismatch"));
    }
    let pairs = enclave.attributes.iter().zip(known.attributes);
    let mut masked = pairs.zip(known.attributes_mask);
    if !masked.all(|((have, wanted), mask)| have & mask == wanted & mask) {
        return Err(Refusal::QuotingEnclave("attribute mismatch"));
    }
    let mut levels = known.tcb_levels.iter();
    if !levels.any(|level| enclave.isv_svn >= level.tcb.isvsvn) {
        return Err(Refusal::QuotingEnclaveTooOld(enclave.isv_svn));
    }
    Ok(())
}

/// Checks the quote's signature against the key embedded in the quote. This alone does not prove
/// authenticity, because anyone can generate such a key.
pub(super) fn check_signature(quote: &Quote) -> Result<(), Refusal> {
    let signatures = quote.signatures();
    let mut key = [4; 65];
    key[1..].copy_from_slice(&signatures.ecdsa_attestation_key);
    let is_signed = is_signed(&key, quote.signed(), &signatures.ecdsa_signature);
    is_signed.ok_or(Refusal::Signature)
}

/// Returns the statuses of the processor's firmware, its TDX module and its quoting enclave.
fn statuses(quote: &Quote, collateral: &Collateral) -> Result<Vec<TcbStatus>, Refusal> {
    let (processor, _) = quote.processor()?;
    if processor.fmspc != *collateral.key().0 {
        return Err(Refusal::NoCollateral(hex::encode(processor.fmspc)));
    }
    let module = &quote.body().tee_tcb_svn;
    let meets = |level: &&dcap_qvl::TcbLevel| {
        let short = level.shortfalls(&processor.cpu_svn, processor.pce_svn, Some(module));
        short.is_ok_and(|short| short.is_empty())
    };
    let levels = collateral.levels();
    let level = levels.tcb_levels.iter().find(meets);
    let level = level.ok_or(Refusal::BelowAllLevels)?;
    let identity = levels.tdx_module_identity(module);
    let identity = identity.map_err(|_| Refusal::BelowAllLevels)?;
    let mut statuses = vec![level.tcb_status];
    if let Some(identity) = identity {
        let mut of_module = identity.tcb_levels.iter();
        let level = of_module.find(|level| level.shortfall(module).is_none());
        statuses.push(level.ok_or(Refusal::BelowAllLevels)?.tcb_status);
    }
    let mut enclave = collateral.identity().tcb_levels.iter();
    let report = EnclaveReport::decode(&mut &quote.signatures().qe_report[..]);
    let version = report.map_or_default(|report| report.isv_svn);
    let level = enclave.find(|level| version >= level.tcb.isvsvn);
    let level = level.ok_or(Refusal::QuotingEnclaveTooOld(version))?;
    statuses.push(level.tcb_status);
    Ok(statuses)
}
