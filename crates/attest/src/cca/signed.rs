//! [`Signed`]: a message with one signature (`COSE_Sign1`, RFC 9052).

use {
    super::cbor::{Value, read},
    crate::Refusal,
    ring::signature::{
        ECDSA_P256_SHA256_FIXED, ECDSA_P384_SHA384_FIXED, UnparsedPublicKey, VerificationAlgorithm,
    },
};

/// CBOR tag of `COSE_Sign1`.
const SIGN1: u64 = 18;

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

    pub(super) fn verify(&self, key: &[u8]) -> Result<Value<'a>, Refusal> {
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
        // Build the `Sig_structure` array: context, protected header, empty external data, payload.
        let mut message = vec![0x84];
        append(&mut message, 3, b"Signature1");
        append(&mut message, 2, self.protected);
        append(&mut message, 2, &[]);
        append(&mut message, 2, self.payload);
        let key = UnparsedPublicKey::new(algorithm, key);
        let verdict = key.verify(&message, self.signature);
        verdict.map_err(|_| Refusal::Signature)?;
        read(self.payload)
    }

    pub(super) fn unverified(&self) -> Result<Value<'a>, Refusal> {
        read(self.payload)
    }
}

/// Appends a CBOR string of major type `kind`, using the shortest length encoding.
fn append(out: &mut Vec<u8>, kind: u8, content: &[u8]) {
    let kind = kind << 5;
    match content.len() {
        length @ 0..24 => out.push(kind | length as u8),
        length @ 24..256 => out.extend([kind | 0x18, length as u8]),
        length @ 256..65_536 => {
            out.push(kind | 0x19);
            out.extend((length as u16).to_be_bytes());
        }
        length => {
            out.push(kind | 0x1a);
            out.extend((length as u32).to_be_bytes());
        }
    }
    out.extend_from_slice(content);
}
