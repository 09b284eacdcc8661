//! Decides which nodes of other releases may hold this network's data (ADR 73).
//!
//! Only a seed counts, or a node with a live note in this user's runtime directory. If every refused peer counted,
//! a stranger could keep the network from creating anything.

use {
    super::Discovery,
    crate::{transport::OtherRelease, util::PeerId},
    core::time::Duration,
    parking_lot::Mutex,
    std::collections::{HashMap, VecDeque},
};

/// For how long a refusal counts. Seeds and the authors of notes are contacted at least every 5 s.
const REFUSAL_LIFETIME: Duration = Duration::from_secs(20);
const MAX_SEEDS: usize = 1_024;

/// The peers for which the operator vouches.
#[derive(Debug, Default)]
pub(super) struct Vouched {
    /// The peers at the addresses that the program gave, the latest contact last.
    seeds: Mutex<VecDeque<PeerId>>,
    /// The authors of live notes that are not in the catalog, with their processes if those are visible.
    neighbours: Mutex<HashMap<PeerId, Option<u32>>>,
}

impl Vouched {
    pub(super) fn add_seed(&self, peer: PeerId) {
        let mut seeds = self.seeds.lock();
        seeds.retain(|seed| *seed != peer);
        if seeds.len() == MAX_SEEDS {
            seeds.pop_front();
        }
        seeds.push_back(peer);
    }

    #[cfg(unix)]
    pub(super) fn set_neighbours(&self, neighbours: HashMap<PeerId, Option<u32>>) {
        *self.neighbours.lock() = neighbours;
    }

    /// Adds the node's process, and returns whether the operator vouches for the node.
    fn identify(&self, other: &mut OtherRelease) -> bool {
        let process = self.neighbours.lock().get(&other.peer).copied();
        other.process = process.flatten();
        process.is_some() || self.seeds.lock().contains(&other.peer)
    }
}

impl Discovery {
    /// Returns a running node of another release that may hold this network's data or locks.
    pub(crate) fn other_release(&self) -> Option<OtherRelease> {
        let others = self.other_releases(REFUSAL_LIFETIME).into_iter();
        let vouched = others.filter_map(|(other, is_vouched)| is_vouched.then_some(other));
        // The choice is stable, so that a problem is not raised again for each node in turn.
        vouched.min_by_key(|other| other.peer)
    }

    /// Returns the first of `peers` that is running another release.
    pub(crate) fn other_release_among(
        &self,
        mut peers: impl Iterator<Item = PeerId>,
    ) -> Option<OtherRelease> {
        let others = self.other_releases(REFUSAL_LIFETIME);
        let (other, _) =
            peers.find_map(|peer| others.iter().find(|(other, _)| other.peer == peer))?;
        Some(*other)
    }

    /// Returns the nodes that were refused for their release `within` this time, and whether the operator vouches for each.
    pub(crate) fn other_releases(&self, within: Duration) -> Vec<(OtherRelease, bool)> {
        let identify = |mut other| {
            let is_vouched = self.vouched().identify(&mut other);
            (other, is_vouched)
        };
        let others = self.links().other_releases(within).into_iter();
        // A peer in the catalog has restarted with this release.
        let others = others.filter(|other| self.entry(&other.peer).is_none());
        others.map(identify).collect()
    }
}
