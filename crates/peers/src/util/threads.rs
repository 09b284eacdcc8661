//! Runs blocking work on tokio's thread pool, or on threads that may never end.

use {
    core::{
        any::Any,
        cell::Cell,
        marker::PhantomData,
        pin::Pin,
        task::{Context, Poll},
    },
    std::{io, panic::resume_unwind, sync::LazyLock, thread},
    tokio::{
        runtime::{Builder, Handle, Runtime},
        task::{JoinError, JoinHandle},
    },
};

/// The stack size of a detached thread. Such a thread runs a program's code, and cannot learn the
/// size that the program has given tokio's threads.
const STACK_BYTES: usize = 8 << 20;

thread_local! {
    static IS_DETACHED: Cell<bool> = const { Cell::new(false) };
}

type Erased = Box<dyn Any + Send>;

/// The result of [`spawn_blocking`]. Dropping it leaves the work running.
#[derive(Debug)]
pub struct Blocking<T>(JoinHandle<Erased>, PhantomData<fn() -> T>);

/// Like tokio's `spawn_blocking`, but boxes the work. Otherwise tokio would compile a task type for
/// each closure.
///
/// The work of a [detached](crate::transport::tasks::Tasks::spawn_on_thread) thread is detached too.
pub fn spawn_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Blocking<T> {
    Blocking(spawn_erased(Box::new(|| Box::new(work()))), PhantomData)
}

#[inline(never)]
fn spawn_erased(work: Box<dyn FnOnce() -> Erased + Send>) -> JoinHandle<Erased> {
    if IS_DETACHED.get() {
        spawn_in_detached_pool(work)
    } else {
        tokio::task::spawn_blocking(work)
    }
}

/// Like [`spawn_blocking`], for work that may never end. Neither the runtime nor the process waits
/// for the work.
pub fn spawn_detached<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Blocking<T> {
    Blocking(
        spawn_in_detached_pool(Box::new(|| Box::new(work()))),
        PhantomData,
    )
}

fn spawn_in_detached_pool(work: Box<dyn FnOnce() -> Erased + Send>) -> JoinHandle<Erased> {
    /// Only this runtime's pool is used. A static is never dropped, so nothing joins the threads.
    static POOL: LazyLock<Runtime> = LazyLock::new(|| {
        let mut builder = Builder::new_current_thread();
        builder
            .thread_name("mosaik-blocking")
            .thread_stack_size(STACK_BYTES);
        builder
            .build()
            .expect("a runtime without I/O needs no resources")
    });
    let runtime = Handle::current();
    POOL.spawn_blocking(move || {
        IS_DETACHED.set(true);
        let _context = runtime.enter();
        work()
    })
}

/// Runs `work` on a new thread in the context of `runtime`. Unlike the threads of tokio's pool, the
/// thread does not delay the runtime's shutdown.
pub(crate) fn detach(
    name: &str,
    runtime: Handle,
    work: impl FnOnce(&Handle) + Send + 'static,
) -> io::Result<()> {
    let builder = thread::Builder::new().name(name.to_owned());
    let started = builder.stack_size(STACK_BYTES).spawn(move || {
        IS_DETACHED.set(true);
        let _context = runtime.enter();
        work(&runtime);
    });
    started.map(drop)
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
        Err(Ok(panic)) => resume_unwind(panic),
        // The runtime is shutting down, and will drop this task.
        Err(Err(_)) => core::future::pending().await,
    }
}
