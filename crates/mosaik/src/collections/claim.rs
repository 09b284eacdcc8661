//! [`Claim`]: a queue entry leased to one worker.

use {
    super::{
        Error, Key, OrderedKey, PriorityQueue, Token, Value, Version, WRITER,
        config::warn_if_split_brain_possible,
        release::release_in_background,
        replicated::Replicated,
        state::{Queue, QueueOperation, timers::millis},
    },
    crate::groups::Role,
    core::{fmt, future::Future, mem, time::Duration},
    mosaik_primitives::EncodeError,
};

const RETRY_DELAY: Duration = Duration::from_millis(100);

impl<P: OrderedKey, K: Key, V: Value, const CAP: u64> PriorityQueue<P, K, V, CAP, WRITER> {
    /// Claims the unclaimed entry with the lowest priority for `lease`, if there is one.
    ///
    /// The entry stays visible, but cannot be claimed again until the lease expires. Remove it with
    /// [`Claim::done`]. If the worker dies first, another worker gets the entry, so a job may run
    /// more than once, but only the latest worker can complete it.
    ///
    /// ```no_run
    /// use mosaik::collections::{Error, PriorityQueue};
    /// use std::time::Duration;
    ///
    /// # async fn send(_: &str) {}
    /// # async fn example(jobs: PriorityQueue<u8, u64, String>) -> Result<(), Error<()>> {
    /// loop {
    ///     let job = jobs.claim_next(Duration::from_secs(30)).await?;
    ///     send(job.value()).await;
    ///     if !job.done().await.is_ok_and(|version| version.applied()) {
    ///         eprintln!("the lease expired, so another worker will repeat the job");
    ///     }
    /// }
    /// # }
    /// ```
    ///
    /// After a recovery that may have lost commands, existing entries cannot be claimed for the
    /// duration of `lease`, because a worker could still hold a claim whose record was lost.
    ///
    /// An undecodable entry is released, and the call fails with [`Error::Encoding`].
    ///
    /// A call that is cancelled or fails with [`Error::Unknown`] may still have claimed an entry,
    /// which becomes available again when the lease expires.
    ///
    /// **With the default settings, two partitioned workers can claim the same entry**, see
    /// [`CollectionConfig::with_consensus`](super::CollectionConfig::with_consensus).
    pub async fn claim(&self, lease: Duration) -> Result<Option<Claim<P, K, V>>, Error<()>> {
        let consensus = self.shared.group.config().consensus();
        warn_if_split_brain_possible(consensus, "two workers can have the same job");
        let has_free = || self.shared.store.read().state.has_free();
        if !has_free() {
            // The local replica may lag, so let it catch up before returning `None`. Submitting a
            // claim instead would count as an update to the queue, which wakes all idle workers.
            self.shared.refreshed().await?;
            if !has_free() {
                return Ok(None);
            }
        }
        loop {
            let operation = QueueOperation::Claim(millis(lease));
            let claimed = self.shared.submit((), Ok(operation)).await?;
            if !claimed.applied() {
                return Ok(None);
            }
            let claim = claimed.as_u64();
            let found = {
                let content = self.shared.store.read();
                let item = content.state.claimed(claim);
                item.map(|item| (item.clone(), content.state.token(claim)))
            };
            let Some((item, number)) = found else {
                // The new claim has already expired, so try again.
                continue;
            };
            let shared = self.shared.clone();
            let lock = shared.id().derive(item.key());
            let token = Token { lock, number };
            let Some(entry) = Self::entry(&shared, 0, &item) else {
                let tasks = shared.tasks.clone();
                release_in_background(&tasks, move || settle(&shared, claim, token, false));
                return Err(Error::Encoding((), EncodeError::SerdeSerCustom));
            };
            return Ok(Some(Claim {
                shared,
                command: claim,
                token,
                entry,
                is_settled: false,
            }));
        }
    }

    /// Returns whether entries look unclaimed but cannot be claimed yet, because a recent recovery
    /// may have lost the record of a claim whose lease is still running.
    fn is_waiting_out(&self, lease: Duration) -> bool {
        self.shared.is_waiting_out(lease) && self.shared.store.read().state.has_free()
    }

    /// Like [`PriorityQueue::claim`], but waits for an unclaimed entry.
    ///
    /// Keeps waiting while there is no quorum, and logs why. To give up instead, select on
    /// [`When::stalled`](super::When::stalled). Fails if the network closes, the queue has stopped
    /// on this node, this node has no ticket, or the entry cannot be decoded.
    pub async fn claim_next(&self, lease: Duration) -> Result<Claim<P, K, V>, Error<()>> {
        self.shared
            .wait_for("a job", self.keep_claiming(lease))
            .await
    }

    async fn keep_claiming(&self, lease: Duration) -> Result<Claim<P, K, V>, Error<()>> {
        loop {
            let updated = self.when().updated();
            match self.claim(lease).await {
                Ok(Some(claim)) => return Ok(claim),
                Ok(None) if self.is_waiting_out(lease) => tokio::time::sleep(RETRY_DELAY).await,
                Ok(None) => updated.await,
                Err(Error::Offline(()) | Error::Unknown(()) | Error::Overloaded(())) => {
                    tokio::time::sleep(RETRY_DELAY).await;
                }
                Err(error) => return Err(error),
            }
        }
    }
}

/// Returns `claim` if that claim still holds the entry for which `token` was issued, and
/// otherwise 0, which is never a valid claim id. Comparing the entry is necessary because a
/// claim id can be reused for another entry after a merge or recovery.
fn current<P: OrderedKey>(shared: &Replicated<Queue<P>>, claim: u64, token: Token) -> u64 {
    let item = shared.store.read().state.claimed(claim).cloned();
    let is_same = item.is_some_and(|item| shared.id().derive(item.key()) == token.lock);
    if is_same && shared.status().role != Role::Merging {
        claim
    } else {
        0
    }
}

fn settle<P: OrderedKey>(
    shared: &Replicated<Queue<P>>,
    claim: u64,
    token: Token,
    is_done: bool,
) -> impl Future<Output = Result<Version, Error<()>>> + Send + Sync + 'static + use<P> {
    let claim = current(shared, claim, token);
    let operation = QueueOperation::Settle { claim, is_done };
    shared.submit((), Ok(operation))
}

/// A [claimed](PriorityQueue::claim) entry. Dropping it releases the entry to other workers.
#[must_use = "others can claim the entry when its claim is dropped"]
pub struct Claim<P: OrderedKey, K: Key, V: Value> {
    shared: Replicated<Queue<P>>,
    /// The log index of the command that created the claim.
    command: u64,
    token: Token,
    entry: (P, K, V),
    is_settled: bool,
}

impl<P: OrderedKey, K: Key, V: Value> Claim<P, K, V> {
    /// Returns the entry's priority at the time of the claim.
    pub const fn priority(&self) -> &P {
        &self.entry.0
    }

    /// Returns the entry's key.
    pub const fn key(&self) -> &K {
        &self.entry.1
    }

    /// Returns the entry's value at the time of the claim.
    pub const fn value(&self) -> &V {
        &self.entry.2
    }

    /// Returns this claim's fencing [`Token`].
    pub const fn token(&self) -> Token {
        self.token
    }

    /// Resets the lease to `lease` from now. [`Version::applied`] is `false` if the claim was lost.
    pub fn renew(
        &self,
        lease: Duration,
    ) -> impl Future<Output = Result<Version, Error<()>>> + Send + Sync + 'static + use<P, K, V>
    {
        let operation = QueueOperation::Renew {
            claim: current(&self.shared, self.command, self.token),
            lease: millis(lease),
        };
        self.shared.submit((), Ok(operation))
    }

    /// Completes the job and removes its entry. If the claim was lost, this has no effect and
    /// [`Version::applied`] is `false`. Another worker may then repeat the job.
    pub async fn done(self) -> Result<Version, Error<Self>> {
        self.settle(true).await
    }

    /// Releases the entry to other workers. [`Version::applied`] is `false` if the claim was lost.
    pub async fn release(self) -> Result<Version, Error<Self>> {
        self.settle(false).await
    }

    async fn settle(mut self, is_done: bool) -> Result<Version, Error<Self>> {
        self.is_settled = true;
        let settled = settle(&self.shared, self.command, self.token, is_done).await;
        settled.map_err(|error| {
            error.map(|()| {
                self.is_settled = false;
                self
            })
        })
    }
}

impl<P: OrderedKey, K: Key, V: Value> Drop for Claim<P, K, V> {
    fn drop(&mut self) {
        if !mem::replace(&mut self.is_settled, true) {
            let (shared, claim, token) = (self.shared.clone(), self.command, self.token);
            release_in_background(&self.shared.tasks, move || {
                settle(&shared, claim, token, false)
            });
        }
    }
}

impl<P: OrderedKey, K: Key, V: Value> fmt::Debug for Claim<P, K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Claim")
            .field("token", &self.token)
            .finish_non_exhaustive()
    }
}
