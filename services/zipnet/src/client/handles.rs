//! [`Submitter`] and [`Receipts`], which share their node's client.

use {
    super::engine::{self, Outbox},
    crate::{Error, Outcome, Untyped},
    bytes::Bytes,
    core::{
        fmt,
        pin::Pin,
        sync::atomic::Ordering,
        task::{Context, Poll},
    },
    futures::{Stream, StreamExt, stream::BoxStream},
    mosaik::Network,
    std::sync::Arc,
    tokio::sync::broadcast::{self, error::RecvError},
};

/// Numbers a node's submissions, from 0. It never leaves the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SubmissionId(pub u64);

/// The final outcome of a submission.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Receipt {
    /// The id that [`Submitter::send`] returned.
    pub submission_id: SubmissionId,
    /// The epoch of the deployment in which the last attempt was made.
    pub epoch: u32,
    /// The round of the last attempt.
    pub round: u64,
    /// The slot of the last attempt. It identifies the sender's message, so keep it private.
    pub slot: u32,
    /// What happened.
    pub outcome: Outcome,
}

/// Submits messages. Cheap to clone.
///
/// Messages are published in the order of submission, at most one per round.
pub struct Submitter<D> {
    outbox: Arc<Outbox>,
    encode: fn(D) -> Bytes,
}

/// A stream with one [`Receipt`] per submission, in order. It ends when the client stops.
///
/// A node's first stream starts with its first submission; later streams start when they are
/// opened. A stream that is more than 4,096 receipts behind skips the oldest and logs a warning.
pub struct Receipts(BoxStream<'static, Receipt>);

impl Untyped {
    /// See [`Zipnet::submit`](crate::Zipnet::submit).
    pub async fn submit(&self, network: &Network) -> Result<Submitter<Bytes>, Error> {
        Ok(Submitter {
            outbox: engine::join(network, self).await?,
            encode: |bytes| bytes,
        })
    }

    /// See [`Zipnet::receipts`](crate::Zipnet::receipts).
    pub async fn receipts(&self, network: &Network) -> Result<Receipts, Error> {
        let outbox = engine::join(network, self).await?;
        let first = outbox.first_receiver.lock().take();
        let receiver = first.unwrap_or_else(|| outbox.receipts.resubscribe());
        Ok(Receipts::new(outbox, receiver))
    }
}

impl<D> Submitter<D> {
    pub(crate) fn encoding<T>(self, encode: fn(T) -> Bytes) -> Submitter<T> {
        let outbox = self.outbox;
        Submitter { outbox, encode }
    }

    /// Queues a message, and waits only if 1,024 are queued already.
    ///
    /// **This is not an acknowledgement**: the queue is in memory. A message is safe once its
    /// [`Receipt`] says [`Outcome::Landed`].
    pub async fn send(&mut self, datum: D) -> Result<SubmissionId, Error> {
        let datum = (self.encode)(datum);
        let (expected, actual) = (self.outbox.datum_bytes, datum.len());
        if actual != expected {
            return Err(Error::WrongSize { expected, actual });
        }
        let place = self.outbox.queue.reserve().await;
        let place = place.map_err(|_| Error::Closed)?;
        let id = self.outbox.next_id.fetch_add(1, Ordering::Relaxed);
        place.send((id, datum));
        Ok(SubmissionId(id))
    }

    /// Queues a message and waits for its receipt. Dropping the future does not withdraw a message
    /// that is queued. After [`Error::Closed`], the message may have been published.
    pub async fn publish(&mut self, datum: D) -> Result<Receipt, Error> {
        let receiver = self.outbox.receipts.resubscribe();
        let mut receipts = Receipts::new(Arc::clone(&self.outbox), receiver);
        let id = self.send(datum).await?;
        while let Some(receipt) = receipts.next().await {
            if receipt.submission_id == id {
                return Ok(receipt);
            }
        }
        Err(Error::Closed)
    }
}

impl<D> Clone for Submitter<D> {
    fn clone(&self) -> Self {
        Self {
            outbox: Arc::clone(&self.outbox),
            encode: self.encode,
        }
    }
}

impl Receipts {
    fn new(outbox: Arc<Outbox>, receiver: broadcast::Receiver<Receipt>) -> Self {
        let receipts = futures::stream::unfold((outbox, receiver), |mut state| async {
            loop {
                match state.1.recv().await {
                    Ok(receipt) => return Some((receipt, state)),
                    Err(RecvError::Closed) => return None,
                    Err(RecvError::Lagged(count)) => {
                        tracing::warn!(count, "skipped receipts that were not read in time");
                    }
                }
            }
        });
        Self(receipts.fuse().boxed())
    }
}

impl Stream for Receipts {
    type Item = Receipt;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Receipt>> {
        self.0.poll_next_unpin(cx)
    }
}

impl<D> fmt::Debug for Submitter<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Submitter").finish_non_exhaustive()
    }
}

impl fmt::Debug for Receipts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Receipts").finish_non_exhaustive()
    }
}
