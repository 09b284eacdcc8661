//! A node's Ed25519 key, and the group's BLS key.

use {
    crate::{limits::VALIDATORS, roster::Validators},
    bytes::Bytes,
    commonware_codec::{DecodeExt, Encode},
    commonware_cryptography::{
        bls12381::primitives::{
            group::{G1, G2},
            ops,
            variant::MinSig,
        },
        ed25519,
    },
    commonware_utils::ordered::Set,
    core::{fmt, num::NonZeroU32, str::FromStr},
    mosaik::{Digest, PeerId, SecretKey},
};

pub(crate) type Rng = rand_chacha::ChaCha20Rng;

/// Bounds what is decoded of a key generation.
pub(crate) const MAX_PARTICIPANTS: NonZeroU32 = NonZeroU32::new(*VALIDATORS.end() as u32).unwrap();

pub(crate) fn signer(key: &SecretKey) -> ed25519::PrivateKey {
    let seed = key.to_bytes().to_vec();
    ed25519::PrivateKey::decode(seed).expect("any 32 bytes are a key")
}

pub(crate) fn public_key(peer: &PeerId) -> ed25519::PublicKey {
    let bytes = peer.as_bytes().to_vec();
    ed25519::PublicKey::decode(bytes).expect("a peer id is a point of the curve")
}

/// Returns the validators' keys, in the same order.
pub(crate) fn participants(validators: &Validators) -> Set<ed25519::PublicKey> {
    let keys = || validators.iter().map(public_key);
    let set = Set::from_iter_dedup(keys());
    assert!(set.iter().cloned().eq(keys()), "both sort by bytes");
    set
}

/// What the group signs. With a common namespace, a certificate could be a key that opens a seal.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize,
)]
pub(crate) enum Purpose {
    Label,
    Header,
    /// A header that leaves out the answers to queries.
    Fallback,
}

impl Purpose {
    pub(crate) const fn namespace(self) -> &'static [u8] {
        match self {
            Self::Label => b"mosaik-bft/label",
            Self::Header | Self::Fallback => b"mosaik-bft/header",
        }
    }
}

/// The length of a signature of the group, and of a share of one.
pub(crate) const SIGNATURE_BYTES: usize = 48;

/// The public key that verifies a group's receipts. No validator knows its secret key.
///
/// As text, the key is 192 hexadecimal digits: a compressed point of BLS12-381's group G2.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct ReceiptKey(pub(crate) G2);

/// The text or bytes are not a [`ReceiptKey`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "malformed group key: expected a BLS12-381 public key of 96 bytes, or 192 hexadecimal digits"
)]
#[non_exhaustive]
pub struct MalformedKey;

impl ReceiptKey {
    /// Parses the 96 bytes of [`ReceiptKey::to_bytes`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, MalformedKey> {
        G2::decode(bytes.to_vec()).map(Self).or(Err(MalformedKey))
    }

    /// Returns the key's 96 bytes.
    pub fn to_bytes(&self) -> Bytes {
        self.0.encode()
    }

    /// Envelopes name the key instead of the charter. If all validators lose their data, the charter
    /// gets a new group with empty state, which must not take the old one's envelopes.
    pub(crate) fn address(&self) -> Digest {
        Digest::hash(&self.to_bytes())
    }

    pub(crate) fn has_signed(&self, purpose: Purpose, message: &[u8], signature: &Bytes) -> bool {
        G1::decode(signature.clone()).is_ok_and(|signature| {
            ops::verify_message::<MinSig>(&self.0, purpose.namespace(), message, &signature).is_ok()
        })
    }
}

impl FromStr for ReceiptKey {
    type Err = MalformedKey;

    /// Ignores case, a byte-order mark, and white space around the key.
    fn from_str(text: &str) -> Result<Self, MalformedKey> {
        let digits = mosaik::primitives::text::strip_bom(text).trim();
        Self::from_bytes(&hex::decode(digits).or(Err(MalformedKey))?)
    }
}

impl fmt::Display for ReceiptKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.to_bytes()))
    }
}

impl fmt::Debug for ReceiptKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ReceiptKey({self})")
    }
}
