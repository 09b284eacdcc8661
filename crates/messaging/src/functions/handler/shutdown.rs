//! [`Shutdown`]: stops a handler, or all handlers of a node, without losing answers.
//!
//! An answer that has been written may still be in this node's send buffer, and closing the link
//! would discard it. QUIC reports delivery only for a finished sub-stream, so the server finishes
//! its sub-streams when shutdown begins, and shutdown waits for those reports.

use {
    core::sync::atomic::{AtomicBool, Ordering},
    std::sync::Arc,
    tokio_util::{
        sync::CancellationToken,
        task::{TaskTracker, task_tracker::TaskTrackerToken},
    },
};

/// The shutdown state of one handler, or of a node's functions. Clones share state.
#[derive(Clone, Default)]
pub(in crate::functions) struct Shutdown {
    /// Cancelled once new calls are refused.
    pub(in crate::functions) begun: CancellationToken,
    /// Cancelled once running calls must stop.
    pub(super) ended: CancellationToken,
    /// Admitted calls whose answer is not written yet. After shutdown has begun, a call counts
    /// until its caller has confirmed the answer.
    calls: TaskTracker,
    /// Sub-streams on which data may still be undelivered.
    substreams: TaskTracker,
    was_called: Arc<AtomicBool>,
}

/// Counts a call as unanswered, at its handler and at its node, until dropped.
pub(super) struct OpenCall {
    _tokens: [TaskTrackerToken; 2],
}

impl Shutdown {
    /// Returns the state for a new handler. Its shutdown begins and ends no later than the node's.
    pub(super) fn child(&self) -> Self {
        Self {
            begun: self.begun.child_token(),
            ended: self.ended.child_token(),
            ..Self::default()
        }
    }

    /// Refuses new calls. Running calls continue.
    pub(in crate::functions) fn begin(&self) {
        self.begun.cancel();
        self.calls.close();
        self.substreams.close();
    }

    pub(in crate::functions) fn has_begun(&self) -> bool {
        self.begun.is_cancelled()
    }

    /// Refuses new calls and cancels the running ones. Answers are still delivered.
    pub(in crate::functions) fn end(&self) {
        self.begin();
        self.ended.cancel();
    }

    /// Registers a call with this handler and with `node`, unless shutdown has begun.
    pub(super) fn open_call(&self, node: &Self) -> Option<OpenCall> {
        // Register before checking, so that a shutdown either sees the call or prevents it.
        let call = OpenCall {
            _tokens: [self.calls.token(), node.calls.token()],
        };
        (!self.has_begun()).then_some(call)
    }

    /// Registers a sub-stream until the token is dropped.
    pub(super) fn open_substream(&self) -> TaskTrackerToken {
        self.was_called.store(true, Ordering::Relaxed);
        self.substreams.token()
    }

    /// Returns whether a sub-stream was opened since this method was last called.
    pub(in crate::functions) fn take_was_called(&self) -> bool {
        self.was_called.swap(false, Ordering::Relaxed)
    }

    /// Returns the number of calls that are running, or whose answer is still being sent.
    pub(in crate::functions) fn unanswered(&self) -> usize {
        self.calls.len()
    }

    /// Resolves when shutdown has begun and no call is [unanswered](Self::unanswered).
    pub(in crate::functions) async fn answered(&self) {
        self.calls.wait().await;
    }

    /// Resolves when shutdown has begun and every caller has received all that was sent to it, or
    /// has disconnected.
    pub(in crate::functions) async fn delivered(&self) {
        self.answered().await;
        self.substreams.wait().await;
    }
}
