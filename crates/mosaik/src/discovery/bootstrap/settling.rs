//! [`Settling`]: whether a node that has just started knows who was there before.
//!
//! A producer that starts has to know whom to expect before it can say that nobody is missing its
//! first items. Every way to first peers takes part: it holds a [`Step`] until whom it found has
//! been asked, or could not be reached.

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

/// After this a node counts as settled, whatever is still under way.
pub(super) const WITHIN: Duration = Duration::from_secs(3);

/// What is under way since the node started. Cheap to clone.
#[derive(Clone, Debug)]
pub(in crate::discovery) struct Settling {
    steps: Arc<watch::Sender<usize>>,
    /// Whether any comparison of catalogs has worked.
    compared: Arc<AtomicBool>,
    until: Instant,
}

/// Something that is under way until this is dropped.
#[derive(Debug)]
pub(in crate::discovery) struct Step(Arc<watch::Sender<usize>>);

impl Settling {
    /// The node starts now.
    pub(in crate::discovery) fn start() -> Self {
        Self {
            steps: Arc::default(),
            compared: Arc::default(),
            until: Instant::now() + WITHIN,
        }
    }

    /// Something begins that may find others.
    pub(in crate::discovery) fn begin(&self) -> Step {
        self.steps.send_modify(|steps| *steps += 1);
        Step(Arc::clone(&self.steps))
    }

    /// This node has compared its catalog with a peer's.
    pub(in crate::discovery) fn compared(&self) {
        self.compared.store(true, Ordering::Relaxed);
    }

    /// Whether this node still settles, and has compared its catalog with nobody yet.
    pub(in crate::discovery) fn has_asked_nobody(&self) -> bool {
        !self.compared.load(Ordering::Relaxed) && Instant::now() < self.until
    }

    /// Resolves when nothing is under way, and in any case some time after the start.
    pub(in crate::discovery) async fn settled(&self) {
        if Instant::now() < self.until {
            let mut steps = self.steps.subscribe();
            self.at_most(steps.wait_for(|steps| *steps == 0)).await;
        }
    }

    /// Waits for `work`, but not longer than a node settles.
    pub(in crate::discovery) async fn at_most(&self, work: impl Future) {
        // Whether it was in time makes no difference: there is nothing more to wait for.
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
    async fn a_node_is_settled_when_all_it_found_is_asked_or_its_time_is_over() {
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
        assert!(started.elapsed() <= WITHIN);
        assert!(settling.settled().now_or_never().is_some());
    }
}
