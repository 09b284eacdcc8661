//! [`Measurement`]: a digest in a policy.

use {
    crate::{Refusal, policy::digits},
    core::{fmt, str::FromStr},
};

/// A measurement of a realm or of firmware: 32, 48 or 64 bytes, depending on the hash algorithm.
///
/// It parses from hexadecimal digits, with or without `0x`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Measurement(pub(crate) Vec<u8>);

impl<const N: usize> From<[u8; N]> for Measurement {
    fn from(bytes: [u8; N]) -> Self {
        const { assert!(matches!(N, 32 | 48 | 64), "expected 32, 48 or 64 bytes") };
        Self(bytes.to_vec())
    }
}

impl FromStr for Measurement {
    type Err = Refusal;

    fn from_str(text: &str) -> Result<Self, Refusal> {
        let bytes = hex::decode(digits(text))
            .ok()
            .filter(|it| matches!(it.len(), 32 | 48 | 64));
        bytes.map(Self).ok_or_else(|| {
            Refusal::Malformed("a measurement has 64, 96 or 128 hexadecimal digits".into())
        })
    }
}

impl fmt::Display for Measurement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(&self.0))
    }
}
