//! [`Room`]: how much of other nodes' calls a node holds at a time.

use {
    crate::util::{PeerId, Permit, Quota},
    mosaik_primitives::Limits,
    std::sync::Arc,
};

/// Calls of all peers together, as many times what one peer may have.
const PEERS: usize = 16;
/// Bytes of all peers together, as many times what one peer may have.
const PEERS_BYTES: usize = 4;

/// What is not worth counting anew. As many calls as a peer may have do not make much of it.
const SMALL_BYTES: usize = 4 << 10;

/// The calls that are held. A peer may use half of its sub-streams for calls, and twice
/// `Limits::frame_bytes` for what they carry. It gets no more calls while it does not take its answers.
pub(in crate::functions) struct Room(Arc<Quota<2>>);

/// One call's share of the room, from when its request is read until its answer has arrived.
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

    /// A share for one more call with a request of `bytes`, if there is one.
    pub(super) fn share(&self, peer: PeerId, bytes: usize) -> Option<Share> {
        self.0.try_acquire(peer, [1, bytes]).map(Share)
    }
}

impl Share {
    /// Another length takes the place of the one before. What is there already has room.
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
