//! [`RetryPolicy`] and dead letters: what becomes of a job that fails.

use {
    super::repairs::{Jobs, delays, repairs},
    crate::{
        Error, Key, OrderedKey, PriorityQueue, Progress, Unreadable, Value, Version,
        reading::try_key,
        state::{Policy, QueueOperation, Raw, Repair},
        types::queue::pushed,
        value::Encoded,
    },
    core::{borrow::Borrow, hash::Hash, time::Duration},
    mosaik_state::work::Due,
};

/// When a failed job is tried again, and how often. See [`PriorityQueue::claim_with`].
///
/// An attempt fails if its [`Claim`](super::Claim) is dropped or reported as failed, or if its
/// lease expires. By default, the job is then delayed by 100 ms, and by twice as long after each
/// further failure, up to 10 minutes. It is never given up.
///
/// The policy of a job's latest claim applies, so workers need not agree on one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetryPolicy(pub(super) Policy);

impl Default for RetryPolicy {
    fn default() -> Self {
        Self(Policy::default()).with_backoff(Duration::from_millis(100), Duration::from_mins(10))
    }
}

impl RetryPolicy {
    /// Delays a job by `min` after its first failure, and doubles that with each further one, up
    /// to `max`. A `max` below `min` is raised to `min`.
    #[must_use]
    pub fn with_backoff(mut self, min: Duration, max: Duration) -> Self {
        self.0.min_backoff_ms = delay_ms(min);
        self.0.max_backoff_ms = delay_ms(max.max(min));
        self
    }

    /// Makes a job a [dead letter](PriorityQueue::dead_letters) once it has failed `attempts`
    /// times. Every job gets at least one attempt.
    #[must_use]
    pub const fn with_max_attempts(mut self, attempts: u32) -> Self {
        self.0.max_attempts = Some(attempts);
        self
    }
}

/// Rounds up, so that only a zero duration means no delay.
pub(super) fn delay_ms(delay: Duration) -> u64 {
    u64::try_from(delay.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}

impl<P: OrderedKey, K: Key, V: Value, const CAP: u64, const IS_WRITER: bool>
    PriorityQueue<P, K, V, CAP, IS_WRITER>
{
    /// Returns how often the job with this key has been tried, including a current attempt.
    pub fn attempts<Q>(&self, key: &Q) -> Option<u32>
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        let state = &self.shared.store.read().state;
        let item = state.table.look_up::<K, Q>(key)?;
        Some(state.attempts(item.key()))
    }

    /// Returns each job's key with its state, attempts, worker, last error and next try. The jobs
    /// that have been tried come first.
    pub fn pending(&self) -> Vec<Result<(K, Progress), Unreadable>> {
        self.shared.pending(try_key)
    }

    /// Returns the jobs that were given up, see [`RetryPolicy::with_max_attempts`] and
    /// [`Claim::reject`](super::Claim::reject).
    ///
    /// They cannot be claimed, but remain entries of the queue and count towards its length and
    /// capacity until they are [requeued](Self::requeue), removed or inserted again.
    #[allow(clippy::type_complexity, reason = "an entry has three parts")]
    pub fn dead_letters(&self) -> Vec<Result<(P, K, V), Unreadable>> {
        let state = self.shared.store.frozen();
        state.dead_letters().map(|item| self.job(item)).collect()
    }
}

impl<P: OrderedKey, K: Key, V: Value, const CAP: u64> PriorityQueue<P, K, V, CAP, true> {
    repairs!(shared, [] K);

    delays!(P, K, V);

    #[allow(clippy::unused_async, reason = "other handles wait for a server here")]
    async fn stored_key(&self, key: &K) -> Result<Vec<u8>, Error<()>> {
        Ok(self.shared.encode_key(key)?.last().to_vec())
    }

    async fn schedule(
        &self,
        due: Due,
        priority: P,
        key: K,
        value: V,
    ) -> Result<Version, Error<()>> {
        let job = Encoded::default().key(&priority)?;
        let job = self.shared.keys().append(job, &key)?.value(&value)?;
        self.shared
            .change(QueueOperation::Schedule(pushed(&job, 0), due))
            .await
    }

    /// Lets a dead letter be claimed again, with no attempts counted. Its stored value is not
    /// rewritten. [`Version::applied`] tells whether `key` was a dead letter.
    ///
    /// The write is submitted only when the future is polled.
    pub async fn requeue(&self, key: &K) -> Result<Version, Error<K>> {
        let encoded = self.shared.encode_key(key);
        let operation = encoded
            .as_ref()
            .map(|encoded| QueueOperation::Requeue(Raw(encoded.nth(0))));
        self.shared.submit(key.clone(), operation).await
    }
}
