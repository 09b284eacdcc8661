//! [`DhtStatus`]: the status of peer discovery through the DHT.

use {
    super::record::Record,
    crate::peer::version::date,
    chrono::{DateTime, Utc},
    iroh::EndpointAddr,
    std::collections::VecDeque,
};

/// Peers that are remembered.
const PEERS: usize = 256;

/// The status of peer discovery through the DHT. See
/// [`Discovery::dht`](crate::discovery::Discovery::dht).
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct DhtStatus {
    /// Whether this network uses a DHT. If not, everything else is empty.
    pub is_used: bool,
    /// When this node last finished looking for others.
    pub looked_at: Option<DateTime<Utc>>,
    /// The number of addresses that were announced for this network, as of the last look. Some belong to nodes
    /// that have ended, and some may be a stranger's.
    pub announced: usize,
    /// When this node last published where it can be reached.
    pub published_at: Option<DateTime<Utc>>,
    /// Whether this node has an address to publish: a relay, or one that is valid outside its own network.
    pub has_address: bool,
    /// Why the DHT could not be reached the last time that it was needed.
    pub problem: Option<String>,
    /// The peers that were found, the newest last, up to 256. They have published themselves in the last two
    /// hours, and may have ended since.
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
    /// Takes note of a peer that was found, once.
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
        if self.peers.len() == PEERS {
            self.peers.pop_front();
        }
        self.peers.push_back(found);
    }
}
