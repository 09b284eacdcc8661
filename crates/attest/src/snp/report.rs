//! [`Report`]: the SEV-SNP attestation report format.

use {
    super::{Product, certificates},
    crate::{Refusal, chain::Certificate, refusal::malformed},
    chrono::{DateTime, Utc},
    ring::signature::{ECDSA_P384_SHA384_FIXED, UnparsedPublicKey},
};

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

/// The kind of key that signs a report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SigningKey {
    /// The processor's own key: the versioned chip endorsement key.
    Vcek,
    /// A key that AMD issues to a cloud provider, and that only the provider's processors can load:
    /// the versioned loaded endorsement key.
    Vlek,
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
        // to 4 at offset 0x48) must be a VCEK (0) or a VLEK (1).
        if report.number(0x34) != 1 || report.number(0x48) >> 2 & 7 > 1 {
            return Err(malformed(
                "the report was signed with a key of an unknown kind",
            ));
        }
        Ok(report)
    }

    /// Attaches the certificate of the key that signed the report, replacing any other.
    ///
    /// `certificates` is one certificate in DER, any number in PEM, or the table that a host
    /// supplies (`auxblob`). This does not check who has signed the certificate.
    pub fn with_certificate(&self, certificates: &[u8]) -> Result<Self, Refusal> {
        let all = certificates::read(certificates)?;
        let found = all.iter().find(|one| self.is_signed_with(one));
        let certificate = found.ok_or(Refusal::OtherKey)?.der();
        Self::parse(&[&self.bytes[..], certificate].concat())
    }

    /// Returns the evidence for a ticket: the report followed by the certificate.
    pub fn to_evidence(&self) -> Vec<u8> {
        [&self.bytes[..], &self.certificate].concat()
    }

    fn field<const N: usize>(&self, at: usize) -> [u8; N] {
        let field = self.bytes[at..].first_chunk();
        *field.expect("all fields are within the report")
    }

    fn number(&self, at: usize) -> u32 {
        u32::from_le_bytes(self.field(at))
    }

    /// Returns the version of the report's format.
    pub fn version(&self) -> u32 {
        self.number(0)
    }

    /// Returns the kind of key that signed the report.
    pub fn signing_key(&self) -> SigningKey {
        match self.number(0x48) >> 2 & 7 {
            0 => SigningKey::Vcek,
            _ => SigningKey::Vlek,
        }
    }

    /// Returns the product lines that the report may come from, or none for an unknown processor.
    /// Reports before version 3 do not name the model. Only verification settles the product line.
    pub fn products(&self) -> &'static [Product] {
        if self.version() < 3 {
            let id = self.processor();
            let is_short =
                !self.is_processor_hidden() && id[Product::Turin.id_bytes()..] == [0; 56];
            return if is_short {
                &[Product::Turin]
            } else {
                &[Product::Milan, Product::Genoa]
            };
        }
        // The family and the model, as CPUID reports them.
        match self.field(0x188) {
            [0x19, 0x00..=0x0f] => &[Product::Milan],
            [0x19, 0x10..=0x1f | 0xa0..=0xaf] => &[Product::Genoa],
            [0x1a, 0x00..=0x1f] => &[Product::Turin],
            _ => &[],
        }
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

    /// Returns the processor's unique id, or zeros if the host hides it.
    pub fn processor(&self) -> [u8; 64] {
        self.field(0x1a0)
    }

    /// Returns whether the host has replaced the processor's id with zeros.
    pub fn is_processor_hidden(&self) -> bool {
        self.processor() == [0; 64]
    }

    /// Returns the processor's id in hexadecimal, without the padding that `product` adds.
    pub fn processor_id(&self, product: Product) -> String {
        hex::encode(&self.processor()[..product.id_bytes()])
    }

    /// Returns the firmware versions from which the signing key was derived.
    pub fn firmware(&self, product: Product) -> Firmware {
        product.firmware(self.field(0x180))
    }

    /// Returns the version of the first mutable code (FMC), which runs before the boot loader.
    /// Processors before Turin have none.
    pub fn fmc(&self, product: Product) -> Option<u8> {
        match product {
            Product::Milan | Product::Genoa => None,
            Product::Turin => Some(self.bytes[0x180]),
        }
    }

    /// Returns the path and query at which AMD's key service has the certificate of the processor's
    /// own key. It changes with the firmware.
    pub fn certificate_path(&self, product: Product) -> String {
        let (name, id) = (product.name(), self.processor_id(product));
        let fmc = self.fmc(product).map(|fmc| format!("fmcSPL={fmc:02}&"));
        let Firmware {
            bootloader,
            tee,
            snp,
            microcode,
        } = self.firmware(product);
        format!(
            "/vcek/v1/{name}/{id}?{}blSPL={bootloader:02}&teeSPL={tee:02}&snpSPL={snp:02}&ucodeSPL={microcode:02}",
            fmc.unwrap_or_default()
        )
    }

    /// Returns the attached DER certificate, which is empty if there is none.
    pub fn certificate(&self) -> &[u8] {
        &self.certificate
    }

    /// Returns whether a certificate is attached and valid at `time`, regardless of its issuer.
    pub fn has_certificate_at(&self, time: DateTime<Utc>) -> bool {
        Certificate::read(&self.certificate).is_some_and(|one| one.is_valid_at(time))
    }

    pub(super) fn is_signed_with(&self, certificate: &Certificate) -> bool {
        let key = UnparsedPublicKey::new(&ECDSA_P384_SHA384_FIXED, certificate.key());
        let is_valid =
            |signature: [u8; 2 * P384]| key.verify(&self.bytes[..SIGNATURE], &signature).is_ok();
        self.signature().is_some_and(is_valid)
    }

    /// Returns the signature as big-endian `r` and `s`. Returns `None` if the padding is not zero,
    /// so that a signature has only one encoding.
    fn signature(&self) -> Option<[u8; 2 * P384]> {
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
