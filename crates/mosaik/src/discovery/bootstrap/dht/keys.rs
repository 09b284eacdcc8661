//! [`Keys`]: where a network's records are in the DHT.

use {
    crate::util::NetworkId,
    core::{fmt, time::Duration},
    mosaik_primitives::{Digest, time::UnixMillis},
};

/// Separates these keys from all other uses of the same input.
const CONTEXT: &str = "mosaik discovery dht v1";

/// The rotation period of all DHT keys. Rotation makes slots taken by an attacker useless.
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
pub(super) struct Place(pub(super) [u8; 20]);

/// One of an epoch's slots, by its number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SlotId {
    pub(super) epoch: Epoch,
    /// Announced as a port. At least 1,025, since lower ports would look like a port scan.
    pub(super) number: u16,
}

/// The keys for reading and writing a slot.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Slot {
    /// The seed of the ed25519 key that signs the slot's content (BEP 44).
    pub(super) signing: Digest,
    /// Encrypts the record.
    pub(super) cipher: Digest,
}

impl fmt::Debug for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Slot")
    }
}

/// The secret from which all of a network's places are derived.
///
/// Whoever stores records or sees requests learns neither the network's id nor its name from them.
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

    /// Where the network's nodes announce their slots.
    pub(super) fn place(&self, epoch: Epoch) -> Place {
        let digest = self.derive(b'p', epoch, 0);
        let (place, _) = digest
            .as_bytes()
            .split_first_chunk()
            .expect("a digest has more than 20 bytes");
        Place(*place)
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
    fn places_follow_from_the_name_the_secret_and_the_time() {
        let hours = |hours: u64| Epoch::at(UnixMillis(hours * 3_600_000));
        let network = NetworkId::from("weather");
        let keys = Keys::new(&network, None);
        let place = keys.place(hours(0));
        assert_eq!(place, Keys::new(&network, None).place(hours(1)));
        assert_ne!(place, keys.place(hours(2)), "the time");
        let secret = Digest::from("secret");
        let others = [
            Keys::new(&NetworkId::from("Weather"), None),
            Keys::new(&network, Some(&secret)),
            Keys::new(&network, Some(&secret.hashed())),
        ];
        for other in &others {
            assert_ne!(place, other.place(hours(0)), "the name and the secret");
        }
        let slot = |number| {
            let epoch = hours(0);
            keys.slot(SlotId { epoch, number }).signing
        };
        assert_ne!(slot(2_000), slot(2_001));
    }
}
