//! [`Hash`]: the identifier of a message or settlement.

use {
    super::Malformed,
    crate::text::{self, debug_as_text, serde_as_text_or_bytes},
    core::{fmt, str::FromStr},
};

/// The hash of a signed message or of a settlement, in base58.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Hash(pub [u8; 32]);

impl FromStr for Hash {
    type Err = Malformed;

    fn from_str(text: &str) -> Result<Self, Malformed> {
        text::base58(text).map(Self).ok_or(Malformed::Hash)
    }
}

impl fmt::Display for Hash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        text::write_base58(&self.0, f)
    }
}

debug_as_text!(Hash);
serde_as_text_or_bytes!(Hash);
