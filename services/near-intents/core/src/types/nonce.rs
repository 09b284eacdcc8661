//! [`Nonce`]: replay protection for signed messages.

use {
    super::{Deadline, Malformed},
    crate::text::{debug_as_text, serde_as_text_or_bytes},
    core::{fmt, str::FromStr},
    data_encoding::{BASE64, HEXLOWER_PERMISSIVE},
};

/// A 32-byte value that an account may use in only one executed message, to prevent replay.
///
/// A nonce is either fully random or [`Versioned`], which embeds a salt and a deadline. The
/// ledger discards versioned nonces after their deadline.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Nonce(pub [u8; 32]);

/// Four bytes embedded in versioned nonces. Revoking a salt invalidates all its nonces.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Salt(pub [u8; 4]);

/// The non-random fields of a versioned nonce.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Versioned {
    /// The salt, which must be one that the verifier currently accepts.
    pub salt: Salt,
    /// When the nonce expires. The ledger then refuses the nonce and no longer needs to store it.
    pub deadline: Deadline,
}

/// The first bytes of every versioned nonce.
const MAGIC: [u8; 4] = [0x56, 0x28, 0xf6, 0xc6];
/// The version byte of the only defined nonce format.
const V1: u8 = 0;

impl Nonce {
    /// The length of a nonce in base64 without padding.
    pub(crate) const UNPADDED_LEN: usize = 43;

    /// Creates a versioned nonce. `random` distinguishes nonces with the same deadline.
    ///
    /// The deadline is stored as 64-bit nanoseconds and saturates in the year 2262.
    pub fn versioned(versioned: Versioned, random: [u8; 15]) -> Self {
        let mut bytes = [0; 32];
        bytes[..4].copy_from_slice(&MAGIC);
        bytes[4] = V1;
        bytes[5..9].copy_from_slice(&versioned.salt.0);
        bytes[9..17].copy_from_slice(&versioned.deadline.to_nanos().to_le_bytes());
        bytes[17..].copy_from_slice(&random);
        Self(bytes)
    }

    /// Returns the fields of a versioned nonce, or `None` for a random nonce. Fails if the version
    /// is unknown; the contract treats such a nonce as random.
    pub fn contents(&self) -> Result<Option<Versioned>, Malformed> {
        let Some((version, rest)) = self.0.strip_prefix(&MAGIC).and_then(<[u8]>::split_first)
        else {
            return Ok(None);
        };
        if *version != V1 {
            return Err(Malformed::Nonce);
        }
        let mut salt = Salt::default();
        let mut nanos = [0; 8];
        salt.0.copy_from_slice(&rest[..4]);
        nanos.copy_from_slice(&rest[4..12]);
        let deadline = Deadline::from_nanos(i64::from_le_bytes(nanos));
        Ok(Some(Versioned { salt, deadline }))
    }
}

impl FromStr for Nonce {
    type Err = Malformed;

    fn from_str(text: &str) -> Result<Self, Malformed> {
        // The contract does not require the padding.
        if text.len() == Self::UNPADDED_LEN && !text.contains('=') {
            return format!("{text}=").parse();
        }
        let mut bytes = [0; 33];
        if BASE64.decode_len(text.len()) != Ok(bytes.len()) {
            return Err(Malformed::Nonce);
        }
        match BASE64.decode_mut(text.as_bytes(), &mut bytes) {
            Ok(32) => {
                let mut nonce = [0; 32];
                nonce.copy_from_slice(&bytes[..32]);
                Ok(Self(nonce))
            }
            _ => Err(Malformed::Nonce),
        }
    }
}

impl fmt::Display for Nonce {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        BASE64.encode_display(&self.0).fmt(f)
    }
}

impl FromStr for Salt {
    type Err = Malformed;

    fn from_str(text: &str) -> Result<Self, Malformed> {
        let bytes = HEXLOWER_PERMISSIVE.decode(text.as_bytes());
        let bytes = bytes.ok().and_then(|bytes| bytes.try_into().ok());
        bytes.map(Self).ok_or(Malformed::Salt)
    }
}

impl fmt::Display for Salt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        HEXLOWER_PERMISSIVE.encode_display(&self.0).fmt(f)
    }
}

debug_as_text!(Nonce, Salt);
serde_as_text_or_bytes!(Nonce, Salt);

#[cfg(test)]
mod tests {
    use super::*;

    /// An example nonce from the protocol's documentation.
    const EXAMPLE: &str = "Vij2xgAlKBKzADZykFdbpB8CcBXsE9wRhklzE4/mgS8=";

    #[test]
    fn versioned_nonces_expose_their_salt_and_deadline() {
        let nonce: Nonce = EXAMPLE.parse().unwrap();
        let versioned = Versioned {
            salt: "252812b3".parse().unwrap(),
            deadline: Deadline::from_seconds(2_280_047_743),
        };
        assert_eq!(nonce.contents(), Ok(Some(versioned)));
        let random = nonce.0[17..].try_into().unwrap();
        assert_eq!(Nonce::versioned(versioned, random).to_string(), EXAMPLE);
        let mut later = nonce;
        later.0[4] = 1;
        assert_eq!(later.contents(), Err(Malformed::Nonce));
        assert_eq!(Nonce([7; 32]).contents(), Ok(None));
    }

    #[test]
    fn nonces_are_32_bytes_in_base64() {
        for len in [0, 31, 33, 64] {
            let text = BASE64.encode(&vec![1; len]);
            assert_eq!(text.parse::<Nonce>(), Err(Malformed::Nonce), "{len} bytes");
        }
        assert!("not base64".parse::<Nonce>().is_err());
        assert!("25281".parse::<Salt>().is_err() && "252812b3ff".parse::<Salt>().is_err());
    }
}
