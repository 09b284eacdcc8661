//! [`Signed`]: a message with one signature (`COSE_Sign1`, RFC 9052).

use {
    super::cbor::{get, read},
    crate::Refusal,
    coset::{
        AsCborValue, CoseSign1,
        RegisteredLabelWithPrivate::Assigned,
        TaggedCborSerializable,
        cbor::Value,
        iana::{Algorithm, HeaderParameter},
    },
    ring::signature::{
        ECDSA_P256_SHA256_FIXED, ECDSA_P384_SHA384_FIXED, UnparsedPublicKey, VerificationAlgorithm,
    },
};

#[derive(Debug)]
pub(super) struct Signed(CoseSign1);

impl Signed {
    pub(super) fn read(bytes: &[u8]) -> Result<Self, Refusal> {
        let malformed = || Refusal::Malformed("a part of the token is not signed".into());
        let Value::Tag(CoseSign1::TAG, message) = read(bytes)? else {
            return Err(malformed());
        };
        let parts = message.as_array().map_or_default(Vec::as_slice);
        let [Value::Bytes(protected), Value::Map(unprotected), ..] = parts else {
            return Err(malformed());
        };
        // The signature does not cover unprotected headers, and coset follows nested
        // countersignatures without a limit on the depth.
        let countersignature = HeaderParameter::CounterSignature as i64;
        if !unprotected.is_empty() || get(&read(protected)?, countersignature).is_some() {
            return Err(malformed());
        }
        let message = CoseSign1::from_cbor_value(*message);
        message.map(Self).map_err(|_| malformed())
    }

    pub(super) fn verify(&self, key: &[u8]) -> Result<(), Refusal> {
        let algorithm: &'static dyn VerificationAlgorithm = match self.0.protected.header.alg {
            Some(Assigned(Algorithm::ES256)) => &ECDSA_P256_SHA256_FIXED,
            Some(Assigned(Algorithm::ES384)) => &ECDSA_P384_SHA384_FIXED,
            _ => {
                return Err(Refusal::Malformed(
                    "the token's algorithm is unknown".into(),
                ));
            }
        };
        let key = UnparsedPublicKey::new(algorithm, key);
        let verdict = key.verify(&self.0.tbs_data(&[]), &self.0.signature);
        verdict.map_err(|_| Refusal::Signature)
    }

    pub(super) fn unverified(&self) -> Result<Value, Refusal> {
        read(self.0.payload.as_deref().unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unprotected_headers_countersignatures_and_detached_payloads_are_refused() {
        let is_read = |message| Signed::read(&hex::decode(message).unwrap()).is_ok();
        assert!(is_read("d28443a10126a041a040"));
        assert!(!is_read("d28443a10126a104410141a040"));
        assert!(!is_read("d28448a20126078340a040a041a040"));
        assert!(!is_read("d28443a10126a0f640"));
    }
}
