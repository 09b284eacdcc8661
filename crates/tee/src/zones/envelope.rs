//! Encrypts a message to a public key, with HPKE (RFC 9180): X25519, HKDF-SHA256 and
//! ChaCha20-Poly1305. An envelope does not prove who made it.

use {
    bytes::Bytes,
    hpke::{
        Deserializable, Kem, OpModeR, OpModeS, Serializable, aead::ChaCha20Poly1305,
        kdf::HkdfSha256, kem::X25519HkdfSha256 as X25519,
    },
    mosaik_primitives::Digest,
    zeroize::Zeroizing,
};

/// A key pair that opens envelopes.
pub(super) struct Recipient {
    secret: <X25519 as Kem>::PrivateKey,
    pub(super) public: Digest,
}

impl Recipient {
    pub(super) fn from_seed(seed: [u8; 32]) -> Self {
        let (secret, public) = X25519::derive_keypair(&seed);
        let public = Digest::from_bytes(public.to_bytes().into());
        Self { secret, public }
    }

    pub(super) fn open(&self, zone: &Digest, envelope: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
        let (encapsulated, ciphertext) = envelope.split_at_checked(32)?;
        let opened = hpke::single_shot_open::<ChaCha20Poly1305, HkdfSha256, X25519>(
            &OpModeR::Base,
            &self.secret,
            &Deserializable::from_bytes(encapsulated).ok()?,
            zone.as_bytes(),
            ciphertext,
            &[],
        );
        opened.ok().map(Zeroizing::new)
    }
}

/// Encrypts `message` to `recipient`. Returns `None` if that key is a point of low order.
pub(super) fn seal(recipient: &Digest, zone: &Digest, message: &[u8]) -> Option<Bytes> {
    let sealed = hpke::single_shot_seal::<ChaCha20Poly1305, HkdfSha256, X25519>(
        &OpModeS::Base,
        &Deserializable::from_bytes(recipient.as_bytes()).ok()?,
        zone.as_bytes(),
        message,
        &[],
    );
    let (encapsulated, ciphertext) = sealed.ok()?;
    Some([&encapsulated.to_bytes()[..], &ciphertext].concat().into())
}

pub(super) fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    for part in bytes.chunks_mut(32) {
        part.copy_from_slice(&Digest::random().as_bytes()[..part.len()]);
    }
    bytes
}
