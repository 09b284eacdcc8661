//! Giving back what a node had for a while, such as a lock: others wait for it until its lease is over.

use {
    super::{Error, Version},
    crate::transport::tasks::Tasks,
    core::{future::Future, time::Duration},
    tokio::time::Instant,
};

/// Before another attempt, after one that nobody took.
const TRY_AGAIN: Duration = Duration::from_millis(100);
/// A group without a leader has another one long before that. Afterwards, the lease has to end.
const TRY_FOR: Duration = Duration::from_secs(30);

/// Submits a command that may be carried out more than once, until it is known that it was. The first
/// attempt is on its way when this returns, whether the future is polled or not.
pub(super) fn give_back<F>(
    submit: impl Fn() -> F + Send + 'static,
) -> impl Future<Output = Result<Version, Error<()>>> + Send + 'static
where
    F: Future<Output = Result<Version, Error<()>>> + Send + 'static,
{
    let until = Instant::now() + TRY_FOR;
    let mut given_back = submit();
    async move {
        loop {
            match given_back.await {
                Err(Error::Offline(()) | Error::Unknown(()) | Error::Overloaded(()))
                    if Instant::now() < until =>
                {
                    tokio::time::sleep(TRY_AGAIN).await;
                    given_back = submit();
                }
                outcome => return outcome,
            }
        }
    }
}

/// The same, for what is dropped: nobody waits for the outcome.
pub(super) fn give_back_aside<F>(tasks: &Tasks, submit: impl Fn() -> F + Send + 'static)
where
    F: Future<Output = Result<Version, Error<()>>> + Send + 'static,
{
    let given_back = give_back(submit);
    tasks.spawn(async move {
        if let Err(error) = given_back.await {
            tracing::debug!(%error, "not given back: others wait until the lease is over");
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

    /// Counts the attempts, of which the first ones fail in all ways that another leader can mend.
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
