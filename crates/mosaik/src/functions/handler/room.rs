//! [`Room`]: how much of other nodes' calls a node holds at a time.

use {
    crate::util::PeerId,
    mosaik_primitives::Limits,
    parking_lot::Mutex,
    std::{collections::HashMap, sync::Arc},
};

/// Calls of all peers together, as many times what one peer may have.
const PEERS: usize = 16;
/// Bytes of all peers together, as many times what one peer may have.
const PEERS_BYTES: usize = 4;

/// What is not worth counting anew. As many calls as a peer may have do not make much of it.
const SMALL_BYTES: usize = 4 << 10;

#[derive(Clone, Copy, Debug, Default)]
struct Used {
    calls: usize,
    /// Of requests, and of answers that are not taken yet.
    bytes: usize,
}

impl Used {
    fn has_room(self, bytes: usize, max: Self) -> bool {
        self.calls < max.calls && self.bytes.saturating_add(bytes) <= max.bytes
    }

    const fn add(&mut self, bytes: usize) {
        self.calls += 1;
        self.bytes += bytes;
    }

    const fn resize(&mut self, before: usize, after: usize) {
        self.bytes = self.bytes - before + after;
    }

    const fn remove(&mut self, bytes: usize) {
        self.calls -= 1;
        self.bytes -= bytes;
    }
}

#[derive(Default)]
struct Held {
    all: Used,
    by_peer: HashMap<PeerId, Used>,
}

/// The calls that are held. A peer may use half of its sub-streams for calls, and twice
/// `Limits::frame_bytes` for what they carry. It gets no more calls while it does not take its answers.
pub(in crate::functions) struct Room {
    each: Used,
    all: Used,
    held: Mutex<Held>,
}

/// One call's share of the room, from when its request is read until its answer has arrived.
pub(super) struct Share {
    room: Arc<Room>,
    peer: PeerId,
    bytes: usize,
}

impl Room {
    pub(in crate::functions) fn new(limits: &Limits) -> Self {
        let each = Used {
            calls: (limits.substreams_per_peer as usize / 2).max(1),
            bytes: limits.frame_bytes.saturating_mul(2),
        };
        let all = Used {
            calls: each.calls.saturating_mul(PEERS),
            bytes: each.bytes.saturating_mul(PEERS_BYTES),
        };
        Self {
            each,
            all,
            held: Mutex::default(),
        }
    }

    /// A share for one more call with a request of `bytes`, if there is one.
    pub(super) fn share(self: &Arc<Self>, peer: PeerId, bytes: usize) -> Option<Share> {
        let mut held = self.held.lock();
        if !held.all.has_room(bytes, self.all) {
            return None;
        }
        let of_peer = held.by_peer.get(&peer).copied().unwrap_or_default();
        if !of_peer.has_room(bytes, self.each) {
            return None;
        }
        held.all.add(bytes);
        held.by_peer.entry(peer).or_default().add(bytes);
        drop(held);
        Some(Share {
            room: Arc::clone(self),
            peer,
            bytes,
        })
    }
}

impl Share {
    /// Another length takes the place of the one before. What is there already has room.
    pub(super) fn resize(&mut self, bytes: usize) {
        if bytes.abs_diff(self.bytes) < SMALL_BYTES {
            return;
        }
        let mut held = self.room.held.lock();
        held.all.resize(self.bytes, bytes);
        if let Some(used) = held.by_peer.get_mut(&self.peer) {
            used.resize(self.bytes, bytes);
        }
        drop(held);
        self.bytes = bytes;
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let mut held = self.room.held.lock();
        held.all.remove(self.bytes);
        if let Some(used) = held.by_peer.get_mut(&self.peer) {
            used.remove(self.bytes);
            if used.calls == 0 {
                held.by_peer.remove(&self.peer);
            }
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
        let room = Arc::new(Room::new(&limits));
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
        let held = room.held.lock();
        assert!(held.by_peer.is_empty() && held.all.bytes == 0 && held.all.calls == 0);
    }
}
