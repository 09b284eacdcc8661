//! [`Snp`]: the admission policy for SEV-SNP tickets.

use {
    super::{Authorities, Claims, Report, Requirements, RevocationLists},
    crate::{
        Platform, Refusal, Statement, Ticket,
        policy::{Identity, check_key, common_rules},
        tdx::{IntoMeasurement, Measurement},
        validity::Validity,
    },
    chrono::{DateTime, Utc},
    mosaik_primitives::{Digest, UniqueId},
    std::collections::BTreeSet,
};

/// Admits peers that run in a genuine SEV-SNP guest with an allowed measurement.
///
/// The measurement covers the firmware. If the host enables `kernel-hashes`, it also covers the
/// kernel, its command line and the initramfs. A policy without measurements rejects every peer;
/// use [`Snp::any_genuine`] to admit every guest on genuine hardware.
///
/// Every policy also needs [revocation lists](Self::with_revocation_lists) and [`Requirements`] with a
/// rule for the firmware. It rejects every peer if it lacks one that the requirements do not waive.
#[derive(Clone, Debug, Default)]
pub struct Snp {
    identity: Option<Identity<Self>>,
    authorities: Authorities,
    measurements: BTreeSet<Measurement>,
    is_anything_admitted: bool,
    allows_provided_keys: bool,
    requirements: Requirements,
    denied: BTreeSet<String>,
    revocations: Option<RevocationLists>,
    validity: Validity,
}

/// The result of a successful ticket check.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Admission {
    /// The verified claims about the peer's guest.
    pub claims: Claims,
    /// The ticket's statement of the peer's key, network and validity period.
    pub statement: Statement,
    /// When the ticket or the revocation list expires, whichever is first.
    pub until: DateTime<Utc>,
}

impl Snp {
    /// The class id of tickets that carry SEV-SNP evidence.
    pub const CLASS: UniqueId = Digest::from_bytes([
        0x45, 0x33, 0xbe, 0x55, 0xe5, 0xc5, 0xdc, 0xfe, 0xa3, 0xea, 0x30, 0xc6, 0x84, 0xc3, 0x7a,
        0x73, 0x5a, 0xf5, 0x33, 0xd0, 0x0a, 0xda, 0x76, 0xb3, 0x6a, 0x87, 0x33, 0x33, 0xd1, 0x56,
        0x16, 0x1e,
    ]);

    /// Creates a policy that rejects every peer until it has a measurement, revocation lists and a rule
    /// for the firmware.
    pub const fn new() -> Self {
        Self {
            identity: None,
            authorities: Authorities::AMD,
            measurements: BTreeSet::new(),
            is_anything_admitted: false,
            allows_provided_keys: false,
            requirements: Requirements::DEFAULT,
            denied: BTreeSet::new(),
            revocations: None,
            validity: Validity::DEFAULT,
        }
    }

    /// Admits every guest on genuine hardware, **whatever program it runs**. The [`Requirements`]
    /// still apply.
    pub const fn any_genuine() -> Self {
        let mut policy = Self::new();
        policy.is_anything_admitted = true;
        policy
    }

    /// Adds a measurement to the allowed set.
    #[must_use]
    pub fn allow_measurement(mut self, measurement: impl IntoMeasurement) -> Self {
        self.measurements.insert(measurement.into_measurement());
        self
    }

    common_rules!();

    /// Sets the security requirements for the processor and the guest.
    #[must_use]
    pub const fn with_requirements(mut self, requirements: Requirements) -> Self {
        self.requirements = requirements;
        self
    }

    /// Sets the trusted certificate authorities, which are part of the policy's identity.
    #[must_use]
    pub fn with_authorities(mut self, authorities: Authorities) -> Self {
        self.authorities = authorities;
        self
    }

    /// Rejects a processor by its id ([`Claims::processor`]), for example because its keys have
    /// leaked. Processors whose host hides their id are then rejected too.
    ///
    /// Unless the policy is [named](Self::named), all nodes need the same deny list, because the id
    /// of a protected resource, such as a group, is derived from its policy, including this list.
    #[must_use]
    pub fn deny_processor(mut self, processor: impl Into<String>) -> Self {
        self.denied.insert(processor.into().to_ascii_lowercase());
        self
    }

    /// Sets AMD's revocation lists. A processor is rejected if AMD has revoked its certificate
    /// authority, or if `lists` has no valid list for its product line.
    ///
    /// The lists do not affect [`Snp::signature`], so they may differ between nodes.
    #[must_use]
    pub fn with_revocation_lists(mut self, lists: RevocationLists) -> Self {
        self.revocations = Some(lists);
        self
    }

    /// Returns a fingerprint that is equal for policies with the same authorities and the same rules
    /// or [name](Self::named).
    pub fn signature(&self) -> UniqueId {
        self.authorities.sign(self.rules_signature())
    }

    fn rules_signature(&self) -> UniqueId {
        match &self.identity {
            Some(Identity::Name(name)) => return Self::CLASS.derive("named").derive(name),
            Some(Identity::Earlier(earlier)) => return earlier.rules_signature(),
            None => {}
        }
        let mut signature = Self::CLASS
            .derive([u8::from(self.is_anything_admitted)])
            .derive(self.requirements.signature().as_bytes());
        for measurement in &self.measurements {
            signature = signature
                .derive("measurement")
                .derive(measurement.as_bytes());
        }
        for processor in &self.denied {
            let processor = Digest::from_parts(&[processor]);
            signature = signature.derive("denied").derive(processor.as_bytes());
        }
        self.validity.sign(signature)
    }

    /// Checks that `ticket` admits `peer` to `network` at the time `now`.
    pub fn check(
        &self,
        ticket: &[u8],
        peer: &[u8; 32],
        network: &Digest,
        now: DateTime<Utc>,
    ) -> Result<Admission, Refusal> {
        let ticket = Ticket::decode_for(ticket, Platform::Snp, peer, network)?;
        let until = self.validity.check(ticket.statement(), now)?;
        check_key(ticket.statement(), self.allows_provided_keys)?;
        let report = Report::parse(ticket.evidence())?;
        if !ticket.is_covered_by(&report.report_data()) {
            return Err(Refusal::ReportData);
        }
        let measurement = Measurement::new(report.measurement());
        if self.measurements.is_empty() && !self.is_anything_admitted {
            return Err(Refusal::NoCriteria);
        }
        if !self.measurements.is_empty() && !self.measurements.contains(&measurement) {
            return Err(Refusal::Measurement(
                "the measurement",
                measurement.to_string(),
            ));
        }
        let lists = self.revocations.as_ref();
        let (claims, list_ends) =
            self.authorities
                .judge(&report, now, &self.requirements, lists)?;
        if report.is_processor_hidden() && !self.denied.is_empty() {
            return Err(Refusal::HiddenProcessor);
        }
        if self.denied.contains(&claims.processor) {
            return Err(Refusal::DeniedProcessor(claims.processor));
        }
        Ok(Admission {
            claims,
            statement: ticket.statement().clone(),
            until: list_ends.map_or(until, |ends| ends.min(until)),
        })
    }
}
