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
    /// The date of the oldest TCB level that is accepted although it is out of date, and until when.
    levels: Option<(DateTime<Utc>, DateTime<Utc>)>,
    /// The attributes that a guest may have.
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
        levels: None,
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

    /// Accepts processors that lack security updates for a grace period.
    ///
    /// The period starts when the [store](super::CollateralStore) replaces the last collateral that
    /// found the machine up to date, or when that collateral expires. Collateral from peers does
    /// not count, and a store that is saved and restored keeps the time.
    ///
    /// A store that never had such collateral, like [`verify`](super::verify), counts from the date
    /// of the machine's firmware version (TCB level). That is usually more than a year before the
    /// version becomes out of date. For nodes that keep nothing across restarts, see
    /// [`allow_levels_since`](Self::allow_levels_since).
    #[must_use]
    pub const fn allow_out_of_date_for(mut self, grace: TimeDelta) -> Self {
        self.out_of_date = grace;
        self
    }

    /// Accepts processors that lack security updates until `until`, if their TCB level is dated
    /// `dated` or later. This does not depend on what the node has seen before.
    ///
    /// To go on accepting the machines that an earlier set of collateral accepted, pass the oldest
    /// `tcbDate` of that set's `UpToDate` levels.
    #[must_use]
    pub const fn allow_levels_since(mut self, dated: DateTime<Utc>, until: DateTime<Utc>) -> Self {
        self.levels = Some((dated, until));
        self
    }

    /// Accepts guests to which **any** service guest (service TD) is bound. The host chooses the
    /// service guest, and the policy does not check it. Migratable guests are still refused.
    #[must_use]
    pub const fn allow_service_guest(mut self) -> Self {
        self.attributes |= SERVICE_GUEST;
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
        let mut signature = Digest::from("mosaik.tdx.requirements.v1")
            .derive(flags)
            .derive(self.out_of_date.num_seconds().to_le_bytes())
            .derive(self.attributes.to_le_bytes());
        // This is left out unless it is set, so that the ids of existing policies stay.
        if let Some(times) = self.levels {
            let [dated, until] = <[_; 2]>::from(times).map(|time| time.timestamp().to_le_bytes());
            signature = signature.derive("levels").derive(dated).derive(until);
        }
        signature
    }

    pub(super) const fn allows_service_guest(&self) -> bool {
        self.attributes & SERVICE_GUEST != 0
    }

    pub(super) fn check_guest(&self, quote: &Quote) -> Result<(), Refusal> {
        let attributes = quote.attributes();
        if attributes & UNDER_DEBUG != 0 {
            return Err(Refusal::Debug);
        }
        if attributes & MIGRATABLE != 0 {
            return Err(Refusal::Migratable);
        }
        let has_service_guest = attributes & SERVICE_GUEST != 0 || quote.has_service_guest();
        if has_service_guest && !self.allows_service_guest() {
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

    /// Returns until when an out-of-date machine is accepted.
    fn grace_ends(
        &self,
        claims: &QuoteClaims,
        up_to_date_until: impl Fn() -> Option<DateTime<Utc>>,
    ) -> Option<DateTime<Utc>> {
        let dated = DateTime::from_timestamp(claims.platform.tcb_date_tag.try_into().ok()?, 0)?;
        let has_grace = self.out_of_date > TimeDelta::zero();
        let starts = has_grace
            .then(up_to_date_until)
            .flatten()
            .max(Some(dated))?;
        let named = self.levels.filter(|(oldest, _)| {
            let enclave = &claims.qe.tcb_level;
            let enclave_dated = DateTime::parse_from_rfc3339(&enclave.tcb_date);
            let is_enclave_recent = enclave.tcb_status == TcbStatus::UpToDate
                || enclave_dated.is_ok_and(|dated| dated >= *oldest);
            dated >= *oldest && is_enclave_recent
        });
        let named = named.map(|(_, until)| until);
        starts.checked_add_signed(self.out_of_date).max(named)
    }

    /// Checks the processor's security (TCB) status, and returns until when it is acceptable:
    /// the end of the grace period for an out-of-date processor, and `MAX_UTC` otherwise.
    pub(super) fn check_platform(
        &self,
        claims: &QuoteClaims,
        now: DateTime<Utc>,
        up_to_date_until: impl Fn() -> Option<DateTime<Utc>>,
    ) -> Result<DateTime<Utc>, Refusal> {
        let advisories = || claims.tcb.advisory_ids.clone();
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
            let ends = self.grace_ends(claims, &up_to_date_until);
            ends.filter(|end| now <= *end).ok_or_else(needed)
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
