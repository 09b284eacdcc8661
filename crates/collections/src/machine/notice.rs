//! [`Notice`]: whether a node with a replica has yet to be told that a merge has discarded writes.

use {
    core::sync::atomic::{AtomicBool, Ordering},
    parking_lot::Mutex,
};

#[derive(Clone, Copy, Debug)]
enum Loss {
    /// Writes are lost if the winning side has a report. The node cannot tell when the last
    /// one has arrived, because other members may still be sending their commands.
    Possible,
    Certain,
}

#[derive(Debug, Default)]
pub(crate) struct Notice {
    /// Whether `loss` was ever set, so that writes need not lock it.
    has_lost_merge: AtomicBool,
    loss: Mutex<Option<Loss>>,
}

impl Notice {
    /// Starts to watch for reports, because this node's side has lost a merge. `has_reports` tells
    /// whether the losing side had reports of its own.
    pub(crate) fn watch(&self, has_reports: bool) {
        let mut loss = self.loss.lock();
        *loss = Some(match *loss {
            Some(Loss::Possible) if has_reports => Loss::Certain,
            Some(loss) => loss,
            None => Loss::Possible,
        });
        self.has_lost_merge.store(true, Ordering::Release);
    }

    /// Makes the next operation fail, whatever the reports say.
    pub(crate) fn raise(&self) {
        *self.loss.lock() = Some(Loss::Certain);
        self.has_lost_merge.store(true, Ordering::Release);
    }

    /// Returns `true` once if writes were lost. `has_reports` refers to the replica's current
    /// content.
    pub(crate) fn take(&self, has_reports: impl FnOnce() -> bool) -> bool {
        if !self.has_lost_merge.load(Ordering::Acquire) {
            return false;
        }
        let has_reports = has_reports();
        let is_due = |loss: &mut Loss| has_reports || matches!(loss, Loss::Certain);
        self.loss.lock().take_if(is_due).is_some()
    }
}
