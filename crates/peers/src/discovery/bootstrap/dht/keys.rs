//! [`Keys`]: derives the DHT keys of a network's records.

use {
    crate::util::{NetworkId, impl_debug, prefix},
    core::time::Duration,
    mosaik_primitives::{Digest, time::UnixMillis},
};

/// The domain separation string for key derivation.
const CONTEXT: &str = "mosaik discovery dht v1";

/// The index of a two-hour period of wall-clock time. The DHT keys change with each period,
/// so that an attacker cannot permanently occupy the locations where nodes publish.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Epoch(u64);

impl Epoch {
    const LENGTH: Duration = Duration::from_hours(2);

    pub(super) const fn at(time: UnixMillis) -> Self {
        Self(time.0 / Self::LENGTH.as_millis() as u64)
    }
}

/// The key under which addresses are announced: an `info_hash` of BEP 5.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct InfoHash(pub(super) [u8; 20]);

/// Identifies a slot: a mutable DHT item (BEP 44) that holds one node's record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SlotId {
    pub(super) epoch: Epoch,
    /// The slot's number, which is published in the port field of a DHT announcement. It is at
    /// least 1,025, so that announcements do not look like a port scan.
    pub(super) number: u16,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Slot {
    /// The seed of the ed25519 key that signs the slot's content (BEP 44).
    pub(super) signing: Digest,
    /// The key that encrypts the node's record in this slot.
    pub(super) cipher: Digest,
}

impl_debug! { Slot {} }

/// The secret from which a network's DHT keys are derived. The keys do not reveal the network's id
/// or name.
#[derive(Clone)]
pub(super) struct Keys(Digest);

impl Keys {
    pub(super) fn new(network: &NetworkId, secret: Option<&Digest>) -> Self {
        let mut hasher = blake3::Hasher::new_derive_key(CONTEXT);
        hasher.update(network.as_bytes());
        if let Some(secret) = secret {
            hasher.update(secret.as_bytes());
        }
        Self(Digest::from_hasher(&hasher))
    }

    /// Returns the key under which the network's nodes announce their slots.
    pub(super) fn info_hash(&self, epoch: Epoch) -> InfoHash {
        InfoHash(prefix(&self.derive(b'p', epoch, 0)))
    }

    pub(super) fn slot(&self, id: SlotId) -> Slot {
        Slot {
            signing: self.derive(b's', id.epoch, id.number),
            cipher: self.derive(b'c', id.epoch, id.number),
        }
    }

    fn derive(&self, kind: u8, epoch: Epoch, number: u16) -> Digest {
        let mut hasher = blake3::Hasher::new_keyed(self.0.as_bytes());
        hasher.update(&[kind]);
        hasher.update(&epoch.0.to_le_bytes());
        hasher.update(&number.to_le_bytes());
        Digest::from_hasher(&hasher)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dht_keys_depend_on_network_secret_and_epoch() {
        let hours = |hours: u64| Epoch::at(UnixMillis(hours * 3_600_000));
        let network = NetworkId::from("weather");
        let keys = Keys::new(&network, None);
        let info_hash = keys.info_hash(hours(0));
        assert_eq!(info_hash, Keys::new(&network, None).info_hash(hours(1)));
        assert_ne!(info_hash, keys.info_hash(hours(2)), "the time");
        let secret = Digest::from("secret");
        let others = [
            Keys::new(&NetworkId::from("Weather"), None),
            Keys::new(&network, Some(&secret)),
            Keys::new(&network, Some(&secret.hashed())),
        ];
        for other in &others {
            assert_ne!(
                info_hash,
                other.info_hash(hours(0)),
                "the info hash depends on name and secret"
            );
        }
        let slot = |number| {
            let epoch = hours(0);
            keys.slot(SlotId { epoch, number }).signing
        };
        assert_ne!(slot(2_000), slot(2_001));
    }
}
