//! HMAC with SHA-2 (RFC 7518, section 3.2). Anyone who can verify these tokens can also issue them.

use {
    super::{SigningAlgorithm, SigningKey, VerifyingAlgorithm, VerifyingKey, hex},
    core::fmt,
    hmac::{EagerHash, Hmac, KeyInit, Mac},
    sha2::{Sha256, Sha384, Sha512},
};

macro_rules! hmac {
    ($($name:ident, $hash:ty, $bytes:literal, $alg:literal;)*) => { $(
        #[doc = concat!("A shared secret for `", $alg, "`, which both signs and verifies tokens.")]
        #[derive(Clone, Copy, PartialEq, Eq, Hash)]
        pub struct $name([u8; $bytes]);

        impl $name {
            /// Creates a secret from its bytes.
            pub const fn new(secret: [u8; $bytes]) -> Self {
                Self(secret)
            }

            /// Parses a secret from hexadecimal.
            ///
            /// # Panics
            /// Panics if `input` has the wrong length or is not hexadecimal.
            pub const fn hex(input: &str) -> Self {
                Self(hex(input))
            }
        }

        impl SigningAlgorithm for $name {
            fn sign(&self, message: &[u8]) -> Vec<u8> {
                Secret::<$hash>::new(&self.0).sign(message)
            }
        }

        impl From<$name> for SigningKey {
            fn from(key: $name) -> Self {
                Self::custom(Secret::<$hash>::new(&key.0), $alg)
            }
        }

        impl From<$name> for VerifyingKey {
            fn from(key: $name) -> Self {
                Self::custom(Secret::<$hash>::new(&key.0), key.0, $alg)
            }
        }

        /// Does not show the secret.
        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(stringify!($name))
            }
        })*

        /// Creates a signing key. Returns `None` for an unknown algorithm or a secret shorter than
        /// the hash.
        pub(super) fn signing_secret(algorithm: &str, secret: &[u8]) -> Option<SigningKey> {
            $(if algorithm == $alg && secret.len() >= $bytes {
                return Some(SigningKey::custom(Secret::<$hash>::new(secret), $alg));
            })*
            None
        }

        /// Creates a verifying key. Returns `None` for an unknown algorithm or a secret shorter
        /// than the hash.
        pub(super) fn secret(algorithm: &str, secret: &[u8]) -> Option<VerifyingKey> {
            $(if algorithm == $alg && secret.len() >= $bytes {
                return Some(VerifyingKey::custom(Secret::<$hash>::new(secret), secret, $alg));
            })*
            None
        }
    };
}

hmac! {
    Hs256, Sha256, 32, "HS256";
    Hs384, Sha384, 48, "HS384";
    Hs512, Sha512, 64, "HS512";
}

/// An HMAC state initialized with a key of any length.
struct Secret<D: EagerHash>(Hmac<D>);

impl<D: EagerHash> Secret<D> {
    fn new(secret: &[u8]) -> Self {
        Self(Hmac::new_from_slice(secret).expect("HMAC accepts keys of any length"))
    }
}

impl<D: EagerHash> SigningAlgorithm for Secret<D> {
    fn sign(&self, message: &[u8]) -> Vec<u8> {
        self.0
            .clone()
            .chain_update(message)
            .finalize()
            .into_bytes()
            .to_vec()
    }
}

impl<D: EagerHash> VerifyingAlgorithm for Secret<D> {
    fn verify(&self, message: &[u8], signature: &[u8]) -> bool {
        // `verify_slice` compares in constant time and rejects truncated tags.
        self.0
            .clone()
            .chain_update(message)
            .verify_slice(signature)
            .is_ok()
    }
}
