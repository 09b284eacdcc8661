//! The errors and the batch limits of the [queues](queue) of publishers and workers.

use {
    crate::{Error, MAX_ITEM_BYTES, state::MAX_BATCH},
    mosaik_node::cluster::client::queue::{self, Queued},
    tokio::sync::mpsc,
};

/// Queues a request at once, so that requests keep the order of the calls.
pub(super) fn submit<T, R>(
    queue: &mpsc::Sender<Queued<T, Result<R, Error>>>,
    request: Result<T, Error>,
) -> impl Future<Output = Result<R, Error>> + use<T, R> {
    queue::submit(queue, request, Error::Overloaded, Error::Closed)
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
