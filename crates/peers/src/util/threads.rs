//! Runs blocking work on tokio's thread pool.

use {
    core::{
        any::Any,
        marker::PhantomData,
        pin::Pin,
        task::{Context, Poll},
    },
    tokio::task::{JoinError, JoinHandle},
};

type Erased = Box<dyn Any + Send>;

/// The result of [`spawn_blocking`]. Dropping it leaves the work running.
#[derive(Debug)]
pub struct Blocking<T>(JoinHandle<Erased>, PhantomData<fn() -> T>);

/// Like tokio's `spawn_blocking`, but boxes the work. Otherwise tokio would compile a task type for
/// each closure.
pub fn spawn_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Blocking<T> {
    Blocking(spawn_erased(Box::new(|| Box::new(work()))), PhantomData)
}

#[inline(never)]
fn spawn_erased(work: Box<dyn FnOnce() -> Erased + Send>) -> JoinHandle<Erased> {
    tokio::task::spawn_blocking(work)
}

impl<T: 'static> Future for Blocking<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let result = Pin::new(&mut self.0).poll(cx);
        result.map_ok(|result| *result.downcast().expect("the work returns this type"))
    }
}

/// Runs blocking work, and passes on its panic.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match spawn_blocking(work)
        .await
        .map_err(JoinError::try_into_panic)
    {
        Ok(result) => result,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The runtime is shutting down, and will drop this task.
        Err(Err(_)) => core::future::pending().await,
    }
}
