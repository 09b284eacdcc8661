//! [`Share`]: limits a peer's unanswered sub-streams across all its connections.
//!
//! Excess sub-streams wait in order, whereas a [`Quota`](crate::util::Quota) would reject them.

use {
    super::header::Protocol,
    crate::util::PeerId,
    std::{
        collections::HashMap,
        sync::{Arc, Weak},
    },
    tokio::sync::{OwnedSemaphorePermit, Semaphore},
};

/// Maximum unanswered sub-streams per peer and protocol. Others wait with their greetings unread.
///
/// One limit for all protocols could deadlock: nodes query each other to admit subscriptions.
const MAX_UNANSWERED: usize = 64;

#[derive(Debug)]
pub(super) struct Share {
    unanswered: [Arc<Semaphore>; Protocol::ALL.len()],
}

impl Share {
    /// Waits for a permit for an unanswered sub-stream of `protocol`.
    pub(super) async fn unanswered(&self, protocol: Protocol) -> OwnedSemaphorePermit {
        let permits = Arc::clone(&self.unanswered[protocol.index()]);
        permits.acquire_owned().await.expect("is never closed")
    }
}

#[derive(Default)]
pub(super) struct Shares(HashMap<PeerId, Weak<Share>>);

impl Shares {
    /// Returns a peer's quotas. They persist while referenced, so reconnecting cannot reset them.
    pub(super) fn of(&mut self, peer: PeerId) -> Arc<Share> {
        if let Some(share) = self.0.get(&peer).and_then(Weak::upgrade) {
            return share;
        }
        self.0.retain(|_, share| share.strong_count() > 0);
        let share = Arc::new(Share {
            unanswered: Protocol::ALL.map(|_| Arc::new(Semaphore::new(MAX_UNANSWERED))),
        });
        self.0.insert(peer, Arc::downgrade(&share));
        share
    }
}
