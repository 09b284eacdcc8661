//! [`Backoff`]: the delays between the library's own retries.

use core::time::Duration;

/// A delay that doubles from a minimum up to a maximum.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    min: Duration,
    max: Duration,
    doublings: u32,
}

impl Backoff {
    /// Creates a backoff whose current delay is `min`.
    pub const fn new(min: Duration, max: Duration) -> Self {
        Self {
            min,
            max,
            doublings: 0,
        }
    }

    /// Returns the current delay.
    pub fn delay(&self) -> Duration {
        self.after(self.doublings)
    }

    /// Returns the delay after `doublings` steps from the minimum.
    pub fn after(&self, doublings: u32) -> Duration {
        self.min
            .saturating_mul(2_u32.saturating_pow(doublings))
            .min(self.max)
    }

    /// Returns the current delay plus up to 100% of random jitter, and doubles the next delay.
    #[cfg(feature = "random")]
    pub fn next_jittered(&mut self) -> Duration {
        let delay = self.delay();
        self.double();
        delay + delay * u32::from(crate::Digest::random().as_bytes()[0]) / 256
    }

    /// Doubles the delay, up to the maximum.
    pub const fn double(&mut self) {
        self.doublings = self.doublings.saturating_add(1);
    }

    /// Returns the delay to the minimum.
    pub const fn reset(&mut self) {
        self.doublings = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_doubles_up_to_the_maximum_until_it_is_reset() {
        let mut backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(5));
        for seconds in [1, 2, 4, 5, 5] {
            assert_eq!(backoff.delay().as_secs(), seconds);
            backoff.double();
        }
        assert_eq!(backoff.after(u32::MAX).as_secs(), 5);
        backoff.reset();
        assert_eq!(backoff.delay().as_secs(), 1);
    }
}
