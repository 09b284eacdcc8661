//! ECDSA keys (RFC 7518, section 3.4; RFC 8812). A signature is fixed-width `r` followed by `s`.

use {
    super::{SigningAlgorithm, SigningKey, VerifyingAlgorithm, VerifyingKey, hex, minimal, random},
    core::fmt,
    p256::ecdsa::signature::{Signer, Verifier},
    pkcs8::DecodePrivateKey,
    spki::DecodePublicKey,
};

macro_rules! ecdsa {
    ($($public:ident, $signing:ident, $curve:ident, $point:literal, $scalar:literal, $alg:literal;)*) => { $(
        #[doc = concat!("A public key for `", $alg, "`: a point in its compressed form (SEC 1).")]
        #[derive(Clone, Copy, PartialEq, Eq, Hash)]
        pub struct $public([u8; $point]);

        impl $public {
            /// Creates a key from a compressed point. An invalid point rejects all signatures.
            pub const fn new(key: [u8; $point]) -> Self {
                Self(key)
            }

            /// Parses a key from hexadecimal.
            ///
            /// # Panics
            /// Panics if `input` has the wrong length or is not hexadecimal.
            pub const fn hex(input: &str) -> Self {
                Self(hex(input))
            }

            /// Creates a key from coordinates, or returns `None` if they are not on the curve.
            pub(crate) fn from_coordinates(x: &[u8], y: &[u8]) -> Option<Self> {
                let uncompressed = [vec![4], padded(x, $scalar)?, padded(y, $scalar)?].concat();
                let key = $curve::ecdsa::VerifyingKey::from_sec1_bytes(&uncompressed).ok()?;
                key.to_sec1_point(true).as_bytes().try_into().ok().map(Self)
            }
        }

        impl fmt::Debug for $public {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                let key = data_encoding::HEXLOWER.encode(&self.0);
                f.debug_tuple(stringify!($public)).field(&key).finish()
            }
        }

        impl From<$public> for VerifyingKey {
            fn from($public(key): $public) -> Self {
                let point = $curve::ecdsa::VerifyingKey::from_sec1_bytes(&key);
                Self::custom(Point(point.ok()), key, $alg)
            }
        }

        impl VerifyingAlgorithm for Point<$curve::ecdsa::VerifyingKey> {
            fn verify(&self, message: &[u8], signature: &[u8]) -> bool {
                let signature = $curve::ecdsa::Signature::from_slice(signature);
                // Normalize `s`, because issuers produce both valid forms, (r, s) and (r, -s), but
                // some curve libraries accept only the form with the lower `s`.
                let signature = signature.map(|signature| signature.normalize_s());
                let key = self.0.as_ref().zip(signature.ok());
                key.is_some_and(|(key, signature)| key.verify(message, &signature).is_ok())
            }
        }

        #[doc = concat!("A key that signs with `", $alg, "`.")]
        #[derive(Clone)]
        pub struct $signing($curve::ecdsa::SigningKey);

        impl $signing {
            /// Creates a key from its big-endian secret scalar.
            ///
            /// # Panics
            /// Panics if the scalar is zero or not less than the order of the curve.
            pub fn from_bytes(bytes: [u8; $scalar]) -> Self {
                let key = Self::from_secret(&bytes);
                key.expect("a secret key must be nonzero and below the curve's order")
            }

            /// Creates a key from a secret scalar, or returns `None` if the scalar is invalid.
            pub(crate) fn from_secret(bytes: &[u8]) -> Option<Self> {
                $curve::ecdsa::SigningKey::from_slice(bytes).ok().map(Self)
            }

            /// Generates a random key.
            pub fn random() -> Self {
                loop {
                    let mut bytes = random::<$scalar>();
                    // A P-521 scalar uses only one bit of its first byte.
                    if $scalar == 66 {
                        bytes[0] &= 1;
                    }
                    // Retry in the rare case that the scalar is out of range.
                    if let Ok(key) = $curve::ecdsa::SigningKey::from_slice(&bytes) {
                        return Self(key);
                    }
                }
            }

            /// Returns the corresponding public key.
            pub fn verifying_key(&self) -> $public {
                let point = self.0.verifying_key().to_sec1_point(true);
                let bytes = point.as_bytes().try_into();
                $public(bytes.expect("a compressed point has a coordinate and a byte"))
            }
        }

        impl SigningAlgorithm for $signing {
            fn sign(&self, message: &[u8]) -> Vec<u8> {
                let signature: $curve::ecdsa::Signature = self.0.sign(message);
                signature.to_vec()
            }
        }

        impl From<$signing> for SigningKey {
            fn from(key: $signing) -> Self {
                Self::custom(key, $alg)
            }
        }

        /// Shows the public key only.
        impl fmt::Debug for $signing {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.debug_tuple(stringify!($signing)).field(&self.verifying_key()).finish()
            }
        }
    )*

        /// Parses a PKCS #8 secret key on any supported curve.
        pub(super) fn from_pkcs8(der: &[u8]) -> Option<SigningKey> {
            $(if let Ok(key) = $curve::SecretKey::from_pkcs8_der(der) {
                return Some($signing(key.into()).into());
            })*
            None
        }

        /// Parses a SEC 1 secret key on any supported curve.
        pub(super) fn from_sec1(der: &[u8]) -> Option<SigningKey> {
            $(if let Ok(key) = $curve::SecretKey::from_sec1_der(der) {
                return Some($signing(key.into()).into());
            })*
            None
        }

        /// Parses a `SubjectPublicKeyInfo` on any supported curve.
        pub(super) fn from_spki(der: &[u8]) -> Option<VerifyingKey> {
            $(if let Ok(key) = $curve::PublicKey::from_public_key_der(der) {
                let point = $curve::ecdsa::VerifyingKey::from(key).to_sec1_point(true);
                return Some($public(point.as_bytes().try_into().ok()?).into());
            })*
            None
        }
    };
}

ecdsa! {
    Es256, Es256SigningKey, p256, 33, 32, "ES256";
    Es256k, Es256kSigningKey, k256, 33, 32, "ES256K";
    Es384, Es384SigningKey, p384, 49, 48, "ES384";
    Es512, Es512SigningKey, p521, 67, 66, "ES512";
}

/// Returns a big-endian number in exactly `len` bytes. Some providers drop a coordinate's leading
/// zeros.
fn padded(number: &[u8], len: usize) -> Option<Vec<u8>> {
    let digits = minimal(number);
    Some([&vec![0; len.checked_sub(digits.len())?][..], digits].concat())
}

/// A decoded public key, or `None` if its bytes were invalid.
struct Point<K>(Option<K>);
