//! [`Told`]: of whom the log has spoken, so that no peer can fill it.

use {crate::util::PeerId, parking_lot::Mutex, std::collections::HashSet};

/// Peers that are remembered; they are told of again when there are more.
const PEERS: usize = 1_024;

/// Peers of which the program was told.
#[derive(Default)]
pub(crate) struct Told(Mutex<HashSet<PeerId>>);

impl Told {
    /// Whether the program is to be told of a peer.
    pub(crate) fn is_news(&self, peer: PeerId) -> bool {
        let mut told = self.0.lock();
        if told.len() >= PEERS {
            told.clear();
        }
        told.insert(peer)
    }
}
