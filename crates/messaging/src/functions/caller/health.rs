//! [`Health`]: a circuit breaker that keeps calls away from a handler that fails or hangs.

use {core::time::Duration, mosaik_peers::util::Backoff, tokio::time::Instant};

/// Consecutive failures after which a handler is chosen only as a last resort.
const FAILURE_THRESHOLD: u32 = 5;
/// Initial and maximum time between calls that test whether a failing handler has recovered.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// A call that is dropped sooner than this says nothing about its handler.
const MIN_WAIT: Duration = Duration::from_millis(10);

/// The recent outcomes of one caller's calls to one handler.
pub(super) struct Health {
    failures: u32,
    failed_at: Instant,
    answered_at: Instant,
    /// When a failing handler gets its next call.
    retry_at: Instant,
    pause: Backoff,
    /// How long an answer usually takes. The estimate falls at once and rises slowly, so that one
    /// slow answer does not hide the hung calls after it.
    latency: Option<Duration>,
}

impl Health {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            failures: 0,
            failed_at: now,
            answered_at: now,
            retry_at: now,
            pause: Backoff::new(PAUSE_MIN, PAUSE_MAX),
            latency: None,
        }
    }

    /// Returns whether the handler should be chosen only as a last resort.
    pub(super) fn is_broken(&self, now: Instant) -> bool {
        self.failures >= FAILURE_THRESHOLD && now < self.retry_at
    }

    /// Records that the handler gets a call. If that call tests a failing handler, the next pause
    /// starts now, because a hung handler would otherwise get every call until this one times out.
    pub(super) fn chosen(&mut self, now: Instant) {
        if self.failures >= FAILURE_THRESHOLD && now >= self.retry_at {
            self.pause.double();
            self.retry_at = now + self.pause.delay();
        }
    }

    /// Records that the function returned a value or an error for a call that started at `begun`.
    pub(super) fn answered(&mut self, begun: Instant, now: Instant) {
        let took = now.saturating_duration_since(begun);
        let risen = |usual: Duration| usual + took.saturating_sub(usual) / 8;
        self.latency = Some(self.latency.map_or(took, risen).min(took));
        self.failures = 0;
        self.answered_at = now;
        self.pause.reset();
    }

    /// Records a failed call. Calls that started before the last failure are ignored, so that one
    /// lost connection does not count once for each call on it.
    pub(super) fn failed(&mut self, begun: Instant, now: Instant) {
        if begun >= self.failed_at {
            self.count_failure(now);
        }
    }

    /// Records that the caller stopped waiting for an answer.
    ///
    /// A program that drops a call before its `deadline` may be applying its own timeout, so the
    /// drop counts as a failure if the answer was overdue. Concurrent calls count separately,
    /// because five consecutive timeouts would take minutes. The call does not count if the handler
    /// has answered another one since it began.
    pub(super) fn abandoned(&mut self, begun: Instant, deadline: Instant, now: Instant) {
        let due = begun + self.latency.unwrap_or_default().max(MIN_WAIT);
        if now >= due.min(deadline) && begun >= self.answered_at {
            self.count_failure(now);
        }
    }

    fn count_failure(&mut self, now: Instant) {
        self.failures = self.failures.saturating_add(1);
        self.failed_at = now;
        self.retry_at = now + self.pause.delay();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn failing_handler_is_temporarily_ranked_last() {
        let before = Instant::now();
        let mut health = Health::new(before);
        let now = before + PAUSE_MIN;
        (1..FAILURE_THRESHOLD).for_each(|_| health.failed(now, now));
        // Calls that started before the last failure do not count again.
        (0..50).for_each(|_| health.failed(before, now));
        assert!(!health.is_broken(now));
        health.failed(now, now);
        assert!(health.is_broken(now));
        let now = now + PAUSE_MIN;
        assert!(!health.is_broken(now));
        (0..50).for_each(|_| health.failed(now, now));
        assert!(!health.is_broken(now + PAUSE_MAX));
    }

    #[test]
    fn a_hung_handler_gets_one_call_per_pause_until_it_answers() {
        let mut now = Instant::now();
        let mut health = Health::new(now);
        (0..FAILURE_THRESHOLD).for_each(|_| health.abandoned(now, now, now));
        let mut tests = Vec::new();
        for second in 1..=100 {
            now += Duration::from_secs(1);
            while !health.is_broken(now) {
                health.chosen(now);
                tests.push(second);
            }
        }
        assert_eq!(tests, [1, 3, 7, 15, 31, 61, 91]);
        health.answered(now, now);
        health.chosen(now);
        assert!(!health.is_broken(now));
    }

    #[test]
    fn an_abandoned_call_counts_only_if_its_answer_was_due() {
        // Milliseconds: the latencies of earlier answers, the wait, and the timeout.
        let cases: [(&[u32], u32, u32, bool); 6] = [
            (&[], 5, 1_000, false),
            (&[], 50, 1_000, true),
            (&[100], 50, 1_000, false),
            (&[100], 50, 50, true),
            (&[100], 150, 1_000, true),
            (&[9_000, 1, 200], 50, 1_000, true),
        ];
        for case @ (latencies, wait, timeout, counts) in cases {
            let mut now = Instant::now();
            let mut health = Health::new(now);
            for latency in latencies {
                now += MS * *latency;
                health.answered(now - MS * *latency, now);
            }
            health.abandoned(now, now + MS * timeout, now + MS * wait);
            assert_eq!(health.failures, u32::from(counts), "{case:?}");
        }
    }

    #[test]
    fn calls_from_before_a_recovery_do_not_count() {
        let begun = Instant::now();
        let mut health = Health::new(begun);
        let now = begun + PAUSE_MAX;
        health.answered(now - MS, now);
        (0..50).for_each(|_| health.abandoned(begun, now, now));
        assert!(!health.is_broken(now));
    }
}
