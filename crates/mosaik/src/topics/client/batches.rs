//! The queue in front of a task that sends one batch of requests at a time.

use {
    crate::topics::{Error, MAX_ITEM_BYTES, state::MAX_BATCH},
    tokio::sync::{
        mpsc::{self, error::TrySendError},
        oneshot,
    },
};

pub(super) const CAPACITY: usize = 65_536;

pub(super) struct Queued<T, R>(pub(super) T, pub(super) oneshot::Sender<Result<R, Error>>);

impl<T, R> Queued<T, R> {
    pub(super) fn answer(self, result: Result<R, Error>) {
        drop(self.0);
        // The caller may have stopped waiting.
        let _ = self.1.send(result);
    }
}

/// Queues a request at once, so that requests keep the order of the calls.
pub(super) fn submit<T, R>(
    queue: &mpsc::Sender<Queued<T, R>>,
    request: Result<T, Error>,
) -> impl Future<Output = Result<R, Error>> + use<T, R> {
    let (answer, answered) = oneshot::channel();
    let queued = request.and_then(|request| {
        queue
            .try_send(Queued(request, answer))
            .map_err(|error| match error {
                TrySendError::Full(_) => Error::Overloaded,
                TrySendError::Closed(_) => Error::Closed,
            })
    });
    async move {
        queued?;
        answered.await.unwrap_or(Err(Error::Closed))
    }
}

/// Waits for the next batch. Returns `None` once all handles are gone and the queue is empty.
pub(super) async fn gather<T, R>(
    queue: &mut mpsc::Receiver<Queued<T, R>>,
    size: impl Fn(&T) -> usize,
) -> Option<Vec<Queued<T, R>>> {
    let first = queue.recv().await?;
    let (mut bytes, mut batch) = (size(&first.0), vec![first]);
    while batch.len() < MAX_BATCH && bytes < MAX_ITEM_BYTES {
        if queue.is_empty() {
            // Yield, so that the callers of the last batch can join this one.
            tokio::task::yield_now().await;
        }
        let Ok(next) = queue.try_recv() else { break };
        bytes += size(&next.0);
        batch.push(next);
    }
    Some(batch)
}
