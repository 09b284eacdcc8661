//! The pads that a client shares with a server, and the ratchet that yields one key per round.

use {
    crate::{Hash, Params, Refusal, params::TAG_BYTES},
    aes::Aes128Enc,
    ctr::{
        Ctr64BE,
        cipher::{KeyIvInit, StreamCipher},
    },
    hkdf::Hkdf,
    sha2::Sha256,
    x25519_dalek::{PublicKey, StaticSecret},
    zeroize::{Zeroize, Zeroizing},
};

const WIRE_VERSION: u32 = 1;
const MESSAGES_LABEL: &[u8] = b"zipnet/pad/v1";
const SCHEDULE_LABEL: &[u8] = b"zipnet/pad/sched/v1";
const RATCHET_SALT: &[u8] = b"zipnet/ratchet/v1";
/// Bounds the work that a header with a distant round number can cause.
const MAX_SKIPPED_ROUNDS: u64 = 1 << 16;

/// A secret that is erased on drop.
pub type Secret = Zeroizing<[u8; 32]>;

/// Computes the X25519 secret shared with `public`, and rejects points of low order (RFC 7748,
/// section 6.1).
pub fn agree(secret: &[u8; 32], public: &[u8; 32]) -> Result<Secret, Refusal> {
    let shared = StaticSecret::from(*secret).diffie_hellman(&PublicKey::from(*public));
    Refusal::WeakKey.unless(shared.was_contributory())?;
    Ok(Zeroizing::new(shared.to_bytes()))
}

/// Returns the X25519 public key of `secret`.
pub fn public_key(secret: &[u8; 32]) -> [u8; 32] {
    PublicKey::from(&StaticSecret::from(*secret)).to_bytes()
}

/// XORs a pad into `vector`, which must have [`Params::vector_bytes`].
///
/// The pad depends on the hash of the round's header. Parties that were shown different headers
/// therefore have unrelated pads, and their vectors never cancel.
pub fn apply(params: &Params, round: u64, header: &Hash, key: &Secret, vector: &mut [u8]) {
    assert_eq!(vector.len(), params.vector_bytes());
    let geometry = [
        WIRE_VERSION,
        params.max_participants,
        params.slot_bytes() as u32,
        TAG_BYTES as u32,
    ];
    let geometry = geometry.map(u32::to_le_bytes);
    let salt = [geometry.as_flattened(), &round.to_le_bytes(), header].concat();
    let keys = Hkdf::<Sha256>::new(Some(&salt), &**key);
    let iv = u128::from(round).to_le_bytes();
    let (schedule, messages) = vector.split_at_mut(params.schedule_bytes());
    for (label, part) in [(SCHEDULE_LABEL, schedule), (MESSAGES_LABEL, messages)] {
        let mut key = Zeroizing::new([0; 16]);
        keys.expand(label, &mut *key).expect("the key is short");
        Ctr64BE::<Aes128Enc>::new((&*key).into(), &iv.into()).apply_keystream(part);
    }
}

/// The key of one client and one server for the next round. Keys of earlier rounds cannot be
/// computed from it.
pub(crate) struct Ratchet {
    /// Boxed, so that moving the ratchet leaves no copies of the key behind.
    key: Box<Secret>,
    round: u64,
}

impl Ratchet {
    /// Starts at `round`, from a key exchange with the given transcript.
    pub(crate) fn new(shared: &Secret, transcript: &Hash, round: u64) -> Self {
        let key = Box::new(extract(transcript, shared));
        Self { key, round }
    }

    /// Erases the keys of all rounds before `round`. Returns `false` if `round` is too far ahead.
    pub(crate) fn skip_to(&mut self, round: u64) -> bool {
        if round.saturating_sub(self.round) > MAX_SKIPPED_ROUNDS {
            return false;
        }
        while self.round < round {
            *self.key = extract(RATCHET_SALT, &self.key);
            self.round += 1;
        }
        true
    }

    /// Returns the key of `round`, at most once.
    pub(crate) fn take(&mut self, round: u64) -> Option<Secret> {
        let next = round.checked_add(1)?;
        if round < self.round || !self.skip_to(round) {
            return None;
        }
        let key = Secret::clone(&self.key);
        self.skip_to(next);
        Some(key)
    }
}

fn extract(salt: &[u8], secret: &Secret) -> Secret {
    let (mut key, _) = Hkdf::<Sha256>::extract(Some(salt), &**secret);
    let secret = Zeroizing::new(key.into());
    key.zeroize();
    secret
}
