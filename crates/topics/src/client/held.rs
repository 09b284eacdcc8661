//! [`Held`]: the jobs that a worker has claimed, but not given to its program yet.

use {
    super::{
        batches,
        job::{Job, Verdicts},
    },
    mosaik_peers::{transport::tasks::Tasks, util::leases::parking_time},
    parking_lot::Mutex,
    std::{collections::VecDeque, sync::Arc},
    tokio::{sync::oneshot, time::sleep},
};

/// The jobs of one claim. A task releases them if the program does not take them in time.
pub(super) struct Held<T> {
    jobs: Arc<Mutex<VecDeque<Job<T>>>>,
    /// Dropping this ends the task.
    _alive: oneshot::Sender<()>,
}

impl<T: Send + 'static> Held<T> {
    pub(super) fn new(jobs: VecDeque<Job<T>>, verdicts: Verdicts, tasks: &Tasks) -> Self {
        let lease = jobs.front().map(|job| (job.lease.asked, job.lease.length));
        let (count, jobs) = (jobs.len(), Arc::new(Mutex::new(jobs)));
        let (alive, dropped) = oneshot::channel();
        if let Some((asked, length)) = lease {
            let (jobs, own) = (Arc::clone(&jobs), tasks.clone());
            tasks.spawn_cleanup(async move {
                let waited = async {
                    sleep(parking_time(length)).await;
                    // If no job has been taken, the call that claimed them was cancelled.
                    let is_working = jobs.lock().len() < count;
                    if is_working {
                        sleep((length / 2).saturating_sub(asked.elapsed())).await;
                    }
                };
                tokio::select! {
                    _ = dropped => return,
                    () = waited => {}
                    () = own.closing() => {}
                }
                let unstarted = core::mem::take(&mut *jobs.lock());
                if !unstarted.is_empty() {
                    drop(unstarted);
                    // A closing node waits for this. If the verdicts are lost, the leases end by
                    // themselves.
                    drop(batches::submit(&verdicts, Ok(None)).await);
                }
            });
        }
        Self {
            jobs,
            _alive: alive,
        }
    }

    /// Returns the next job whose lease has not ended.
    pub(super) fn pop(&self) -> Option<Job<T>> {
        // After a pause of the process, expired jobs may still be queued; skip them.
        core::iter::from_fn(|| self.jobs.lock().pop_front())
            .find(|job| job.lease.asked.elapsed() < job.lease.length)
    }
}

impl<T> Drop for Held<T> {
    fn drop(&mut self) {
        self.jobs.lock().clear();
    }
}
