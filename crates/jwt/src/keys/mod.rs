//! Signing and verifying keys. A key determines its algorithms, which a token cannot override.

mod ecdsa;
mod eddsa;
mod hmac;
mod jwk;
mod pem;
mod rsa;
mod text;

pub use {
    ecdsa::{
        Es256, Es256SigningKey, Es256k, Es256kSigningKey, Es384, Es384SigningKey, Es512,
        Es512SigningKey,
    },
    eddsa::{EdDsa, EdDsaSigningKey},
    hmac::{Hs256, Hs384, Hs512},
    text::KeyError,
};

use {core::fmt, mosaik_primitives::Digest, std::sync::Arc};
pub(crate) use {
    eddsa::public_key,
    text::{PublicKeys, key_from_hex},
};

/// Signs messages. Implement this trait for external keys, such as those in a hardware module.
pub trait SigningAlgorithm {
    /// Signs `message` and returns the signature in its JWS encoding (RFC 7518, section 3).
    fn sign(&self, message: &[u8]) -> Vec<u8>;
}

/// Checks signatures.
pub trait VerifyingAlgorithm {
    /// Returns whether `signature` is this key's signature of `message`. Must not panic.
    fn verify(&self, message: &[u8], signature: &[u8]) -> bool;
}

/// A key that signs tokens with one algorithm.
#[derive(Clone)]
pub struct SigningKey {
    key: Arc<dyn SigningAlgorithm + Send + Sync>,
    algorithm: &'static str,
    id: Option<Arc<str>>,
}

impl SigningKey {
    /// Creates a key for a custom algorithm. `algorithm_name` becomes the `alg` header of its
    /// tokens.
    pub fn custom(
        key: impl SigningAlgorithm + Send + Sync + 'static,
        algorithm_name: &'static str,
    ) -> Self {
        Self {
            key: Arc::new(key),
            algorithm: algorithm_name,
            id: None,
        }
    }

    /// Sets the key id (`kid`) written to tokens, which lets verifiers choose among several keys.
    #[must_use]
    pub fn with_id(mut self, id: &str) -> Self {
        self.id = Some(id.into());
        self
    }

    /// The algorithm's name.
    pub const fn algorithm(&self) -> &'static str {
        self.algorithm
    }

    /// Returns the key id (`kid`), if set.
    pub fn id(&self) -> Option<&str> {
        self.id.as_deref()
    }

    pub(crate) fn sign(&self, message: &[u8]) -> Vec<u8> {
        self.key.sign(message)
    }
}

impl fmt::Debug for SigningKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SigningKey")
            .field("algorithm", &self.algorithm)
            .field("id", &self.id)
            .finish_non_exhaustive()
    }
}

type Verifier = Arc<dyn VerifyingAlgorithm + Send + Sync>;

/// A key that checks the signatures of one algorithm.
///
/// An RSA key that does not name its algorithm checks `RS256`, `RS384`, `RS512`, `PS256`, `PS384`
/// and `PS512`. To allow only one, give the key as a JWK with `alg`.
#[derive(Clone)]
pub struct VerifyingKey {
    algorithm: &'static str,
    /// All of the key's algorithms by name, starting with `algorithm`.
    verifiers: Vec<(&'static str, Verifier)>,
    id: Option<Arc<str>>,
    fingerprint: Digest,
}

impl VerifyingKey {
    /// Creates a key for a custom algorithm, whose `alg` header is `algorithm_name`.
    ///
    /// `key_material` identifies the key across nodes. Only its hash is kept, so it may be secret.
    pub fn custom(
        algo: impl VerifyingAlgorithm + Send + Sync + 'static,
        key_material: impl AsRef<[u8]>,
        algorithm_name: &'static str,
    ) -> Self {
        let verifier: Verifier = Arc::new(algo);
        Self::new(vec![(algorithm_name, verifier)], key_material.as_ref())
    }

    fn new(verifiers: Vec<(&'static str, Verifier)>, key_material: &[u8]) -> Self {
        let mut fingerprint = Digest::hash(b"mosaik.jwt.key");
        for (name, _) in &verifiers {
            fingerprint = fingerprint.derive(name);
        }
        Self {
            algorithm: verifiers[0].0,
            verifiers,
            id: None,
            fingerprint: fingerprint.derive(key_material),
        }
    }

    /// Restricts the key to tokens that have this key id (`kid`), or none.
    #[must_use]
    pub fn with_id(mut self, id: &str) -> Self {
        self.id = Some(id.into());
        self
    }

    /// The algorithm's name, or the first one if the key has several.
    pub const fn algorithm(&self) -> &'static str {
        self.algorithm
    }

    /// Returns the key id (`kid`), if set.
    pub fn id(&self) -> Option<&str> {
        self.id.as_deref()
    }

    /// Returns a hash of the algorithm names and the key material.
    pub(crate) const fn fingerprint(&self) -> &Digest {
        &self.fingerprint
    }

    /// Returns the verifier for a token's `alg`, or `None` if the key is not for that algorithm.
    pub(crate) fn verifier(&self, named: &str) -> Option<&Verifier> {
        let found = self
            .verifiers
            .iter()
            .find(|(name, _)| is_named(name, named));
        found.map(|(_, verifier)| verifier)
    }
}

/// Does not show the key, which may be a secret.
impl fmt::Debug for VerifyingKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("VerifyingKey")
            .field("algorithm", &self.algorithm)
            .field("id", &self.id)
            .finish_non_exhaustive()
    }
}

/// Returns whether `named` is a name of `algorithm`. RFC 9864 adds `Ed25519` for `EdDSA`.
fn is_named(algorithm: &str, named: &str) -> bool {
    algorithm == named || (algorithm == "EdDSA" && named == "Ed25519")
}

/// Decodes a hexadecimal key, and panics on invalid input. Usable in constants.
const fn hex<const N: usize>(text: &str) -> [u8; N] {
    const fn digit(byte: u8) -> u8 {
        match byte {
            b'0'..=b'9' => byte - b'0',
            b'a'..=b'f' => byte - b'a' + 10,
            b'A'..=b'F' => byte - b'A' + 10,
            _ => panic!("a key must contain only hexadecimal digits"),
        }
    }
    let text = text.as_bytes();
    assert!(text.len() == 2 * N, "the key has the wrong length");
    let mut bytes = [0; N];
    let mut at = 0;
    while at < N {
        bytes[at] = digit(text[2 * at]) << 4 | digit(text[2 * at + 1]);
        at += 1;
    }
    bytes
}

/// Strips a big-endian number's leading zeros. Some providers publish numbers with a sign byte.
fn minimal(number: &[u8]) -> &[u8] {
    &number[number.iter().take_while(|byte| **byte == 0).count()..]
}

/// Returns cryptographically secure random bytes.
fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).expect("the operating system provides entropy");
    bytes
}
