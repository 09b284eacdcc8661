//! [`Product`]: AMD's product lines and their root certificates.

use {
    super::Firmware, crate::chain::Certificate, ring::signature::RSA_PSS_2048_8192_SHA384,
    std::sync::OnceLock,
};

/// An AMD product line that supports SEV-SNP.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Product {
    /// EPYC 7003.
    Milan,
    /// EPYC 9004 and 8004.
    Genoa,
    /// EPYC 9005.
    Turin,
}

impl Product {
    pub(super) const ALL: [Self; 3] = [Self::Milan, Self::Genoa, Self::Turin];

    /// Returns the product name that AMD's key service uses.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Milan => "Milan",
            Self::Genoa => "Genoa",
            Self::Turin => "Turin",
        }
    }

    /// Returns the intermediate certificate (ASK), which signs processor certificates.
    pub(super) fn authority(self) -> Option<&'static Certificate> {
        self.chain().map(|(_, authority)| authority)
    }

    /// Returns the root certificate (ARK).
    pub(super) fn root(self) -> Option<&'static Certificate> {
        self.chain().map(|(root, _)| root)
    }

    fn chain(self) -> Option<&'static (Certificate, Certificate)> {
        static CHECKED: [OnceLock<Option<(Certificate, Certificate)>>; 3] =
            [const { OnceLock::new() }; 3];
        let (root, authority): (&[u8], &[u8]) = match self {
            Self::Milan => (
                include_bytes!("milan-ark.der"),
                include_bytes!("milan-ask.der"),
            ),
            Self::Genoa => (
                include_bytes!("genoa-ark.der"),
                include_bytes!("genoa-ask.der"),
            ),
            Self::Turin => (
                include_bytes!("turin-ark.der"),
                include_bytes!("turin-ask.der"),
            ),
        };
        // The embedded certificates never change, so verify them once and cache the result.
        let check = || {
            let (root, authority) = (Certificate::read(root)?, Certificate::read(authority)?);
            let algorithm = &RSA_PSS_2048_8192_SHA384;
            let is_genuine =
                root.is_signed_by(&root, algorithm) && authority.is_signed_by(&root, algorithm);
            is_genuine.then_some((root, authority))
        };
        CHECKED[self as usize].get_or_init(check).as_ref()
    }

    /// Returns the length of a processor's id in bytes. Reports pad it with zeros.
    pub(crate) const fn id_bytes(self) -> usize {
        match self {
            Self::Milan | Self::Genoa => 64,
            Self::Turin => 8,
        }
    }

    /// Unpacks a report's TCB version field, whose layout depends on the product line.
    pub(super) const fn firmware(self, packed: [u8; 8]) -> Firmware {
        let [bootloader, tee, snp] = match self {
            Self::Milan | Self::Genoa => [packed[0], packed[1], packed[6]],
            Self::Turin => [packed[1], packed[2], packed[3]],
        };
        Firmware {
            bootloader,
            tee,
            snp,
            microcode: packed[7],
        }
    }
}
