//! [`Share`]: a peer's quotas, shared by all its connections.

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
/// A common quota could deadlock: two nodes may query each other to admit subscriptions.
const UNANSWERED: usize = 64;

#[derive(Debug)]
pub(super) struct Share {
    substreams: Arc<Semaphore>,
    unanswered: [Arc<Semaphore>; Protocol::ALL.len()],
}

impl Share {
    fn new(substreams: u32) -> Self {
        Self {
            substreams: Arc::new(Semaphore::new(substreams as usize)),
            unanswered: Protocol::ALL.map(|_| Arc::new(Semaphore::new(UNANSWERED))),
        }
    }

    /// Acquires a sub-stream permit, if one is available.
    pub(super) fn substream(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.substreams).try_acquire_owned().ok()
    }

    /// Waits for a permit for an unanswered sub-stream of `protocol`.
    pub(super) async fn unanswered(&self, protocol: Protocol) -> OwnedSemaphorePermit {
        let places = Arc::clone(&self.unanswered[protocol.index()]);
        places.acquire_owned().await.expect("is never closed")
    }
}

#[derive(Default)]
pub(super) struct Shares(HashMap<PeerId, Weak<Share>>);

impl Shares {
    /// Returns a peer's quotas. They live as long as any user, so reconnecting cannot reset them.
    pub(super) fn of(&mut self, peer: PeerId, substreams: u32) -> Arc<Share> {
        if let Some(share) = self.0.get(&peer).and_then(Weak::upgrade) {
            return share;
        }
        self.0.retain(|_, share| share.strong_count() > 0);
        let share = Arc::new(Share::new(substreams));
        self.0.insert(peer, Arc::downgrade(&share));
        share
    }
}
