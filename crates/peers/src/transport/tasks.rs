//! Tracks a network's tasks and cancels them when it closes.

use {
    crate::util::threads::detach,
    futures::future::BoxFuture,
    std::{future::Future, io, time::Duration},
    tokio::{runtime::Handle, sync::oneshot, task::JoinHandle},
    tokio_util::{
        sync::{CancellationToken, DropGuard},
        task::{AbortOnDropHandle, TaskTracker},
    },
};

/// How long a closing node waits for the cleanup of cancelled calls.
pub const CLEANUP_TIMEOUT: Duration = Duration::from_secs(3);

/// Futures are boxed because tokio compiles about 200 functions for each type that it spawns.
type Task = BoxFuture<'static, ()>;

/// Spawns and tracks a network's tasks, so that closing can wait for all of them.
#[derive(Clone, Debug)]
pub struct Tasks {
    tracker: TaskTracker,
    cancel: CancellationToken,
    cleanups: TaskTracker,
    closing: CancellationToken,
    /// The network's runtime, stored so that destructors can spawn tasks from any thread.
    runtime: Option<Handle>,
}

impl Default for Tasks {
    fn default() -> Self {
        Self {
            tracker: TaskTracker::new(),
            cancel: CancellationToken::new(),
            cleanups: TaskTracker::new(),
            closing: CancellationToken::new(),
            runtime: Handle::try_current().ok(),
        }
    }
}

impl Tasks {
    /// Spawns `future`, and cancels it when the network closes.
    pub fn spawn(&self, future: impl Future<Output = ()> + Send + 'static) {
        drop(self.start_cancellable(Box::pin(future)));
    }

    /// Like [`Tasks::spawn`], but dropping the returned handle also cancels the task.
    pub fn spawn_owned(
        &self,
        future: impl Future<Output = ()> + Send + 'static,
    ) -> AbortOnDropHandle<()> {
        AbortOnDropHandle::new(self.start_cancellable(Box::pin(future)))
    }

    /// Spawns `future` without cancelling it on close. It must watch [`Tasks::cancelled`] itself.
    pub fn spawn_to_end(&self, future: impl Future<Output = ()> + Send + 'static) {
        drop(self.start(Box::pin(future)));
    }

    /// Like [`Tasks::spawn`], for a `task` that may block for ever. The task runs on a detached
    /// thread, for which neither the runtime nor the process waits. Closing the network waits for
    /// that thread only until `abandoned` resolves.
    pub fn spawn_on_thread(&self, name: &str, task: Task, abandoned: Task) -> io::Result<()> {
        let runtime = self.runtime.clone().unwrap_or_else(Handle::current);
        let (mut done, end) = oneshot::channel::<()>();
        let cancelled = self.cancelled();
        detach(name, runtime, move |runtime| {
            runtime.block_on(async {
                tokio::select! {
                    biased;
                    () = cancelled => {}
                    // The runtime drops the receiver when it shuts down.
                    () = done.closed() => {}
                    () = task => {}
                }
            });
        })?;
        self.spawn_to_end(async move {
            tokio::select! {
                biased;
                _ = end => {}
                () = abandoned => {}
            }
        });
        Ok(())
    }

    /// Like [`Tasks::spawn`], for work that should end before the node leaves its groups.
    pub fn spawn_cleanup(&self, future: impl Future<Output = ()> + Send + 'static) {
        self.spawn(self.cleanups.track_future(future));
    }

    /// Resolves when [`Tasks::finish_cleanups`] has been called.
    pub async fn closing(&self) {
        self.closing.cancelled().await;
    }

    /// Waits for the tasks of [`Tasks::spawn_cleanup`], for up to [`CLEANUP_TIMEOUT`].
    pub async fn finish_cleanups(&self) {
        self.closing.cancel();
        self.cleanups.close();
        let finished = tokio::time::timeout(CLEANUP_TIMEOUT, self.cleanups.wait());
        if finished.await.is_err() {
            warn!("closing before a cancelled call was undone; its lease will expire");
        }
    }

    /// Returns a guard that cancels the tasks unless it is disarmed.
    pub fn cancel_on_drop(&self) -> DropGuard {
        self.cancel.clone().drop_guard()
    }

    fn start_cancellable(&self, task: Task) -> JoinHandle<()> {
        let cancelled = self.cancelled();
        self.start(Box::pin(async move {
            tokio::select! {
                biased;
                () = cancelled => {}
                () = task => {}
            }
        }))
    }

    fn start(&self, future: Task) -> JoinHandle<()> {
        match &self.runtime {
            Some(runtime) => self.tracker.spawn_on(future, runtime),
            None => self.tracker.spawn(future),
        }
    }

    pub fn cancelled(&self) -> impl Future<Output = ()> + Send + 'static {
        self.cancel.clone().cancelled_owned()
    }

    pub fn is_cancelled(&self) -> bool {
        self.cancel.is_cancelled()
    }

    pub fn cancel(&self) {
        self.cancel.cancel();
        self.tracker.close();
    }

    /// Waits until [`Tasks::cancel`] has been called and every task has ended.
    pub async fn wait(&self) {
        self.tracker.wait().await;
    }
}
