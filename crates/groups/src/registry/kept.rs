//! The operations on groups for the task that plays the node's role.

use {
    super::{Groups, Overview},
    crate::{
        Hold,
        driver::Action,
        peer_policy::{Intent, PeerPolicy},
    },
    core::{sync::atomic::Ordering, time::Duration},
    mosaik_peers::util::PeerId,
    mosaik_primitives::Digest,
    mosaik_protocol::consensus::{self, PeerKey},
    mosaik_storage::DiskStore,
    std::{io, sync::Arc},
    tokio::time::sleep,
};

const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl Overview {
    /// Tells the core of a group under keepers what the registry says, if that has changed.
    pub fn keep(
        &self,
        keepers: &[Digest],
        founding: consensus::Founding,
        seating: Option<consensus::Seating>,
    ) {
        let Some(kept) = &self.shared.kept else {
            return;
        };
        let keepers: Vec<_> = keepers.iter().map(|id| PeerKey(*id.as_bytes())).collect();
        let mut known = kept.keeping.lock();
        if (&known.keepers, &known.founding, known.seating) != (&keepers, &founding, seating) {
            (known.keepers, known.founding, known.seating) = (keepers, founding, seating);
            self.act(Action::Keep);
        }
    }

    pub fn set_peer_policy(&self, peer_policy: PeerPolicy) {
        if self
            .shared
            .kept
            .as_ref()
            .is_some_and(|kept| kept.peer_policy.lock().replace(peer_policy) != Some(peer_policy))
        {
            self.act(Action::ReviewPeerPolicy);
        }
    }

    /// Accepts the commands of `peer` that have waited for the server's decision on `intent`.
    pub fn allow(&self, peer: PeerId, intent: Intent) {
        self.act(Action::Allow(peer, intent));
    }

    /// Hands the leadership to `peer`, if this member has it.
    pub fn transfer_to(&self, peer: PeerId) {
        self.act(Action::Transfer(Some(peer)));
    }

    /// Asks for the removal of a member that has stopped.
    pub fn remove(&self, peer: PeerId) {
        self.act(Action::Remove(peer));
    }

    /// Empties this member, which stays open.
    pub fn forget(&self) {
        self.act(Action::Forget);
    }

    /// Ends this member without notifying the others, which are ending too.
    pub async fn erase(&self) {
        if let Some(kept) = &self.shared.kept {
            kept.is_dropped.store(true, Ordering::Release);
        }
        self.act(Action::Erase);
        // `self` keeps the channel open.
        drop(self.shared.ended.subscribe().wait_for(|ended| *ended).await);
    }

    /// Replaces the commands that are committed now by a snapshot. Does not return if the state
    /// cannot be saved.
    pub async fn compact(&self) {
        let upto = self.shared.status.lock().commit_index;
        while self.shared.status.lock().base_index < upto
            && !self.shared.has_ended()
            && !self.shared.is_dormant()
        {
            self.act(Action::Compact(upto));
            sleep(POLL_INTERVAL).await;
        }
    }
}

#[doc(hidden)]
impl Groups {
    /// Pauses all groups. Returns `None` if the node is closing.
    pub async fn hold(&self) -> Option<Hold> {
        Hold::begin(&self.0.inbox).await
    }

    /// Runs `work` on the store, where it may block. Closing the node waits for that.
    pub async fn with_store<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut DiskStore) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let closed = || io::Error::other("the node is closing");
        let mut store = Arc::unwrap_or_clone(self.0.disk.upgrade().ok_or_else(closed)?);
        let (done, result) = tokio::sync::oneshot::channel();
        let running = mosaik_peers::util::spawn_blocking(move || work(&mut store));
        self.0
            .links
            .tasks()
            .spawn_to_end(async move { drop(done.send(running.await)) });
        result.await.map_err(|_| closed())??
    }
}
