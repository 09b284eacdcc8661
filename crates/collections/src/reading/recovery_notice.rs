//! [`RecoveryNotice`]: says why a free job or lock is not handed out after a recovery.

use {
    core::{
        sync::atomic::{AtomicBool, Ordering},
        time::Duration,
    },
    mosaik_peers::util::GroupId,
};

/// Logs a warning once for each wait.
#[derive(Default)]
pub(crate) struct RecoveryNotice(AtomicBool);

impl RecoveryNotice {
    /// Returns what the latest call of [`Self::note`] has recorded.
    pub(crate) fn is_waiting_out(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    /// Records whether a request has just been refused because a lost lease may still be running.
    pub(crate) fn note(&self, is_waiting_out: bool, collection: &GroupId, lease: Duration) {
        let was_waiting_out = self.0.swap(is_waiting_out, Ordering::Relaxed);
        if is_waiting_out && !was_waiting_out {
            warn!(
                %collection,
                "the collection was recovered or restored; its earlier jobs or locks are withheld for \
                 up to one lease ({lease:?}), because another node may still hold them",
            );
        }
    }
}
