//! [`Turns`]: lets one of a server's topics at a time fetch a segment in the background (ADR 61).

use tokio::sync::{Mutex, MutexGuard, watch};

/// Keeps other topics waiting for as long as it exists.
pub(super) type Precedence = watch::Receiver<()>;

#[derive(Default)]
pub(super) struct Turns {
    turn: Mutex<()>,
    /// Topics without precedence queue here, so that at most one of them is ahead of the others.
    lobby: Mutex<()>,
    precedence: watch::Sender<()>,
}

impl Turns {
    pub(super) fn precedence(&self) -> Precedence {
        self.precedence.subscribe()
    }

    pub(super) async fn take(&self, precedence: Option<&Precedence>) -> MutexGuard<'_, ()> {
        if precedence.is_some() {
            return self.turn.lock().await;
        }
        let _first = self.lobby.lock().await;
        self.precedence.closed().await;
        self.turn.lock().await
    }
}

#[tokio::test]
async fn an_endangered_topic_fetches_all_its_segments_first() {
    use futures::FutureExt;
    let turns = Turns::default();
    let (precedence, mut other) = (turns.precedence(), Box::pin(turns.take(None)));
    for _ in 0..3 {
        assert!((&mut other).now_or_never().is_none());
        let _turn = turns.take(Some(&precedence)).await;
        assert!(turns.take(Some(&precedence)).now_or_never().is_none());
    }
    drop(precedence);
    assert!(other.now_or_never().is_some());
}
