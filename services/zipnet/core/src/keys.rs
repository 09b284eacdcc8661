//! Hashes and Ed25519 signatures over serializable values, separated by context.

use {
    core::fmt,
    ed25519_dalek::{Signer, VerifyingKey},
    serde::{Deserialize, Serialize},
};

/// A BLAKE3 hash.
pub type Hash = [u8; 32];

/// An Ed25519 public key.
pub type PublicKey = [u8; 32];

/// An Ed25519 signature.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signature([u8; 32], [u8; 32]);

/// An Ed25519 secret key. It is erased on drop.
#[derive(Clone)]
pub struct SigningKey(ed25519_dalek::SigningKey);

/// Hashes the postcard encoding of `value`, which is injective for values of one type.
pub(crate) fn digest(context: &str, value: &impl Serialize) -> Hash {
    let bytes = postcard::to_stdvec(value).expect("protocol types can be encoded");
    blake3::derive_key(context, &bytes)
}

impl SigningKey {
    /// Creates the key from its 32 secret bytes.
    pub fn from_bytes(bytes: &[u8; 32]) -> Self {
        Self(ed25519_dalek::SigningKey::from_bytes(bytes))
    }

    /// Returns the secret bytes.
    pub fn to_bytes(&self) -> [u8; 32] {
        self.0.to_bytes()
    }

    /// Returns the public key.
    pub fn public(&self) -> PublicKey {
        self.0.verifying_key().to_bytes()
    }

    /// Signs `value`. Each `context` must be used with one type only.
    pub fn sign(&self, context: &str, value: &impl Serialize) -> Signature {
        let signature = self.0.sign(&digest(context, value));
        Signature(*signature.r_bytes(), *signature.s_bytes())
    }
}

impl fmt::Debug for SigningKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("SigningKey").finish_non_exhaustive()
    }
}

impl Signature {
    /// Returns whether the owner of `key` signed `value` in this `context`.
    pub fn is_by(&self, key: &PublicKey, context: &str, value: &impl Serialize) -> bool {
        let signature = ed25519_dalek::Signature::from_components(self.0, self.1);
        VerifyingKey::from_bytes(key)
            .and_then(|key| key.verify_strict(&digest(context, value), &signature))
            .is_ok()
    }
}

/// Returns whether `key` can verify signatures at all.
pub(crate) fn is_usable(key: &PublicKey) -> bool {
    VerifyingKey::from_bytes(key).is_ok_and(|key| !key.is_weak())
}
