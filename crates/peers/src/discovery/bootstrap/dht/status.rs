//! [`DhtStatus`]: the status of peer discovery through the DHT.

use {
    super::record::Record,
    crate::{peer::version::date, util::push_bounded},
    chrono::{DateTime, Utc},
    iroh::EndpointAddr,
    std::collections::VecDeque,
};

const MAX_PEERS: usize = 256;

/// The status of peer discovery through the DHT. See
/// [`Discovery::dht`](crate::discovery::Discovery::dht).
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct DhtStatus {
    /// Whether this network uses a DHT. If not, everything else is empty.
    pub is_used: bool,
    /// When the last lookup finished.
    pub looked_at: Option<DateTime<Utc>>,
    /// The number of announced addresses that the last lookup found. Some may be stale or bogus.
    pub announced: usize,
    /// When this node last published where it can be reached.
    pub published_at: Option<DateTime<Utc>>,
    /// Whether this node has a relay or a public address to publish.
    pub has_address: bool,
    /// Why the DHT could not be reached the last time that it was needed.
    pub problem: Option<String>,
    /// Up to 256 discovered peers, newest last. Their records were at most two hours old when
    /// found, so the peers may have stopped.
    pub peers: VecDeque<DhtPeer>,
}

/// A peer that was found in the DHT.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DhtPeer {
    /// The peer's id and published addresses.
    pub address: EndpointAddr,
    /// When the peer published the record, by its own clock.
    pub published_at: DateTime<Utc>,
}

impl DhtStatus {
    /// Records a discovered peer, keeping only its newest record.
    pub(super) fn found(&mut self, record: &Record) {
        let found = DhtPeer {
            address: record.address.clone(),
            published_at: date(record.issued.0),
        };
        let is_known = |peer: &DhtPeer| peer.address.id == found.address.id;
        match self.peers.iter().position(is_known) {
            Some(at) if self.peers[at].published_at >= found.published_at => return,
            Some(at) => drop(self.peers.remove(at)),
            None => {}
        }
        push_bounded(&mut self.peers, found, MAX_PEERS);
    }
}
