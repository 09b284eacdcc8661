//! [`Notice`]: whether a node with a replica has yet to be told that a merge has discarded writes.

use {
    super::ReportsMark,
    core::sync::atomic::{AtomicBool, Ordering},
    parking_lot::Mutex,
};

#[derive(Clone, Copy, Debug)]
enum Loss {
    /// Writes are lost if the reports come to exceed this mark. The node cannot tell when the last
    /// report has arrived, because other members may still be sending their commands.
    Possible(ReportsMark),
    Certain,
}

#[derive(Debug, Default)]
pub(crate) struct Notice {
    /// Whether `loss` was ever set, so that writes need not lock it.
    has_lost_merge: AtomicBool,
    loss: Mutex<Option<Loss>>,
}

impl Notice {
    /// Starts to watch for reports beyond `known`, those of the side that has lost a merge.
    pub(crate) fn watch(&self, known: ReportsMark) {
        let mut loss = self.loss.lock();
        *loss = Some(match *loss {
            Some(Loss::Possible(earlier)) if known.exceeds(earlier) => Loss::Certain,
            Some(loss) => loss,
            None => Loss::Possible(known),
        });
        self.has_lost_merge.store(true, Ordering::Release);
    }

    /// Makes the next operation fail, whatever the reports say.
    pub(crate) fn raise(&self) {
        *self.loss.lock() = Some(Loss::Certain);
        self.has_lost_merge.store(true, Ordering::Release);
    }

    /// Returns `true` once if writes were lost. `reports` returns the replica's current mark.
    pub(crate) fn take(&self, reports: impl FnOnce() -> ReportsMark) -> bool {
        if !self.has_lost_merge.load(Ordering::Acquire) {
            return false;
        }
        let now = reports();
        let is_due = |loss: &mut Loss| match *loss {
            Loss::Possible(known) => now.exceeds(known),
            Loss::Certain => true,
        };
        self.loss.lock().take_if(is_due).is_some()
    }
}
