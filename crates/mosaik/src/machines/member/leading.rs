//! Runs a task in each term in which this member leads.

use {
    super::{host::Host, service::Service},
    crate::machines::{Error, Types},
    bytes::Bytes,
    core::{panic::AssertUnwindSafe, time::Duration},
    futures::{FutureExt, future::ready},
    mosaik_groups::Consistency,
    mosaik_machines::{Boxed, Caller, Encoded, Entry, Leader, Reply, Status},
    mosaik_primitives::Digest,
    std::sync::Weak,
    tokio::time::{Instant, sleep},
};

/// How long after a failure a task starts again.
const RESTART_DELAY: Duration = Duration::from_millis(100);
/// A task's failures are logged at most this often.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Starts a task in an era. The task's error is for the log.
pub(super) type Task = Box<dyn FnMut(u64) -> Boxed<Result<(), String>> + Send>;

/// Returns whether a task may run while this member leads, given [`Host::restorable_lineage`].
pub(super) type Condition = fn(&Status, Option<Digest>) -> bool;

/// Returns whether the log allows the program's tasks, and has noted that there are some.
pub(super) fn may_run_program(status: &Status, lineage: Option<Digest>) -> bool {
    lineage.is_none() || status.has_tasks && status.lineage == lineage
}

/// A weak reference to the member behind a `Term`, because the program may keep the `Term` after it
/// has dropped the member.
pub(super) struct WeakLeader {
    pub(super) service: Weak<Service>,
    pub(super) shard: usize,
}

impl Leader for WeakLeader {
    fn types(&self) -> Result<Types, Error> {
        self.service.upgrade().ok_or(Error::TermEnded)?.hosts[self.shard].types()
    }

    fn propose(&self, entry: &Entry) -> Boxed<Result<Reply, Error>> {
        let Some(service) = self.service.upgrade() else {
            return Box::pin(ready(Err(Error::TermEnded)));
        };
        let host = &service.hosts[self.shard];
        match host.penalty.check(|| Caller::Leader) {
            Ok(()) => host.propose(entry),
            Err(why) => Box::pin(ready(Err(why))),
        }
    }

    fn query(&self, query: Encoded) -> Boxed<Result<Option<Bytes>, Error>> {
        match self.service.upgrade() {
            Some(service) => Box::pin(service.hosts[self.shard].clone().answer(
                query,
                None,
                Consistency::Weak,
            )),
            None => Box::pin(ready(Err(Error::TermEnded))),
        }
    }

    fn sleep(&self, duration: Duration) -> Boxed<()> {
        Box::pin(sleep(duration))
    }
}

impl Host {
    /// Returns the era in which this member leads and has applied all earlier commands.
    fn era(&self, may_run: Condition) -> Option<u64> {
        let (term, lineage) = (self.leads()?, self.restorable_lineage());
        let status = self.status.borrow();
        status.era_of(term).filter(|_| may_run(&status, lineage))
    }

    async fn wait_for_era(
        &self,
        may_run: Condition,
        is_wanted: impl Fn(Option<u64>) -> bool,
    ) -> Option<u64> {
        let mut status = self.status.clone();
        let mut leadership = self.group.shared().leadership.subscribe();
        loop {
            status.mark_unchanged();
            leadership.mark_unchanged();
            let era = self.era(may_run);
            if is_wanted(era) {
                return era;
            }
            // The group keeps its leadership's channel open.
            tokio::select! {
                _ = leadership.changed() => {}
                Ok(()) = status.changed() => {}
            }
        }
    }
}

#[mosaik_macros::precompiled]
pub(super) async fn run(host: Host, mut task: Task, may_run: Condition) {
    let mut logged_at = None::<Instant>;
    while let Some(era) = host.wait_for_era(may_run, |era| era.is_some()).await {
        let attempts = async {
            loop {
                // `AssertUnwindSafe` holds because a panic drops the task's own state.
                let attempt = AssertUnwindSafe(async { task(era).await }).catch_unwind();
                let why = match attempt.await {
                    Ok(Ok(())) => return core::future::pending::<()>().await,
                    Ok(Err(why)) => why,
                    Err(_) => "the task has panicked".to_owned(),
                };
                // Wait before logging. If the end of the term caused the failure, this future is
                // dropped meanwhile, and no warning is needed.
                sleep(RESTART_DELAY).await;
                if logged_at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
                    logged_at = Some(Instant::now());
                    let machine = host.group.config().subject().name;
                    tracing::warn!(?machine, "the leader's task starts again: {why}");
                }
            }
        };
        tokio::select! {
            biased;
            _ = host.wait_for_era(may_run, |now| now != Some(era)) => {}
            () = attempts => {}
        }
    }
}
