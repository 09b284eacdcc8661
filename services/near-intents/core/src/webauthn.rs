//! [`WebAuthn`]: messages signed with a passkey.

use {
    crate::{
        signed::ed25519,
        types::{Hash, PublicKey, Signature},
    },
    data_encoding::BASE64URL_NOPAD,
    p256::ecdsa::{self, signature::hazmat::PrehashVerifier},
    serde::{Deserialize, Deserializer, Serialize, Serializer, de},
    sha2::{Digest, Sha256},
};

/// A passkey's assertion whose challenge is the SHA-256 hash of a payload.
///
/// Verification follows [section 7.2] of Web Authentication, but accepts any origin, relying party
/// and signature counter, because an account's key is not tied to a website.
///
/// [section 7.2]: https://www.w3.org/TR/webauthn-3/#sctn-verifying-assertion
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WebAuthn {
    /// The JSON text from which the challenge is derived.
    pub payload: String,
    /// The passkey, on P-256 or Ed25519.
    pub public_key: PublicKey,
    /// The signature over the authenticator data and the hash of the client data. With P-256, `s`
    /// must be in the lower half of its range.
    pub signature: Signature,
    /// The browser's description of the request, which contains the challenge.
    pub client_data_json: String,
    /// The authenticator's description of the assertion, written in base64url.
    #[serde(serialize_with = "to_base64url", deserialize_with = "from_base64url")]
    pub authenticator_data: Vec<u8>,
}

#[derive(Deserialize)]
struct ClientData {
    r#type: String,
    challenge: String,
    #[serde(rename = "origin")]
    _origin: String,
}

const USER_PRESENT: u8 = 1;
const BACKUP_ELIGIBLE: u8 = 1 << 3;
const BACKED_UP: u8 = 1 << 4;

impl WebAuthn {
    /// Verifies the assertion and returns the passkey. `hash` must be the payload's hash.
    pub(crate) fn signer(&self, hash: Hash) -> Option<PublicKey> {
        // The flags lie between the relying party's hash and a four-byte counter.
        let flags = self.authenticator_data.first_chunk::<37>()?[32];
        let client: ClientData = serde_json::from_str(&self.client_data_json).ok()?;
        if flags & USER_PRESENT == 0
            || flags & (BACKUP_ELIGIBLE | BACKED_UP) == BACKED_UP
            || client.r#type != "webauthn.get"
            || client.challenge != BASE64URL_NOPAD.encode(&hash.0)
        {
            return None;
        }
        let mut message = self.authenticator_data.clone();
        message.extend(Sha256::digest(&self.client_data_json));
        match (&self.public_key, &self.signature) {
            (PublicKey::P256(key), Signature::P256(signature)) => {
                p256(key, signature, &message).map(|()| self.public_key)
            }
            (key, signature) => ed25519(key, signature, &message),
        }
    }
}

fn p256(key: &[u8; 64], signature: &[u8; 64], message: &[u8]) -> Option<()> {
    let key = ecdsa::VerifyingKey::from_sec1_bytes(&[&[4], key.as_slice()].concat()).ok()?;
    let signature = ecdsa::Signature::from_slice(signature).ok()?;
    // Negating `s` gives a second valid signature. The contract accepts only the lower one.
    if signature.normalize_s() != signature {
        return None;
    }
    key.verify_prehash(&Sha256::digest(message), &signature)
        .ok()
}

fn to_base64url<S: Serializer>(bytes: &[u8], to: S) -> Result<S::Ok, S::Error> {
    to.serialize_str(&BASE64URL_NOPAD.encode(bytes))
}

fn from_base64url<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<u8>, D::Error> {
    let text = String::deserialize(from)?;
    let bytes = BASE64URL_NOPAD.decode(text.trim_end_matches('=').as_bytes());
    bytes.map_err(|_| de::Error::custom("the authenticator data is not base64url"))
}
