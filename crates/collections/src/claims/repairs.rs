//! Delays, retries, skips and discards jobs. All four handles of a queue share this code.

use {
    crate::{
        Error, OrderedKey, Progress, Unreadable, Version,
        remote::{Listing, Remote},
        replicated::Replicated,
        state::{Item, Queue, QueueOperation, Raw, Repair},
        wire::{STANDING, Scan, Selection},
    },
    futures::{StreamExt, TryStreamExt, future::try_join_all},
    mosaik_peers::util::progress::DELAY_TOO_LONG,
    mosaik_state::work::Due,
};

/// How many dead letters are changed at a time.
const DEAD_LETTER_BATCH: usize = 256;

/// A queue with or without a replica, whose jobs are named by their encoded keys.
pub(crate) trait Jobs: Sync {
    fn change(
        &self,
        operation: QueueOperation<'_>,
    ) -> impl Future<Output = Result<Version, Error<()>>> + Send;

    fn may_be_backing_off(
        &self,
        key: &[u8],
    ) -> impl Future<Output = Result<bool, Error<()>>> + Send;

    fn dead_keys(&self) -> impl Future<Output = Result<Vec<Vec<u8>>, Error<()>>> + Send;
}

impl<P: OrderedKey> Jobs for Replicated<Queue<P>> {
    async fn change(&self, operation: QueueOperation<'_>) -> Result<Version, Error<()>> {
        self.submit((), Ok(operation)).await
    }

    async fn may_be_backing_off(&self, key: &[u8]) -> Result<bool, Error<()>> {
        let state = &self.store.read().state;
        Ok(state.attempts(key) > 0 && state.delay_left(key).is_some())
    }

    async fn dead_keys(&self) -> Result<Vec<Vec<u8>>, Error<()>> {
        self.refreshed().await?;
        let state = self.store.frozen();
        Ok(state
            .dead_letters()
            .map(|item| item.key().to_vec())
            .collect())
    }
}

impl Jobs for Remote {
    async fn change(&self, operation: QueueOperation<'_>) -> Result<Version, Error<()>> {
        self.write(operation).await
    }

    async fn may_be_backing_off(&self, key: &[u8]) -> Result<bool, Error<()>> {
        let answer = self.has(key).await?;
        Ok(answer.attempts > 0 && answer.ttl.is_some())
    }

    async fn dead_keys(&self) -> Result<Vec<Vec<u8>>, Error<()>> {
        let keys = self.list(Selection::DeadLetters, |_, item| Ok(item.key().to_vec()));
        keys.try_collect().await
    }
}

pub(crate) fn checked(due: Option<Due>) -> Result<Due, Error<()>> {
    due.ok_or_else(|| Error::Invalid((), DELAY_TOO_LONG.to_owned()))
}

/// Requeues a dead letter, or else ends the delay after a failure.
pub(crate) async fn retry(jobs: &impl Jobs, key: &[u8]) -> Result<Version, Error<()>> {
    let version = jobs.change(QueueOperation::Requeue(Raw(key))).await?;
    if version.applied() || !jobs.may_be_backing_off(key).await? {
        return Ok(version);
    }
    jobs.change(QueueOperation::Repair(Raw(key), Repair::Hasten))
        .await
}

pub(crate) async fn for_dead_letters(
    jobs: &impl Jobs,
    operation: fn(Raw<'_>) -> QueueOperation<'_>,
) -> Result<u64, Error<()>> {
    let (keys, mut count) = (jobs.dead_keys().await?, 0);
    for (batch, nth) in keys.chunks(DEAD_LETTER_BATCH).zip(0..) {
        let mut changes = Vec::new();
        for key in batch {
            changes.push(jobs.change(operation(Raw(key))));
        }
        let versions = try_join_all(changes).await.map_err(|error| {
            // Earlier batches have taken effect.
            if nth > 0 && error.is_surely_not_done() {
                Error::Unknown(())
            } else {
                error
            }
        })?;
        count += versions.iter().filter(|version| version.applied()).count() as u64;
    }
    Ok(count)
}

impl<P: OrderedKey> Replicated<Queue<P>> {
    pub(crate) fn pending<K>(
        &self,
        decode: impl Fn(&[u8]) -> Result<K, Unreadable>,
    ) -> Vec<Result<(K, Progress), Unreadable>> {
        let state = self.store.frozen();
        let jobs = state.unfinished();
        jobs.map(|(item, standing)| Ok((decode(item.key())?, Progress::of(standing))))
            .collect()
    }
}

impl Remote {
    pub(crate) fn pending<K: Send + 'static>(
        &self,
        decode: impl Fn(&[u8]) -> Result<K, Unreadable> + Send + 'static,
    ) -> Listing<(K, Progress)> {
        let read = move |_: &Self, item: &Item| {
            let standing = postcard::from_bytes(item.value()).ok();
            let Some(standing) = standing.filter(|_| item.schema() == STANDING) else {
                return Ok(None);
            };
            Ok(Some((decode(item.key())?, Progress::of(standing))))
        };
        let malformed = || Error::Invalid((), "the server's list of jobs is malformed".to_owned());
        let scan = Scan {
            wants_standings: true,
            ..Scan::new(Selection::All, false)
        };
        let jobs = self.scan(scan, read);
        jobs.map(move |job| job?.ok_or_else(malformed)).boxed()
    }
}

/// Generates the repairs of a handle that has its [`Jobs`] in the field `$jobs`, and a method
/// `stored_key`.
macro_rules! repairs {
    ($jobs:ident, [$($generics:tt)*] $key:ty) => {
        /// Lets a dead letter be claimed again with no attempts counted, or ends the delay after a
        /// job's failure. [`Version::applied`] is `false` if the job is in neither state.
        pub async fn retry<$($generics)*>(&self, key: &$key) -> Result<Version, Error<()>> {
            $crate::claims::repairs::retry(&self.$jobs, &self.stored_key(key).await?).await
        }

        /// Removes a job in any state, like `remove`. [`Version::applied`] tells whether it
        /// existed.
        pub async fn skip<$($generics)*>(&self, key: &$key) -> Result<Version, Error<()>> {
            let key = self.stored_key(key).await?;
            Jobs::change(&self.$jobs, QueueOperation::Remove(Raw(&key))).await
        }

        /// Removes a job only if it is a dead letter. [`Version::applied`] tells whether it was.
        pub async fn discard<$($generics)*>(&self, key: &$key) -> Result<Version, Error<()>> {
            let key = self.stored_key(key).await?;
            Jobs::change(&self.$jobs, QueueOperation::Repair(Raw(&key), Repair::Discard)).await
        }

        /// Removes a job only if it was inserted with a delay, and is not due yet.
        /// [`Version::applied`] tells whether it was.
        pub async fn cancel<$($generics)*>(&self, key: &$key) -> Result<Version, Error<()>> {
            let key = self.stored_key(key).await?;
            Jobs::change(&self.$jobs, QueueOperation::Repair(Raw(&key), Repair::Cancel)).await
        }

        /// [Retries](Self::retry) all dead letters, and returns their number. After an error, some
        /// may have been retried.
        pub async fn retry_dead_letters(&self) -> Result<u64, Error<()>> {
            $crate::claims::repairs::for_dead_letters(&self.$jobs, |key| QueueOperation::Requeue(key)).await
        }

        /// [Discards](Self::discard) all dead letters, and returns their number. After an error,
        /// some may have been removed.
        pub async fn discard_dead_letters(&self) -> Result<u64, Error<()>> {
            let discard: fn(Raw<'_>) -> QueueOperation<'_> = |key| QueueOperation::Repair(key, Repair::Discard);
            $crate::claims::repairs::for_dead_letters(&self.$jobs, discard).await
        }
    };
}

/// Generates the delayed inserts of a handle that has a method `schedule`.
macro_rules! delays {
    ($priority:ty, $key:ty, $value:ty) => {
        /// Like [`insert_if_absent`](Self::insert_if_absent), for a job that is due after `delay`,
        /// at most [`MAX_DELAY`](crate::MAX_DELAY). Until then it cannot be claimed,
        /// but [cancelled](Self::cancel).
        pub async fn insert_after(
            &self,
            delay: core::time::Duration,
            priority: $priority,
            key: $key,
            value: $value,
        ) -> Result<Version, Error<()>> {
            let due =
                $crate::claims::repairs::checked(mosaik_peers::util::progress::due_after(delay))?;
            self.schedule(due, priority, key, value).await
        }

        /// Like [`insert_after`](Self::insert_after), with a time by the leader's clock. A job
        /// whose time has passed is due at once.
        pub async fn insert_at(
            &self,
            time: std::time::SystemTime,
            priority: $priority,
            key: $key,
            value: $value,
        ) -> Result<Version, Error<()>> {
            let due = $crate::claims::repairs::checked(mosaik_peers::util::progress::due_at(time))?;
            self.schedule(due, priority, key, value).await
        }
    };
}

pub(crate) use {delays, repairs};
