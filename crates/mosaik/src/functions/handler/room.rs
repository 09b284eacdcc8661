//! [`Room`]: quotas for incoming calls.

use {
    crate::util::{PeerId, Permit, Quota},
    mosaik_primitives::Limits,
    std::sync::Arc,
};

/// The total call limit, as a multiple of the per-peer limit.
const PEERS: usize = 16;
/// The total byte limit, as a multiple of the per-peer limit.
const PEERS_BYTES: usize = 4;

/// Smaller size changes are ignored; the call limit bounds the error.
const SMALL_BYTES: usize = 4 << 10;

/// The calls that are held. A peer may use half of its sub-streams for calls, and twice
/// `Limits::frame_bytes` for what they carry. It gets no more calls while it does not take its answers.
pub(in crate::functions) struct Room(Arc<Quota<2>>);

/// A call's permit, held from reading the request until the response is delivered.
pub(super) struct Share(Permit<2>);

impl Room {
    pub(in crate::functions) fn new(limits: &Limits) -> Self {
        let calls = (limits.substreams_per_peer as usize / 2).max(1);
        let bytes = limits.frame_bytes.saturating_mul(2);
        let total = [
            calls.saturating_mul(PEERS),
            bytes.saturating_mul(PEERS_BYTES),
        ];
        Self(Quota::new([calls, bytes], total))
    }

    /// Acquires a permit for a request of `bytes`, if the quota allows.
    pub(super) fn share(&self, peer: PeerId, bytes: usize) -> Option<Share> {
        self.0.try_acquire(peer, [1, bytes]).map(Share)
    }
}

impl Share {
    /// Updates the charged size. Never fails, because the data is already in memory.
    pub(super) fn resize(&mut self, bytes: usize) {
        let [calls, held] = self.0.amount();
        if bytes.abs_diff(held) >= SMALL_BYTES {
            self.0.resize([calls, bytes]);
        }
    }
}

#[cfg(test)]
mod tests {
    use {super::*, iroh::SecretKey};

    #[test]
    fn one_peer_leaves_room_for_others_and_gives_back_what_it_took() {
        let mut limits = Limits::default();
        limits.substreams_per_peer = 4;
        limits.frame_bytes = 50_000;
        let room = Room::new(&limits);
        let [one, other] = [1, 2].map(|n| SecretKey::from_bytes(&[n; 32]).public());
        let large = room.share(one, 60_000).unwrap();
        assert!(room.share(one, 41_000).is_none(), "too many bytes");
        let small = room.share(one, 40_000).unwrap();
        assert!(room.share(one, 0).is_none(), "too many calls");
        assert!(room.share(other, 100_000).is_some());
        let mut small = small;
        small.resize(300_000);
        drop(large);
        assert!(room.share(one, 0).is_none(), "it does not take its answer");
        drop(small);
        assert!(room.share(one, 100_000).is_some());
        assert!(room.0.is_unused());
    }
}
