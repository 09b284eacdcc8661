//! [`Map`]: a replicated map.

#![allow(
    clippy::type_complexity,
    reason = "compare-exchange errors return all arguments"
)]

use {
    super::handle::handle,
    crate::{
        CollectionConfig, Error, Integer, Key, StoreId, Transaction, Unreadable, Value, Version,
        error::WriteRejection,
        reading::{replacing::Exchange, try_key, unreadable::Place},
        replicated::{Blueprint, Opening, Replicated, Role, Typed},
        state::{
            self, Entry, Item, KeyHasher, Keyed, KeyedOperation, MapKind, Raw, Schema,
            timers::millis,
        },
        type_names,
        value::Encoded,
    },
    core::{borrow::Borrow, future::Future, hash::Hash, marker::PhantomData, time::Duration},
    futures::future::Either,
    mosaik_node::Network,
    mosaik_primitives::backoff::Backoff,
};

/// How many conflicts in a row [`Map::update`] retries at once. After that, it backs off.
const IMMEDIATE_RETRIES: u32 = 3;
const CONFLICT_BACKOFF: Backoff = Backoff::new(Duration::from_millis(1), Duration::from_millis(32));

/// Paces the retries of a compare-exchange that concurrent writes have defeated.
pub(crate) struct Conflicts {
    count: u32,
    backoff: Backoff,
}

impl Default for Conflicts {
    fn default() -> Self {
        Self {
            count: 0,
            backoff: CONFLICT_BACKOFF,
        }
    }
}

impl Conflicts {
    pub(crate) async fn pause(&mut self) {
        if self.count < IMMEDIATE_RETRIES {
            self.count += 1;
        } else {
            tokio::time::sleep(self.backoff.next_jittered()).await;
        }
    }
}

/// A replicated map.
///
/// Reads are answered from this node's memory and never wait. Writes return when they are committed
/// and can be seen on this node, see [`Version`] for how to wait for them on others.
///
/// ```
#[doc = mosaik_peers::util::example!(two_nodes)]
/// use mosaik::collections::Map;
///
/// let prices = Map::<String, u64>::writer(network, "shop.prices");
/// prices.when().online().await;
/// let version = prices.insert("apple".to_owned(), 45).await?;
///
/// // On any other node:
/// let prices = Map::<String, u64>::reader(other, "shop.prices");
/// prices.when().reaches(version).await;
/// assert_eq!(prices.get("apple"), Some(45));
/// # Ok(()) }
/// ```
///
/// See [the module](crate) for what all collections have in common.
pub struct Map<K: Key, V: Value, const IS_WRITER: bool = true> {
    pub(crate) shared: Replicated<Keyed<MapKind>>,
    types: PhantomData<fn() -> (K, V)>,
}

/// A read-only [`Map`] handle.
pub type MapReader<K, V> = Map<K, V, false>;
/// A writable [`Map`] handle.
pub type MapWriter<K, V> = Map<K, V, true>;

handle!(Map [K: Key, V: Value] [K, V] (K, V), "Opens the map as a reader", MapReader<K, V>);

impl<K: Key, V: Value, const IS_WRITER: bool> Typed for Map<K, V, IS_WRITER> {
    type State = Keyed<MapKind>;

    fn blueprint(store: StoreId, config: CollectionConfig) -> Blueprint<Self::State> {
        let opening = Opening::new(store, config).reporting_types::<K, V>();
        let empty = Keyed::new(KeyHasher::of::<K>(&opening.secret));
        let of = format!(
            "{} to {}",
            type_names::exact::<K>(),
            type_names::rough::<V>()
        );
        let of = (of, Schema::of::<V>());
        Blueprint::new(opening, of, empty)
    }
}

impl<K: Key, V: Value, const IS_WRITER: bool> Map<K, V, IS_WRITER> {
    /// Returns a handle for the library's own use. It leaves [`Error::Displaced`] to the program.
    #[must_use]
    #[doc(hidden)]
    pub fn into_background(self) -> Self {
        Self::of(self.shared.in_background())
    }

    pub(crate) fn try_entry(
        shared: &Replicated<Keyed<MapKind>>,
        _: u64,
        item: &Item,
    ) -> Result<(K, V), Unreadable> {
        shared.map_entry(item)
    }

    pub(crate) fn value(&self, item: &Item) -> Result<V, Unreadable> {
        self.shared.try_value(Place::key::<K>(), item)
    }

    /// Returns the number of entries.
    pub fn len(&self) -> usize {
        self.shared.len()
    }

    /// Returns `true` if there is no entry.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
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
    /// If the value is [`Unreadable`], for which [`Map::try_get`] returns an error.
    pub fn get<Q>(&self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        self.shared.readable(self.try_get(key), "try_get")?
    }

    /// Returns the value of this key, or an error if this program cannot decode it.
    pub fn try_get<Q>(&self, key: &Q) -> Result<Option<V>, Unreadable>
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        let item = self.shared.find::<K, Q>(key);
        item.map(|item| self.value(&item)).transpose()
    }

    /// Returns the time that `key` had left to live at the map's latest write, or `None` if the
    /// key is absent or has no TTL.
    pub fn ttl<Q>(&self, key: &Q) -> Option<Duration>
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        let item = self.shared.find::<K, Q>(key)?;
        let left = self.shared.store.read().state.left(item.key());
        left.map(Duration::from_millis)
    }

    /// Returns the value of `key` with a linearizable read, which reflects every write that had
    /// returned on any node before the call. Fails if the value is [`Unreadable`].
    pub async fn get_strong<Q>(&self, key: &Q) -> Result<Option<V>, Error<()>>
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        self.refreshed().await?;
        self.try_get(key).map_err(|why| Error::Unreadable((), why))
    }

    /// Iterates over a snapshot of the entries, in no particular order.
    ///
    /// # Panics
    /// At an [`Unreadable`] entry, as [`Map::keys`] and [`Map::values`] do if their part is
    /// unreadable.
    pub fn iter(&self) -> impl Iterator<Item = (K, V)> {
        self.try_iter()
            .filter_map(|entry| self.shared.readable(entry, "try_iter"))
    }

    /// Like [`Map::iter`], but yields an error for each entry that this program cannot decode.
    pub fn try_iter(&self) -> impl Iterator<Item = Result<(K, V), Unreadable>> {
        let items = self.shared.store.frozen().table.into_items();
        items.map(|item| Self::try_entry(&self.shared, 0, &item))
    }

    /// Iterates over a snapshot of the keys, in no particular order.
    pub fn keys(&self) -> impl Iterator<Item = K> {
        let items = self.shared.store.frozen().table.into_items();
        items.filter_map(|item| self.shared.readable(try_key(item.key()), "try_iter"))
    }

    /// Iterates over a snapshot of the values, in no particular order.
    pub fn values(&self) -> impl Iterator<Item = V> {
        let items = self.shared.store.frozen().table.into_items();
        items.filter_map(|item| self.shared.readable(self.value(&item), "try_iter"))
    }
}

impl<K: Key, V: Value> Map<K, V, true> {
    /// Appends a value that is written whatever the preceding key holds.
    fn overwriting(&self, encoded: Encoded, value: &V) -> Result<Encoded, WriteRejection> {
        let key = encoded.last();
        self.shared
            .check_overwrite::<V>(Place::key::<K>(), |map| map.table.get(key))?;
        encoded.value(value)
    }

    /// Removes all entries.
    pub fn clear(
        &self,
    ) -> impl Future<Output = Result<Version, Error<()>>> + Send + Sync + 'static + use<K, V> {
        self.shared.submit((), Ok(KeyedOperation::Clear))
    }

    /// Inserts an entry, replacing any previous value as a whole.
    ///
    /// Fails if the previous value is [`Unreadable`], or has fields that this program does not
    /// know. [`Map::update`] keeps such fields, and [`Map::lossy`] discards them. The check sees
    /// this replica's value, so the write can still replace a concurrent one.
    pub fn insert(
        &self,
        key: K,
        value: V,
    ) -> impl Future<Output = Result<Version, Error<(K, V)>>> + Send + Sync + 'static + use<K, V>
    {
        self.put(key, value, None)
    }

    /// Inserts or replaces an entry that [expires](crate::Change::Expired) after
    /// `ttl`.
    ///
    /// A later `insert` clears the TTL. Compare-exchange, [`Map::update`] and [`Map::add`] keep it,
    /// and [`Map::set_ttl`] changes it.
    ///
    /// Time is measured between commits of the same leader, so it stops while there is no leader. A
    /// forward jump of the leader's clock costs at most a quarter of the remaining TTL, or 250 ms.
    pub fn insert_with_ttl(
        &self,
        key: K,
        value: V,
        ttl: Duration,
    ) -> impl Future<Output = Result<Version, Error<(K, V)>>> + Send + Sync + 'static + use<K, V>
    {
        self.put(key, value, Some(ttl))
    }

    fn put(
        &self,
        key: K,
        value: V,
        ttl: Option<Duration>,
    ) -> impl Future<Output = Result<Version, Error<(K, V)>>> + Send + Sync + 'static + use<K, V>
    {
        let encoded = self
            .shared
            .encode_key(&key)
            .and_then(|key| self.overwriting(key, &value));
        let operation = encoded
            .as_ref()
            .map(|encoded| KeyedOperation::Insert(nth_entry(encoded, 0, ttl)));
        self.shared.submit((key, value), operation)
    }

    /// Resets an entry's TTL; `None` clears it. [`Version::applied`] tells whether the key existed.
    pub fn set_ttl(
        &self,
        key: &K,
        ttl: Option<Duration>,
    ) -> impl Future<Output = Result<Version, Error<K>>> + Send + Sync + 'static + use<K, V> {
        let encoded = self.shared.encode_key(key);
        let operation = encoded
            .as_ref()
            .map(|encoded| KeyedOperation::SetTtl(Raw(encoded.nth(0)), ttl.map(millis)));
        self.shared.submit(key.clone(), operation)
    }

    /// Sets `key` to `change(current)` and returns the new value. `None` stands for no entry.
    ///
    /// `change` is called again after a concurrent write to the key, with a short delay if that
    /// keeps happening. If the future is dropped, the last attempt may still take effect.
    ///
    /// If another version of the program wrote the value, the fields that `V` does not know are
    /// kept, at any depth. They stay with the same field, map key, tuple position or variant, and
    /// with unchanged list elements. If `change` moves a part that has such fields, or edits such a
    /// list element, the call fails with [`Error::UnknownFields`]. If `V` cannot decode the value
    /// at all, it fails with [`Error::Unreadable`] without calling `change`.
    ///
    /// ```
    #[doc = mosaik_peers::util::example!()]
    /// # let carts = mosaik::collections::Map::<u64, Vec<String>>::writer(network, "carts");
    /// # carts.when().online().await;
    /// let add = |cart: Option<Vec<String>>| {
    ///     let mut cart = cart.unwrap_or_default();
    ///     cart.push("apple".to_owned());
    ///     Some(cart)
    /// };
    /// let cart = carts.update(4711, add).await?;
    /// assert_eq!(carts.get(&4711).unwrap(), ["apple"]);
    /// # Ok(()) }
    /// ```
    pub async fn update<F>(&self, key: K, mut change: F) -> Result<Option<V>, Error<K>>
    where
        F: FnMut(Option<V>) -> Option<V> + Send,
    {
        let mut conflicts = Conflicts::default();
        loop {
            let (new, stored_key, exchange) = match self.prepare_update(&key, &mut change) {
                Ok(prepared) => prepared,
                Err(refusal) => return Err(refusal.error(key)),
            };
            let operation = exchange_at(&stored_key, &exchange);
            match self.shared.submit((), Ok(operation)).await {
                Ok(version) if version.applied() => return Ok(new),
                // Another write to the key has succeeded, so the map as a whole makes progress.
                Ok(_) => conflicts.pause().await,
                Err(error) => return Err(error.map(|()| key)),
            }
        }
    }

    /// Applies `change` to this replica's value. Returns the new value, and the encoded key and
    /// exchange that write it.
    fn prepare_update(
        &self,
        key: &K,
        change: impl FnOnce(Option<V>) -> Option<V>,
    ) -> Result<(Option<V>, Vec<u8>, Exchange), WriteRejection> {
        // Expect the stored bytes of both key and value. Encoding them again could give different
        // bytes, and the exchange would then never match.
        let encoded = self.shared.encode_key(key)?;
        let stored = self
            .shared
            .store
            .read()
            .state
            .table
            .get(encoded.nth(0))
            .cloned();
        let stored = stored.or_else(|| self.shared.find::<K, K>(key));
        let (new, exchange) = self
            .shared
            .changed(Place::key::<K>(), stored.as_ref(), change)?;
        let key = stored.as_ref().map_or(encoded.nth(0), Item::key);
        Ok((new, key.to_vec(), exchange))
    }

    /// Sets or removes the value of a key if it equals `expected`. `None` stands for no value.
    /// [`Version::applied`] tells whether the comparison succeeded.
    ///
    /// Treats unknown fields and unreadable values as [`Map::update`] does.
    pub fn compare_exchange(
        &self,
        key: K,
        expected: Option<V>,
        new: Option<V>,
    ) -> impl Future<Output = Result<Version, Error<(K, Option<V>, Option<V>)>>>
    + Send
    + Sync
    + 'static
    + use<K, V> {
        let encoded = self.shared.encode_key(&key).and_then(|encoded| {
            let (place, stored) = (Place::key::<K>(), self.shared.find::<K, K>(&key));
            let (expected, new) = (expected.as_ref(), new.as_ref());
            let exchange = self
                .shared
                .exchange(place, stored.as_ref(), expected, new)?;
            Ok((encoded, exchange))
        });
        let operation = encoded
            .as_ref()
            .map(|(key, exchange)| exchange_at(key.nth(0), exchange));
        self.shared.submit((key, expected, new), operation)
    }

    /// Starts an atomic, conditional [`Transaction`].
    pub fn transaction(&self) -> Transaction<K, V> {
        Transaction::new(Either::Left(self.shared.clone()))
    }

    /// Inserts several entries atomically. For duplicate keys, the last entry wins.
    ///
    /// All entries together may take up to 16 MiB.
    pub fn extend<I>(
        &self,
        entries: I,
    ) -> impl Future<Output = Result<Version, Error<Vec<(K, V)>>>> + Send + Sync + 'static + use<K, V, I>
    where
        I: IntoIterator<Item = (K, V)>,
    {
        let entries: Vec<(K, V)> = entries.into_iter().collect();
        let mut keys = self.shared.keys();
        let encoded = entries
            .iter()
            .try_fold(Encoded::default(), |encoded, (key, value)| {
                self.overwriting(keys.append(encoded, key)?, value)
            });
        let operation = encoded.as_ref().map(|encoded| {
            let each = (0..entries.len()).map(|nth| nth_entry(encoded, nth, None));
            KeyedOperation::Extend(each.collect())
        });
        self.shared.submit_some(entries, operation)
    }

    /// Removes the entry with this key. [`Version::applied`] tells whether there was one.
    pub fn remove(
        &self,
        key: &K,
    ) -> impl Future<Output = Result<Version, Error<K>>> + Send + Sync + 'static + use<K, V> {
        let encoded = self.shared.encode_removed(core::slice::from_ref(key));
        let operation = encoded.as_ref().map(|keys| match keys.only() {
            Some(key) => KeyedOperation::Remove(Raw(key)),
            None => KeyedOperation::RemoveMany(keys.iter().map(Raw).collect()),
        });
        self.shared.submit(key.clone(), operation)
    }

    /// Removes these keys atomically. [`Version::applied`] tells whether any of them existed.
    pub fn remove_many<I>(
        &self,
        keys: I,
    ) -> impl Future<Output = Result<Version, Error<Vec<K>>>> + Send + Sync + 'static + use<K, V, I>
    where
        I: IntoIterator<Item = K>,
    {
        let keys: Vec<K> = keys.into_iter().collect();
        let encoded = self.shared.encode_removed(&keys);
        let operation = encoded
            .as_ref()
            .map(|keys| KeyedOperation::RemoveMany(keys.iter().map(Raw).collect()));
        self.shared.submit_some(keys, operation)
    }
}

impl<K: Key, V: Integer> Map<K, V, true> {
    /// Atomically adds to the value of a key, treating an absent key as 0. Has no effect on
    /// overflow, see [`Version::applied`]. Concurrent additions never conflict. Use [`Map::update`]
    /// if you need the sum.
    ///
    /// ```
    #[doc = mosaik_peers::util::example!()]
    /// # let stock = mosaik::collections::Map::<String, u32>::writer(network, "stock");
    /// # stock.when().online().await;
    /// stock.insert("chair".to_owned(), 1).await?;
    /// // If several buyers race for the last chair, only one succeeds.
    /// let is_mine = stock.add("chair".to_owned(), -1).await?.applied();
    /// assert!(is_mine);
    /// assert!(!stock.add("chair".to_owned(), -1).await?.applied());
    /// # Ok(()) }
    /// ```
    pub fn add(
        &self,
        key: K,
        delta: i64,
    ) -> impl Future<Output = Result<Version, Error<K>>> + Send + Sync + 'static + use<K, V> {
        let encoded = self.shared.encode_key(&key);
        let operation = encoded.as_ref().map(|encoded| KeyedOperation::Add {
            key: Raw(encoded.nth(0)),
            delta,
            of: state::Integer {
                is_signed: V::IS_SIGNED,
                bits: V::BITS,
            },
        });
        self.shared.submit(key, operation)
    }
}

pub(crate) fn exchange_at<'a>(key: &'a [u8], exchange: &'a Exchange) -> KeyedOperation<'a> {
    KeyedOperation::Exchange {
        key: Raw(key),
        expected: exchange.expected.as_deref().map(Raw),
        new: exchange.new.as_deref().map(Raw),
    }
}

pub(crate) fn entry<'a>(key: &'a [u8], value: &'a [u8], ttl: Option<Duration>) -> Entry<'a> {
    Entry {
        key: Raw(key),
        value: Raw(value),
        ttl: ttl.map(millis),
    }
}

/// Returns the `nth` key-value pair in `encoded`.
pub(crate) fn nth_entry(encoded: &Encoded, nth: usize, ttl: Option<Duration>) -> Entry<'_> {
    entry(encoded.nth(2 * nth), encoded.nth(2 * nth + 1), ttl)
}
