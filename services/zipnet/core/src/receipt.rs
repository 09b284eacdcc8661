//! Receipts, which tell a client whether a round included its envelope.
//!
//! Every client of a round gets one, of the same size. The issuer does not know whether an envelope
//! held a message. Encryption is HPKE (RFC 9180) in base mode, with X25519, HKDF-SHA256 and
//! ChaCha20-Poly1305.

use {
    crate::{Entropy, Hash, Params, pad::Secret},
    bytes::Bytes,
    hpke::{
        Deserializable, Kem, OpModeR, OpModeS, Serializable, aead::ChaCha20Poly1305,
        kdf::HkdfSha256, kem::X25519HkdfSha256,
    },
    serde::{Deserialize, Serialize},
};

type PublicKey = <X25519HkdfSha256 as Kem>::PublicKey;
type PrivateKey = <X25519HkdfSha256 as Kem>::PrivateKey;
type EncappedKey = <X25519HkdfSha256 as Kem>::EncappedKey;

/// The encrypted hash of the envelope that a round included for a client, or encrypted zeros.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealedReceipt {
    /// The round's number.
    pub round: u64,
    /// The issuer's ephemeral key.
    pub encapsulated: [u8; 32],
    /// The ciphertext and its tag.
    pub ciphertext: Bytes,
}

impl SealedReceipt {
    /// Returns `None` if `key` is a point of low order.
    pub(crate) fn seal(
        params: &Params,
        round: u64,
        envelope: Option<Hash>,
        key: &[u8; 32],
        entropy: &mut Entropy,
    ) -> Option<Self> {
        let (encapsulated, ciphertext) =
            hpke::single_shot_seal_with_rng::<ChaCha20Poly1305, HkdfSha256, X25519HkdfSha256>(
                &OpModeS::Base,
                &PublicKey::from_bytes(key).ok()?,
                &info(params, round),
                &envelope.unwrap_or_default(),
                &[],
                entropy,
            )
            .ok()?;
        Some(Self {
            round,
            encapsulated: encapsulated.to_bytes().into(),
            ciphertext: ciphertext.into(),
        })
    }

    /// Returns the plaintext, or `None` if the receipt is not for `key`.
    pub(crate) fn open(&self, params: &Params, key: &Secret) -> Option<Hash> {
        let info = info(params, self.round);
        let plaintext = decrypt(key, &self.encapsulated, &info, &self.ciphertext, &[])?;
        plaintext.try_into().ok()
    }
}

fn info(params: &Params, round: u64) -> Vec<u8> {
    let label = b"zipnet/receipt/v1".as_slice();
    [label, &params.deployment, &round.to_le_bytes()].concat()
}

/// Decrypts one message of the receipts' HPKE suite.
pub fn decrypt(
    key: &[u8; 32],
    encapsulated: &[u8; 32],
    info: &[u8],
    ciphertext: &[u8],
    aad: &[u8],
) -> Option<Vec<u8>> {
    hpke::single_shot_open::<ChaCha20Poly1305, HkdfSha256, X25519HkdfSha256>(
        &OpModeR::Base,
        &PrivateKey::from_bytes(key).ok()?,
        &EncappedKey::from_bytes(encapsulated).ok()?,
        info,
        ciphertext,
        aad,
    )
    .ok()
}
