//! [`Told`]: deduplicates log messages by peer, so that no peer can flood the log.

use {crate::util::PeerId, parking_lot::Mutex, std::collections::HashSet};

/// Maximum number of peers remembered. When full, the set is cleared, so messages may repeat.
const PEERS: usize = 1_024;

/// Remembers which peers a message has been logged about, to avoid repeating the message.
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
