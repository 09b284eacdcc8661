//! [`Job`]: an item that is leased to one worker, and the task that reports the verdicts.

use {
    super::{
        batches,
        connection::{Session, unexpected},
        item::Item,
    },
    crate::{
        Error,
        state::{MAX_REASON_BYTES, Operation, Outcome, Settlement, Verdict},
    },
    core::{fmt::Display, ops::Deref, time::Duration},
    mosaik_node::cluster::client::queue::Queued,
    mosaik_peers::util::{impl_debug, inspection::millis},
    mosaik_state::work::clip,
    tokio::{sync::mpsc, time::Instant},
};

/// The queue of settlements. An entry of `None` settles nothing, and is answered once the earlier
/// entries are.
pub(super) type Verdicts = mpsc::Sender<Queued<Option<Settling>, Result<(), Error>>>;

pub(super) struct Settling {
    pub(super) settlement: Settlement,
    /// See [`Lease::resets`].
    pub(super) resets: u64,
    pub(super) id: Option<u128>,
}

/// Builds the operation that settles `batch`. Uses the shorter `Settle` unless a settlement has an
/// id.
fn operation<'a>(group: &str, batch: impl Iterator<Item = &'a Settling> + Clone) -> Operation {
    let group = group.to_owned();
    if batch.clone().any(|settling| settling.id.is_some()) {
        let pairs = batch.map(|settling| (settling.settlement.clone(), settling.id));
        Operation::SettleOnce(group, pairs.collect())
    } else {
        let settlements = batch.map(|settling| settling.settlement.clone());
        Operation::Settle(group, settlements.collect())
    }
}

#[mosaik_macros::precompiled]
pub(super) async fn report(
    mut session: Session,
    group: String,
    mut queue: mpsc::Receiver<Queued<Option<Settling>, Result<(), Error>>>,
) {
    while let Some(batch) = batches::gather(&mut queue, |_| MAX_REASON_BYTES).await {
        let (batch, waits): (Vec<_>, Vec<_>) =
            batch.into_iter().partition(|request| request.0.is_some());
        let resets = *session.resets.insert(session.connection.resets());
        let (batch, lost): (Vec<_>, Vec<_>) = batch.into_iter().partition(|request| {
            request
                .0
                .as_ref()
                .is_some_and(|settling| settling.resets == resets)
        });
        for request in lost {
            request.answer(Err(Error::Stale));
        }
        let settle = operation(
            &group,
            batch.iter().filter_map(|request| request.0.as_ref()),
        );
        let outcome = if batch.is_empty() {
            Ok(Outcome::Settled(Vec::new()))
        } else {
            session.execute(settle).await
        };
        for (request, index) in batch.into_iter().chain(waits).zip(0..) {
            request.answer(match &outcome {
                Ok(Outcome::Settled(stale)) if stale.binary_search(&index).is_ok() => {
                    Err(Error::Stale)
                }
                Ok(Outcome::Settled(_)) => Ok(()),
                Ok(_) => Err(unexpected()),
                Err(error) => Err(error.clone()),
            });
        }
    }
}

pub(super) struct Lease {
    pub(super) verdicts: Verdicts,
    pub(super) offset: u64,
    pub(super) token: u64,
    /// The connection's count of resets at the claim. The lease is lost when that changes.
    pub(super) resets: u64,
    pub(super) deliveries: u32,
    pub(super) length: Duration,
    /// When the lease was requested. The servers cannot have started it earlier.
    pub(super) asked: Instant,
    /// The verdict to send if the lease is dropped.
    pub(super) fallback: Option<Verdict>,
    /// The error text to send with a retry.
    pub(super) error: Option<String>,
}

impl Lease {
    fn send(&self, verdict: Option<Verdict>) -> impl Future<Output = Result<(), Error>> + use<> {
        let verdict = match (verdict, self.error.clone()) {
            (Some(Verdict::Retry { delay_ms }), Some(error)) => {
                Some(Verdict::Fail { delay_ms, error })
            }
            (verdict, _) => verdict,
        };
        batches::submit(
            &self.verdicts,
            Ok(verdict.map(|verdict| Settling {
                settlement: Settlement {
                    offset: self.offset,
                    token: self.token,
                    verdict,
                },
                resets: self.resets,
                id: None,
            })),
        )
    }

    fn end(mut self, verdict: Option<Verdict>) -> impl Future<Output = Result<(), Error>> {
        let fallback = self.fallback.take();
        self.send(verdict.or(fallback))
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        if let Some(verdict) = self.fallback.take() {
            // If the verdict is lost, the lease ends by itself.
            drop(self.send(Some(verdict)));
        }
    }
}

pub(super) fn rejection(mut why: String) -> Verdict {
    why.truncate(why.floor_char_boundary(MAX_REASON_BYTES));
    Verdict::Reject(why)
}

/// An item that is leased to this worker. Dereferences to the [`Item`]. Dropping a job is like
/// [`retry`](Self::retry).
///
/// Each method sends its verdict at once, and its future resolves when the servers have committed
/// the verdict. It fails with [`Error::Stale`] if the lease has ended.
///
/// # Cancel safety
/// Dropping a future does not withdraw the verdict.
#[must_use = "a job that is not acknowledged is delivered again"]
pub struct Job<T> {
    pub(super) item: Item<T>,
    pub(super) lease: Lease,
}

impl_debug! { [T] Job<T> { offset: .lease.offset, deliveries: .lease.deliveries, .. } }

impl<T> Deref for Job<T> {
    type Target = Item<T>;

    fn deref(&self) -> &Item<T> {
        &self.item
    }
}

impl<T> Job<T> {
    /// Returns which of the consumer group's attempts at the item this is, starting at 1.
    pub const fn attempt(&self) -> u32 {
        self.lease.deliveries
    }

    /// Returns from when the first lease counts, for the tool and the bindings.
    #[doc(hidden)]
    pub const fn leased_at(&self) -> Instant {
        self.lease.asked
    }

    /// Says why this attempt fails, if the job then ends with [`retry`](Self::retry),
    /// [`retry_after`](Self::retry_after) or a drop. [`Topic::pending`](super::Topic::pending) and
    /// a dead letter show the first 512 bytes of the text.
    pub fn with_error(mut self, error: impl Display) -> Self {
        self.lease.error = Some(clip(&error.to_string(), MAX_REASON_BYTES).to_owned());
        self
    }

    /// Marks the item as done for this consumer group.
    pub fn done(self) -> impl Future<Output = Result<(), Error>> + Send {
        self.lease.end(Some(Verdict::Ack))
    }

    /// Has the item delivered again after the worker's backoff. After its last attempt, it becomes
    /// a dead letter.
    pub fn retry(self) -> impl Future<Output = Result<(), Error>> + Send {
        self.lease.end(None)
    }

    /// Like [`retry`](Self::retry), with this delay.
    pub fn retry_after(self, delay: Duration) -> impl Future<Output = Result<(), Error>> + Send {
        self.lease.end(Some(Verdict::Retry {
            delay_ms: millis(delay),
        }))
    }

    /// Hands the item back without a delay, and without counting this attempt.
    pub fn release(self) -> impl Future<Output = Result<(), Error>> + Send {
        self.lease.end(Some(Verdict::Release))
    }

    /// Makes the item a dead letter, which keeps the first 512 bytes of the reason.
    pub fn reject(self, why: impl Display) -> impl Future<Output = Result<(), Error>> + Send {
        self.lease.end(Some(rejection(why.to_string())))
    }

    /// Starts the lease anew.
    pub fn renew(&self) -> impl Future<Output = Result<(), Error>> + Send + use<T> {
        self.lease.send(Some(Verdict::Extend {
            lease_ms: millis(self.lease.length),
        }))
    }
}
