//! Time limits and warnings for work that may never finish, such as the program's callbacks.

use {
    core::{convert::Infallible, time::Duration},
    std::{io, sync::Arc},
    tokio::{
        sync::Semaphore,
        time::{Instant, sleep, timeout},
    },
};

/// The interval between warnings about work that cannot be cancelled.
pub(crate) const SLOW_WARNING_INTERVAL: Duration = Duration::from_secs(30);
/// The most threads that the calls through one [`BlockingCalls`] can occupy.
const MAX_THREADS: usize = 4;

/// Sleeps until `deadline`, or forever if there is none.
pub async fn sleep_until_some(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => tokio::time::sleep_until(deadline).await,
        None => core::future::pending().await,
    }
}

/// Awaits `work` without a time limit, and warns at intervals that `what` has not finished.
pub async fn warn_while_slow<T>(what: &str, work: impl Future<Output = T>) -> T {
    tokio::select! {
        biased;
        result = work => result,
        never = warn_at_intervals(what) => match never {},
    }
}

#[mosaik_macros::precompiled]
async fn warn_at_intervals(what: &str) -> Infallible {
    let started = Instant::now();
    loop {
        sleep(SLOW_WARNING_INTERVAL).await;
        let elapsed_s = started.elapsed().as_secs();
        warn!(elapsed_s, "{what} has not finished");
    }
}

/// Runs blocking calls with a time limit. Clones share their threads.
///
/// A call that timed out keeps its thread until it returns. The number of threads is limited, so
/// that retrying a call that hangs cannot exhaust the runtime's pool.
#[derive(Clone)]
pub struct BlockingCalls {
    limit: Duration,
    threads: Arc<Semaphore>,
}

impl BlockingCalls {
    pub fn new(limit: Duration) -> Self {
        Self {
            limit,
            threads: Arc::new(Semaphore::new(MAX_THREADS)),
        }
    }

    /// Returns the result of `call`, or an error if it panics or does not return in time.
    pub async fn run<T: Send + 'static>(
        &self,
        call: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<T> {
        let work = async {
            let thread = Arc::clone(&self.threads).acquire_owned().await;
            let running = crate::util::spawn_blocking(move || {
                let _thread = thread;
                call()
            });
            running.await.map_err(io::Error::other)
        };
        timeout(self.limit, work).await.unwrap_or_else(|_| {
            let why = format!("timed out after {:?}", self.limit);
            Err(io::Error::new(io::ErrorKind::TimedOut, why))
        })
    }
}

#[cfg(test)]
mod tests {
    use {super::*, std::sync::mpsc};

    #[tokio::test]
    async fn calls_that_hang_time_out_and_occupy_few_threads() {
        let mut calls = BlockingCalls::new(Duration::from_millis(10));
        let mut releases = Vec::new();
        for _ in 0..2 * MAX_THREADS {
            let (release, released) = mpsc::sync_channel::<()>(1);
            let error = calls.run(move || released.recv()).await.unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::TimedOut);
            releases.push(release);
        }
        let running = releases.iter().filter(|release| release.send(()).is_ok());
        assert_eq!(running.count(), MAX_THREADS);
        calls.limit = Duration::from_mins(1);
        assert_eq!(calls.run(|| 7).await.unwrap(), 7);
    }

    #[tokio::test(start_paused = true)]
    async fn slow_work_is_reported_and_still_finishes() {
        let log = tempfile::NamedTempFile::new().unwrap();
        let logger = tracing_subscriber::fmt().with_writer(log.reopen().unwrap());
        let _logger = tracing::subscriber::set_default(logger.finish());
        warn_while_slow("a nap", tokio::time::sleep(SLOW_WARNING_INTERVAL * 5 / 2)).await;
        let log = std::fs::read_to_string(log.path()).unwrap();
        assert_eq!(log.matches("a nap has not finished").count(), 2, "{log}");
    }
}
