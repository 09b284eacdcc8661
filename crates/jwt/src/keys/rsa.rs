//! RSA keys: RSASSA-PKCS1-v1_5 and RSASSA-PSS (RFC 7518, sections 3.3 and 3.5).

use {
    super::{
        KeyError, SigningAlgorithm, SigningKey, Verifier, VerifyingAlgorithm, VerifyingKey, minimal,
    },
    ring::{
        error::KeyRejected,
        rand::SystemRandom,
        signature::{self, RsaEncoding, RsaKeyPair, RsaParameters, RsaPublicKeyComponents},
    },
    std::sync::Arc,
};

/// The signature schemes that a key is for.
#[derive(Clone, Copy)]
pub(super) enum Schemes<'a> {
    /// The key does not say. Most key files do not, and the token's `alg` then selects among the
    /// RSA schemes, never another type of key.
    All,
    Pss,
    Only(&'a str),
}

type Scheme = (
    &'static str,
    &'static RsaParameters,
    &'static dyn RsaEncoding,
);

impl Schemes<'_> {
    fn list(self) -> impl Iterator<Item = Scheme> {
        let all: [Scheme; 6] = [
            (
                "RS256",
                &signature::RSA_PKCS1_2048_8192_SHA256,
                &signature::RSA_PKCS1_SHA256,
            ),
            (
                "RS384",
                &signature::RSA_PKCS1_2048_8192_SHA384,
                &signature::RSA_PKCS1_SHA384,
            ),
            (
                "RS512",
                &signature::RSA_PKCS1_2048_8192_SHA512,
                &signature::RSA_PKCS1_SHA512,
            ),
            (
                "PS256",
                &signature::RSA_PSS_2048_8192_SHA256,
                &signature::RSA_PSS_SHA256,
            ),
            (
                "PS384",
                &signature::RSA_PSS_2048_8192_SHA384,
                &signature::RSA_PSS_SHA384,
            ),
            (
                "PS512",
                &signature::RSA_PSS_2048_8192_SHA512,
                &signature::RSA_PSS_SHA512,
            ),
        ];
        all.into_iter().filter(move |(name, ..)| match self {
            Self::All => true,
            Self::Pss => name.starts_with("PS"),
            Self::Only(only) => *name == only,
        })
    }
}

/// Creates a verifying key from its big-endian modulus and exponent.
pub(super) fn public(n: &[u8], e: &[u8], schemes: Schemes<'_>) -> Result<VerifyingKey, KeyError> {
    let (n, e) = (minimal(n).to_vec(), minimal(e).to_vec());
    // `ring` checks a key only while verifying, and reports a bad one as a wrong signature.
    if bits(&n) < 2048 {
        return Err(KeyError(
            "the RSA key is too short; it needs at least 2048 bits",
        ));
    }
    if bits(&n) > 8192 {
        return Err(KeyError("the RSA key is too long; the limit is 8192 bits"));
    }
    let is_odd = |number: &[u8]| number.last().is_some_and(|byte| byte % 2 == 1);
    if !is_odd(&n) || !is_odd(&e) || !(2..=33).contains(&bits(&e)) {
        return Err(KeyError("the RSA key's modulus or exponent is invalid"));
    }
    let material = [&[e.len() as u8][..], &e, &n].concat();
    let key = Arc::new(RsaPublicKeyComponents { n, e });
    let verifiers = schemes.list().map(|(name, parameters, _)| {
        let verifier: Verifier = Arc::new(Public(Arc::clone(&key), parameters));
        (name, verifier)
    });
    let verifiers: Vec<_> = verifiers.collect();
    if verifiers.is_empty() {
        return Err(KeyError::OTHER_ALGORITHM);
    }
    Ok(VerifyingKey::new(verifiers, &material))
}

/// Returns the size of a big-endian number.
fn bits(number: &[u8]) -> usize {
    let number = minimal(number);
    let unused = number.first().map_or(0, |byte| byte.leading_zeros());
    8 * number.len() - unused as usize
}

struct Public(Arc<RsaPublicKeyComponents<Vec<u8>>>, &'static RsaParameters);

impl VerifyingAlgorithm for Public {
    fn verify(&self, message: &[u8], signature: &[u8]) -> bool {
        self.0.verify(self.1, message, signature).is_ok()
    }
}

/// Creates a key that signs with the first of `schemes`. `n` and `e` are the public part of `pair`.
pub(super) fn secret(
    (n, e): (&[u8], &[u8]),
    pair: Result<RsaKeyPair, KeyRejected>,
    schemes: Schemes<'_>,
) -> Result<SigningKey, KeyError> {
    // `KeyRejected` does not tell an unsupported size from a damaged key.
    let pair = pair.map_err(|_| match (bits(n), bits(e)) {
        (2048 | 3072 | 4096, 17..) => KeyError::MISMATCHED_PAIR,
        (2048 | 3072 | 4096, _) => {
            KeyError("to sign, an RSA key's exponent must be at least 65537")
        }
        _ => KeyError("to sign, an RSA key needs 2048, 3072 or 4096 bits"),
    })?;
    let (name, _, encoding) = schemes.list().next().ok_or(KeyError::OTHER_ALGORITHM)?;
    let key = Secret(pair, encoding);
    // Some inconsistencies between a key's parts show only when it signs.
    key.try_sign(b"").ok_or(KeyError::MISMATCHED_PAIR)?;
    Ok(SigningKey::custom(key, name))
}

struct Secret(RsaKeyPair, &'static dyn RsaEncoding);

impl Secret {
    fn try_sign(&self, message: &[u8]) -> Option<Vec<u8>> {
        let mut signature = vec![0; self.0.public().modulus_len()];
        let signed = self
            .0
            .sign(self.1, &SystemRandom::new(), message, &mut signature);
        signed.ok().map(|()| signature)
    }
}

impl SigningAlgorithm for Secret {
    fn sign(&self, message: &[u8]) -> Vec<u8> {
        self.try_sign(message).expect("the key has signed before")
    }
}
