//! [`PassedOver`]: notices a job that workers skip as unreadable, and that no other worker takes.

use {
    super::{Served, Store},
    crate::state::Item,
    core::time::Duration,
    tokio::time::Instant,
};

/// How long a worker of another version has to take the job.
const OVERDUE_AFTER: Duration = Duration::from_secs(20);

/// A skipped job. One is enough to track, because workers skip the others again when the queue
/// changes.
#[derive(Debug)]
pub(crate) struct PassedOver {
    item: Item,
    attempts: u32,
    since: Instant,
}

impl PassedOver {
    fn waits_in(&self, state: &impl Served) -> bool {
        let key = self.item.key();
        state
            .get(key)
            .is_some_and(|stored| stored.is_same(&self.item))
            && state.attempts_at(key) == self.attempts
    }
}

impl<S: Served> Store<S> {
    /// Notes that a worker cannot decode `item`, which is free in `state`.
    pub(crate) fn pass_over(&self, item: &Item, state: &S) {
        let mut known = self.passed_over.lock();
        if !known.as_ref().is_some_and(|job| job.waits_in(state)) {
            *known = Some(PassedOver {
                item: item.clone(),
                attempts: state.attempts_at(item.key()),
                since: Instant::now(),
            });
            self.standing.send_replace(());
        }
    }

    /// Returns whether a skipped job has waited for too long, or `None` if none waits.
    pub(crate) fn is_job_overdue(&self) -> Option<bool> {
        let (content, mut known) = (self.read(), self.passed_over.lock());
        known.take_if(|job| !job.waits_in(&content.state));
        known
            .as_ref()
            .map(|job| job.since.elapsed() >= OVERDUE_AFTER)
    }
}
