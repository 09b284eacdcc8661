//! Blocks until a store signals through its waker that a write is complete, or a timeout passes.

use {
    core::{task::Waker, time::Duration},
    mosaik_protocol::store::{Completion, LogStore, Token},
    std::{
        env,
        sync::Arc,
        task::Wake,
        thread::{self, Thread},
        time::Instant,
    },
};

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// How long a store may take to complete a batch: 30 s, multiplied by the environment variable
/// `TIME_FACTOR`.
fn timeout() -> Duration {
    let factor = env::var("TIME_FACTOR")
        .ok()
        .and_then(|factor| factor.parse().ok());
    Duration::from_secs(30).mul_f64(factor.unwrap_or(1.0))
}

/// Waits until the batch `last` is complete. Returns all completions up to then, in their order.
pub(super) fn wait_for(store: &mut impl LogStore, last: Token) -> Vec<Completion> {
    let deadline = Instant::now() + timeout();
    let mut completions = Vec::new();
    store.wake_on_completion(&Waker::from(Arc::new(Unpark(thread::current()))));
    loop {
        store.completed(&mut completions);
        if completions
            .iter()
            .any(|completion| completion.token == last)
        {
            return completions;
        }
        let left = deadline.saturating_duration_since(Instant::now());
        assert!(!left.is_zero(), "timed out waiting for a batch to complete");
        thread::park_timeout(left);
    }
}
