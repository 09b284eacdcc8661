//! [`Set`]: a replicated set.

use {
    super::{handle::handle, map::entry},
    crate::{
        CollectionConfig, Error, Key, StoreId, Unreadable, Version,
        reading::try_key,
        replicated::{Blueprint, Opening, Replicated, Role, Typed},
        state::{Item, KeyHasher, Keyed, KeyedOperation, Raw, Schema, SetKind, timers::millis},
        type_names,
        value::Encoded,
    },
    core::{borrow::Borrow, future::Future, hash::Hash, marker::PhantomData, time::Duration},
    mosaik_node::Network,
};

/// A replicated set.
///
/// ```
#[doc = mosaik_peers::util::example!()]
/// use mosaik::collections::Set;
///
/// let taken = Set::<u32>::writer(network, "seats.taken");
/// taken.when().online().await;
/// // If several nodes race for a seat, only one succeeds.
/// let is_mine = taken.insert(17).await?.applied();
/// assert!(is_mine);
/// # Ok(()) }
/// ```
///
/// See [the module](crate) for what all collections have in common.
pub struct Set<T: Key, const IS_WRITER: bool = true> {
    pub(crate) shared: Replicated<Keyed<SetKind>>,
    types: PhantomData<fn() -> T>,
}

/// A read-only [`Set`] handle.
pub type SetReader<T> = Set<T, false>;
/// A writable [`Set`] handle.
pub type SetWriter<T> = Set<T, true>;

handle!(Set [T: Key] [T] T, "Opens the set as a reader", SetReader<T>);

impl<T: Key, const IS_WRITER: bool> Typed for Set<T, IS_WRITER> {
    type State = Keyed<SetKind>;

    fn blueprint(store: StoreId, config: CollectionConfig) -> Blueprint<Self::State> {
        let opening = Opening::new(store, config);
        let empty = Keyed::new(KeyHasher::of::<T>(&opening.secret));
        let of = (type_names::exact::<T>(), Schema::none());
        Blueprint::new(opening, of, empty)
    }
}

impl<T: Key, const IS_WRITER: bool> Set<T, IS_WRITER> {
    fn try_entry(_: &Replicated<Keyed<SetKind>>, _: u64, item: &Item) -> Result<T, Unreadable> {
        try_key(item.key())
    }

    /// Returns the number of values.
    pub fn len(&self) -> usize {
        self.shared.len()
    }

    /// Returns `true` if the set contains no values.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns `true` if the set has this value.
    pub fn contains<Q>(&self, value: &Q) -> bool
    where
        T: Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        self.shared.find::<T, Q>(value).is_some()
    }

    /// Returns how long `value` had left to live at the time of the set's latest write, or `None`
    /// if it is absent or has no TTL.
    pub fn ttl<Q>(&self, value: &Q) -> Option<Duration>
    where
        T: Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        let item = self.shared.find::<T, Q>(value)?;
        let left = self.shared.store.read().state.left(item.key());
        left.map(Duration::from_millis)
    }

    /// Returns `true` if the set contains `value`, with a linearizable read. See
    /// [`Map::get_strong`](crate::Map::get_strong).
    pub async fn contains_strong<Q>(&self, value: &Q) -> Result<bool, Error<()>>
    where
        T: Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        self.refreshed().await?;
        Ok(self.contains(value))
    }

    /// Returns whether `other` has all values of this set.
    pub fn is_subset<const W: bool>(&self, other: &Set<T, W>) -> bool {
        let (ours, theirs) = (self.shared.store.frozen(), other.shared.store.frozen());
        let has = |item: &Item| theirs.table.get(item.key()).is_some();
        ours.table.len() <= theirs.table.len() && ours.table.iter().all(has)
    }

    /// Iterates over a snapshot of the values, in no particular order.
    ///
    /// # Panics
    /// At an [`Unreadable`] value, for which [`Set::try_iter`] yields an error.
    pub fn iter(&self) -> impl Iterator<Item = T> {
        self.try_iter()
            .filter_map(|value| self.shared.readable(value, "try_iter"))
    }

    /// Like [`Set::iter`], but yields an error for each value that this program cannot decode.
    pub fn try_iter(&self) -> impl Iterator<Item = Result<T, Unreadable>> {
        let items = self.shared.store.frozen().table.into_items();
        items.map(|item| try_key(item.key()))
    }
}

impl<T: Key> Set<T, true> {
    /// Removes all values.
    pub fn clear(
        &self,
    ) -> impl Future<Output = Result<Version, Error<()>>> + Send + Sync + 'static + use<T> {
        self.shared.submit((), Ok(KeyedOperation::Clear))
    }

    /// Adds a value. [`Version::applied`] tells whether it was new.
    pub fn insert(
        &self,
        value: T,
    ) -> impl Future<Output = Result<Version, Error<T>>> + Send + Sync + 'static + use<T> {
        let encoded = self.shared.encode_key(&value);
        let operation = encoded
            .as_ref()
            .map(|encoded| KeyedOperation::Insert(entry(encoded.nth(0), &[], None)));
        self.shared.submit(value, operation)
    }

    /// Adds a value that expires after `ttl`. Has no effect if it is already present, see
    /// [`Version::applied`]; use [`Set::set_ttl`] to extend it. For how time is measured, see
    /// [`Map::insert_with_ttl`](crate::Map::insert_with_ttl).
    pub fn insert_with_ttl(
        &self,
        value: T,
        ttl: Duration,
    ) -> impl Future<Output = Result<Version, Error<T>>> + Send + Sync + 'static + use<T> {
        let encoded = self.shared.encode_key(&value);
        let operation = encoded
            .as_ref()
            .map(|encoded| KeyedOperation::Insert(entry(encoded.nth(0), &[], Some(ttl))));
        self.shared.submit(value, operation)
    }

    /// Resets a value's TTL; `None` clears it. [`Version::applied`] tells if the value existed.
    pub fn set_ttl(
        &self,
        value: &T,
        ttl: Option<Duration>,
    ) -> impl Future<Output = Result<Version, Error<T>>> + Send + Sync + 'static + use<T> {
        let encoded = self.shared.encode_key(value);
        let operation = encoded
            .as_ref()
            .map(|encoded| KeyedOperation::SetTtl(Raw(encoded.nth(0)), ttl.map(millis)));
        self.shared.submit(value.clone(), operation)
    }

    /// Adds several values atomically. [`Version::applied`] tells whether any of them was new.
    pub fn extend<I>(
        &self,
        values: I,
    ) -> impl Future<Output = Result<Version, Error<Vec<T>>>> + Send + Sync + 'static + use<T, I>
    where
        I: IntoIterator<Item = T>,
    {
        let values: Vec<T> = values.into_iter().collect();
        let mut keys = self.shared.keys();
        let encoded = values
            .iter()
            .try_fold(Encoded::default(), |encoded, value| {
                keys.append(encoded, value)
            });
        let operation = encoded.as_ref().map(|encoded| {
            KeyedOperation::Extend(encoded.iter().map(|key| entry(key, &[], None)).collect())
        });
        self.shared.submit_some(values, operation)
    }

    /// Removes a value. [`Version::applied`] tells whether it was present.
    pub fn remove<Q: Borrow<T>>(
        &self,
        value: &Q,
    ) -> impl Future<Output = Result<Version, Error<T>>> + Send + Sync + 'static + use<T, Q> {
        let value = value.borrow();
        let encoded = self.shared.encode_removed(core::slice::from_ref(value));
        let operation = encoded.as_ref().map(|keys| match keys.only() {
            Some(key) => KeyedOperation::Remove(Raw(key)),
            None => KeyedOperation::RemoveMany(keys.iter().map(Raw).collect()),
        });
        self.shared.submit(value.clone(), operation)
    }

    /// Removes several values atomically. [`Version::applied`] tells whether any was present.
    pub fn remove_many<I>(
        &self,
        values: I,
    ) -> impl Future<Output = Result<Version, Error<Vec<T>>>> + Send + Sync + 'static + use<T, I>
    where
        I: IntoIterator<Item = T>,
    {
        let values: Vec<T> = values.into_iter().collect();
        let encoded = self.shared.encode_removed(&values);
        let operation = encoded
            .as_ref()
            .map(|encoded| KeyedOperation::RemoveMany(encoded.iter().map(Raw).collect()));
        self.shared.submit_some(values, operation)
    }
}
