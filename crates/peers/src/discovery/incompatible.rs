//! Decides which nodes with another release or key may hold this network's data (ADR 73, 74).
//!
//! A seed counts, and so does a node with a live note in this user's runtime directory. If every
//! refused peer counted, a stranger could keep the network from creating anything. So any other
//! peer with another key counts only if this node is a newcomer: it met another key as it arrived
//! in the local network, and knows neither a cluster nor a seed. Having other peers proves nothing,
//! because one wrong key file may have been copied to several machines.

use {
    super::Discovery,
    crate::{
        transport::IncompatiblePeer,
        util::{PeerId, push_bounded},
    },
    core::{
        sync::atomic::{AtomicBool, Ordering::Relaxed},
        time::Duration,
    },
    parking_lot::Mutex,
    std::{
        collections::{HashMap, VecDeque},
        sync::OnceLock,
    },
    tokio::time::Instant,
};

/// For how long a refusal counts. Seeds and the authors of notes are contacted at least every 5 s.
const REFUSAL_LIFETIME: Duration = Duration::from_secs(20);
/// A peer that is met this soon after this node's arrival in the local network may have been there
/// first.
const ARRIVAL_WINDOW: Duration = Duration::from_secs(6);
const MAX_SEEDS: usize = 1_024;

/// The peers for which the operator vouches.
#[derive(Debug, Default)]
pub(super) struct Vouched {
    /// The peers at the addresses that the program gave, the latest contact last.
    seeds: Mutex<VecDeque<PeerId>>,
    /// The authors of live notes that are not in the catalog, with their processes if those are visible.
    neighbours: Mutex<HashMap<PeerId, Option<u32>>>,
    /// When multicast DNS began, which is after the node's start if the machine had no address then.
    arrived: OnceLock<Instant>,
    knows_cluster: AtomicBool,
}

impl Vouched {
    pub(super) fn note_arrival(&self) {
        self.arrived.get_or_init(Instant::now);
    }

    pub(super) fn add_seed(&self, peer: PeerId) {
        let mut seeds = self.seeds.lock();
        seeds.retain(|seed| *seed != peer);
        push_bounded(&mut seeds, peer, MAX_SEEDS);
    }

    #[cfg(unix)]
    pub(super) fn set_neighbours(&self, neighbours: HashMap<PeerId, Option<u32>>) {
        *self.neighbours.lock() = neighbours;
    }

    /// Fills in the process id of `other`, and returns whether the operator vouches for that node.
    fn identify(&self, other: &mut IncompatiblePeer) -> bool {
        let process = self.neighbours.lock().get(&other.peer).copied();
        other.process = process.flatten();
        process.is_some() || self.seeds.lock().contains(&other.peer)
    }
}

#[doc(hidden)]
impl Discovery {
    /// Returns a running incompatible node that may hold this network's data or locks.
    pub fn incompatible_peer(&self) -> Option<IncompatiblePeer> {
        let others = self.incompatible_peers(REFUSAL_LIFETIME).into_iter();
        let counted = others.filter(|(other, is_vouched)| {
            *is_vouched || !other.mismatch.is_release() && self.is_refused_newcomer()
        });
        // Choose the same node every time, so that a problem is not raised again for each node in
        // turn.
        counted
            .map(|(other, _)| other)
            .min_by_key(|other| other.peer)
    }

    /// Notes that this node has found its servers, whose registry knows what exists.
    pub fn note_cluster(&self) {
        self.vouched().knows_cluster.store(true, Relaxed);
    }

    /// Returns whether this node met another key on its arrival, and knows neither a cluster nor a
    /// seed. Only a few nodes answer each multicast query. So it does not matter which side found
    /// the other, or whether the nodes that refused this one first are those that refuse it now.
    fn is_refused_newcomer(&self) -> bool {
        let (arrived, refused) = (
            self.vouched().arrived.get(),
            self.links().first_refusal_by_key(),
        );
        arrived
            .zip(refused)
            .is_some_and(|(arrived, refused)| refused < *arrived + ARRIVAL_WINDOW)
            && !self.vouched().knows_cluster.load(Relaxed)
            && !self.knows_a_seed()
    }

    fn knows_a_seed(&self) -> bool {
        let (catalog, own) = (self.catalog(), self.links().local_id());
        let seeds = self.vouched().seeds.lock();
        seeds
            .iter()
            .any(|seed| *seed != own && catalog.get_signed(seed).is_some())
    }

    /// Returns whether a running node of another release may hold this network's data.
    pub fn is_beside_other_release(&self) -> bool {
        let mut others = self.incompatible_peers(REFUSAL_LIFETIME).into_iter();
        others.any(|(other, is_vouched)| is_vouched && other.mismatch.is_release())
    }

    /// Returns the first of `peers` that is running, but incompatible.
    pub fn incompatible_among(
        &self,
        mut peers: impl Iterator<Item = PeerId>,
    ) -> Option<IncompatiblePeer> {
        let others = self.incompatible_peers(REFUSAL_LIFETIME);
        let (other, _) =
            peers.find_map(|peer| others.iter().find(|(other, _)| other.peer == peer))?;
        Some(*other)
    }

    /// Returns the nodes that were found incompatible `within` this time, and whether the operator vouches for each.
    pub fn incompatible_peers(&self, within: Duration) -> Vec<(IncompatiblePeer, bool)> {
        let identify = |mut other| {
            let is_vouched = self.vouched().identify(&mut other);
            (other, is_vouched)
        };
        let others = self.links().incompatible_peers(within).into_iter();
        // A peer of another release that is now in the catalog has restarted with this release. A
        // peer with another key can stay in the catalog for a while, so the links decide when to
        // forget its refusal.
        let has_upgraded = |other: &IncompatiblePeer| {
            other.mismatch.is_release() && self.entry(&other.peer).is_some()
        };
        let others = others.filter(|other| !has_upgraded(other));
        others.map(identify).collect()
    }
}
