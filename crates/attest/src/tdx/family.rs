//! [`Family`]: the processors that share one set of collateral.

use {
    crate::Refusal,
    core::{fmt, str::FromStr},
};

/// A family of processors, by which Intel's service is asked for [`Collateral`](super::Collateral).
///
/// It is written as its FMSPC, 12 hexadecimal digits. A family that is parsed from text is taken to
/// be certified by Intel's platform authority, as servers with TDX are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Family {
    fmspc: [u8; 6],
    authority: &'static str,
}

impl Family {
    /// `issuer` is the DER-encoded name of the authority that certifies the processors.
    pub(super) fn new(fmspc: [u8; 6], issuer: &[u8]) -> Self {
        const PROCESSOR: &[u8] = b"PCK Processor CA";
        let is_processor = issuer.windows(PROCESSOR.len()).any(|at| at == PROCESSOR);
        let authority = if is_processor {
            "processor"
        } else {
            "platform"
        };
        Self { fmspc, authority }
    }

    /// Returns what Intel's service calls the family's authority: `platform` or `processor`.
    pub const fn authority(&self) -> &'static str {
        self.authority
    }
}

impl fmt::Display for Family {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.fmspc))
    }
}

impl FromStr for Family {
    type Err = Refusal;

    fn from_str(text: &str) -> Result<Self, Refusal> {
        let mut fmspc = [0; 6];
        hex::decode_to_slice(text.trim(), &mut fmspc)
            .map_err(|_| Refusal::Malformed("a family has 12 hexadecimal digits".into()))?;
        Ok(Self::new(fmspc, &[]))
    }
}
