//! [`Claim`]: a queue entry leased to one worker.

pub mod detached;
mod next;
mod remote;
pub(super) mod repairs;
mod retry;
mod search;

pub use retry::RetryPolicy;
use {
    super::{
        Error, Key, OrderedKey, Token, Value, Version,
        remote::Remote,
        replicated::{Replicated, release::release_in_background},
        state::{Item, Next, Queue, QueueOperation, Remark, timers::millis},
    },
    bytes::Bytes,
    core::{fmt::Display, future::Future, time::Duration},
    futures::future::Either,
    mosaik_groups::Role,
    mosaik_peers::util::impl_debug,
    mosaik_state::{
        cluster::Stamp,
        work::{MAX_ERROR_BYTES, clip},
    },
    tokio::time::Instant,
};

/// How a worker ends its claim.
#[derive(Clone, Copy)]
enum Ending {
    Done,
    Released,
    Failed(Next),
}

impl Ending {
    const FAILED: Self = Self::Failed(Next::AfterBackoff);
}

/// A claim without its decoded entry.
#[derive(Clone)]
struct Grant<P: OrderedKey> {
    queue: Source<P>,
    /// The log index of the command that created the claim.
    command: u64,
    key: Bytes,
    token: Token,
    attempt: u32,
    /// The error text that is recorded if the claim ends as a failure.
    error: Option<Box<str>>,
}

#[derive(Clone)]
enum Source<P: OrderedKey> {
    Replica(Replicated<Queue<P>>),
    /// With the stamp of the cluster's data in which the claim was granted.
    Remote(Remote, Option<Stamp>),
}

impl<P: OrderedKey> Grant<P> {
    /// Returns the claim that the command at `version` created, and its entry. Returns `None` if
    /// the command was refused or the claim has already expired.
    fn of(shared: &Replicated<Queue<P>>, version: Version) -> Option<(Self, Item)> {
        let id = shared.token_id();
        let (command, state) = (version.as_u64(), &shared.store.read().state);
        let item = state.claimed(command)?.clone();
        let grant = Self {
            queue: Source::Replica(shared.in_background()),
            command,
            key: Bytes::copy_from_slice(item.key()),
            token: Token {
                lock: id.derive(item.key()),
                number: state.token(command),
            },
            attempt: state.attempts(item.key()).max(1),
            error: None,
        };
        Some((grant, item))
    }

    const fn replica(&self) -> Option<&Replicated<Queue<P>>> {
        match &self.queue {
            Source::Replica(shared) => Some(shared),
            Source::Remote(..) => None,
        }
    }

    /// Returns the claim's id if it still holds its entry, and otherwise 0, which is never a valid
    /// claim id. A claim id can be reused for another entry after a merge or recovery. For a
    /// client's claim, the server makes this check.
    fn current(&self) -> u64 {
        let holds = self.replica().is_none_or(|shared| {
            let item = shared.store.read().state.claimed(self.command).cloned();
            item.is_some_and(|item| item.key() == self.key) && shared.status().role != Role::Merging
        });
        if holds { self.command } else { 0 }
    }

    /// Returns whether the claim holds, and its entry is still `item`, as far as this node knows.
    fn holds(&self, item: &Item) -> bool {
        let claim = self.current();
        self.replica().is_none_or(|shared| {
            !shared.is_fenced_out()
                && shared
                    .store
                    .read()
                    .state
                    .claimed(claim)
                    .is_some_and(|claimed| claimed.is_same(item))
        })
    }

    fn submit(
        &self,
        operation: QueueOperation<'_>,
        remark: Option<Remark<'_>>,
    ) -> impl Future<Output = Result<Version, Error<()>>> + Send + Sync + 'static + use<P> {
        match &self.queue {
            Source::Replica(shared) => {
                let remarked = remark.map(|remark| shared.remarking(remark));
                Either::Left(
                    remarked
                        .as_ref()
                        .unwrap_or(shared)
                        .submit((), Ok(operation)),
                )
            }
            Source::Remote(remote, history) => {
                let sent = remote.send(
                    postcard::to_stdvec(&operation).map(|mut bytes| {
                        bytes.extend(remark.iter().flat_map(Remark::encode));
                        bytes
                    }),
                    Some((self.command, self.key.clone(), *history)),
                    false,
                );
                Either::Right(async move { Ok(sent.await?.version()) })
            }
        }
    }

    fn end(
        &self,
        ending: Ending,
    ) -> impl Future<Output = Result<Version, Error<()>>> + Send + Sync + 'static + use<P> {
        let claim = self.current();
        let operation = match ending {
            Ending::Done | Ending::Released => QueueOperation::Settle {
                claim,
                is_done: matches!(ending, Ending::Done),
            },
            Ending::Failed(next) => QueueOperation::Fail { claim, next },
        };
        let error = self
            .error
            .as_deref()
            .filter(|_| matches!(ending, Ending::Failed(_)));
        self.submit(operation, error.map(|text| Remark::Error(claim, text)))
    }

    fn end_in_background(&self, ending: Ending) {
        let grant = self.clone();
        let tasks = match &self.queue {
            Source::Replica(shared) => &shared.tasks,
            Source::Remote(remote, _) => remote.tasks(),
        };
        release_in_background(tasks, move || grant.end(ending));
    }
}

/// A [claimed](super::PriorityQueue::claim) entry. Dropping it counts as a [failure](Claim::retry).
///
/// If the entry's key is inserted again during the claim, the claim holds, and the new entry is a
/// new job. It can be claimed as soon as this claim ends, whatever the outcome.
///
/// # Cancel safety
/// Once the future of `done`, `release`, `retry` or `retry_after` has been polled, the claim ends
/// in that way even if the future is dropped. Dropping it earlier drops the claim, which counts as
/// a failure; so may cancelling `reject`. `renew` takes effect even if it is never polled.
#[must_use = "dropping a claim counts as a failed attempt"]
pub struct Claim<P: OrderedKey, K: Key, V: Value> {
    grant: Grant<P>,
    entry: (P, K, V),
    /// When the lease was requested. The queue cannot have started it earlier.
    asked: Instant,
    /// How dropping ends the claim. `None` once it has ended.
    on_drop: Option<Ending>,
}

impl<P: OrderedKey, K: Key, V: Value> Claim<P, K, V> {
    const fn new(grant: Grant<P>, entry: (P, K, V), asked: Instant) -> Self {
        Self {
            grant,
            entry,
            asked,
            on_drop: Some(Ending::FAILED),
        }
    }

    /// Renews a claim that has used half of its lease before reaching the caller. If the renewal
    /// fails or comes too late, releases the claim and returns `None`.
    async fn renew_if_late(mut self, lease: Duration) -> Option<Self> {
        if self.asked.elapsed() > lease / 2 {
            (self.asked, self.on_drop) = (Instant::now(), Some(Ending::Released));
            let is_renewed = self
                .renew(lease)
                .await
                .is_ok_and(|version| version.applied());
            if !is_renewed || self.asked.elapsed() >= lease {
                return None;
            }
            self.on_drop = Some(Ending::FAILED);
        }
        Some(self)
    }

    pub(super) const fn leased_at(&self) -> Instant {
        self.asked
    }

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
        self.grant.token
    }

    /// Returns which attempt at the job this is, starting at 1.
    pub const fn attempt(&self) -> u32 {
        self.grant.attempt
    }

    /// Resets the lease to `lease` from now. [`Version::applied`] is `false` if the claim was lost.
    pub fn renew(
        &self,
        lease: Duration,
    ) -> impl Future<Output = Result<Version, Error<()>>> + Send + Sync + 'static + use<P, K, V>
    {
        let operation = QueueOperation::Renew {
            claim: self.grant.current(),
            lease: millis(lease),
        };
        self.grant.submit(operation, None)
    }

    /// Says why this attempt fails, if the claim then ends as a failure.
    /// [`pending`](super::PriorityQueue::pending) shows the first 512 bytes of the text.
    pub fn with_error(mut self, error: impl Display) -> Self {
        self.grant.error = Some(clip(&error.to_string(), MAX_ERROR_BYTES).into());
        self
    }

    /// Completes the job and removes its entry. If the claim was lost, this has no effect and
    /// [`Version::applied`] is `false`. Another worker may then repeat the job.
    pub async fn done(self) -> Result<Version, Error<Self>> {
        self.settle(Ending::Done).await
    }

    /// Hands the job back untried, as when the worker shuts down. It can be claimed again at once,
    /// and the attempt is not counted. [`Version::applied`] is `false` if the claim was lost.
    pub async fn release(self) -> Result<Version, Error<Self>> {
        self.settle(Ending::Released).await
    }

    /// Reports that the attempt has failed. The claim's [`RetryPolicy`] delays the job or gives it
    /// up. [`Version::applied`] is `false` if the claim was lost.
    pub async fn retry(self) -> Result<Version, Error<Self>> {
        self.settle(Ending::FAILED).await
    }

    /// Like [`Claim::retry`], but delays the job by `delay` instead of the policy's backoff.
    pub async fn retry_after(self, delay: Duration) -> Result<Version, Error<Self>> {
        let next = Next::AfterMillis(retry::delay_ms(delay));
        self.settle(Ending::Failed(next)).await
    }

    /// Like [`Claim::retry`], but makes the job a [dead letter](super::PriorityQueue::dead_letters)
    /// however many attempts it has left.
    pub async fn reject(self) -> Result<Version, Error<Self>> {
        self.settle(Ending::Failed(Next::Never)).await
    }

    async fn settle(mut self, ending: Ending) -> Result<Version, Error<Self>> {
        // If this call is cancelled, nobody else would retry the command.
        self.on_drop = Some(ending);
        let settled = self.grant.end(ending).await;
        self.on_drop = None;
        settled.map_err(|error| {
            error.map(|()| {
                self.on_drop = Some(Ending::FAILED);
                self
            })
        })
    }
}

impl<P: OrderedKey, K: Key, V: Value> Drop for Claim<P, K, V> {
    fn drop(&mut self) {
        if let Some(ending) = self.on_drop {
            self.grant.end_in_background(ending);
        }
    }
}

impl_debug! { [P: OrderedKey, K: Key, V: Value] Claim<P, K, V> { token: .grant.token, .. } }
