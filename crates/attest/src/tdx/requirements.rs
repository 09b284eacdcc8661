//! [`Requirements`]: security requirements for a TDX processor and guest.

use {
    super::Quote,
    crate::Refusal,
    chrono::{DateTime, TimeDelta, Utc},
    dcap_qvl::{QuoteClaims, TcbStatus},
    mosaik_primitives::Digest,
};

/// Mask of the guest attributes that enable debugging. Bit 0, for example, lets the host
/// inspect the guest.
const UNDER_DEBUG: u64 = 0xff;
const SERVICE_GUEST: u64 = 1 << 17;
const NO_MEMORY_FAULTS: u64 = 1 << 28;
const MIGRATABLE: u64 = 1 << 29;
/// Attribute that lets the guest read performance counters. It is refused by default,
/// because other workloads on the machine also affect these counters.
const PERFORMANCE_COUNTERS: u64 = 1 << 63;
/// Attributes allowed by default: single-stepping defence, linear address space separation,
/// `SEPT_VE_DISABLE` and protection keys.
const ALLOWED: u64 = 1 << 16 | 1 << 27 | NO_MEMORY_FAULTS | 1 << 30;

/// Security requirements for the processor and the guest, independent of the guest's software.
///
/// By default, the processor must have all security updates, and debugging, migration and service
/// guests must be disabled. Simultaneous multithreading, dynamic (extensible) platforms and root
/// keys cached by Intel are allowed, because nearly all servers use them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Requirements {
    hardening: bool,
    configuration: bool,
    relaunch: bool,
    out_of_date: TimeDelta,
    attributes: u64,
}

impl Default for Requirements {
    fn default() -> Self {
        Self::DEFAULT
    }
}

impl Requirements {
    /// The default requirements.
    pub const DEFAULT: Self = Self {
        hardening: false,
        configuration: false,
        relaunch: false,
        out_of_date: TimeDelta::zero(),
        attributes: ALLOWED,
    };

    /// Accepts processors with vulnerabilities that need software mitigations.
    #[must_use]
    pub const fn allow_hardening_needed(mut self) -> Self {
        self.hardening = true;
        self
    }

    /// Accepts machines whose configuration Intel advises against.
    #[must_use]
    pub const fn allow_configuration_needed(mut self) -> Self {
        self.configuration = true;
        self
    }

    /// Accepts guests that were launched before an update of the TDX module.
    #[must_use]
    pub const fn allow_relaunch_advised(mut self) -> Self {
        self.relaunch = true;
        self
    }

    /// Accepts processors that lack security updates for a grace period. The period starts at
    /// the date that Intel gives for the processor's installed firmware version (TCB level).
    #[must_use]
    pub const fn allow_out_of_date_for(mut self, grace: TimeDelta) -> Self {
        self.out_of_date = grace;
        self
    }

    /// Accepts guests that can read performance counters.
    #[must_use]
    pub const fn allow_performance_counters(mut self) -> Self {
        self.attributes |= PERFORMANCE_COUNTERS;
        self
    }

    /// Returns a fingerprint of these requirements.
    pub fn signature(&self) -> Digest {
        let flags = [self.hardening, self.configuration, self.relaunch].map(u8::from);
        Digest::from("mosaik.tdx.requirements.v1")
            .derive(flags)
            .derive(self.out_of_date.num_seconds().to_le_bytes())
            .derive(self.attributes.to_le_bytes())
    }

    pub(super) fn check_guest(&self, quote: &Quote) -> Result<(), Refusal> {
        let attributes = quote.attributes();
        if attributes & UNDER_DEBUG != 0 {
            return Err(Refusal::Debug);
        }
        if attributes & MIGRATABLE != 0 {
            return Err(Refusal::Migratable);
        }
        if attributes & SERVICE_GUEST != 0 || quote.has_service_guest() {
            return Err(Refusal::ServiceGuest);
        }
        if attributes & NO_MEMORY_FAULTS == 0 {
            return Err(Refusal::MemoryFaults);
        }
        match attributes & !self.attributes {
            0 => Ok(()),
            others => Err(Refusal::Attributes(others)),
        }
    }

    /// Checks the processor's security (TCB) status, and returns until when it is acceptable:
    /// the end of the grace period for an out-of-date processor, and `MAX_UTC` otherwise.
    pub(super) fn check_platform(
        &self,
        claims: &QuoteClaims,
        now: DateTime<Utc>,
    ) -> Result<DateTime<Utc>, Refusal> {
        let advisories = || claims.tcb.advisory_ids.clone();
        let grace_ends = || {
            let dated = i64::try_from(claims.platform.tcb_date_tag).ok()?;
            DateTime::from_timestamp(dated, 0)?.checked_add_signed(self.out_of_date)
        };
        let always = DateTime::<Utc>::MAX_UTC;
        let configuration = || {
            let needed = || Refusal::ConfigurationNeeded(advisories());
            self.configuration.then_some(always).ok_or_else(needed)
        };
        let hardening = || {
            let needed = || Refusal::HardeningNeeded(advisories());
            self.hardening.then_some(always).ok_or_else(needed)
        };
        let updates = || {
            let needed = || Refusal::OutOfDate(advisories());
            grace_ends().filter(|end| now <= *end).ok_or_else(needed)
        };
        let relaunch = || {
            self.relaunch
                .then_some(always)
                .ok_or(Refusal::RelaunchAdvised)
        };
        match claims.tcb.status {
            TcbStatus::UpToDate => Ok(always),
            TcbStatus::SWHardeningNeeded => hardening(),
            TcbStatus::ConfigurationNeeded => configuration(),
            TcbStatus::ConfigurationAndSWHardeningNeeded => {
                configuration().and_then(|_| hardening())
            }
            TcbStatus::OutOfDate => updates(),
            TcbStatus::OutOfDateConfigurationNeeded => {
                updates().and_then(|end| configuration().map(|_| end))
            }
            TcbStatus::TDRelaunchAdvised => relaunch(),
            TcbStatus::TDRelaunchAdvisedConfigurationNeeded => {
                relaunch().and_then(|_| configuration())
            }
            TcbStatus::Revoked => Err(Refusal::Revoked),
        }
    }
}
