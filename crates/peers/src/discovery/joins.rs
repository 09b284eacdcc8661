//! [`Joins`]: decides when this node asks peers to become its gossip neighbours.
//!
//! Each request opens about ten connections across the overlay. In a large network, many nodes may
//! be arriving together, and their handshakes would delay the exchange of entries. Requests are
//! therefore spread over time there. Meanwhile, entries arrive by catalog syncs over existing links.

use {super::driver::random_unit, crate::util::PeerId, std::time::Duration, tokio::time::Instant};

/// A node that knows at most this many peers sends its requests immediately.
const MAX_PEERS_TO_JOIN_AT_ONCE: usize = 8;
/// In a large network, a request waits `JOIN_DELAY`, plus a random time of up to
/// `JOIN_SPREAD_PER_PEER` per known peer, capped at `JOIN_SPREAD_MAX`.
const JOIN_DELAY: Duration = Duration::from_secs(1);
const JOIN_SPREAD_PER_PEER: Duration = Duration::from_millis(40);
const JOIN_SPREAD_MAX: Duration = Duration::from_secs(10);
const MAX_WAITING: usize = 16;

/// A peer to ask to become a gossip neighbour.
#[derive(Clone, Copy, Debug)]
pub(super) enum Candidate {
    /// The program named this peer, or this node chose it because it has no neighbours.
    Chosen(PeerId),
    /// This node came across the peer. Another one would serve as well.
    Found(PeerId),
}

/// The requests that are waiting to be sent.
#[derive(Debug, Default)]
pub(super) struct Joins {
    waiting: Vec<PeerId>,
    due: Option<Instant>,
}

impl Joins {
    /// Returns the peer if it should be asked now. `known` is the number of peers in the catalog.
    pub(super) fn add(
        &mut self,
        candidate: Candidate,
        known: usize,
        has_neighbors: bool,
    ) -> Option<PeerId> {
        let (peer, max_waiting) = match candidate {
            Candidate::Chosen(peer) if has_neighbors => return Some(peer),
            Candidate::Chosen(peer) => (peer, MAX_WAITING),
            Candidate::Found(peer) => (peer, 1),
        };
        if known <= MAX_PEERS_TO_JOIN_AT_ONCE {
            return Some(peer);
        }
        if self.waiting.len() < max_waiting && !self.waiting.contains(&peer) {
            self.waiting.push(peer);
        }
        self.due.get_or_insert_with(|| {
            let known = u32::try_from(known).unwrap_or(u32::MAX);
            let spread = JOIN_SPREAD_PER_PEER
                .saturating_mul(known)
                .min(JOIN_SPREAD_MAX);
            Instant::now() + JOIN_DELAY + spread.mul_f64(random_unit())
        });
        None
    }

    /// Returns when the waiting requests are due, if there are any.
    pub(super) const fn due(&self) -> Option<Instant> {
        self.due
    }

    /// Removes and returns the peers to ask, if that is due at `now`.
    pub(super) fn take_due(&mut self, now: Instant) -> Option<Vec<PeerId>> {
        self.due.take_if(|due| *due <= now)?;
        Some(std::mem::take(&mut self.waiting))
    }
}

#[cfg(test)]
mod tests {
    use {super::*, iroh::SecretKey};

    /// Adds five candidates. Returns how many of them are asked immediately, and how many later.
    fn asked(kind: fn(PeerId) -> Candidate, known: usize, has_neighbors: bool) -> (usize, usize) {
        let mut joins = Joins::default();
        let start = Instant::now();
        let candidates = (0..5).map(|_| kind(SecretKey::generate().public()));
        let now = candidates.filter_map(|candidate| joins.add(candidate, known, has_neighbors));
        let now = now.count();
        assert_eq!(joins.take_due(start), None);
        let later = joins.take_due(Instant::now() + JOIN_DELAY + JOIN_SPREAD_MAX);
        assert_eq!(joins.due(), None);
        (now, later.unwrap_or_default().len())
    }

    #[test]
    fn a_small_network_is_joined_immediately() {
        assert_eq!(asked(Candidate::Chosen, 8, false), (5, 0));
        assert_eq!(asked(Candidate::Found, 8, false), (5, 0));
    }

    #[test]
    fn every_chosen_peer_of_a_large_network_is_asked() {
        assert_eq!(asked(Candidate::Chosen, 100, false), (0, 5));
        assert_eq!(asked(Candidate::Chosen, 100, true), (5, 0));
    }

    #[test]
    fn peers_found_together_in_a_large_network_cause_one_request() {
        assert_eq!(asked(Candidate::Found, 100, false), (0, 1));
        assert_eq!(asked(Candidate::Found, 100, true), (0, 1));
    }
}
