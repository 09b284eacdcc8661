//! [`Linger`]: decides whether a member waits for more commands before proposing a batch.
//!
//! Callers tend to call again as soon as they get a reply, and one large log entry is cheaper than
//! several small ones. A single caller is not delayed unless others were active recently. The wait
//! ends on a timer, which may fire up to a millisecond late. That is longer than a commit on a fast
//! disk takes, so there the driver waits for returning callers by yielding to their tasks instead.

use {core::time::Duration, mosaik_primitives::time::Instant};

/// A batch with this many commands is proposed without waiting for more.
const FULL_BATCH: usize = 64;
/// The longest that a batch waits for more commands when the store is fast.
const MAX_LINGER: Duration = Duration::from_millis(1);
/// The longest that a batch waits for more commands when the store is slow.
const MAX_DISK_LINGER: Duration = Duration::from_millis(20);
/// The write latency at or above which a store counts as slow.
const SLOW_STORE_LATENCY: Duration = Duration::from_micros(500);
/// A batch stops yielding to other tasks after this many yields in a row that brought no call. One
/// is not enough, because the callers may be running on another thread.
const MAX_IDLE_YIELDS: u32 = 8;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Batch {
    pub(crate) calls: usize,
    pub(crate) commands: usize,
    /// The number of calls in earlier batches that still await their outcome.
    pub(crate) in_flight: usize,
}

#[derive(Debug, Default)]
pub(crate) struct Linger {
    /// When the current batch started waiting for more calls.
    since: Option<Instant>,
    /// When the current batch stops waiting for more calls.
    until: Option<Instant>,
    /// Estimated write latency without queueing. Zero for an in-memory store.
    store_time: Duration,
    /// The estimated number of concurrent callers: a decaying peak of the concurrent calls.
    callers: usize,
    answered: Option<Instant>,
    /// The number of calls in the current batch at the latest decision.
    calls: usize,
    /// How often the driver has yielded since the current batch last grew.
    idle_yields: u32,
    wants_yield: bool,
}

impl Linger {
    /// Records the latency of a write.
    pub(crate) fn note_stored(&mut self, took: Duration) {
        // Estimate the write time as the lowest recent latency, since higher ones include queueing.
        // The estimate drops at once, but rises by only about 1/16 per write.
        let longer = self.store_time + self.store_time / 16 + Duration::from_micros(1);
        self.store_time = match self.store_time {
            Duration::ZERO => took,
            _ => took.min(longer),
        };
    }

    /// Records that callers got replies and may call again.
    pub(crate) fn note_answered(&mut self, now: Instant) {
        self.answered = Some(now);
    }

    pub(crate) fn should_wait(&mut self, batch: Batch, now: Instant) -> bool {
        let since = *self.since.get_or_insert(now);
        let callers = batch.calls + batch.in_flight;
        self.callers = self.callers.max(callers);
        self.until = self.deadline(batch, since).filter(|until| *until > now);
        if std::mem::replace(&mut self.calls, batch.calls) < batch.calls {
            self.idle_yields = 0;
        }
        self.wants_yield = self.expects_calls(batch) && now < since + MAX_LINGER;
        self.idle_yields += u32::from(self.wants_yield);
        let waits = self.until.is_some() || self.wants_yield;
        if !waits {
            // The batch is about to be proposed. Decay the estimated number of callers by a
            // quarter, but not below the number of calls that are pending now.
            self.callers = callers.max(self.callers - self.callers.div_ceil(4));
            (self.since, self.calls) = (None, 0);
        }
        waits
    }

    /// Returns whether the store is a fast disk, and answered callers are likely to call again as
    /// soon as their tasks run.
    fn expects_calls(&self, batch: Batch) -> bool {
        !self.store_time.is_zero()
            && self.store_time < SLOW_STORE_LATENCY
            && batch.commands < FULL_BATCH
            && batch.calls + batch.in_flight < self.callers
            && self.idle_yields < MAX_IDLE_YIELDS
    }

    /// Returns when a batch begun at `since` should stop waiting for calls, or `None` for no wait.
    fn deadline(&self, batch: Batch, since: Instant) -> Option<Instant> {
        if batch.commands >= FULL_BATCH {
            return None;
        }
        if self.store_time < SLOW_STORE_LATENCY {
            // The store is fast, so wait for more calls only while this batch holds fewer calls
            // than the batches already in flight.
            return (batch.calls < batch.in_flight).then(|| since + MAX_LINGER);
        }
        if batch.in_flight > 0 {
            // An earlier write is still running. This batch would queue behind it anyway, so wait.
            return Some(since + (self.store_time * 2).min(MAX_DISK_LINGER));
        }
        let missing = batch.calls < self.callers;
        let answered = self.answered.filter(|_| missing)?;
        Some(answered + self.store_time.min(MAX_DISK_LINGER) / 4)
    }

    pub(crate) const fn until(&self) -> Option<Instant> {
        self.until
    }

    /// Returns whether the driver must let other tasks run and then ask again, without a timer.
    pub(crate) const fn wants_yield(&self) -> bool {
        self.wants_yield
    }
}

#[cfg(test)]
mod tests {
    use {super::*, std::collections::VecDeque};

    fn at(micros: u64) -> Instant {
        Instant::ZERO + Duration::from_micros(micros)
    }

    fn batch(calls: usize, in_flight: usize) -> Batch {
        Batch {
            calls,
            commands: calls,
            in_flight,
        }
    }

    fn with_store(time: Duration) -> Linger {
        let mut linger = Linger::default();
        linger.note_stored(time);
        linger
    }

    /// Simulates one second and returns how many log entries were written and calls answered. A
    /// write takes `time`, and `back` is the delay between a caller's reply and its next call.
    fn run(callers: usize, time: Duration, back: Duration) -> (usize, usize) {
        const STEP: Duration = Duration::from_micros(50);
        let mut linger = with_store(time);
        let (mut calls, mut in_flight) = (0, 0);
        let mut returning = VecDeque::from([(at(0), callers / 2), (at(100), callers.div_ceil(2))]);
        let mut queued = VecDeque::new();
        let mut storing: Option<(Instant, usize)> = None;
        let (mut entries, mut answered) = (0, 0);
        let mut now = at(0);
        while now < at(1_000_000) {
            if let Some((until, count)) = storing.take_if(|(until, _)| *until <= now) {
                linger.note_answered(until);
                in_flight -= count;
                answered += count;
                returning.push_back((now + back, count));
            }
            if storing.is_none() && !queued.is_empty() {
                storing = Some((now + time, queued.drain(..).sum()));
            }
            while let Some((_, count)) = returning.pop_front_if(|(at, _)| *at <= now) {
                calls += count;
            }
            if calls > 0 && !linger.should_wait(batch(calls, in_flight), now) {
                queued.push_back(calls);
                in_flight += std::mem::take(&mut calls);
                entries += 1;
            }
            now += STEP;
        }
        (entries, answered)
    }

    #[test]
    fn single_caller_never_lingers() {
        for store_time in [Duration::ZERO, Duration::from_millis(5)] {
            let mut linger = with_store(store_time);
            for round in 0..100 {
                linger.note_answered(at(round * 1_000));
                assert!(!linger.should_wait(batch(1, 0), at(round * 1_000 + 1)));
            }
        }
    }

    #[test]
    fn in_memory_batch_lingers_briefly_until_large_enough() {
        let mut linger = Linger::default();
        assert!(linger.should_wait(batch(5, 6), at(0)));
        assert_eq!(linger.until(), Some(at(1_000)));
        assert!(
            !linger.should_wait(batch(5, 6), at(1_000)),
            "linger timed out"
        );
        assert!(!linger.should_wait(batch(6, 6), at(1_001)), "large enough");
        assert!(!linger.should_wait(batch(FULL_BATCH, 100), at(1_002)));
        assert_eq!(linger.until(), None);
    }

    #[test]
    fn callers_share_one_batch_on_a_slow_store() {
        for callers in [2, 7, 63, 64] {
            let (entries, answered) = run(callers, Duration::from_millis(4), at(300).since(at(0)));
            // A write (4 ms) plus the delay before the next call (0.3 ms) limits each caller to
            // about 232 calls per second. Reaching 215 requires all callers to be in the same
            // batches.
            assert!(answered >= callers * 215, "{callers}: {answered}");
            assert!(entries * callers <= answered + 4 * callers, "{entries}");
        }
    }

    #[test]
    fn linger_stops_waiting_for_inactive_callers() {
        let mut linger = with_store(Duration::from_millis(4));
        assert!(!linger.should_wait(batch(FULL_BATCH, 0), at(0)));
        let mut now = at(10_000);
        let mut waited = 0;
        for _ in 0..100 {
            linger.note_answered(now);
            now += Duration::from_micros(100);
            if linger.should_wait(batch(1, 0), now) {
                let until = linger.until().expect("lingering has a deadline");
                assert!(until.since(now) <= Duration::from_millis(1));
                assert!(!linger.should_wait(batch(1, 0), until));
                now = until;
                waited += 1;
            }
            now += Duration::from_millis(4);
        }
        assert!((1..20).contains(&waited), "{waited}");
    }

    #[test]
    fn callers_that_return_one_by_one_share_a_batch_on_a_fast_disk() {
        let mut linger = with_store(Duration::from_micros(100));
        assert!(!linger.should_wait(batch(20, 0), at(0)));
        for calls in 1..20 {
            for _ in 0..MAX_IDLE_YIELDS {
                assert!(linger.should_wait(batch(calls, 0), at(500)));
                assert!(linger.wants_yield() && linger.until().is_none());
            }
        }
        assert!(!linger.should_wait(batch(20, 0), at(500)));
    }

    #[test]
    fn yielding_ends_if_callers_do_not_return() {
        let mut linger = with_store(Duration::from_micros(100));
        assert!(!linger.should_wait(batch(FULL_BATCH, 0), at(0)));
        assert!(linger.should_wait(batch(1, 0), at(0)));
        assert!(!linger.should_wait(batch(2, 0), at(1_000)), "timed out");
        // The clock stands still, as it does in a runtime whose time is paused.
        let mut yields = || {
            let waits = |_: &u32| linger.should_wait(batch(1, 0), at(2_000));
            (0..100).take_while(waits).count()
        };
        assert_eq!(yields(), MAX_IDLE_YIELDS as usize);
        assert!((0..20).any(|_| yields() == 0), "the callers are forgotten");
    }

    #[test]
    fn linger_is_capped_at_twice_the_store_latency() {
        for (store_time, longest) in [(4, 8), (1_000, 20)] {
            let mut linger = with_store(Duration::from_millis(store_time));
            assert!(linger.should_wait(batch(1, 1), at(0)));
            assert_eq!(linger.until(), Some(at(longest * 1_000)));
            assert!(!linger.should_wait(batch(1, 1), at(longest * 1_000)));
        }
    }

    #[test]
    fn store_latency_estimate_excludes_queueing() {
        let mut linger = with_store(Duration::from_millis(1));
        for _ in 0..10 {
            linger.note_stored(Duration::from_millis(2));
            linger.note_stored(Duration::from_millis(1));
        }
        assert!(linger.store_time <= Duration::from_micros(1_100));
        for _ in 0..100 {
            linger.note_stored(Duration::from_millis(2));
        }
        assert_eq!(linger.store_time, Duration::from_millis(2));
    }
}
