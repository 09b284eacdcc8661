//! Delays between a consumer's attempts to subscribe to a producer.
//!
//! A consumer never stops retrying, because a producer may start accepting without notice.

use {
    crate::streams::backoff::Backoff, core::time::Duration,
    mosaik_peers::primitives::BackoffFactory,
};

/// Retry interval for a producer at capacity, short so that a free slot is taken quickly.
const NO_CAPACITY_DELAY: Duration = Duration::from_secs(1);
/// Minimum retry delay after the backoff policy has stopped returning delays.
const EXHAUSTED_DELAY_MIN: Duration = Duration::from_secs(1);

pub(super) struct RetryDelays {
    backoff: Box<dyn Backoff + Send + Sync>,
    longest: Duration,
}

impl RetryDelays {
    pub(super) fn new(backoff: &BackoffFactory) -> Self {
        Self {
            backoff: backoff(),
            longest: EXHAUSTED_DELAY_MIN,
        }
    }

    pub(super) fn reset(&mut self) {
        self.backoff.reset();
    }

    /// Returns the next retry delay, repeating the longest one once the backoff has run out. If the
    /// producer is at capacity (`full`), the delay is at most `NO_CAPACITY_DELAY`.
    pub(super) fn next(&mut self, full: bool) -> Duration {
        let wait = self.backoff.next_backoff().unwrap_or(self.longest);
        self.longest = self.longest.max(wait);
        if full {
            wait.min(NO_CAPACITY_DELAY)
        } else {
            wait
        }
    }
}

#[cfg(test)]
mod tests {
    use {super::*, crate::streams::backoff::ExponentialBackoff, std::sync::Arc};

    #[derive(Clone)]
    struct Two(u32);

    impl Backoff for Two {
        fn reset(&mut self) {
            self.0 = 0;
        }

        fn next_backoff(&mut self) -> Option<Duration> {
            self.0 += 1;
            (self.0 <= 2).then(|| Duration::from_secs(5) * self.0)
        }
    }

    fn waits<B: Backoff + Clone + Send + Sync + 'static>(backoff: B) -> RetryDelays {
        let factory: BackoffFactory = Arc::new(move || Box::new(backoff.clone()));
        RetryDelays::new(&factory)
    }

    #[test]
    fn exhausted_backoff_repeats_its_longest_delay() {
        let mut waits = waits(Two(0));
        let secs: Vec<_> = (0..5).map(|_| waits.next(false).as_secs()).collect();
        assert_eq!(secs, [5, 10, 10, 10, 10]);
        waits.reset();
        assert_eq!(waits.next(false).as_secs(), 5);
    }

    #[test]
    fn immediately_exhausted_backoff_does_not_spin() {
        let never = ExponentialBackoff {
            max_elapsed_time: Some(Duration::ZERO),
            ..ExponentialBackoff::default()
        };
        assert_eq!(waits(never).next(false), EXHAUSTED_DELAY_MIN);
    }

    #[test]
    fn full_producer_is_retried_soon_regardless_of_backoff() {
        let mut waits = waits(Two(0));
        assert_eq!(
            (0..4).map(|_| waits.next(true)).max(),
            Some(NO_CAPACITY_DELAY)
        );
    }
}
