//! [`Share`]: limits a peer's unanswered sub-streams across all its connections.
//!
//! Sub-streams over the limit wait their turn. This differs from a
//! [`Quota`](crate::util::Quota), which would reject them.

use {
    super::header::Protocol,
    crate::util::PeerId,
    std::{
        collections::HashMap,
        sync::{Arc, Weak},
    },
    tokio::sync::{OwnedSemaphorePermit, Semaphore},
};

/// Maximum number of unanswered sub-streams per peer and protocol. Further ones wait unread.
///
/// Each protocol has its own limit, because answering a subscription can require a query to the
/// peer. With a shared limit, waiting subscriptions could block those queries and deadlock.
const MAX_UNANSWERED: usize = 64;

#[derive(Debug)]
pub(super) struct Share {
    unanswered: [Arc<Semaphore>; Protocol::ALL.len()],
}

impl Share {
    pub(super) async fn unanswered(&self, protocol: Protocol) -> OwnedSemaphorePermit {
        let permits = Arc::clone(&self.unanswered[protocol.index()]);
        permits.acquire_owned().await.expect("never closed")
    }
}

#[derive(Default)]
pub(super) struct Shares(HashMap<PeerId, Weak<Share>>);

impl Shares {
    /// Returns the quotas that all connections of `peer` share, so reconnecting cannot evade them.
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
