//! Assigns monitors: each node probes its successor on each of three hash rings.
//!
//! A ring orders all nodes by a hash of their keys with the ring's number, so everyone computes
//! the same rings from the same catalog, every node has three monitors, and the union of the
//! rings is an expander (Suresh et al., "Stable and Consistent Membership at Scale with Rapid",
//! USENIX ATC 2018, section 4.1).

use {
    super::{
        scope::share,
        types::{NodeKey, Topic},
    },
    mosaik_primitives::Digest,
    std::{
        collections::BTreeSet,
        ops::Bound::{Excluded, Unbounded},
    },
};

pub(super) const RINGS: usize = 3;
/// With at most this many peers, a node monitors all of them.
const FULL_MESH_PEERS: usize = 2 * RINGS;

type Ring = BTreeSet<(u64, NodeKey)>;
type Around<'a> = Box<dyn Iterator<Item = &'a (u64, NodeKey)> + 'a>;

#[derive(Debug, Default)]
pub(super) struct Rings {
    rings: [Ring; RINGS],
}

fn position(ring: u8, peer: &NodeKey) -> u64 {
    let mut bytes = [ring; 33];
    bytes[1..].copy_from_slice(&peer.0);
    let hash = Digest::hash(&bytes);
    u64::from_le_bytes(
        *hash
            .as_bytes()
            .first_chunk()
            .expect("a digest has 32 bytes"),
    )
}

impl Rings {
    pub(super) fn len(&self) -> usize {
        self.rings[0].len()
    }

    pub(super) fn contains(&self, peer: &NodeKey) -> bool {
        self.rings[0].contains(&(position(0, peer), *peer))
    }

    pub(super) fn insert(&mut self, peer: NodeKey) {
        for (ring, index) in self.rings.iter_mut().zip(0..) {
            ring.insert((position(index, &peer), peer));
        }
    }

    pub(super) fn remove(&mut self, peer: NodeKey) {
        for (ring, index) in self.rings.iter_mut().zip(0..) {
            ring.remove(&(position(index, &peer), peer));
        }
    }

    pub(super) fn monitored_by(&self, me: NodeKey) -> BTreeSet<NodeKey> {
        self.beside(me, |ring, at| {
            ring.range((Excluded(at), Unbounded))
                .next()
                .or_else(|| ring.first())
                .copied()
        })
    }

    pub(super) fn monitors_of(&self, me: NodeKey) -> BTreeSet<NodeKey> {
        self.beside(me, |ring, at| {
            ring.range(..at)
                .next_back()
                .or_else(|| ring.last())
                .copied()
        })
    }

    /// Returns the peers that `me` monitors in a large network: for each of `topics`, and on
    /// each of the first `rings` hash rings, the first peer after `me` that has that topic.
    /// `of` returns a peer's topics.
    pub(super) fn monitored_in_each<'a>(
        &self,
        me: NodeKey,
        topics: &[Topic],
        of: impl Fn(&NodeKey) -> &'a [Topic],
        rings: usize,
    ) -> BTreeSet<NodeKey> {
        self.beside_in_each(me, topics, of, rings, |ring, at| {
            let after = ring.range((Excluded(at), Unbounded));
            Box::new(after.chain(ring.range(..at)))
        })
    }

    /// Returns the peers that monitor `me`: the inverse of [`Rings::monitored_in_each`].
    pub(super) fn monitors_in_each<'a>(
        &self,
        me: NodeKey,
        topics: &[Topic],
        of: impl Fn(&NodeKey) -> &'a [Topic],
    ) -> BTreeSet<NodeKey> {
        self.beside_in_each(me, topics, of, RINGS, |ring, at| {
            let after = ring.range((Excluded(at), Unbounded));
            Box::new(ring.range(..at).rev().chain(after.rev()))
        })
    }

    fn beside_in_each<'a>(
        &self,
        me: NodeKey,
        topics: &[Topic],
        of: impl Fn(&NodeKey) -> &'a [Topic],
        rings: usize,
        around: impl Fn(&Ring, (u64, NodeKey)) -> Around<'_>,
    ) -> BTreeSet<NodeKey> {
        if self.rings[0].len() <= FULL_MESH_PEERS + 1 {
            return self.all_but(me);
        }
        let mut found = BTreeSet::new();
        for (ring, index) in self.rings.iter().zip(0..).take(rings) {
            let mut missing = topics.to_vec();
            for (_, peer) in around(ring, (position(index, &me), me)) {
                if missing.is_empty() {
                    break;
                }
                let topics = of(peer);
                if share(topics, &missing) {
                    missing.retain(|topic| topics.binary_search(topic).is_err());
                    found.insert(*peer);
                }
            }
        }
        found
    }

    fn all_but(&self, me: NodeKey) -> BTreeSet<NodeKey> {
        let peers = self.rings[0].iter().map(|(_, peer)| *peer);
        peers.filter(|peer| *peer != me).collect()
    }

    fn beside(
        &self,
        me: NodeKey,
        next: impl Fn(&BTreeSet<(u64, NodeKey)>, (u64, NodeKey)) -> Option<(u64, NodeKey)>,
    ) -> BTreeSet<NodeKey> {
        if self.rings[0].len() <= FULL_MESH_PEERS + 1 {
            return self.all_but(me);
        }
        let neighbours = self.rings.iter().zip(0..).filter_map(|(ring, index)| {
            next(ring, (position(index, &me), me)).map(|(_, peer)| peer)
        });
        neighbours.filter(|peer| *peer != me).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(n: u16) -> NodeKey {
        NodeKey(*Digest::from_u16(n).as_bytes())
    }

    #[test]
    fn monitors_and_monitored_peers_agree() {
        for size in [2, 5, 7, 8, 50] {
            let mut rings = Rings::default();
            (0..size).for_each(|n| rings.insert(key(n)));
            for n in 0..size {
                let monitored = rings.monitored_by(key(n));
                assert!(!monitored.is_empty() && !monitored.contains(&key(n)));
                assert!(
                    monitored
                        .iter()
                        .all(|peer| rings.monitors_of(*peer).contains(&key(n)))
                );
            }
            rings.remove(key(1));
            assert!((0..size).all(|n| !rings.monitored_by(key(n)).contains(&key(1))));
        }
    }
}
