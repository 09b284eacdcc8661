//! The queue in front of a task that sends a handle's requests, one batch at a time.
//!
//! Requests keep the order of their calls. Dropping a caller's future or all senders withdraws no
//! request. The task decides when a batch is complete, and which requests a failure affects.

use tokio::sync::{
    mpsc::{self, error::TrySendError},
    oneshot,
};

/// How many requests may wait in one queue.
pub const CAPACITY: usize = 65_536;

/// A request, and the channel to its caller.
pub struct Queued<T, A>(pub T, pub oneshot::Sender<A>);

impl<T, A> Queued<T, A> {
    /// Answers the caller. The request is dropped first, so that the caller finds its permits free.
    pub fn answer(self, answer: A) {
        drop(self.0);
        // The caller may have stopped waiting.
        let _ = self.1.send(answer);
    }
}

/// Queues a request at once, and returns its answer. Fails with `overloaded` if the queue is full,
/// and with `closed` if the task has ended without answering. The request may then have run.
pub fn submit<T, R, E: Clone>(
    queue: &mpsc::Sender<Queued<T, Result<R, E>>>,
    request: Result<T, E>,
    overloaded: E,
    closed: E,
) -> impl Future<Output = Result<R, E>> + use<T, R, E> {
    let (answer, answered) = oneshot::channel();
    let queued = request.and_then(|request| match queue.try_send(Queued(request, answer)) {
        Ok(()) => Ok(()),
        Err(TrySendError::Full(_)) => Err(overloaded),
        Err(TrySendError::Closed(_)) => Err(closed.clone()),
    });
    async move {
        queued?;
        answered.await.unwrap_or(Err(closed))
    }
}

#[cfg(test)]
mod tests;
