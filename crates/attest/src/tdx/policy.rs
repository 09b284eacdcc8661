//! [`Tdx`]: the admission policy for TDX tickets.

use {
    super::{
        Claims, CollateralStore, IntoMeasurement, Measurements, MeasurementsCriteria, Quote,
        Requirements, gaps,
    },
    crate::{
        Channel, Platform, Refusal, Statement, Ticket,
        policy::{Identity, check_key, common_rules},
        tsm,
        validity::Validity,
    },
    chrono::{DateTime, Utc},
    mosaik_primitives::{Digest, UniqueId},
    parking_lot::Mutex,
    std::collections::BTreeSet,
};

/// Admits peers that run in a genuine TDX guest with the required measurements.
///
/// ```
/// use mosaik_attest::tdx::Tdx;
///
/// # let [firmware, machine, kernel, files] = ["00", "11", "22", "33"].map(|byte| byte.repeat(48));
/// let policy = Tdx::new()
///     .require_mrtd(firmware.as_str())
///     .require_rtmr0(machine.as_str())
///     .require_rtmr1(kernel.as_str())
///     .require_rtmr2(files.as_str());
/// ```
///
/// Name all four: the firmware (MRTD) measures the host's ACPI code (RTMR0) and the kernel (RTMR1),
/// which measures the program (RTMR2). A policy that leaves one out, in any variant, rejects every
/// peer, unless it calls [`Tdx::allow_any_rtmr0`] or [`Tdx::allow_unnamed_stages`].
/// Use [`Tdx::any_genuine`] to admit every guest on genuine hardware.
///
/// Collateral comes from the process-wide store, unless [`Tdx::with_collateral`] sets another one.
#[derive(Clone, Debug, Default)]
pub struct Tdx {
    baseline: MeasurementsCriteria,
    variants: Vec<MeasurementsCriteria>,
    is_anything_admitted: bool,
    allows_unnamed_stages: bool,
    allows_any_rtmr0: bool,
    allows_provided_keys: bool,
    must_generate_key: bool,
    requirements: Requirements,
    denied: BTreeSet<String>,
    collateral: Option<CollateralStore>,
    validity: Validity,
    identity: Option<Identity<Self>>,
}

/// Returns the local guest's measurements as first read. A quote takes about a second, and only
/// RTMR3 is meant to change after the guest has started.
fn booted() -> Result<Measurements, tsm::Error> {
    static BOOTED: Mutex<Option<Measurements>> = Mutex::new(None);
    let mut booted = BOOTED.lock();
    match &*booted {
        Some(known) => Ok(known.clone()),
        None => Ok(booted.insert(Measurements::local()?).clone()),
    }
}

/// The result of a successful ticket check.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Admission {
    /// The verified claims about the peer's guest.
    pub claims: Claims,
    /// The ticket's statement of the peer's key, network and validity period.
    pub statement: Statement,
    /// The earlier of the expiry times of the ticket and of Intel's verification data (collateral).
    pub until: DateTime<Utc>,
}

impl Tdx {
    /// The class id of tickets that carry TDX evidence.
    pub const CLASS: UniqueId = Digest::from_bytes([
        0x96, 0xe6, 0x21, 0x26, 0xb1, 0x22, 0x82, 0xe6, 0x57, 0x5e, 0xec, 0x6f, 0x3b, 0x77, 0x91,
        0x01, 0x83, 0x47, 0xdd, 0x86, 0xeb, 0x50, 0x7c, 0x7e, 0xcb, 0xcf, 0x20, 0x6f, 0x5c, 0x26,
        0x5c, 0xc7,
    ]);

    /// Creates an empty policy, which rejects every peer until you require MRTD and RTMR0 to RTMR2.
    pub const fn new() -> Self {
        Self::baseline(MeasurementsCriteria::new())
    }

    /// The same as [`Tdx::new`].
    pub const fn empty() -> Self {
        Self::new()
    }

    /// Creates a policy that admits guests whose measurements meet the `baseline` criteria.
    pub const fn baseline(baseline: MeasurementsCriteria) -> Self {
        Self {
            baseline,
            variants: Vec::new(),
            is_anything_admitted: false,
            allows_unnamed_stages: false,
            allows_any_rtmr0: false,
            allows_provided_keys: false,
            must_generate_key: false,
            requirements: Requirements::DEFAULT,
            denied: BTreeSet::new(),
            collateral: None,
            validity: Validity::DEFAULT,
            identity: None,
        }
    }

    /// Admits every guest on genuine hardware, **whatever program it runs**.
    pub const fn any_genuine() -> Self {
        let mut policy = Self::new();
        policy.is_anything_admitted = true;
        policy
    }

    /// Admits guests whose measurements all equal those of the local guest: the same software and
    /// virtual machine configuration.
    pub fn from_local() -> Result<Self, tsm::Error> {
        Ok(Self::baseline(Measurements::local()?.into()))
    }

    /// Requires this firmware measurement. **MRTD covers neither the kernel nor the program**, so
    /// also require RTMR0 to RTMR2.
    #[must_use]
    pub fn require_mrtd(mut self, mrtd: impl IntoMeasurement) -> Self {
        self.baseline.mrtd = Some(mrtd.into_measurement());
        self
    }

    /// Requires this measurement of the virtual machine's memory, devices and boot variables, which
    /// includes the code in the host's ACPI tables.
    #[must_use]
    pub fn require_rtmr0(self, rtmr0: impl IntoMeasurement) -> Self {
        self.require_rtmr(0, rtmr0)
    }

    /// Requires this kernel measurement.
    #[must_use]
    pub fn require_rtmr1(self, rtmr1: impl IntoMeasurement) -> Self {
        self.require_rtmr(1, rtmr1)
    }

    /// Requires this measurement of the command line and the initramfs, which contains the program.
    #[must_use]
    pub fn require_rtmr2(self, rtmr2: impl IntoMeasurement) -> Self {
        self.require_rtmr(2, rtmr2)
    }

    /// Requires this value of RTMR3, which the application may extend.
    #[must_use]
    pub fn require_rtmr3(self, rtmr3: impl IntoMeasurement) -> Self {
        self.require_rtmr(3, rtmr3)
    }

    fn require_rtmr(mut self, index: usize, rtmr: impl IntoMeasurement) -> Self {
        self.baseline.rtmr[index] = Some(rtmr.into_measurement());
        self
    }

    /// Requires the same firmware as the local guest.
    ///
    /// The first `require_own_*` call in a process blocks for a quote, which the later ones reuse.
    /// Only [`require_own_rtmr3`](Self::require_own_rtmr3) asks for a new quote each time.
    pub fn require_own_mrtd(self) -> Result<Self, tsm::Error> {
        Ok(self.require_mrtd(booted()?.mrtd()))
    }

    /// Requires the same virtual machine configuration as the local guest.
    pub fn require_own_rtmr0(self) -> Result<Self, tsm::Error> {
        self.require_own_rtmr(0)
    }

    /// Requires the same kernel as the local guest.
    pub fn require_own_rtmr1(self) -> Result<Self, tsm::Error> {
        self.require_own_rtmr(1)
    }

    /// Requires the same command line and initramfs as the local guest.
    pub fn require_own_rtmr2(self) -> Result<Self, tsm::Error> {
        self.require_own_rtmr(2)
    }

    /// Requires the current value of the local guest's RTMR3.
    pub fn require_own_rtmr3(self) -> Result<Self, tsm::Error> {
        Ok(self.require_rtmr3(Measurements::local()?.rtmr3()))
    }

    fn require_own_rtmr(self, index: usize) -> Result<Self, tsm::Error> {
        Ok(self.require_rtmr(index, booted()?.rtmr(index)))
    }

    /// Adds a variant, which is an alternative set of criteria. A guest must match at least one
    /// variant, in addition to the baseline criteria that the `require_*` methods set.
    #[must_use]
    pub fn allow_variant(mut self, criteria: MeasurementsCriteria) -> Self {
        self.variants.push(criteria);
        self
    }

    /// Admits guests although the policy leaves out MRTD, RTMR0, RTMR1 or RTMR2. **Any code in a stage
    /// that is left out can then pose as the intended guest.** This call does not change the
    /// [signature](Self::signature).
    #[must_use]
    pub const fn allow_unnamed_stages(mut self) -> Self {
        self.allows_unnamed_stages = true;
        self
    }

    /// Admits guests although the policy leaves out RTMR0. **This is safe only if the guest's kernel
    /// refuses or confines the code in the host's ACPI tables.** Where RTMR0 is named, it still
    /// applies. This call does not change the [signature](Self::signature).
    #[must_use]
    pub const fn allow_any_rtmr0(mut self) -> Self {
        self.allows_any_rtmr0 = true;
        self
    }

    common_rules!();

    /// Sets the security requirements for the processor and the guest.
    #[must_use]
    pub const fn with_requirements(mut self, requirements: Requirements) -> Self {
        self.requirements = requirements;
        self
    }

    /// Admits only peers that report having generated their key after starting, even with
    /// [`allow_provided_keys`](Self::allow_provided_keys) or a challenge on every connection. Without
    /// those, every policy does so. This relies on the measured program to report honestly.
    ///
    /// This call changes the [signature](Self::signature) of a policy without a name.
    #[must_use]
    pub const fn require_generated_key(mut self) -> Self {
        self.must_generate_key = true;
        self
    }

    /// Rejects a processor by its id ([`Claims::processor`]), for example because its keys have
    /// leaked.
    ///
    /// Unless the policy is [named](Self::named), all nodes need the same deny list, because the id
    /// of a protected resource, such as a group, is derived from its policy, including this list.
    #[must_use]
    pub fn deny_processor(mut self, processor: impl Into<String>) -> Self {
        self.denied.insert(processor.into().to_ascii_lowercase());
        self
    }

    /// Uses the collateral and the trust anchor of this store.
    #[must_use]
    pub fn with_collateral(mut self, collateral: CollateralStore) -> Self {
        self.collateral = Some(collateral);
        self
    }

    /// Returns the collateral store that this policy uses.
    pub fn collateral(&self) -> &CollateralStore {
        let store = self.collateral.as_ref();
        store.unwrap_or_else(|| CollateralStore::shared())
    }

    /// Returns a fingerprint that is equal for policies with the same trust anchor and the same
    /// rules or [name](Self::named).
    pub fn signature(&self) -> UniqueId {
        let anchor = self.collateral().anchor().fingerprint();
        self.sign(Self::CLASS.derive(anchor.as_bytes()))
    }

    fn sign(&self, anchor: UniqueId) -> UniqueId {
        match &self.identity {
            Some(Identity::Name(name)) => return anchor.derive("named").derive(name),
            Some(Identity::Earlier(earlier)) => return earlier.sign(anchor),
            None => {}
        }
        let mut signature = anchor
            .derive(self.baseline.signature().as_bytes())
            .derive([self.is_anything_admitted, self.must_generate_key].map(u8::from))
            .derive(self.requirements.signature().as_bytes());
        let variants = self.variants.iter().map(MeasurementsCriteria::signature);
        let denied = self.denied.iter().map(|one| Digest::from_parts(&[one]));
        for part in variants.collect::<BTreeSet<_>>() {
            signature = signature.derive("variant").derive(part.as_bytes());
        }
        for part in denied {
            signature = signature.derive("denied").derive(part.as_bytes());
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
        let ticket = Ticket::decode_for(ticket, Platform::Tdx, peer, network)?;
        let ends = self.validity.check(ticket.statement(), now)?;
        let allows_provided = self.allows_provided_keys && !self.must_generate_key;
        check_key(ticket.statement(), allows_provided)?;
        let quote = Quote::parse(ticket.evidence())?;
        if !ticket.is_covered_by(&quote.report_input_data()) {
            return Err(Refusal::ReportData);
        }
        let claims = self.check_quote(&quote, now)?;
        Ok(Admission {
            until: ends.min(claims.until),
            claims,
            statement: ticket.statement().clone(),
        })
    }

    /// Checks that `quote` is bound to `channel` and comes from a guest that this policy admits.
    /// It may also be the channel's evidence from a [`ChannelTree`](crate::ChannelTree).
    pub fn check_channel(
        &self,
        quote: &[u8],
        channel: &Channel,
        now: DateTime<Utc>,
    ) -> Result<Claims, Refusal> {
        let (path, quote) = Channel::split(quote)?;
        let quote = Quote::parse(quote)?;
        if !channel.is_covered_by(Platform::Tdx, path, &quote.report_input_data()) {
            return Err(Refusal::ReportData);
        }
        self.check_quote(&quote, now)
    }

    fn check_quote(&self, quote: &Quote, now: DateTime<Utc>) -> Result<Claims, Refusal> {
        self.check_measurements(quote.measurements())?;
        let claims = self.collateral().judge(quote, now, &self.requirements)?;
        if self.denied.contains(&claims.processor) {
            return Err(Refusal::DeniedProcessor(claims.processor));
        }
        Ok(claims)
    }

    fn check_measurements(&self, measurements: &Measurements) -> Result<(), Refusal> {
        let mut variants = self.variants.iter();
        let is_open = self.variants.is_empty() || variants.any(MeasurementsCriteria::is_empty);
        if self.baseline.is_empty() && is_open {
            return self.is_anything_admitted.ok_or(Refusal::NoCriteria);
        }
        if !self.allows_unnamed_stages && !self.is_anything_admitted {
            gaps::check_stages(&self.baseline, &self.variants)?;
            if !self.allows_any_rtmr0 {
                gaps::check_rtmr0(&self.baseline, &self.variants)?;
            }
        }
        let refused = |(register, have): (&'static str, super::Measurement)| {
            Refusal::Measurement(register, have.to_string())
        };
        if let Some(mismatch) = self.baseline.mismatch(measurements) {
            return Err(refused(mismatch));
        }
        let mut mismatch = None;
        for variant in &self.variants {
            mismatch = variant.mismatch(measurements);
            if mismatch.is_none() {
                break;
            }
        }
        mismatch.map_or(Ok(()), |mismatch| Err(refused(mismatch)))
    }
}
