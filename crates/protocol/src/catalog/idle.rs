//! Decides when a node is idle, and how much less it then sends.

use {
    super::{
        detector::{FEW_NODES, IDLE_AFTER},
        machine::Catalog,
        types::Authority,
    },
    core::time::Duration,
    mosaik_primitives::time::Instant,
};

const SYNC_FACTOR: u32 = 4;
/// Announcements spread by comparisons. Up to `MAX_SLOW_NODES` nodes, this many in each `purge_after`
/// are about twice what reaches every node.
const SYNCS_PER_PURGE: u32 = 15;
const MAX_SLOW_NODES: usize = 128;

/// A program that asks for more frequent announcements wants them to arrive.
const RARE_ANNOUNCEMENTS: Duration = Duration::from_secs(45);

impl<A: Authority> Catalog<A> {
    /// Returns whether this node and the peers that it monitors offer and use nothing.
    pub fn is_idle(&self, now: Instant) -> bool {
        self.idle_since
            .is_some_and(|since| now.since(since) >= IDLE_AFTER)
            && self.detector.is_idle()
    }

    /// Returns the longest time between two comparisons.
    pub(super) fn sync_interval(&self, now: Instant) -> Duration {
        let usual = self.config.sync_interval;
        // Each round of comparisons also looks for peers behind a partition.
        if !self.is_idle(now)
            || self.len() > MAX_SLOW_NODES
            || !self.store.down().is_empty()
            || self.view.is_on
        {
            return usual;
        }
        (self.config.purge_after / SYNCS_PER_PURGE).clamp(usual, usual.saturating_mul(SYNC_FACTOR))
    }

    /// Returns whether comparisons alone should spread this node's announcements.
    pub(super) fn announces_quietly(&self, now: Instant) -> bool {
        self.len() > FEW_NODES
            && self.config.announce_interval >= RARE_ANNOUNCEMENTS
            && self.sync_interval(now) == self.config.sync_interval.saturating_mul(SYNC_FACTOR)
    }
}
