//! [`FalseAlarms`]: slows failure detection down while it keeps suspecting live peers.
//!
//! Each suspicion and each refutation goes to every node. In an overloaded network, that work delays
//! further answers, and so causes further suspicions. A node's own timers do not show this.

use {
    super::types::NodeKey, core::time::Duration, mosaik_primitives::time::Instant,
    std::collections::VecDeque,
};

/// This many peers may have been slow for reasons of their own.
const TOLERATED_PEERS: usize = 2;
const MAX_PEERS: usize = 12;
const GRACE_PER_PEER: Duration = Duration::from_secs(2);
const MEMORY: Duration = Duration::from_secs(30);

/// The live peers that were last suspected, or slow enough for that, newest first. Each counts once.
#[derive(Debug, Default)]
pub(super) struct FalseAlarms(VecDeque<(NodeKey, Instant)>);

impl FalseAlarms {
    pub(super) fn record(&mut self, now: Instant, peer: NodeKey) {
        self.0.retain(|(other, _)| *other != peer);
        self.0.truncate(MAX_PEERS - 1);
        self.0.push_front((peer, now));
    }

    /// Returns how much longer than usual to wait for peers.
    pub(super) fn grace(&self, now: Instant) -> Duration {
        let recent = self.0.iter().take_while(|(_, at)| now.since(*at) < MEMORY);
        GRACE_PER_PEER * recent.skip(TOLERATED_PEERS).count() as u32
    }
}
