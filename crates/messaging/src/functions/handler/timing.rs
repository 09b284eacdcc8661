//! [`Timing`]: how long a handler's calls take, for inspection.

use {
    core::time::Duration,
    mosaik_peers::util::{
        inspection::{millis, report::HandlerReport},
        report,
    },
    parking_lot::Mutex,
    slab::Slab,
    tokio::time::Instant,
};

/// A call that is cancelled sooner does not count as abandoned. Its caller probably no longer
/// needed it, as with hedging.
const MIN_ABANDONED_AGE: Duration = Duration::from_secs(1);
/// A caller cancels at its own deadline, which is a little earlier than the handler's.
const DEADLINE_SLACK: Duration = Duration::from_millis(50);
const KEEP_ABANDONED: Duration = Duration::from_mins(1);

#[derive(Default)]
pub(super) struct Timing(Mutex<State>);

#[derive(Default)]
struct State {
    /// The start and the deadline of each running call.
    running: Slab<(Instant, Option<Instant>)>,
    /// Calls by [`bucket`].
    latency: Vec<u64>,
    longest: Duration,
    /// The number of consecutive calls whose callers gave up, when the last one ended, and how long
    /// it had run.
    abandoned: Option<(u64, Instant, Duration)>,
}

/// Maps microseconds to one of four buckets per power of two.
const fn bucket(micros: u64) -> usize {
    if micros < 4 {
        return micros as usize;
    }
    let shift = micros.ilog2() - 2;
    (4 * shift as u64 + (micros >> shift)) as usize
}

/// Returns the largest number of microseconds in a bucket.
const fn upper_bound(bucket: usize) -> u64 {
    if bucket < 4 {
        return bucket as u64;
    }
    ((bucket as u64 % 4 + 5) << (bucket / 4 - 1)) - 1
}

impl Timing {
    /// Returns the key for [`Timing::end`].
    pub(super) fn begin(&self, deadline: Option<Instant>) -> usize {
        let now = Instant::now();
        self.0.lock().running.insert((now, deadline))
    }

    pub(super) fn end(&self, key: usize, has_returned: bool) {
        let now = Instant::now();
        let mut state = self.0.lock();
        let (started, deadline) = state.running.remove(key);
        let took = now - started;
        let at = bucket(took.as_micros() as u64);
        if state.latency.len() <= at {
            state.latency.resize(at + 1, 0);
        }
        state.latency[at] += 1;
        let was_waited_for =
            took >= MIN_ABANDONED_AGE || deadline.is_some_and(|at| at <= now + DEADLINE_SLACK);
        if has_returned {
            state.longest = state.longest.max(took);
            state.abandoned = None;
        } else if was_waited_for && took >= state.longest {
            let before = state.abandoned.map_or(0, |(calls, ..)| calls);
            state.abandoned = Some((before + 1, now, took));
        }
    }

    pub(super) fn report(&self) -> HandlerReport {
        let state = self.0.lock();
        let oldest = state.running.iter().map(|(_, call)| *call).min();
        let abandoned = state.abandoned;
        let abandoned = abandoned.filter(|(_, last, _)| last.elapsed() < KEEP_ABANDONED);
        let used = state.latency.iter().enumerate().filter(|(_, n)| **n > 0);
        report!(HandlerReport {
            oldest_ms: oldest.map(|(started, _)| millis(started.elapsed())),
            oldest_timeout_ms: oldest.and_then(|(started, ends)| Some(millis(ends? - started))),
            longest_ms: millis(state.longest),
            abandoned: abandoned.map_or(0, |(calls, ..)| calls),
            abandoned_ms: abandoned.map_or(0, |(.., took)| millis(took)),
            latency: used.map(|(at, calls)| (upper_bound(at), *calls)).collect(),
            ..HandlerReport::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use {super::*, proptest::prelude::*, tokio::time::advance};

    proptest! {
        #[test]
        fn a_bucket_holds_its_values_within_a_quarter(bits in 0..50u32, value in any::<u64>()) {
            let micros = value % (1 << bits);
            let bound = upper_bound(bucket(micros));
            prop_assert!(micros <= bound && bound <= micros + micros / 4);
            prop_assert_eq!(bucket(bound + 1), bucket(micros) + 1);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_calls_that_were_waited_for_count_as_abandoned() {
        let timing = Timing::default();
        let call = async |timeout_ms, took_ms, has_returned| {
            let key = timing.begin(Some(Instant::now() + Duration::from_millis(timeout_ms)));
            advance(Duration::from_millis(took_ms)).await;
            assert_eq!(timing.report().oldest_ms, Some(took_ms));
            timing.end(key, has_returned);
            timing.report().abandoned
        };
        assert_eq!(call(30_000, 20, false).await, 0, "a hedged call");
        assert_eq!(call(200, 199, false).await, 1, "a short timeout");
        assert_eq!(call(30_000, 2_000, false).await, 2, "a dropped future");
        assert_eq!(call(30_000, 50, true).await, 0);
        assert_eq!(call(10, 10, false).await, 0, "too short a timeout");
        assert_eq!(call(200, 200, false).await, 1);
        advance(KEEP_ABANDONED).await;
        assert_eq!(timing.report().abandoned, 0);
    }
}
