//! The key pair of a zone's owner.

use {
    super::envelope::Recipient,
    core::{fmt, str::FromStr},
    data_encoding::HEXLOWER,
    iroh::{PublicKey, SecretKey, Signature},
    mosaik_primitives::{Digest, text::strip_bom},
    serde::{Deserialize, Serialize},
};

/// The text is not a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a key consists of 64 hexadecimal digits")]
pub struct InvalidKey;

fn parse(text: &str) -> Result<Digest, InvalidKey> {
    Digest::from_hex(strip_bom(text).trim()).ok_or(InvalidKey)
}

/// The public Ed25519 key of a zone's owner. Compile it into the guest's program.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct OwnerKey(Digest);

impl OwnerKey {
    /// Parses 64 hexadecimal digits.
    ///
    /// Panics on other input, or fails to compile in a `const`. Use [`str::parse`] for run-time
    /// input.
    pub const fn hex(text: &str) -> Self {
        const fn digit(digit: u8) -> u8 {
            match (digit as char).to_digit(16) {
                Some(value) => value as u8,
                None => panic!("a key consists of hexadecimal digits"),
            }
        }
        let text = text.as_bytes();
        assert!(text.len() == 64, "a key has 64 hexadecimal digits");
        let (mut bytes, mut at) = ([0; 32], 0);
        while at < 32 {
            bytes[at] = digit(text[2 * at]) << 4 | digit(text[2 * at + 1]);
            at += 1;
        }
        Self(Digest::from_bytes(bytes))
    }

    /// Returns the bytes of the key.
    pub const fn as_bytes(&self) -> &[u8; 32] {
        self.0.as_bytes()
    }

    pub(super) fn has_signed(&self, message: &Digest, signature: &[u8]) -> bool {
        let (Ok(key), Ok(signature)) =
            (PublicKey::from_bytes(self.as_bytes()), signature.try_into())
        else {
            return false;
        };
        key.verify(message.as_bytes(), &Signature::from_bytes(signature))
            .is_ok()
    }
}

impl fmt::Display for OwnerKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

impl fmt::Debug for OwnerKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for OwnerKey {
    type Err = InvalidKey;

    fn from_str(text: &str) -> Result<Self, InvalidKey> {
        parse(text).map(Self)
    }
}

/// The secret key of a zone's owner. It signs manifests, and founds and recovers the zone.
///
/// Anyone who has it can admit any program, and can decrypt the members' data directories. Without
/// it, the data is lost when all members have stopped.
#[derive(Clone, Debug)]
pub struct OwnerSecret(SecretKey);

impl OwnerSecret {
    /// Generates a random key.
    pub fn generate() -> Self {
        Self(SecretKey::generate())
    }

    /// Returns the public key.
    pub fn public(&self) -> OwnerKey {
        OwnerKey(Digest::from_bytes(*self.0.public().as_bytes()))
    }

    /// Returns the secret as 64 hexadecimal digits, which [`str::parse`] reads back.
    pub fn reveal(&self) -> String {
        HEXLOWER.encode(&self.0.to_bytes())
    }

    pub(super) fn sign(&self, message: &Digest) -> [u8; 64] {
        self.0.sign(message.as_bytes()).to_bytes()
    }

    /// Returns the key to which the members of `zone` encrypt their keyring.
    pub(super) fn recovery_key(&self, zone: &Digest) -> Recipient {
        Recipient::from_seed(self.derive("mosaik zone recovery key v1", zone))
    }

    /// Returns a value that only the owner and the members of `zone` know. Anyone can encrypt to
    /// the recovery key, so this value shows that a stored keyring comes from a member.
    pub(super) fn token(&self, zone: &Digest) -> Digest {
        Digest::from_bytes(self.derive("mosaik zone token v1", zone))
    }

    fn derive(&self, purpose: &str, zone: &Digest) -> [u8; 32] {
        blake3::derive_key(
            purpose,
            [self.0.to_bytes(), *zone.as_bytes()].as_flattened(),
        )
    }
}

impl FromStr for OwnerSecret {
    type Err = InvalidKey;

    fn from_str(text: &str) -> Result<Self, InvalidKey> {
        parse(text).map(|key| Self(SecretKey::from_bytes(key.as_bytes())))
    }
}
