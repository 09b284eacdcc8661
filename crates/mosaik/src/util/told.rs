//! [`Told`]: deduplicates log messages by peer, so that no peer can flood the log.

use {crate::util::PeerId, parking_lot::Mutex, std::collections::HashSet};

/// Number of peers remembered. Beyond it, a peer may be logged again.
const PEERS: usize = 1_024;

/// The peers that have already been logged.
#[derive(Default)]
pub(crate) struct Told(Mutex<HashSet<PeerId>>);

impl Told {
    /// Records `peer`, and returns whether it should be logged.
    pub(crate) fn is_news(&self, peer: PeerId) -> bool {
        let mut told = self.0.lock();
        if told.len() >= PEERS {
            told.clear();
        }
        told.insert(peer)
    }
}
