//! Closes a producer, and waits until its consumers have the remaining items.

use {
    super::{Shared, State},
    crate::streams::producer::tally::{Delivered, Undelivered},
};

impl Shared {
    /// Closes the producer. Each consumer's sending task delivers its remaining items and exits.
    pub(in crate::streams) fn close(&self) {
        self.with_state(|state, wake| {
            state.fanout.close(wake);
            self.begin_waiting(state);
            if state.fanout.head() == 0 {
                state.fanout.release_first();
            }
            wake.append(&mut state.senders);
        });
        self.update_online();
        self.closing.notify_waiters();
    }

    /// Signals network shutdown, after which stalled consumers time out.
    pub(in crate::streams) fn begin_shutdown(&self) {
        self.shutting_down.send_replace(true);
    }

    /// Returns whether the producer has closed and has nothing left to deliver.
    pub(in crate::streams::producer) fn is_over(&self) -> bool {
        self.state.lock().is_over()
    }

    pub(in crate::streams::producer) fn outcome(&self) -> Result<Delivered, Undelivered> {
        self.state.lock().tally.outcome()
    }

    /// Resolves when the producer closes, but only if no item was ever sent through it.
    pub(in crate::streams::producer) async fn closed_unused(&self) {
        self.closed().await;
        if self.state.lock().fanout.head() > 0 {
            core::future::pending::<()>().await;
        }
    }

    pub(in crate::streams::producer) fn is_closed(&self) -> bool {
        self.state.lock().fanout.is_closed()
    }

    /// Returns whether the producer has closed, or one of its handles is waiting to close.
    pub(in crate::streams::producer) fn is_ending(&self) -> bool {
        self.is_closed() || self.flushes.receiver_count() > 0
    }

    pub(in crate::streams::producer) async fn closed(&self) {
        self.until(&self.closing, |state| state.fanout.is_closed())
            .await;
    }

    /// Resolves when the producer has closed and has nothing left to deliver.
    pub(in crate::streams::producer) async fn drained(&self) {
        self.closed().await;
        self.until(&self.ended, State::is_over).await;
    }
}
