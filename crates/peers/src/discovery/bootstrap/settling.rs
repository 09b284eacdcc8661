//! [`Settling`]: tracks whether a new node has finished its initial discovery.
//!
//! A new producer must know the existing consumers, so that none misses its first items. Each
//! bootstrap mechanism holds a [`Step`] until it has queried the peers it found, or failed to.

use {
    std::{
        sync::{
            Arc,
            atomic::{AtomicBool, Ordering},
        },
        time::Duration,
    },
    tokio::{sync::watch, time::Instant},
};

/// Time after startup at which initial discovery counts as finished, even if some bootstrap
/// steps are still running.
pub(super) const TIMEOUT: Duration = Duration::from_secs(3);

/// Counts the bootstrap steps in progress. Cheap to clone.
#[derive(Clone, Debug)]
pub(in crate::discovery) struct Settling {
    steps: Arc<watch::Sender<usize>>,
    synced: Arc<AtomicBool>,
    until: Instant,
}

/// Marks a bootstrap step as in progress until dropped.
#[derive(Debug)]
pub(in crate::discovery) struct Step(Arc<watch::Sender<usize>>);

impl Settling {
    pub(in crate::discovery) fn start() -> Self {
        Self {
            steps: Arc::default(),
            synced: Arc::default(),
            until: Instant::now() + TIMEOUT,
        }
    }

    pub(in crate::discovery) fn begin(&self) -> Step {
        self.steps.send_modify(|steps| *steps += 1);
        Step(Arc::clone(&self.steps))
    }

    pub(in crate::discovery) fn synced(&self) {
        self.synced.store(true, Ordering::Relaxed);
    }

    /// Returns whether initial discovery has not timed out yet and no catalog sync with any
    /// peer has succeeded.
    pub(in crate::discovery) fn needs_first_sync(&self) -> bool {
        !self.synced.load(Ordering::Relaxed) && Instant::now() < self.until
    }

    /// Waits until all bootstrap steps finish or the deadline for initial discovery passes.
    pub(in crate::discovery) async fn settled(&self) {
        if Instant::now() < self.until {
            let mut steps = self.steps.subscribe();
            self.at_most(steps.wait_for(|steps| *steps == 0)).await;
        }
    }

    /// Waits for `work`, but no longer than the deadline for initial discovery.
    pub(in crate::discovery) async fn at_most(&self, work: impl Future) {
        // Reaching the deadline is not an error.
        let _ = tokio::time::timeout_at(self.until, work).await;
    }
}

impl Drop for Step {
    fn drop(&mut self) {
        self.0.send_modify(|steps| *steps -= 1);
    }
}

#[cfg(test)]
mod tests {
    use {super::*, futures::FutureExt};

    #[tokio::test(start_paused = true)]
    async fn node_settles_when_lookups_finish_or_time_out() {
        let settling = Settling::start();
        settling.settled().await;
        let looking = settling.begin();
        assert!(settling.settled().now_or_never().is_none());
        let asking = settling.begin();
        drop(looking);
        assert!(settling.settled().now_or_never().is_none());
        drop(asking);
        assert!(settling.settled().now_or_never().is_some());

        let _never_ends = settling.begin();
        let started = Instant::now();
        settling.settled().await;
        assert!(started.elapsed() <= TIMEOUT);
        assert!(settling.settled().now_or_never().is_some());
    }
}
