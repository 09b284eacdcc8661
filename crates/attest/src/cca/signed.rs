//! [`Signed`]: a message with one signature (`COSE_Sign1`, RFC 9052).

use {
    super::cbor::{Value, read},
    crate::Refusal,
    ring::signature::{
        ECDSA_P256_SHA256_FIXED, ECDSA_P384_SHA384_FIXED, UnparsedPublicKey, VerificationAlgorithm,
    },
};

/// CBOR tag of `COSE_Sign1`.
pub(crate) const SIGN1: u64 = 18;

#[derive(Debug)]
pub(super) struct Signed<'a> {
    protected: &'a [u8],
    payload: &'a [u8],
    signature: &'a [u8],
}

impl<'a> Signed<'a> {
    pub(super) fn read(bytes: &'a [u8]) -> Result<Self, Refusal> {
        let malformed = || Refusal::Malformed("a part of the token is not signed".into());
        let Value::Tagged(SIGN1, message) = read(bytes)? else {
            return Err(malformed());
        };
        let Value::Array(parts) = *message else {
            return Err(malformed());
        };
        let [protected, unprotected, payload, signature] = &parts[..] else {
            return Err(malformed());
        };
        // The signature does not cover unprotected headers, so reject them.
        if *unprotected != Value::Map(Vec::new()) {
            return Err(malformed());
        }
        let bytes = |value: &Value<'a>| value.bytes().ok_or_else(malformed);
        Ok(Self {
            protected: bytes(protected)?,
            payload: bytes(payload)?,
            signature: bytes(signature)?,
        })
    }

    pub(super) fn verify(&self, key: &[u8]) -> Result<(), Refusal> {
        let algorithm: &'static dyn VerificationAlgorithm =
            match read(self.protected)?.get(1).and_then(Value::integer) {
                Some(-7) => &ECDSA_P256_SHA256_FIXED,
                Some(-35) => &ECDSA_P384_SHA384_FIXED,
                _ => {
                    return Err(Refusal::Malformed(
                        "the token's algorithm is unknown".into(),
                    ));
                }
            };
        let key = UnparsedPublicKey::new(algorithm, key);
        let verdict = key.verify(&covered(self.protected, self.payload), self.signature);
        verdict.map_err(|_| Refusal::Signature)
    }

    pub(super) fn unverified(&self) -> Result<Value<'a>, Refusal> {
        read(self.payload)
    }
}

/// Returns the bytes that a signature covers (`Sig_structure`, without external data).
pub(crate) fn covered(protected: &[u8], payload: &[u8]) -> Vec<u8> {
    Value::Array(vec![
        Value::Text("Signature1"),
        Value::Bytes(protected),
        Value::Bytes(&[]),
        Value::Bytes(payload),
    ])
    .encode()
}
