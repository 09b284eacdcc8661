//! [`PriorityQueue`]: a replicated priority queue.

#![allow(
    clippy::needless_pass_by_value,
    reason = "write methods take priorities and values by value"
)]
#![allow(clippy::type_complexity, reason = "an entry has three parts")]

mod admission;
mod unreadable;

pub use admission::Admission;
use {
    super::handle::handle,
    crate::{
        CollectionConfig, Error, Key, OrderedKey, StoreId, Value, Version,
        description::Order,
        reading::{jobs::without_priority, unreadable::Place},
        replicated::{Blueprint, Opening, Replicated, Role, Typed},
        state::{KeyHasher, Pushed, Queue, QueueOperation, Raw, Schema},
        type_names,
        value::Encoded,
    },
    core::{
        borrow::Borrow,
        future::Future,
        hash::Hash,
        marker::PhantomData,
        ops::{Bound, RangeBounds},
    },
    mosaik_node::Network,
};

/// A replicated queue of keyed entries, ordered by priority.
///
/// Entries of equal priority are ordered by when that priority was assigned. A full queue rejects
/// new entries, see [`Version::applied`], unless they are inserted with
/// [`insert_evicting_min`](Self::insert_evicting_min) or
/// [`insert_evicting_max`](Self::insert_evicting_max).
///
/// ```
#[doc = mosaik_peers::util::example!()]
/// use mosaik::collections::PriorityQueue;
/// use std::time::Duration;
///
/// let jobs = PriorityQueue::<u8, u64, String>::writer(network, "jobs");
/// jobs.when().online().await;
/// jobs.insert(1, 4711, "send the invoice".to_owned()).await?;
/// // One worker claims the job. If that worker dies, another one takes over.
/// if let Some(job) = jobs.claim(Duration::from_secs(30)).await? {
///     println!("{}", job.value());
///     job.done().await?;
/// }
/// # Ok(()) }
/// ```
///
/// See [the module](crate) for what all collections have in common.
pub struct PriorityQueue<
    P: OrderedKey,
    K: Key,
    V: Value,
    const CAP: u64 = { u64::MAX },
    const IS_WRITER: bool = true,
> {
    pub(crate) shared: Replicated<Queue<P>>,
    types: PhantomData<fn() -> (P, K, V)>,
}

/// A read-only [`PriorityQueue`] handle.
pub type PriorityQueueReader<P, K, V, const CAP: u64 = { u64::MAX }> =
    PriorityQueue<P, K, V, CAP, false>;
/// A writable [`PriorityQueue`] handle.
pub type PriorityQueueWriter<P, K, V, const CAP: u64 = { u64::MAX }> =
    PriorityQueue<P, K, V, CAP, true>;
/// A [`PriorityQueue`] of at most `CAP` entries.
pub type BoundedPriorityQueue<P, K, V, const CAP: u64, const IS_WRITER: bool = true> =
    PriorityQueue<P, K, V, CAP, IS_WRITER>;
/// A [`PriorityQueue`] of any number of entries.
pub type UnboundedPriorityQueue<P, K, V, const IS_WRITER: bool = true> =
    PriorityQueue<P, K, V, { u64::MAX }, IS_WRITER>;

handle!(
    PriorityQueue [P: OrderedKey, K: Key, V: Value, const CAP: u64] [P, K, V, CAP] (P, K, V),
    "Opens the queue as a reader", PriorityQueueReader<P, K, V, CAP>
);

impl<P: OrderedKey, K: Key, V: Value, const CAP: u64, const IS_WRITER: bool> Typed
    for PriorityQueue<P, K, V, CAP, IS_WRITER>
{
    type State = Queue<P>;

    fn blueprint(store: StoreId, config: CollectionConfig) -> Blueprint<Self::State> {
        let mut opening = Opening::new(store, config).reporting_types::<K, V>();
        opening.order = Order::of::<P>();
        let empty = Queue::new(KeyHasher::of::<K>(&opening.secret), CAP);
        let (priority, key) = (type_names::exact::<P>(), type_names::exact::<K>());
        let room = match CAP {
            u64::MAX => String::new(),
            _ => format!(", at most {CAP}"),
        };
        let of = format!("{priority}, {key}, {}{room}", type_names::rough::<V>());
        Blueprint::new(opening, (of, Schema::of::<V>()), empty)
    }
}

impl<P: OrderedKey, K: Key, V: Value, const CAP: u64, const IS_WRITER: bool>
    PriorityQueue<P, K, V, CAP, IS_WRITER>
{
    /// Returns the number of entries.
    pub fn len(&self) -> usize {
        self.shared.len()
    }

    /// Returns `true` if there is no entry.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the maximum number of entries.
    pub const fn capacity(&self) -> u64 {
        CAP
    }

    /// Returns `true` if there is an entry with this key.
    pub fn contains_key<Q>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        self.shared.find::<K, Q>(key).is_some()
    }

    /// Returns the value of this key.
    ///
    /// # Panics
    /// If this program cannot decode the value, for which [`Self::try_get`] returns an error.
    pub fn get<Q>(&self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        self.shared.readable(self.try_get(key), "try_get")?
    }

    /// Returns the priority of this key.
    ///
    /// # Panics
    /// If this program cannot decode the priority, for which [`Self::try_iter`] yields an error.
    pub fn get_priority<Q>(&self, key: &Q) -> Option<P>
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        let item = self.shared.find::<K, Q>(key)?;
        self.shared
            .readable(self.shared.priority::<P, K>(&item), "try_iter")
    }

    /// Returns the entry with the lowest priority. If several entries have that priority,
    /// returns the one that has had it longest.
    ///
    /// # Panics
    /// If this program cannot decode the entry, for which [`Self::try_get_min`] returns an error.
    pub fn get_min(&self) -> Option<(P, K, V)> {
        let state = self.shared.store.frozen();
        let mut items = state.unranked().chain(state.order.values());
        items.find_map(|item| self.shared.readable(self.job(item), "try_get_min"))
    }

    /// Returns the entry with the highest priority. If several entries have that priority,
    /// returns the one that has had it longest.
    ///
    /// # Panics
    /// If this program cannot decode the entry, for which [`Self::try_get_max`] returns an error.
    pub fn get_max(&self) -> Option<(P, K, V)> {
        let state = self.shared.store.frozen();
        let mut items = state.unranked().chain(state.highest_first());
        items.find_map(|item| self.shared.readable(self.job(item), "try_get_max"))
    }

    /// Returns the highest priority of any entry.
    pub fn max_priority(&self) -> Option<P> {
        let content = self.shared.store.read();
        content
            .state
            .order
            .get_max()
            .map(|((priority, _), _)| priority.clone())
    }

    /// Returns the lowest priority of any entry.
    pub fn min_priority(&self) -> Option<P> {
        let content = self.shared.store.read();
        content
            .state
            .order
            .get_min()
            .map(|((priority, _), _)| priority.clone())
    }

    /// Iterates over a snapshot of the entries, the lowest priority first.
    ///
    /// # Panics
    /// At an entry that this program cannot decode, as `iter_asc` and `iter_desc` do.
    /// [`Self::try_iter`] yields an error instead.
    pub fn iter(&self) -> impl Iterator<Item = (P, K, V)> {
        self.iter_asc()
    }

    /// Iterates over a snapshot of the entries, the lowest priority first.
    pub fn iter_asc(&self) -> impl Iterator<Item = (P, K, V)> {
        self.try_iter()
            .filter_map(|entry| self.shared.readable(entry, "try_iter"))
    }

    /// Iterates over a snapshot of the entries, the highest priority first. This is the exact
    /// reverse of `iter_asc`, including among entries of equal priority.
    pub fn iter_desc(&self) -> impl Iterator<Item = (P, K, V)> {
        self.try_iter()
            .rev()
            .filter_map(|entry| self.shared.readable(entry, "try_iter"))
    }
}

impl<P: OrderedKey, K: Key, V: Value, const CAP: u64> PriorityQueue<P, K, V, CAP, true> {
    /// Adds an entry, or replaces the one with the same key. Has no effect if the key is new and
    /// the queue is full, see [`Version::applied`].
    ///
    /// The entry is a new job, with no attempts counted. If the key is claimed, the claim holds,
    /// and the new job waits for it to end. To avoid repeating a job, use
    /// [`Self::insert_if_absent`].
    ///
    /// The previous value is checked as in [`Map::insert`](crate::Map::insert).
    pub fn insert(
        &self,
        priority: P,
        key: K,
        value: V,
    ) -> impl Future<Output = Result<Version, Error<(P, K, V)>>>
    + Send
    + Sync
    + 'static
    + use<P, K, V, CAP> {
        let encoded = Encoded::default().key(&priority);
        let encoded = encoded.and_then(|encoded| {
            self.overwritten(self.shared.keys().append(encoded, &key)?)?
                .value(&value)
        });
        let operation = encoded
            .as_ref()
            .map(|encoded| QueueOperation::Insert(pushed(encoded, 0)));
        self.shared.submit((priority, key, value), operation)
    }

    /// Adds several entries atomically. Has no effect unless all fit, see [`Version::applied`].
    pub fn extend<I>(
        &self,
        items: I,
    ) -> impl Future<Output = Result<Version, Error<Vec<(P, K, V)>>>>
    + Send
    + Sync
    + 'static
    + use<P, K, V, CAP, I>
    where
        I: IntoIterator<Item = (P, K, V)>,
    {
        let entries: Vec<(P, K, V)> = items.into_iter().collect();
        let mut keys = self.shared.keys();
        let encoded =
            entries
                .iter()
                .try_fold(Encoded::default(), |encoded, (priority, key, value)| {
                    self.overwritten(keys.append(encoded.key(priority)?, key)?)?
                        .value(value)
                });
        let operation = encoded.as_ref().map(|encoded| {
            let each = (0..entries.len()).map(|nth| pushed(encoded, nth));
            QueueOperation::Extend(each.collect())
        });
        self.shared.submit_some(entries, operation)
    }

    /// Changes the priority of a key. [`Version::applied`] tells whether the key existed.
    pub fn update_priority(
        &self,
        key: &K,
        new_priority: P,
    ) -> impl Future<Output = Result<Version, Error<K>>> + Send + Sync + 'static + use<P, K, V, CAP>
    {
        let encoded = self.shared.encode_key(key);
        let encoded = encoded.and_then(|encoded| encoded.key(&new_priority));
        let operation = encoded.as_ref().map(|encoded| QueueOperation::SetPriority {
            key: Raw(encoded.nth(0)),
            priority: Raw(encoded.nth(1)),
        });
        self.shared.submit(key.clone(), operation)
    }

    /// Replaces the whole value of a key. [`Version::applied`] tells whether the key existed.
    ///
    /// The entry remains the same job: if it is claimed,
    /// [`Claim::done`](crate::Claim::done) still removes it.
    pub fn update_value(
        &self,
        key: &K,
        new_value: V,
    ) -> impl Future<Output = Result<Version, Error<K>>> + Send + Sync + 'static + use<P, K, V, CAP>
    {
        let encoded = self
            .shared
            .encode_key(key)
            .and_then(|key| self.overwritten(key));
        let encoded = encoded.and_then(|encoded| encoded.value(&new_value));
        let operation = encoded.as_ref().map(|encoded| QueueOperation::SetValue {
            key: Raw(encoded.nth(0)),
            value: Raw(encoded.nth(1)),
        });
        self.shared.submit(key.clone(), operation)
    }

    /// Changes the value of a key, or removes the entry, if the current value is as expected.
    /// [`Version::applied`] tells whether the comparison succeeded.
    ///
    /// Treats unknown fields and unreadable values as
    /// [`Map::update`](crate::Map::update) does.
    pub fn compare_exchange_value(
        &self,
        key: &K,
        expected: V,
        new: Option<V>,
    ) -> impl Future<Output = Result<Version, Error<K>>> + Send + Sync + 'static + use<P, K, V, CAP>
    {
        let stored = self.shared.find::<K, K>(key);
        let stored = stored.as_ref().and_then(without_priority);
        let encoded = self.shared.encode_key(key).and_then(|key| {
            let (place, stored) = (Place::key::<K>(), stored.as_ref());
            Ok((
                key,
                self.shared
                    .exchange(place, stored, Some(&expected), new.as_ref())?,
            ))
        });
        let operation = encoded
            .as_ref()
            .map(|(key, exchange)| QueueOperation::Exchange {
                key: Raw(key.nth(0)),
                expected: Raw(exchange.expected.as_deref().unwrap_or_default()),
                new: exchange.new.as_deref().map(Raw),
            });
        self.shared.submit(key.clone(), operation)
    }

    /// Removes all entries.
    pub fn clear(
        &self,
    ) -> impl Future<Output = Result<Version, Error<()>>> + Send + Sync + 'static + use<P, K, V, CAP>
    {
        self.shared.submit((), Ok(QueueOperation::Clear))
    }

    /// Removes the entry with this key. [`Version::applied`] tells whether it existed, so only one
    /// of several concurrent removals sees `true`.
    pub fn remove(
        &self,
        key: &K,
    ) -> impl Future<Output = Result<Version, Error<K>>> + Send + Sync + 'static + use<P, K, V, CAP>
    {
        let encoded = self.shared.encode_removed(core::slice::from_ref(key));
        let operation = encoded.as_ref().map(|keys| match keys.only() {
            Some(key) => QueueOperation::Remove(Raw(key)),
            None => QueueOperation::RemoveMany(keys.iter().map(Raw).collect()),
        });
        self.shared.submit(key.clone(), operation)
    }

    /// Removes these keys atomically. [`Version::applied`] tells whether any of them existed.
    pub fn remove_keys<I>(
        &self,
        keys: I,
    ) -> impl Future<Output = Result<Version, Error<Vec<K>>>>
    + Send
    + Sync
    + 'static
    + use<P, K, V, CAP, I>
    where
        I: IntoIterator<Item = K>,
    {
        let keys: Vec<K> = keys.into_iter().collect();
        let encoded = self.shared.encode_removed(&keys);
        let operation = encoded
            .as_ref()
            .map(|keys| QueueOperation::RemoveMany(keys.iter().map(Raw).collect()));
        self.shared.submit_some(keys, operation)
    }

    /// Removes the entries in a priority range. [`Version::applied`] tells whether any existed.
    pub fn remove_range<R>(
        &self,
        range: R,
    ) -> impl Future<Output = Result<Version, Error<()>>> + Send + Sync + 'static + use<P, K, V, CAP, R>
    where
        R: RangeBounds<P>,
    {
        let encode = |bound: Bound<&P>| match bound {
            Bound::Included(priority) => Encoded::default().key(priority).map(Bound::Included),
            Bound::Excluded(priority) => Encoded::default().key(priority).map(Bound::Excluded),
            Bound::Unbounded => Ok(Bound::Unbounded),
        };
        let from = encode(range.start_bound());
        let encoded = from.and_then(|from| Ok((from, encode(range.end_bound())?)));
        let operation = encoded.as_ref().map(|(from, to)| {
            let (from, to) = (from.as_ref(), to.as_ref());
            QueueOperation::RemoveRange(
                from.map(|bound| Raw(bound.nth(0))),
                to.map(|bound| Raw(bound.nth(0))),
            )
        });
        self.shared.submit((), operation)
    }
}

pub(crate) fn pushed(encoded: &Encoded, nth: usize) -> Pushed<'_> {
    Pushed {
        priority: Raw(encoded.nth(3 * nth)),
        key: Raw(encoded.nth(3 * nth + 1)),
        value: Raw(encoded.nth(3 * nth + 2)),
    }
}
