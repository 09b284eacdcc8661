//! Loads whose callers each await one operation before they start the next.
//!
//! A [`Load`] runs in the background until it is stopped. The functions run on the calling task
//! for a given time. Retries are left to the operations.

use {
    crate::{
        end::job::Result,
        measure::{Counter, Rate, abort, median},
    },
    std::time::{Duration, Instant},
    tokio::task::JoinHandle,
};

/// Operations before the first sample of a [`Sampler`].
const WARM_UP_OPERATIONS: usize = 200;

/// Spawned tasks, and the count of their work.
pub(crate) struct Load {
    pub(crate) counter: Counter,
    pub(crate) tasks: Vec<JoinHandle<()>>,
}

impl Load {
    /// Spawns `callers` tasks that each repeat their own clone of `operation`. An operation gets
    /// the number of its caller, and returns the amount to count.
    pub(crate) fn start<O, F>(callers: usize, operation: O) -> Self
    where
        O: FnMut(usize) -> F + Clone + Send + 'static,
        F: Future<Output = usize> + Send,
    {
        let counter = Counter::default();
        let spawn = |caller| {
            let (mut operation, counter) = (operation.clone(), counter.clone());
            tokio::spawn(async move {
                loop {
                    counter.add(operation(caller).await);
                }
            })
        };
        let tasks = (0..callers).map(spawn).collect();
        Self { counter, tasks }
    }

    /// Measures the rate over `window`, after a warm-up, and stops the load.
    pub(crate) async fn measure(self, window: Duration) -> Rate {
        let rate = self.counter.rate(window).await;
        self.stop().await;
        rate
    }

    pub(crate) async fn stop(self) {
        abort(self.tasks).await;
    }
}

/// Runs `operation` once, and then again until `is_over` accepts the time since the start.
/// Returns all results, or the first error.
pub(crate) async fn repeat<T>(
    is_over: impl Fn(Duration) -> bool,
    mut operation: impl AsyncFnMut() -> Result<T>,
) -> Result<Vec<T>> {
    let started = Instant::now();
    let mut results = Vec::new();
    while results.is_empty() || !is_over(started.elapsed()) {
        results.push(operation().await?);
    }
    Ok(results)
}

/// Checks the condition every `interval` until it holds.
pub(crate) async fn until(interval: Duration, holds: impl Fn() -> bool) {
    while !holds() {
        tokio::time::sleep(interval).await;
    }
}

/// Returns how long `operation` takes.
pub(crate) async fn timed<T, E>(
    operation: impl Future<Output = core::result::Result<T, E>>,
) -> core::result::Result<Duration, E> {
    let started = Instant::now();
    operation.await?;
    Ok(started.elapsed())
}

/// The times of consecutive operations, after a warm-up. The caller runs the loop, because a task
/// that awaits a borrowing async closure cannot be spawned.
pub(crate) struct Sampler {
    window: Duration,
    skipped: usize,
    started: Instant,
    samples: Vec<Duration>,
}

impl Sampler {
    pub(crate) fn new(window: Duration) -> Self {
        Self {
            window,
            skipped: 0,
            started: Instant::now(),
            samples: Vec::new(),
        }
    }

    pub(crate) fn needs_more(&self) -> bool {
        self.samples.is_empty() || self.started.elapsed() < self.window
    }

    pub(crate) fn push(&mut self, sample: Duration) {
        if self.skipped < WARM_UP_OPERATIONS {
            self.skipped += 1;
            self.started = Instant::now();
        } else {
            self.samples.push(sample);
        }
    }

    pub(crate) fn median_us(mut self) -> f64 {
        median(&mut self.samples)
    }
}

/// Repeats all `operations` concurrently for `window`, and returns how many have completed.
#[cfg(target_os = "linux")]
pub(crate) async fn count(
    window: Duration,
    operations: impl IntoIterator<Item = impl AsyncFnMut() -> Result<()>>,
) -> Result<usize> {
    let end = Instant::now() + window;
    let callers = operations
        .into_iter()
        .map(|operation| repeat(|_| Instant::now() >= end, operation));
    let results = futures::future::try_join_all(callers).await?;
    Ok(results.iter().map(Vec::len).sum())
}

/// Like [`count`], but returns the operations per second.
#[cfg(target_os = "linux")]
pub(crate) async fn rate(
    window: Duration,
    operations: impl IntoIterator<Item = impl AsyncFnMut() -> Result<()>>,
) -> Result<f64> {
    let started = Instant::now();
    let completed = count(window, operations).await?;
    Ok(completed as f64 / started.elapsed().as_secs_f64())
}
