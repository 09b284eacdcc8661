//! Waits for futures and conditions on tokio.

use {
    crate::{seconds, wait::backoff},
    std::{future::poll_fn, pin::Pin},
    tokio::{
        task::unconstrained,
        time::{Instant, sleep},
    },
};

/// Awaits `future`, and panics with the description `what` after a minute.
pub fn within<T>(what: &str, future: impl Future<Output = T>) -> impl Future<Output = T> {
    // `tokio::time::timeout` would be compiled anew for each of a thousand callers.
    let (mut future, mut expiry) = (Box::pin(future), expiry());
    poll_fn(move |cx| {
        let polled = future.as_mut().poll(cx);
        assert!(
            polled.is_ready() || expiry.as_mut().poll(cx).is_pending(),
            "not in time: {what}"
        );
        polled
    })
}

fn expiry() -> Pin<Box<impl Future<Output = ()>>> {
    // Create the timer at the first poll, and let it fire even if the task has used up its budget.
    Box::pin(async { unconstrained(sleep(seconds(60))).await })
}

/// Waits until `condition` holds. Panics after a minute.
pub async fn until(what: &str, mut condition: impl FnMut() -> bool) {
    within(what, async {
        let started = Instant::now();
        while !condition() {
            sleep(backoff(5, started.elapsed())).await;
        }
    })
    .await;
}
