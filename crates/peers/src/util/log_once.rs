//! [`LogOnce`]: deduplicates log messages by peer, so that no peer can flood the log.

use {crate::util::PeerId, parking_lot::Mutex, std::collections::HashSet};

/// Maximum number of peers remembered. When full, the set is cleared, so messages may repeat.
const MAX_PEERS: usize = 1_024;

/// Remembers which peers a message has been logged about, to avoid repeating the message.
#[derive(Default)]
pub struct LogOnce(Mutex<HashSet<PeerId>>);

impl LogOnce {
    /// Records `peer`, and returns whether it should be logged.
    pub fn should_log(&self, peer: PeerId) -> bool {
        let mut logged = self.0.lock();
        if logged.len() >= MAX_PEERS {
            logged.clear();
        }
        logged.insert(peer)
    }
}
