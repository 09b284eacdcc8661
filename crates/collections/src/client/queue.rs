//! [`QueueClient`]: a priority queue without a replica.

use {
    super::{client, encode_key},
    crate::{
        Claim, Error, Key, OrderedKey, PriorityQueue, Progress, RetryPolicy, Value, Version,
        claims::repairs::{Jobs, delays, repairs},
        reading::try_key,
        remote::{Listing, Remote, Watch, unreadable},
        state::{Item, QueueOperation, Raw, Repair},
        types::queue::pushed,
        value::Encoded,
        wire::Selection,
    },
    core::{marker::PhantomData, time::Duration},
    mosaik_state::work::Due,
};

/// A [`PriorityQueue`] without a replica. See [the module](super).
///
/// ```
#[doc = mosaik_peers::util::example!(server)]
/// use {mosaik::collections::PriorityQueue, std::time::Duration};
///
/// let mails = PriorityQueue::<u8, u64, String>::client(network, "mails");
/// mails.online().await?;
/// mails.insert(0, 17, "welcome".to_owned()).await?;
///
/// let job = mails.claim_next(Duration::from_secs(30)).await?;
/// assert_eq!(job.value(), "welcome");
/// job.done().await?;
/// assert!(mails.is_empty().await?);
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct QueueClient<P: OrderedKey, K: Key, V: Value> {
    remote: Remote,
    types: PhantomData<fn(P, K, V)>,
}

client!(open [P: OrderedKey, K: Key, V: Value, const CAP: u64] PriorityQueue<P, K, V, CAP> => QueueClient<P, K, V>);
client!(typed [P: OrderedKey, K: Key, V: Value] QueueClient<P, K, V>);

impl<P: OrderedKey, K: Key, V: Value> QueueClient<P, K, V> {
    /// Returns the value of the job with this key.
    pub async fn get<Q: ToOwned<Owned = K> + ?Sized>(
        &self,
        key: &Q,
    ) -> Result<Option<V>, Error<()>> {
        let item = self.remote.get(encode_key(key)?.last()).await?;
        let job = item
            .map(|item| self.remote.job::<P, K, V>(&item))
            .transpose();
        Ok(job.map_err(unreadable)?.map(|(_, _, value)| value))
    }

    /// Returns how often a job has been tried, or `None` if there is no such job.
    pub async fn attempts<Q: ToOwned<Owned = K> + ?Sized>(
        &self,
        key: &Q,
    ) -> Result<Option<u32>, Error<()>> {
        let answer = self.remote.has(encode_key(key)?.last()).await?;
        Ok(answer.applied.then_some(answer.attempts))
    }

    /// Lists the jobs, the lowest priority first.
    pub fn entries(&self) -> Listing<(P, K, V)> {
        self.remote
            .list(Selection::All, |remote, item| remote.job(item))
    }

    /// Lists the jobs that have run out of attempts.
    pub fn dead_letters(&self) -> Listing<(P, K, V)> {
        self.remote
            .list(Selection::DeadLetters, |remote, item| remote.job(item))
    }

    /// Lists each job's key with its progress, see [`PriorityQueue::pending`].
    pub fn pending(&self) -> Listing<(K, Progress)> {
        self.remote.pending(try_key)
    }

    repairs!(remote, [Q: ToOwned<Owned = K> + ?Sized] Q);

    delays!(P, K, V);

    #[allow(clippy::unused_async, reason = "other handles wait for a server here")]
    async fn stored_key<Q: ToOwned<Owned = K> + ?Sized>(
        &self,
        key: &Q,
    ) -> Result<Vec<u8>, Error<()>> {
        Ok(encode_key(key)?.last().to_vec())
    }

    async fn schedule(
        &self,
        due: Due,
        priority: P,
        key: K,
        value: V,
    ) -> Result<Version, Error<()>> {
        let job = Encoded::default()
            .key(&priority)?
            .key(&key)?
            .value(&value)?;
        self.remote
            .write(QueueOperation::Schedule(pushed(&job, 0), due))
            .await
    }

    /// Returns a stream of the current content followed by every change.
    pub fn changes(&self) -> Watch<(P, K, V)> {
        self.remote
            .watch(Selection::All, |remote, item| remote.job(item))
    }

    /// Adds or replaces a job, see [`PriorityQueue::insert`].
    pub async fn insert(&self, priority: P, key: K, value: V) -> Result<Version, Error<()>> {
        self.extend([(priority, key, value)]).await
    }

    /// Adds a job unless its key is in the queue, see [`PriorityQueue::insert_if_absent`].
    pub async fn insert_if_absent(
        &self,
        priority: P,
        key: K,
        value: V,
    ) -> Result<Version, Error<()>> {
        let encoded = Encoded::default()
            .key(&priority)?
            .key(&key)?
            .value(&value)?;
        self.remote
            .write(QueueOperation::InsertIfAbsent(pushed(&encoded, 0)))
            .await
    }

    /// Adds several jobs atomically. Has no effect unless all fit, see [`Version::applied`].
    pub async fn extend(
        &self,
        jobs: impl IntoIterator<Item = (P, K, V)>,
    ) -> Result<Version, Error<()>> {
        let encoded = jobs
            .into_iter()
            .try_fold(Encoded::default(), |all, (priority, key, value)| {
                all.key(&priority)?.key(&key)?.value(&value)
            })?;
        let jobs = (0..encoded.iter().count() / 3)
            .map(|nth| pushed(&encoded, nth))
            .collect();
        let keys: Vec<_> = encoded.iter().skip(1).step_by(3).collect();
        let check = |remote: &Remote, item: &Item| remote.check_replaceable_job::<P, K, V>(item);
        self.remote
            .replace::<V>(&keys, check, QueueOperation::Extend(jobs))
            .await
    }

    /// Changes a job's priority. [`Version::applied`] tells whether the job existed.
    pub async fn update_priority<Q: ToOwned<Owned = K> + ?Sized>(
        &self,
        key: &Q,
        priority: P,
    ) -> Result<Version, Error<()>> {
        let encoded = encode_key(key)?.key(&priority)?;
        self.remote
            .write(QueueOperation::SetPriority {
                key: Raw(encoded.nth(0)),
                priority: Raw(encoded.nth(1)),
            })
            .await
    }

    /// Removes a job. [`Version::applied`] tells whether it existed.
    pub async fn remove<Q: ToOwned<Owned = K> + ?Sized>(
        &self,
        key: &Q,
    ) -> Result<Version, Error<()>> {
        self.remote
            .write(QueueOperation::Remove(Raw(encode_key(key)?.last())))
            .await
    }

    /// Lets a dead letter be claimed again, see [`PriorityQueue::requeue`].
    pub async fn requeue<Q: ToOwned<Owned = K> + ?Sized>(
        &self,
        key: &Q,
    ) -> Result<Version, Error<()>> {
        self.remote
            .write(QueueOperation::Requeue(Raw(encode_key(key)?.last())))
            .await
    }

    /// Removes all jobs.
    pub async fn clear(&self) -> Result<Version, Error<()>> {
        self.remote.write(QueueOperation::Clear).await
    }

    /// Claims the free job with the lowest priority, if there is one. See [`PriorityQueue::claim`].
    pub async fn claim(&self, lease: Duration) -> Result<Option<Claim<P, K, V>>, Error<()>> {
        self.claim_with(lease, RetryPolicy::default()).await
    }

    /// Like [`claim`](Self::claim), but `policy` decides what happens if the attempt fails.
    pub async fn claim_with(
        &self,
        lease: Duration,
        policy: RetryPolicy,
    ) -> Result<Option<Claim<P, K, V>>, Error<()>> {
        self.remote.claim(lease, policy, None).await
    }

    /// Like [`claim`](Self::claim), but waits for a free job, and for a server.
    pub async fn claim_next(&self, lease: Duration) -> Result<Claim<P, K, V>, Error<()>> {
        self.claim_next_with(lease, RetryPolicy::default()).await
    }

    /// Like [`claim_next`](Self::claim_next), but `policy` decides what happens if the attempt
    /// fails.
    pub async fn claim_next_with(
        &self,
        lease: Duration,
        policy: RetryPolicy,
    ) -> Result<Claim<P, K, V>, Error<()>> {
        self.remote.claim_next(lease, policy).await
    }
}
