//! Simulates the crash of a node within one process.

use {
    crate::failure::Failure,
    core::{future::Future, time::Duration},
    std::{
        io,
        sync::{Mutex, PoisonError},
    },
    tokio::{
        runtime::{Builder, Handle, Runtime},
        task::{JoinHandle, block_in_place},
    },
};

/// A node's dedicated runtime. Shutting it down stops the node abruptly without notifying peers, as
/// if its process had been killed.
pub(crate) struct NodeRuntime {
    handle: Handle,
    /// `None` once the node has been killed.
    runtime: Mutex<Option<Runtime>>,
}

impl NodeRuntime {
    pub(crate) fn new() -> io::Result<Self> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()?;
        Ok(Self {
            handle: runtime.handle().clone(),
            runtime: Mutex::new(Some(runtime)),
        })
    }

    pub(crate) fn spawn<F>(&self, future: F) -> JoinHandle<F::Output>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        self.handle.spawn(future)
    }

    /// Calls `code` in this runtime's context, so that the tasks it spawns run here.
    pub(crate) fn within<T>(&self, code: impl FnOnce() -> T) -> T {
        let _inside = self.handle.enter();
        code()
    }

    pub(crate) async fn run<F>(&self, future: F) -> Result<F::Output, Failure>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        let task = self.spawn(future);
        task.await.map_err(Failure::new)
    }

    /// Cancels all tasks without waiting for them.
    pub(crate) fn kill(&self) {
        let mut runtime = self.runtime.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(runtime) = runtime.take() {
            runtime.shutdown_background();
        }
    }

    /// Cancels all tasks, and blocks until those that are running have ended.
    pub(crate) fn kill_and_wait(&self) {
        const TIMEOUT: Duration = Duration::from_secs(5);
        let mut runtime = self.runtime.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(runtime) = runtime.take() {
            block_in_place(|| runtime.shutdown_timeout(TIMEOUT));
        }
    }
}

impl Drop for NodeRuntime {
    fn drop(&mut self) {
        // Shut down in the background, because `Runtime`'s own `drop` panics in an async context.
        self.kill();
    }
}
