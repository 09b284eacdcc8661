//! Waits for conditions, blocking the thread.

use {
    crate::seconds,
    std::{
        thread,
        time::{Duration, Instant},
    },
};

/// The longest pause after a slow probe, such as one that starts the tool.
const MAX_PAUSE: Duration = Duration::from_millis(300);

/// Lengthens a polling interval during a long wait, which then ends at most 5 % and 40 ms later.
pub(crate) fn backoff(interval_ms: u64, waited: Duration) -> Duration {
    (waited / 20)
        .min(Duration::from_millis(40))
        .max(Duration::from_millis(interval_ms))
}

/// Calls `find` until it returns `Some`, and once more after the timeout.
///
/// The pauses last `interval_ms`, or longer if `find` is slow, so that polling leaves the processors to the tests.
pub fn poll<T>(
    timeout: Duration,
    interval_ms: u64,
    mut find: impl FnMut() -> Option<T>,
) -> Option<T> {
    let started = Instant::now();
    loop {
        let before = started.elapsed();
        let found = find();
        if found.is_some() || before >= timeout {
            return found;
        }
        let waited = started.elapsed();
        let rest = (3 * waited.saturating_sub(before)).min(MAX_PAUSE);
        let pause = backoff(interval_ms, waited).max(rest);
        thread::sleep(pause.min(timeout.saturating_sub(waited)));
    }
}

/// Waits until `find` returns `Some`. Panics after a minute.
#[track_caller]
pub fn until_some<T>(what: &str, find: impl FnMut() -> Option<T>) -> T {
    let Some(found) = poll(seconds(60), 20, find) else {
        panic!("timed out: {what}")
    };
    found
}

/// Waits until `condition` holds. Panics after a minute.
#[track_caller]
pub fn until(what: &str, mut condition: impl FnMut() -> bool) {
    until_some(what, || condition().then_some(()));
}
