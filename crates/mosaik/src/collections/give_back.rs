//! Releases locks and claims with retries, so that other nodes need not wait for lease expiry.

use {
    super::{Error, Version},
    crate::transport::tasks::Tasks,
    core::{future::Future, time::Duration},
    tokio::time::Instant,
};

/// Retry delay after a rejected command.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Long enough for an election. After this, the lease is left to expire.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);

/// Retries an idempotent command until it commits. The first attempt is submitted eagerly.
pub(super) fn give_back<F>(
    submit: impl Fn() -> F + Send + 'static,
) -> impl Future<Output = Result<Version, Error<()>>> + Send + 'static
where
    F: Future<Output = Result<Version, Error<()>>> + Send + 'static,
{
    let until = Instant::now() + RETRY_TIMEOUT;
    let mut given_back = submit();
    async move {
        loop {
            match given_back.await {
                Err(Error::Offline(()) | Error::Unknown(()) | Error::Overloaded(()))
                    if Instant::now() < until =>
                {
                    tokio::time::sleep(RETRY_DELAY).await;
                    given_back = submit();
                }
                outcome => return outcome,
            }
        }
    }
}

/// Runs [`give_back`] in the background, for use in `Drop`.
pub(super) fn give_back_aside<F>(tasks: &Tasks, submit: impl Fn() -> F + Send + 'static)
where
    F: Future<Output = Result<Version, Error<()>>> + Send + 'static,
{
    let given_back = give_back(submit);
    tasks.spawn(async move {
        if let Err(error) = given_back.await {
            tracing::debug!(%error, "release failed; leaving the lease to expire");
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

    /// Counts attempts, and fails the first few with each retryable error.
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
    async fn what_is_dropped_while_there_is_no_leader_is_given_back_to_the_next_one() {
        let attempts = Arc::<AtomicU32>::default();
        let given_back = give_back(answers(&attempts, 7));
        assert_eq!(attempts.load(Ordering::SeqCst), 1, "it is on its way");
        assert!(given_back.await.expect("it is taken").applied());
        assert_eq!(attempts.load(Ordering::SeqCst), 8);

        let given_back = give_back(answers(&attempts, u32::MAX));
        assert!(given_back.await.is_err(), "the lease ends by itself");
    }

    #[test]
    fn things_are_dropped_on_any_thread() {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .build();
        let runtime = runtime.expect("a runtime");
        let tasks = runtime.block_on(async { Tasks::default() });
        let attempts = Arc::<AtomicU32>::default();
        let submit = answers(&attempts, 2);
        let aside = tasks.clone();
        let dropped = std::thread::spawn(move || give_back_aside(&aside, submit));
        dropped.join().expect("no runtime is needed there");
        runtime.block_on(async {
            while attempts.load(Ordering::SeqCst) < 3 {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        });
    }
}
