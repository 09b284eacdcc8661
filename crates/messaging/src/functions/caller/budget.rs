//! [`Budget`]: limits retries so that callers do not amplify an outage.

use parking_lot::Mutex;

const TOKENS_PER_CALL: f64 = 0.2;
/// Capacity of the token bucket that limits retries. The bucket starts full.
const MAX_TOKENS: f64 = 100.0;

/// A token bucket that limits retries. The first retry of each call needs no token.
pub(super) struct Budget(Mutex<f64>);

impl Budget {
    pub(super) const fn new() -> Self {
        Self(Mutex::new(MAX_TOKENS))
    }

    /// Adds the retry tokens that one call earns.
    pub(super) fn deposit(&self) {
        let mut left = self.0.lock();
        *left = (*left + TOKENS_PER_CALL).min(MAX_TOKENS);
    }

    /// Takes a token for a retry, if one is available.
    pub(super) fn withdraw(&self) -> bool {
        let mut left = self.0.lock();
        let enough = *left >= 1.0;
        if enough {
            *left -= 1.0;
        }
        enough
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn budget_runs_out_and_is_refilled_by_calls() {
        let budget = Budget::new();
        let spent = (0..1_000).filter(|_| budget.withdraw()).count();
        assert_eq!(spent, 100);
        (0..50).for_each(|_| budget.deposit());
        let spent = (0..1_000).filter(|_| budget.withdraw()).count();
        assert!((9..=10).contains(&spent), "{spent}");
    }
}
