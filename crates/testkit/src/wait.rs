//! Waits for conditions, blocking the thread.

use {
    crate::seconds,
    std::{
        thread,
        time::{Duration, Instant},
    },
};

/// Calls `find` at this interval until it returns `Some`, and once more after the timeout.
pub fn poll<T>(
    timeout: Duration,
    interval_ms: u64,
    mut find: impl FnMut() -> Option<T>,
) -> Option<T> {
    let deadline = Instant::now() + timeout;
    loop {
        let is_last = Instant::now() >= deadline;
        let found = find();
        if found.is_some() || is_last {
            return found;
        }
        thread::sleep(Duration::from_millis(interval_ms));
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
