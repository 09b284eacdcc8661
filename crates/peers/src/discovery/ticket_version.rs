//! [`TicketVersion`]: tells whether this node has added a ticket since some moment.

use {
    core::sync::atomic::{AtomicU64, Ordering},
    std::sync::Arc,
};

/// A version of this node's set of tickets. A peer that refused one version may accept a later one.
#[derive(Clone, Debug, Default)]
pub struct TicketVersion {
    number: u64,
    latest: Arc<AtomicU64>,
}

impl TicketVersion {
    pub(super) fn latest(&self) -> Self {
        Self {
            number: self.latest.load(Ordering::Acquire),
            latest: Arc::clone(&self.latest),
        }
    }

    /// Outdates all existing versions. Call this once the local entry has the new ticket.
    pub(super) fn advance(&self) {
        self.latest.fetch_add(1, Ordering::Release);
    }

    pub fn is_outdated(&self) -> bool {
        self.number != self.latest.load(Ordering::Acquire)
    }
}

impl PartialEq for TicketVersion {
    fn eq(&self, other: &Self) -> bool {
        self.number == other.number
    }
}

impl Eq for TicketVersion {}
