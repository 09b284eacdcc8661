//! Ed25519 (RFC 8037).

use {
    super::{SigningAlgorithm, SigningKey, VerifyingAlgorithm, VerifyingKey, hex, random},
    core::fmt,
    data_encoding::BASE64URL_NOPAD,
    ed25519_dalek::{Signature, Signer},
    serde_json::{Value, json},
};

/// A public key for `EdDSA` with Ed25519.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct EdDsa([u8; 32]);

impl EdDsa {
    /// Creates a key from its bytes. An invalid key rejects all signatures.
    pub const fn new(key: [u8; 32]) -> Self {
        Self(key)
    }

    /// Parses a key from hexadecimal.
    ///
    /// # Panics
    /// Panics if `input` is not 64 hexadecimal digits.
    pub const fn hex(input: &str) -> Self {
        Self(hex(input))
    }

    pub(crate) const fn to_bytes(self) -> [u8; 32] {
        self.0
    }

    /// Returns the key as a JWK with the given id, for use in a [key set](crate::KeySet).
    pub fn to_jwk(&self, id: &str) -> String {
        let mut key = public_key(&self.0);
        key["use"] = "sig".into();
        key["kid"] = id.into();
        key.to_string()
    }
}

/// Encodes a public key as a JWK (RFC 8037, section 2).
pub(crate) fn public_key(key: &[u8; 32]) -> Value {
    json!({ "kty": "OKP", "crv": "Ed25519", "x": BASE64URL_NOPAD.encode(key) })
}

impl From<EdDsa> for VerifyingKey {
    fn from(EdDsa(key): EdDsa) -> Self {
        Self::custom(
            Point(ed25519_dalek::VerifyingKey::from_bytes(&key).ok()),
            key,
            "EdDSA",
        )
    }
}

/// A decoded public key, or `None` if its bytes were invalid.
struct Point(Option<ed25519_dalek::VerifyingKey>);

impl VerifyingAlgorithm for Point {
    fn verify(&self, message: &[u8], signature: &[u8]) -> bool {
        let Ok(signature) = Signature::from_slice(signature) else {
            return false;
        };
        // Strict verification rejects weak keys, for which one signature matches many messages.
        let key = self.0.as_ref();
        key.is_some_and(|key| key.verify_strict(message, &signature).is_ok())
    }
}

/// A key that signs with `EdDSA`.
#[derive(Clone)]
pub struct EdDsaSigningKey(ed25519_dalek::SigningKey);

impl EdDsaSigningKey {
    /// Creates a key from its 32 secret bytes.
    pub fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(ed25519_dalek::SigningKey::from_bytes(&bytes))
    }

    /// Generates a random key.
    pub fn random() -> Self {
        Self::from_bytes(random())
    }

    pub(super) fn to_bytes(&self) -> [u8; 32] {
        self.0.to_bytes()
    }

    /// Returns the corresponding public key.
    pub fn verifying_key(&self) -> EdDsa {
        EdDsa(self.0.verifying_key().to_bytes())
    }
}

impl SigningAlgorithm for EdDsaSigningKey {
    fn sign(&self, message: &[u8]) -> Vec<u8> {
        self.0.sign(message).to_vec()
    }
}

impl From<EdDsaSigningKey> for SigningKey {
    fn from(key: EdDsaSigningKey) -> Self {
        Self::custom(key, "EdDSA")
    }
}

/// Shows the public key only.
impl fmt::Debug for EdDsaSigningKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("EdDsaSigningKey")
            .field(&self.verifying_key())
            .finish()
    }
}
