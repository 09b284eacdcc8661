//! [`TokenBucket`]: the relay's rate limiter.

use {core::num::NonZeroU32, core::time::Duration, tokio::time::Instant};

/// A token bucket that holds up to one second's worth of tokens and can go into debt.
#[derive(Debug)]
pub(crate) struct TokenBucket {
    per_second: f64,
    left: f64,
    at: Instant,
}

impl TokenBucket {
    pub(crate) fn new(per_second: NonZeroU32, now: Instant) -> Self {
        let per_second = f64::from(per_second.get());
        Self {
            per_second,
            left: per_second,
            at: now,
        }
    }

    /// Removes `amount` tokens. Returns how long to wait if the bucket is now in debt.
    pub(crate) fn take(&mut self, amount: usize, now: Instant) -> Option<Duration> {
        let grown = now.saturating_duration_since(self.at).as_secs_f64() * self.per_second;
        self.left = (self.left + grown).min(self.per_second) - amount as f64;
        // Never move `at` backwards: another task may already have called `take` with a later
        // value of `now`.
        self.at = self.at.max(now);
        (self.left < 0.0).then(|| Duration::from_secs_f64(-self.left / self.per_second))
    }

    /// Returns the time until the bucket is out of debt.
    pub(crate) fn owes(&mut self, now: Instant) -> Option<Duration> {
        self.take(0, now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_run_throughput_matches_the_rate() {
        let start = Instant::now();
        let mut bucket = TokenBucket::new(NonZeroU32::new(1_000).unwrap(), start);
        let mut now = start;
        for _ in 0..100 {
            now += bucket.take(300, now).unwrap_or_default();
        }
        // The bucket starts full, so the first second's worth of tokens needs no wait.
        let expected = Duration::from_secs(29);
        let off = now.duration_since(start).abs_diff(expected);
        assert!(off < Duration::from_millis(1), "{off:?}");
    }
}
