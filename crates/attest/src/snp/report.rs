//! [`Report`]: the SEV-SNP attestation report format.

use {super::Product, crate::Refusal};

/// Maximum certificate size in bytes, well above the roughly 1,400 bytes of a real one.
pub const MAX_CERTIFICATE: usize = 8 << 10;

const LENGTH: usize = 0x4a0;
/// Offset of the signature, which covers all preceding bytes.
const SIGNATURE: usize = 0x2a0;
/// Size of the field for each signature component (`r` and `s`).
const COMPONENT_BYTES: usize = 72;
/// Size of a P-384 scalar. The rest of each signature field must be zero.
const P384: usize = 48;

/// A parsed but unverified attestation report, with the certificate of its signing key (SEV Secure
/// Nested Paging Firmware ABI, section 7.3).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    bytes: Box<[u8; LENGTH]>,
    certificate: Vec<u8>,
}

/// The versions of a processor's firmware components (its TCB version).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Firmware {
    /// The boot loader of the security processor.
    pub bootloader: u8,
    /// The operating system of the security processor.
    pub tee: u8,
    /// The firmware that protects guests.
    pub snp: u8,
    /// The microcode of the cores.
    pub microcode: u8,
}

impl Firmware {
    /// Returns whether every component is at least as new as in `wanted`.
    pub const fn meets(&self, wanted: &Self) -> bool {
        self.bootloader >= wanted.bootloader
            && self.tee >= wanted.tee
            && self.snp >= wanted.snp
            && self.microcode >= wanted.microcode
    }
}

impl Report {
    /// Parses evidence, which is a report followed by a DER certificate.
    pub fn parse(evidence: &[u8]) -> Result<Self, Refusal> {
        let malformed = |what: &str| Refusal::Malformed(what.to_owned());
        let Some((report, certificate)) = evidence.split_first_chunk() else {
            return Err(malformed("the report is too short"));
        };
        if certificate.len() > MAX_CERTIFICATE {
            return Err(Refusal::TooLarge(evidence.len()));
        }
        let report = Self {
            bytes: Box::new(*report),
            certificate: certificate.to_vec(),
        };
        if !(2..=5).contains(&report.number(0)) {
            return Err(malformed("the report is of an unknown version"));
        }
        // The signature algorithm (offset 0x34) must be ECDSA P-384, and the signing key (bits 2
        // to 4 at offset 0x48) must be the processor's own key, the VCEK.
        if report.number(0x34) != 1 || report.number(0x48) >> 2 & 7 != 0 {
            return Err(malformed(
                "the report was signed with a key of an unknown kind",
            ));
        }
        Ok(report)
    }

    fn field<const N: usize>(&self, at: usize) -> [u8; N] {
        let field = self.bytes[at..].first_chunk();
        *field.expect("all fields are within the report")
    }

    fn number(&self, at: usize) -> u32 {
        u32::from_le_bytes(self.field(at))
    }

    /// Returns the guest policy bits, which control features such as debugging and migration.
    pub fn policy(&self) -> u64 {
        u64::from_le_bytes(self.field(8))
    }

    /// Returns the privilege level (VMPL) of the report. Level 0 is the most privileged.
    pub fn privilege_level(&self) -> u32 {
        self.number(0x30)
    }

    /// Returns the data that the guest asked the processor to sign.
    pub fn report_data(&self) -> [u8; 64] {
        self.field(0x50)
    }

    /// Returns the measurement of the guest's initial memory.
    pub fn measurement(&self) -> [u8; 48] {
        self.field(0x90)
    }

    /// Returns the data that the host supplied at launch.
    pub fn host_data(&self) -> [u8; 32] {
        self.field(0xc0)
    }

    /// Returns the processor's unique id.
    pub fn processor(&self) -> [u8; 64] {
        self.field(0x1a0)
    }

    /// Returns the firmware versions from which the signing key was derived.
    pub fn firmware(&self, product: Product) -> Firmware {
        product.firmware(self.field(0x180))
    }

    pub(super) fn certificate(&self) -> &[u8] {
        &self.certificate
    }

    pub(super) fn signed(&self) -> &[u8] {
        &self.bytes[..SIGNATURE]
    }

    /// Returns the signature as big-endian `r` and `s`. Returns `None` if the padding is not zero,
    /// so that a signature has only one encoding.
    pub(super) fn signature(&self) -> Option<[u8; 2 * P384]> {
        let (numbers, rest) = self.bytes[SIGNATURE..].split_at(2 * COMPONENT_BYTES);
        let (r, s) = numbers.split_at(COMPONENT_BYTES);
        let unused = r[P384..].iter().chain(&s[P384..]).chain(rest);
        unused.clone().all(|byte| *byte == 0).then_some(())?;
        let digits = r[..P384].iter().rev().chain(s[..P384].iter().rev());
        let mut signature = [0; 2 * P384];
        signature
            .iter_mut()
            .zip(digits)
            .for_each(|(to, from)| *to = *from);
        Some(signature)
    }
}
