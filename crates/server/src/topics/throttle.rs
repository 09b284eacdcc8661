//! [`FetchThrottle`]: lets one of a server's topics at a time fetch a segment in the background
//! (ADR 61).

use tokio::sync::{Mutex, MutexGuard, watch};

/// Keeps other topics waiting for as long as it exists.
pub(super) type Precedence = watch::Receiver<()>;

#[derive(Default)]
pub(super) struct FetchThrottle {
    permit: Mutex<()>,
    /// Topics without precedence queue here, so that at most one of them is ahead of the others.
    queue: Mutex<()>,
    precedence: watch::Sender<()>,
}

impl FetchThrottle {
    pub(super) fn precedence(&self) -> Precedence {
        self.precedence.subscribe()
    }

    pub(super) async fn take(&self, precedence: Option<&Precedence>) -> MutexGuard<'_, ()> {
        if precedence.is_some() {
            return self.permit.lock().await;
        }
        let _first = self.queue.lock().await;
        self.precedence.closed().await;
        self.permit.lock().await
    }
}

#[tokio::test]
async fn an_endangered_topic_fetches_all_its_segments_first() {
    use futures::FutureExt;
    let throttle = FetchThrottle::default();
    let (precedence, mut other) = (throttle.precedence(), Box::pin(throttle.take(None)));
    for _ in 0..3 {
        assert!((&mut other).now_or_never().is_none());
        let _permit = throttle.take(Some(&precedence)).await;
        assert!(throttle.take(Some(&precedence)).now_or_never().is_none());
    }
    drop(precedence);
    assert!(other.now_or_never().is_some());
}
