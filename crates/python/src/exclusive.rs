//! [`Exclusive`]: a handle that Python's tasks and threads take turns with.

use {
    crate::{
        failure::{Failure, Result},
        node::Node,
        runtime::{self, Owned},
    },
    core::time::Duration,
    futures::future::BoxFuture,
    std::sync::Arc,
    tokio::sync::Mutex,
    tokio_util::sync::CancellationToken,
};

/// How long closing waits for a call in an event loop that has stopped, and for the handle's own cleanup.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);

/// Shares a handle whose methods take `&mut self`. Closing it or its node ends the calls that wait.
pub(crate) struct Exclusive<T> {
    pub(crate) node: Node,
    noun: &'static str,
    state: Arc<Owned<State<T>>>,
}

struct State<T> {
    handle: Arc<Mutex<Option<T>>>,
    closed: CancellationToken,
}

impl<T> Drop for State<T> {
    fn drop(&mut self) {
        self.closed.cancel();
    }
}

impl<T: Send + 'static> Exclusive<T> {
    pub(crate) fn new(node: &Node, noun: &'static str, handle: T) -> Result<Self> {
        Self::with_cleanup(node, noun, handle, |_| async {})
    }

    pub(crate) fn with_cleanup<F: Future<Output = ()> + Send>(
        node: &Node,
        noun: &'static str,
        handle: T,
        cleanup: impl FnOnce(T) -> F + Send + 'static,
    ) -> Result<Self> {
        let (_runtime, handle) = (node.enter()?, Arc::new(Mutex::new(Some(handle))));
        let shared = Arc::clone(&handle);
        let closed = node.hold(|closed| async move {
            closed.cancelled().await;
            let closing = async {
                let handle = shared.lock().await.take();
                if let Some(handle) = handle {
                    cleanup(handle).await;
                }
            };
            // After the timeout, dropping the handle does the rest in the background.
            let _ = tokio::time::timeout(CLOSE_TIMEOUT, closing).await;
        });
        Ok(Self {
            node: node.clone(),
            noun,
            state: Arc::new(Owned::new(State { handle, closed })),
        })
    }

    /// Waits for the earlier calls, and then runs `work`.
    pub(crate) fn turn<R: Send, F>(
        &self,
        work: F,
    ) -> impl Future<Output = Result<R>> + Send + use<T, R, F>
    where
        F: FnOnce(&mut T) -> BoxFuture<'_, Result<R>> + Send,
    {
        let (state, noun) = (Arc::clone(&self.state), self.noun);
        async move {
            let done = state.closed.run_until_cancelled(async {
                Some(work(state.handle.lock().await.as_mut()?).await)
            });
            done.await.flatten().ok_or_else(|| Failure::closed(noun))?
        }
    }

    /// Runs `work`, which must not need the runtime, if the handle is open and no call is waiting.
    pub(crate) fn try_turn<R>(&self, work: impl FnOnce(&mut T) -> Option<R>) -> Option<R> {
        if runtime::is_child() || self.state.closed.is_cancelled() {
            return None;
        }
        work(self.state.handle.try_lock().ok()?.as_mut()?)
    }

    pub(crate) fn close(&self) -> Result<()> {
        let _runtime = runtime::enter()?;
        self.state.closed.cancel();
        Ok(())
    }
}
