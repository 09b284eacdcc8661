//! [`Bucket`]: a token bucket.

use {parking_lot::Mutex, std::time::Instant};

/// Limits the rate of some work, and allows bursts. It starts full.
pub(crate) struct Bucket {
    per_second: f64,
    burst: f64,
    /// The time of the last refill, and the tokens that were left.
    state: Mutex<Option<(Instant, f64)>>,
}

impl Bucket {
    pub(crate) fn new(per_second: f64, burst: f64) -> Self {
        let state = Mutex::default();
        Self {
            per_second,
            burst,
            state,
        }
    }

    /// Creates a bucket that holds an hour's worth of tokens.
    pub(crate) fn hourly(amount: f64) -> Self {
        Self::new(amount / 3600.0, amount)
    }

    /// Takes `amount` tokens, or none if there are too few. Returns whether it took them.
    pub(crate) fn take(&self, amount: f64, now: Instant) -> bool {
        let mut state = self.state.lock();
        let (then, left) = state.unwrap_or((now, self.burst));
        let grown = now.saturating_duration_since(then).as_secs_f64() * self.per_second;
        let left = (left + grown).min(self.burst);
        let may = left >= amount;
        *state = Some((now.max(then), if may { left - amount } else { left }));
        may
    }

    /// Returns tokens that were taken for work that another limit then refused.
    pub(crate) fn refund(&self, amount: f64) {
        if let Some((_, left)) = &mut *self.state.lock() {
            *left += amount;
        }
    }
}
