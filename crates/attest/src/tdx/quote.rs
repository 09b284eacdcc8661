//! [`Quote`]: Intel's format for signed evidence about a guest.

use {
    super::{Family, Measurement, Measurements, TrustAnchor, explain},
    crate::{MAX_EVIDENCE, Refusal, chain::Certificate, refusal::malformed},
    dcap_qvl::{
        INTEL_QE_VENDOR_ID,
        intel::{PckExtension, parse_pck_extension},
        quote::{AuthDataV3, TDReport10},
    },
    parity_scale_codec::Encode,
};

/// TEE type of TDX in a quote's header.
const TDX: u32 = 0x81;
/// Attestation key type of ECDSA on P-256.
const P256: u16 = 2;
/// Certification data type of a PEM certificate chain.
const PEM_CHAIN: u16 = 5;

/// Signed evidence about a TDX guest, in version 4 or 5 of Intel's format.
///
/// Parsing does not verify a quote; use [`verify`](super::verify) for that. Padding and other
/// insignificant bytes are dropped, so equal quotes have equal bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Quote {
    bytes: Vec<u8>,
    parsed: Box<dcap_qvl::quote::Quote>,
    body: Box<TDReport10>,
    measurements: Measurements,
}

impl Quote {
    /// Parses a quote without verifying it.
    pub fn parse(bytes: &[u8]) -> Result<Self, Refusal> {
        if bytes.is_empty() {
            let why = format!("the quote is empty; {}", crate::tsm::NEEDS_SERVICE);
            return Err(malformed(why));
        }
        if bytes.len() > MAX_EVIDENCE {
            return Err(Refusal::TooLarge(bytes.len()));
        }
        let parse = |bytes: &[u8]| {
            let parsed = dcap_qvl::quote::Quote::parse(bytes);
            parsed.map_err(|why| malformed(format!("invalid quote: {why:#}")))
        };
        // Re-encode and parse again to remove padding, which can also occur inside the quote.
        let bytes = parse(bytes)?.encode();
        let parsed = parse(&bytes)?;
        let header = &parsed.header;
        if header.tee_type != TDX || ![4, 5].contains(&header.version) {
            return Err(malformed("the quote is not from a TDX guest"));
        }
        if header.attestation_key_type != P256 {
            return Err(malformed("the quote has a signature of an unknown kind"));
        }
        if header.qe_vendor_id != INTEL_QE_VENDOR_ID {
            return Err(malformed(
                "the quote was made by an unknown vendor's enclave",
            ));
        }
        let body = parsed.report.as_td10().copied();
        let body = body.ok_or_else(|| malformed("the quote is not from a TDX guest"))?;
        let rtmr = [body.rt_mr0, body.rt_mr1, body.rt_mr2, body.rt_mr3];
        let measurements = Measurements::new(body.mr_td.into(), rtmr.map(Measurement::new));
        Ok(Self {
            bytes,
            parsed: Box::new(parsed),
            body: Box::new(body),
            measurements,
        })
    }

    /// The quote, without padding.
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Returns the guest's measurement registers.
    pub const fn measurements(&self) -> &Measurements {
        &self.measurements
    }

    /// Returns MRTD, which measures the firmware.
    pub const fn mrtd(&self) -> [u8; 48] {
        *self.measurements.mrtd().as_bytes()
    }

    /// Returns RTMR0, which measures the virtual machine's configuration.
    pub const fn rtmr0(&self) -> [u8; 48] {
        *self.measurements.rtmr0().as_bytes()
    }

    /// Returns RTMR1, which measures the kernel.
    pub const fn rtmr1(&self) -> [u8; 48] {
        *self.measurements.rtmr1().as_bytes()
    }

    /// Returns RTMR2, which measures the command line and the initramfs.
    pub const fn rtmr2(&self) -> [u8; 48] {
        *self.measurements.rtmr2().as_bytes()
    }

    /// Returns RTMR3, which the application may extend.
    pub const fn rtmr3(&self) -> [u8; 48] {
        *self.measurements.rtmr3().as_bytes()
    }

    /// Returns the data that the guest asked the processor to sign.
    pub fn report_input_data(&self) -> [u8; 64] {
        self.body.report_data
    }

    /// The guest's attributes, as the TDX module defines them.
    pub fn attributes(&self) -> u64 {
        u64::from_le_bytes(self.body.td_attributes)
    }

    /// Returns the family that the processor's certificate names, without verifying it.
    pub fn family(&self) -> Result<Family, Refusal> {
        let (processor, authority) = self.processor()?;
        Ok(Family::new(processor.fmspc, &authority))
    }

    /// Checks what can be checked without collateral: that the quote's signatures lead to `anchor`.
    ///
    /// This shows that the [family](Quote::family) exists. It does not show that the quote can be
    /// trusted, for the processor may be revoked and the enclave may not be Intel's.
    pub fn check_origin(&self, anchor: &TrustAnchor) -> Result<(), Refusal> {
        explain::check_origin(self, anchor)
    }

    /// Returns what the processor's certificate says about it, and the name of its issuer.
    pub(super) fn processor(&self) -> Result<(PckExtension, Vec<u8>), Refusal> {
        let certificates = self.certificates()?;
        let processor = parse_pck_extension(certificates[0].der())
            .map_err(|_| malformed("invalid SGX extension in the certificate"))?;
        Ok((processor, certificates[0].issuer().unwrap_or_default()))
    }

    /// Returns whether a service guest (service TD) is bound to this guest.
    pub(super) fn has_service_guest(&self) -> bool {
        let newer = self.parsed.report.as_td15();
        newer.is_some_and(|body| body.mr_service_td != [0; 48])
    }

    pub(super) fn body(&self) -> &TDReport10 {
        &self.body
    }

    /// Returns the bytes that the quote's signature covers.
    pub(super) fn signed(&self) -> &[u8] {
        &self.bytes[..self.parsed.signed_length()]
    }

    pub(super) fn signatures(&self) -> AuthDataV3 {
        self.parsed.auth_data.clone().into_v3()
    }

    /// Returns the processor's certificate chain, leaf first.
    pub(super) fn certificates(&self) -> Result<Vec<Certificate>, Refusal> {
        if self.parsed.inner_cert_type() != PEM_CHAIN {
            return Err(malformed("the quote lacks the processor's certificates"));
        }
        // The PEM text may be NUL-terminated.
        let text = self.parsed.inner_cert_data().trim_ascii_end();
        Certificate::read_chain(text.strip_suffix(&[0]).unwrap_or(text))
            .filter(|chain| chain.len() >= 2)
            .ok_or_else(|| malformed("the processor's certificates cannot be read"))
    }
}
