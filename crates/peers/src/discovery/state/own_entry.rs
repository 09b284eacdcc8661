//! Changes and publishes this node's own entry.

use {
    super::{Action, Core, State, Timer},
    crate::{
        peer::{PeerEntry, SignedPeerEntry},
        util::StreamId,
    },
    mosaik_primitives::Digest,
    mosaik_protocol::catalog::Input,
    std::{sync::Arc, time::Duration},
};

/// Changes of the local entry that come within this time are published together.
const PUBLISH_DELAY: Duration = Duration::from_millis(5);

/// Delay before publishing that a consumer closed, since a new consumer may soon take its place.
const CONSUMER_LINGER: Duration = Duration::from_millis(250);

impl State {
    /// Signs and publishes the local entry if it changed.
    pub(in crate::discovery) fn publish(&self) {
        let mut core = self.core.lock();
        self.publish_now(&mut core);
        self.finish(core);
    }

    fn publish_now(&self, core: &mut Core) {
        core.publishing = false;
        if core.left {
            return;
        }
        let entry = Arc::clone(core.local.signed());
        let bytes = entry.encode();
        if bytes.len() > self.limits.entry_bytes {
            error!(
                bytes = bytes.len(),
                limit = self.limits.entry_bytes,
                "the local entry is too large to be published; peers keep the last one"
            );
            return;
        }
        core.verified
            .remember(Digest::hash(&bytes), Arc::clone(&entry));
        core.view.set_local(entry);
        core.view_changed = true;
        if !core.suspended && !core.incarnations.yields(tokio::time::Instant::now()) {
            core.incarnations.published();
            self.feed_machine(core, Input::Publish(bytes));
        }
    }

    /// Announces that this node leaves, and stops updating its catalog entry, because peers would
    /// take a later update to mean that the node has rejoined.
    pub(in crate::discovery) fn leave(&self) {
        let mut core = self.core.lock();
        // Publish pending changes to this node's entry first. A peer may already have fetched the
        // changed entry, and the leave message must not carry an older version than that.
        if core.publishing {
            self.publish_now(&mut core);
        }
        core.left = true;
        // A suspended node may share its key with a running process. Do not announce a departure
        // then, or peers would remove that process from their catalogs.
        if !core.suspended {
            self.feed_machine(&mut core, Input::Leave);
        }
        self.finish(core);
    }

    /// Changes the local entry; it is published soon, together with other changes.
    pub(in crate::discovery) fn update_local(&self, change: impl FnOnce(PeerEntry) -> PeerEntry) {
        let mut core = self.core.lock();
        if !core.left && core.local.update(change) {
            schedule_publish(&mut core);
        }
        self.finish(core);
    }

    pub(in crate::discovery) fn consumer_opened(&self, stream: StreamId) {
        let mut core = self.core.lock();
        if core.consumers.open(stream) {
            core.publish_consumers();
        }
        self.finish(core);
    }

    /// Decrements a stream's consumer count. The entry is updated after a delay.
    pub(in crate::discovery) fn consumer_closed(&self, stream: &StreamId) {
        let mut core = self.core.lock();
        if core.consumers.close(stream) && !std::mem::replace(&mut core.forgetting, true) {
            core.actions
                .push_back(Action::Start(Timer::ForgetConsumers, CONSUMER_LINGER));
        }
        self.finish(core);
    }

    /// Updates the consumer counts in this node's catalog entry to leave out closed consumers.
    pub(in crate::discovery) fn forget_consumers(&self) {
        let mut core = self.core.lock();
        core.forgetting = false;
        core.consumers.catch_up();
        core.publish_consumers();
        self.finish(core);
    }

    pub(in crate::discovery) fn has_left(&self) -> bool {
        self.core.lock().left
    }

    /// Returns the current local entry, including unpublished changes.
    pub(in crate::discovery) fn me(&self) -> Arc<SignedPeerEntry> {
        Arc::clone(self.core.lock().local.signed())
    }
}

pub(super) fn schedule_publish(core: &mut Core) {
    if !std::mem::replace(&mut core.publishing, true) {
        core.actions
            .push_back(Action::Start(Timer::Publish, PUBLISH_DELAY));
    }
}
