//! The process's one tokio runtime, and the protection of a forked child from it.

use {
    crate::failure::{Failure, Kind, Result},
    core::{
        ops::{Deref, DerefMut},
        sync::atomic::{AtomicBool, Ordering},
    },
    pyo3::prelude::*,
    std::{
        process,
        sync::OnceLock,
        thread::{self, ThreadId},
    },
    tokio::runtime::{Builder, EnterGuard, Runtime},
    tokio_util::task::AbortOnDropHandle,
};

/// The runtime, and the process that has its threads. It is never dropped, so exiting cannot wait for it.
static RUNTIME: OnceLock<(u32, Runtime)> = OnceLock::new();
static IS_CHILD: AtomicBool = AtomicBool::new(false);
static EXITING_THREAD: OnceLock<ThreadId> = OnceLock::new();

/// Enters the runtime, which the first call starts. Call this before taking any lock, because a forked child
/// inherits locks without the threads that hold them. Run no Python code while the guard exists.
pub(crate) fn enter() -> Result<EnterGuard<'static>> {
    let (owner, runtime) = if let Some(started) = RUNTIME.get() {
        started
    } else {
        // The interpreter occupies one processor.
        let workers = thread::available_parallelism().map_or(1, |all| (all.get() - 1).max(1));
        let runtime = Builder::new_multi_thread()
            .worker_threads(workers)
            .enable_all()
            .thread_name("mosaik")
            .build();
        let runtime = runtime.map_err(|why| {
            Kind::Other.of(format_args!("failed to start mosaik's threads: {why}"))
        })?;
        RUNTIME.get_or_init(|| (process::id(), runtime))
    };
    if *owner != process::id() {
        return Err(Kind::Forked.of("this process was forked after mosaik had started, and has none of its threads; \
             use multiprocessing's start method \"spawn\", or open the first Network after the fork"));
    }
    Ok(runtime.enter())
}

/// Like [`enter`], for each item of a stream, where asking for the process id would cost a quarter of the rate.
/// Destructors cannot rely on this, because a child runs some before the hook that calls [`note_fork`].
pub(crate) fn enter_quickly() -> Result<EnterGuard<'static>> {
    match RUNTIME.get() {
        Some((_, runtime)) if !is_child() => Ok(runtime.enter()),
        _ => enter(),
    }
}

pub(crate) fn is_child() -> bool {
    IS_CHILD.load(Ordering::Relaxed)
}

#[pyfunction]
pub(crate) fn note_fork() {
    IS_CHILD.store(RUNTIME.get().is_some(), Ordering::Relaxed);
}

/// Runs `work` on the runtime's threads, where a busy interpreter cannot delay it. Dropping the future stops it.
pub(crate) async fn in_background<T: Send + 'static>(
    work: impl Future<Output = Result<T>> + Send + 'static,
) -> Result<T> {
    AbortOnDropHandle::new(tokio::spawn(work))
        .await
        .map_err(Failure::unknown)?
}

/// Like [`in_background`], but starts before the future is polled.
pub(crate) fn started<T: Send + 'static>(
    work: impl Future<Output = Result<T>> + Send + 'static,
) -> Result<impl Future<Output = Result<T>> + Send + 'static> {
    let _runtime = enter()?;
    let task = AbortOnDropHandle::new(tokio::spawn(work));
    Ok(async move { task.await.map_err(Failure::unknown)? })
}

/// Notes that this thread is about to finalize the interpreter.
#[pyfunction]
pub(crate) fn begin_exit() {
    EXITING_THREAD.get_or_init(|| thread::current().id());
}

pub(crate) fn is_other_thread_exiting() -> bool {
    EXITING_THREAD
        .get()
        .is_some_and(|id| *id != thread::current().id())
}

/// A value that a Python object owns. It is dropped inside the runtime, and leaked in a forked child.
pub(crate) struct Owned<T>(Option<T>);

impl<T> Owned<T> {
    pub(crate) const fn new(value: T) -> Self {
        Self(Some(value))
    }
}

impl<T> Deref for Owned<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.0.as_ref().expect("only `drop` takes the value")
    }
}

impl<T> DerefMut for Owned<T> {
    fn deref_mut(&mut self) -> &mut T {
        self.0.as_mut().expect("only `drop` takes the value")
    }
}

impl<T> Drop for Owned<T> {
    fn drop(&mut self) {
        match enter() {
            Ok(_runtime) => drop(self.0.take()),
            Err(_) => core::mem::forget(self.0.take()),
        }
    }
}
