//! Releases locks and claims with retries, so that other nodes need not wait for lease expiry.

use {
    crate::{Error, Version},
    core::{future::Future, time::Duration},
    mosaik_peers::transport::tasks::Tasks,
    tokio::time::Instant,
};

const RETRY_DELAY: Duration = Duration::from_millis(100);
/// How long to retry before leaving the lease to expire. Long enough to outlast an election.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);

/// Retries an idempotent command until it commits, for up to `RETRY_TIMEOUT`. The first attempt is
/// submitted before the returned future is polled.
pub(crate) fn release_with_retry<F>(
    submit: impl Fn() -> F + Send + 'static,
) -> impl Future<Output = Result<Version, Error<()>>> + Send + 'static
where
    F: Future<Output = Result<Version, Error<()>>> + Send + 'static,
{
    let until = Instant::now() + RETRY_TIMEOUT;
    let mut released = submit();
    async move {
        loop {
            match released.await {
                Err(error) if error.is_transient() && Instant::now() < until => {
                    tokio::time::sleep(RETRY_DELAY).await;
                    released = submit();
                }
                outcome => return outcome,
            }
        }
    }
}

/// Runs [`release_with_retry`] in the background, for use in `Drop`.
pub(crate) fn release_in_background<F>(tasks: &Tasks, submit: impl Fn() -> F + Send + 'static)
where
    F: Future<Output = Result<Version, Error<()>>> + Send + 'static,
{
    let released = release_with_retry(submit);
    tasks.spawn(async move {
        if let Err(error) = released.await {
            debug!(%error, "release failed; leaving the lease to expire");
        }
    });
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        std::sync::Arc,
        std::sync::atomic::{AtomicU32, Ordering},
    };

    fn answers(
        attempts: &Arc<AtomicU32>,
        failing: u32,
    ) -> impl Fn() -> core::future::Ready<Result<Version, Error<()>>> + Send + 'static {
        let attempts = Arc::clone(attempts);
        move || {
            let attempt = attempts.fetch_add(1, Ordering::SeqCst);
            core::future::ready(match attempt % 3 {
                _ if attempt >= failing => Ok(Version::new(7.into(), true)),
                0 => Err(Error::Offline(())),
                1 => Err(Error::Unknown(())),
                _ => Err(Error::Overloaded(())),
            })
        }
    }

    #[tokio::test(start_paused = true)]
    async fn release_is_retried_until_there_is_a_leader() {
        let attempts = Arc::<AtomicU32>::default();
        let released = release_with_retry(answers(&attempts, 7));
        assert_eq!(
            attempts.load(Ordering::SeqCst),
            1,
            "the first attempt is eager"
        );
        assert!(released.await.expect("a retry succeeds").applied());
        assert_eq!(attempts.load(Ordering::SeqCst), 8);

        let released = release_with_retry(answers(&attempts, u32::MAX));
        assert!(released.await.is_err(), "retries time out");
    }

    #[test]
    fn release_works_on_any_thread() {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .build();
        let runtime = runtime.expect("a runtime");
        let tasks = runtime.block_on(async { Tasks::default() });
        let attempts = Arc::<AtomicU32>::default();
        let submit = answers(&attempts, 2);
        let aside = tasks.clone();
        let dropped = std::thread::spawn(move || release_in_background(&aside, submit));
        dropped.join().expect("no runtime is needed there");
        runtime.block_on(async {
            while attempts.load(Ordering::SeqCst) < 3 {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        });
    }
}
