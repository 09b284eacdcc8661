//! [`Requirements`]: security requirements for an SEV-SNP processor and guest.

use {
    super::{Firmware, Report},
    crate::Refusal,
    mosaik_primitives::Digest,
};

const MIGRATABLE: u64 = 1 << 18;
const DEBUG: u64 = 1 << 19;

/// Security requirements for the processor and the guest, independent of the guest's software.
///
/// Debugging and migration must be disabled. By default, the report must come from the guest's most
/// privileged level (VMPL 0).
///
/// AMD publishes no list of current firmware, so **every report is refused** until you call
/// [`require_firmware`](Self::require_firmware) or [`allow_any_firmware`](Self::allow_any_firmware).
/// It is also refused without [`RevocationLists`](super::RevocationLists), unless you call
/// [`allow_revoked_authorities`](Self::allow_revoked_authorities).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Requirements {
    firmware: Firmware,
    allows_any_firmware: bool,
    pub(super) allows_revoked_authorities: bool,
    fmc: u8,
    privilege_level: u32,
}

impl Requirements {
    /// The default requirements, which lack a rule for the firmware.
    pub const DEFAULT: Self = Self {
        firmware: Firmware {
            bootloader: 0,
            tee: 0,
            snp: 0,
            microcode: 0,
        },
        allows_any_firmware: false,
        allows_revoked_authorities: false,
        fmc: 0,
        privilege_level: 0,
    };

    /// Sets the minimum firmware versions. A minimum of all zeros counts as no rule.
    #[must_use]
    pub const fn require_firmware(mut self, firmware: Firmware) -> Self {
        self.firmware = firmware;
        self
    }

    /// Accepts reports although no minimum is set, **also from firmware with known flaws**. A minimum
    /// that is set still applies. This call does not change the [signature](Self::signature).
    #[must_use]
    pub const fn allow_any_firmware(mut self) -> Self {
        self.allows_any_firmware = true;
        self
    }

    /// Accepts reports without revocation lists, **also if AMD has revoked the authority that certified
    /// the processor**. Lists that are supplied still apply. This call does not change the
    /// [signature](Self::signature).
    #[must_use]
    pub const fn allow_revoked_authorities(mut self) -> Self {
        self.allows_revoked_authorities = true;
        self
    }

    /// Sets the minimum version of the first mutable code (FMC). It does not apply to processors
    /// before Turin, which have no such component.
    #[must_use]
    pub const fn require_fmc(mut self, version: u8) -> Self {
        self.fmc = version;
        self
    }

    /// Also accepts reports from less privileged levels, up to `level` (1 to 3). Some cloud
    /// providers reserve level 0 for their own software.
    #[must_use]
    pub const fn allow_privilege_level(mut self, level: u32) -> Self {
        self.privilege_level = level;
        self
    }

    /// Returns a fingerprint of these requirements.
    pub fn signature(&self) -> Digest {
        let Firmware {
            bootloader,
            tee,
            snp,
            microcode,
        } = self.firmware;
        let signature = Digest::from("mosaik.snp.requirements.v1")
            .derive([bootloader, tee, snp, microcode])
            .derive(self.privilege_level.to_le_bytes());
        // Ids derive from the fingerprint, so it must not change for policies without this minimum.
        match self.fmc {
            0 => signature,
            fmc => signature.derive("fmc").derive([fmc]),
        }
    }

    pub(super) fn check(
        &self,
        report: &Report,
        firmware: Firmware,
        fmc: Option<u8>,
    ) -> Result<(), Refusal> {
        if report.policy() & DEBUG != 0 {
            return Err(Refusal::Debug);
        }
        if report.policy() & MIGRATABLE != 0 {
            return Err(Refusal::Migratable);
        }
        if report.privilege_level() > self.privilege_level {
            return Err(Refusal::PrivilegeLevel(report.privilege_level()));
        }
        if !firmware.meets(&self.firmware) {
            return Err(Refusal::OutOfDate(vec![format!("{firmware:?}")]));
        }
        if let Some(fmc) = fmc.filter(|fmc| *fmc < self.fmc) {
            return Err(Refusal::OutOfDate(vec![format!("FMC {fmc}")]));
        }
        if self.firmware == Firmware::default() && !self.allows_any_firmware {
            return Err(Refusal::NoFirmwareRule(format!("{firmware:?}")));
        }
        Ok(())
    }
}
