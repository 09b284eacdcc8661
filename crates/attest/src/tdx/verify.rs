//! [`verify`]: checks a quote's signatures, collateral and security requirements.

use {
    super::{
        Collateral, Measurements, Quote, Requirements, TrustAnchor,
        explain::{check_signature, explain},
        signatures::CachingVerifier,
    },
    crate::Refusal,
    chrono::{DateTime, Utc},
    dcap_qvl::{PckCertFlag, QuotePolicy, verify::QuoteVerifier},
};

/// The verified claims of a quote.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Claims {
    /// The guest's measurement registers.
    pub measurements: Measurements,
    /// The data that the guest asked the processor to sign.
    pub report_data: [u8; 64],
    /// The guest's attributes, as the TDX module defines them.
    pub attributes: u64,
    /// The family of processors (FMSPC), in hexadecimal digits.
    pub family: String,
    /// The processor's unique id (PPID), in hexadecimal.
    pub processor: String,
    /// Whether simultaneous multithreading is enabled, if the processor's certificate specifies it.
    pub multithreading: Option<bool>,
    /// The ids of the security advisories that apply to the machine.
    pub advisories: Vec<String>,
    /// When the collateral or the grace period for updates expires, whichever is first.
    pub until: DateTime<Utc>,
}

/// Verifies that a quote comes from a genuine processor and meets `requirements`.
///
/// This function is deterministic: it does no I/O and reads no clock.
pub fn verify(
    quote: &Quote,
    collateral: &Collateral,
    anchor: &TrustAnchor,
    now: DateTime<Utc>,
    requirements: &Requirements,
) -> Result<Claims, Refusal> {
    verify_with_history(quote, collateral, anchor, now, requirements, || None)
}

/// Like [`verify`]. `up_to_date_until` says until when earlier collateral found the machine up to
/// date, which is when its grace period starts.
pub(super) fn verify_with_history(
    quote: &Quote,
    collateral: &Collateral,
    anchor: &TrustAnchor,
    now: DateTime<Utc>,
    requirements: &Requirements,
    up_to_date_until: impl Fn() -> Option<DateTime<Utc>>,
) -> Result<Claims, Refusal> {
    collateral.check_time(now)?;
    // Check the quote's own signature first, to reject corrupt quotes cheaply.
    check_signature(quote)?;
    let seconds = u64::try_from(now.timestamp()).unwrap_or_default();
    // Let `dcap-qvl` check only signatures, dates, revocation and TCB levels. The remaining checks
    // follow below, where they produce typed refusals.
    let everything = QuotePolicy::claims_only(seconds);
    let verifier = QuoteVerifier::<CachingVerifier>::new_with_config(anchor.der().to_vec())
        .allow_service_td(requirements.allows_service_guest());
    let claims =
        verifier.verify_with_policy(quote.as_bytes(), collateral.source(), seconds, &everything);
    let claims = claims.map_err(|why| {
        explain(
            quote,
            collateral,
            anchor,
            now,
            requirements,
            &format!("{why:#}"),
        )
    })?;
    requirements.check_guest(quote)?;
    let in_order = requirements.check_platform(&claims, now, up_to_date_until)?;
    let ends = i64::try_from(claims.earliest_expiration_date).unwrap_or(i64::MAX);
    let ends = DateTime::from_timestamp(ends, 0).unwrap_or(collateral.ends());
    let processor = claims.platform.pck;
    Ok(Claims {
        measurements: quote.measurements().clone(),
        report_data: quote.report_input_data(),
        attributes: quote.attributes(),
        family: hex::encode(processor.fmspc),
        processor: hex::encode(processor.ppid),
        multithreading: match processor.smt_enabled {
            PckCertFlag::True => Some(true),
            PckCertFlag::False => Some(false),
            PckCertFlag::Undefined => None,
        },
        advisories: claims.tcb.advisory_ids,
        until: ends.min(collateral.ends()).min(in_order),
    })
}
