//! [`DynamicQueue`]: a priority queue whose types are known only at run time.

use {
    super::{
        CollectionType, Kind,
        codec::{Codec, Pair},
        dynamic_handle,
        edits::queue_writes,
        replacing::may_erase,
    },
    crate::{
        Claim, CollectionConfig, Error, JobState, PriorityQueue, Progress, RetryPolicy, StoreId,
        Token, Unreadable, Version,
        claims::{detached::QueueLease, repairs::Jobs},
        description::Order,
        error::invalid,
        reading::jobs::without_priority,
        replicated::{Blueprint, Replicated, Role, priority::Priority},
        state::{Item, KeyHasher, Pushed, Queue, QueueOperation, Queued, Raw, Repair},
        value::RawKey,
    },
    bytes::Bytes,
    core::{fmt::Display, time::Duration},
    mosaik_node::Network,
    mosaik_peers::dynamic::Value,
    std::sync::Arc,
};

/// A writer of any [`PriorityQueue`] whose priorities are integers, with keys and values as
/// [`Value`]s.
///
/// A key or value that does not fit the queue's types fails with [`Error::Invalid`], which names
/// the field. Writes are submitted only when polled.
///
/// Priorities are ordered as numbers. Do not open a queue whose programs order them otherwise, as
/// with `Reverse<u64>`, which has the same shape as `u64`. A node cannot have a queue open as both
/// a `DynamicQueue` and a `PriorityQueue`.
#[derive(Clone)]
pub struct DynamicQueue {
    shared: Replicated<Queue<Priority>>,
    codec: Arc<Codec>,
}

/// An entry of a [`DynamicQueue`].
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Job {
    /// The priority. The lowest is claimed first.
    pub priority: i128,
    /// The key, which is unique in the queue.
    pub key: Value,
    /// The value.
    pub value: Value,
    /// Whether the job can be claimed.
    pub state: JobState,
    /// How often the job has been tried, including a current attempt.
    pub attempts: u32,
}

dynamic_handle!(DynamicQueue);

impl DynamicQueue {
    /// Opens the queue of the type `of`. It votes unless `config` is
    /// [`without_vote`](CollectionConfig::without_vote). Fails unless `of` is a queue whose
    /// priorities are integers of up to 64 bits.
    pub fn open(
        network: &Network,
        store_id: impl Into<StoreId>,
        of: &CollectionType,
        config: CollectionConfig,
    ) -> Result<Self, Error<()>> {
        let blueprint = blueprint(store_id.into(), of, config)?;
        Ok(Self {
            shared: blueprint.open(network, Role::Writer),
            codec: Arc::new(Codec::new(of)),
        })
    }

    fn typed(&self) -> PriorityQueue<Priority, RawKey, Value> {
        PriorityQueue::of(self.shared.clone())
    }

    /// Iterates over a snapshot of the jobs, the lowest priority first.
    pub fn iter(&self) -> impl Iterator<Item = Result<Job, Unreadable>> {
        let state = self.shared.store.frozen();
        let ranked = state.order.clone().into_iter();
        ranked.map(move |((priority, _), item)| {
            let key = item.key();
            Ok(Job {
                priority: priority.0.unwrap_or_default(),
                key: self.codec.decode_key(key)?,
                value: self.value(&item)?,
                state: job_state(&state, key),
                attempts: state.attempts(key),
            })
        })
    }

    fn value(&self, item: &Item) -> Result<Value, Unreadable> {
        let bytes = Queued::of(item).map_or(&[][..], |queued| queued.value);
        let value = self.shared.decode(item.schema(), bytes);
        value.map_err(|why| self.shared.unreadable(self.codec.place(), item, why))
    }

    /// Returns the number of jobs that are in this state.
    pub fn count(&self, state: JobState) -> usize {
        let queue = self.shared.store.frozen();
        let states = queue.table.iter().map(|item| job_state(&queue, item.key()));
        states.filter(|found| *found == state).count()
    }

    /// Encodes jobs, and fails if replacing those with their keys would erase something.
    #[allow(clippy::unused_async, reason = "other handles wait for a server here")]
    async fn encode_jobs(
        &self,
        jobs: &[(Value, Value)],
    ) -> Result<(Replicated<Queue<Priority>>, Vec<Pair>), Error<()>> {
        let (writer, jobs) = self.codec.encode_entries(&self.shared, jobs)?;
        if may_erase(&self.shared) {
            let state = self.shared.store.frozen();
            let stored = jobs.iter().filter_map(|[key, _]| state.table.get(key));
            let stored = stored.filter_map(without_priority);
            self.codec.check_replaceable(&self.shared, stored)?;
        }
        Ok((self.shared.with(writer), jobs))
    }

    /// Returns each job's key with its progress, see [`PriorityQueue::pending`].
    pub fn pending(&self) -> Vec<Result<(Value, Progress), Unreadable>> {
        self.shared.pending(|key| self.codec.decode_key(key))
    }

    queue_writes!(shared);

    #[allow(clippy::unused_async, reason = "other handles wait for a server here")]
    async fn stored_key(&self, key: &Value) -> Result<Bytes, Error<()>> {
        self.codec.encode_key(&self.shared, key)
    }

    fn raw_key(&self, key: &Value) -> Result<RawKey, Error<()>> {
        self.codec.encode_key(&self.shared, key).map(RawKey)
    }

    /// Returns whether this replica has a job with this key.
    pub fn contains_key(&self, key: &Value) -> Result<bool, Error<()>> {
        Ok(self.typed().contains_key(&self.raw_key(key)?))
    }

    /// Returns the state of the job with this key in this replica, or `None` if there is none.
    pub fn state(&self, key: &Value) -> Result<Option<JobState>, Error<()>> {
        let state = job_state(&self.shared.store.frozen(), &self.raw_key(key)?.0);
        Ok(self.contains_key(key)?.then_some(state))
    }

    /// Removes a job. [`Version::applied`] tells whether it existed.
    pub async fn remove(&self, key: &Value) -> Result<Version, Error<()>> {
        let removed = self.typed().remove(&self.raw_key(key)?);
        removed.await.map_err(|error| error.map(drop))
    }

    /// Removes a job only if it is a dead letter, and not if another node has just requeued or
    /// replaced it. [`Version::applied`] tells whether it was removed.
    pub async fn remove_dead_letter(&self, key: &Value) -> Result<Version, Error<()>> {
        self.discard(key).await
    }

    /// Lets a dead letter be claimed again, see [`PriorityQueue::requeue`].
    pub async fn requeue(&self, key: &Value) -> Result<Version, Error<()>> {
        let (queue, key) = (self.typed(), self.raw_key(key)?);
        queue.requeue(&key).await.map_err(|error| error.map(drop))
    }

    /// Claims the free job with the lowest priority, see [`PriorityQueue::claim_with`].
    #[mosaik_macros::precompiled]
    pub async fn claim(
        &self,
        lease: Duration,
        policy: RetryPolicy,
    ) -> Result<Option<DynamicClaim>, Error<()>> {
        let Some(claim) = self.typed().claim_with(lease, policy).await? else {
            return Ok(None);
        };
        DynamicClaim::new(claim, &self.codec).await.map(Some)
    }
}

pub(super) fn blueprint(
    store: StoreId,
    of: &CollectionType,
    config: CollectionConfig,
) -> Result<Blueprint<Queue<Priority>>, Error<()>> {
    if of.kind() != Some(Kind::Queue) {
        return Err(invalid(format_args!("a {of} is not a queue")));
    }
    let (mut opening, types) = of.opening(store, config);
    opening.order = Some(Order::Ascending);
    let Some(empty) = Priority::queue::<1>(of, KeyHasher::of::<RawKey>(&opening.secret)) else {
        return Err(invalid(format_args!(
            "only its programs can order a {of}, because its priorities are not integers"
        )));
    };
    Ok(Blueprint::new(opening, (types, of.schema()?), empty))
}

fn job_state(queue: &Queue<Priority>, key: &[u8]) -> JobState {
    match queue.failures(key).map(|failures| failures.delay) {
        _ if queue.is_claimed(key) => JobState::Claimed,
        None | Some(Some(0)) => JobState::Ready,
        Some(Some(_)) => JobState::Delayed,
        Some(None) => JobState::Dead,
    }
}

pub(super) const fn pushed<'a>(priority: &'a [u8], key: &'a [u8], value: &'a [u8]) -> Pushed<'a> {
    Pushed {
        priority: Raw(priority),
        key: Raw(key),
        value: Raw(value),
    }
}

/// A claimed job of a [`DynamicQueue`]. Its methods are those of [`Claim`].
#[derive(Debug)]
#[must_use = "dropping a claim counts as a failed attempt"]
pub struct DynamicClaim {
    claim: Claim<Priority, RawKey, Value>,
    key: Value,
}

impl DynamicClaim {
    pub(super) async fn new(
        claim: Claim<Priority, RawKey, Value>,
        codec: &Codec,
    ) -> Result<Self, Error<()>> {
        match codec.decode_key(&claim.key().0) {
            Ok(key) => Ok(Self { claim, key }),
            Err(why) => {
                claim.release().await.map_err(|error| error.map(drop))?;
                Err(Error::Unreadable((), why))
            }
        }
    }

    /// Returns the job's key.
    pub const fn key(&self) -> &Value {
        &self.key
    }

    /// Returns the job's value at the time of the claim.
    pub const fn value(&self) -> &Value {
        self.claim.value()
    }

    /// Returns this claim's fencing [`Token`].
    pub const fn token(&self) -> Token {
        self.claim.token()
    }

    /// Returns which attempt at the job this is, starting at 1.
    pub const fn attempt(&self) -> u32 {
        self.claim.attempt()
    }

    /// Returns from when the first lease counts, for the bindings.
    #[doc(hidden)]
    pub const fn leased_at(&self) -> tokio::time::Instant {
        self.claim.leased_at()
    }

    /// Turns a client's claim with a lease of this `length` into data, and lets it run on.
    #[doc(hidden)]
    pub fn detach(self, length: Duration) -> Option<QueueLease> {
        self.claim.detach(length)
    }

    /// Resets the lease, see [`Claim::renew`].
    pub async fn renew(&self, lease: Duration) -> Result<Version, Error<()>> {
        self.claim.renew(lease).await
    }

    /// Says why this attempt fails, see [`Claim::with_error`].
    pub fn with_error(self, error: impl Display) -> Self {
        Self {
            claim: self.claim.with_error(error),
            key: self.key,
        }
    }

    /// Completes the job, see [`Claim::done`].
    pub async fn done(self) -> Result<Version, Error<Self>> {
        let settled = self.claim.done().await;
        settled.map_err(|error| Self::returned(error, self.key))
    }

    /// Hands the job back untried, see [`Claim::release`].
    pub async fn release(self) -> Result<Version, Error<Self>> {
        let settled = self.claim.release().await;
        settled.map_err(|error| Self::returned(error, self.key))
    }

    /// Reports that the attempt has failed, see [`Claim::retry`].
    pub async fn retry(self) -> Result<Version, Error<Self>> {
        let settled = self.claim.retry().await;
        settled.map_err(|error| Self::returned(error, self.key))
    }

    /// Fails the attempt with a delay of its own, see [`Claim::retry_after`].
    pub async fn retry_after(self, delay: Duration) -> Result<Version, Error<Self>> {
        let settled = self.claim.retry_after(delay).await;
        settled.map_err(|error| Self::returned(error, self.key))
    }

    /// Gives the job up, see [`Claim::reject`].
    pub async fn reject(self) -> Result<Version, Error<Self>> {
        let settled = self.claim.reject().await;
        settled.map_err(|error| Self::returned(error, self.key))
    }

    fn returned(error: Error<Claim<Priority, RawKey, Value>>, key: Value) -> Error<Self> {
        error.map(|claim| Self { claim, key })
    }
}
