//! [`Map`]: a replicated map.

#![allow(
    clippy::type_complexity,
    reason = "compare-exchange errors return all arguments"
)]

use {
    crate::{
        collections::{
            CollectionConfig, Error, Integer, Key, READER, StoreId, Transaction, Value, Version,
            WRITER,
            handle::handle,
            replicated::{Opening, Replicated, Role},
            state::{
                self, Entry, Item, KeyHasher, Keyed, KeyedOperation, MapKind, Raw, Schema,
                timers::millis,
            },
            type_names,
            value::Encoded,
        },
        network::Network,
    },
    core::{borrow::Borrow, future::Future, hash::Hash, marker::PhantomData, time::Duration},
};

/// A replicated map.
///
/// Reads are answered from this node's memory and never wait. Writes return when they are committed
/// and can be seen on this node, see [`Version`] for how to wait for them on others.
///
/// ```no_run
/// use mosaik::collections::Map;
///
/// # async fn example(network: &mosaik::Network) -> Result<(), Box<dyn std::error::Error>> {
/// let prices = Map::<String, u64>::writer(network, "shop.prices");
/// prices.when().online().await;
/// prices.insert("apple".to_owned(), 45).await?;
///
/// // On any other node:
/// let prices = Map::<String, u64>::reader(network, "shop.prices");
/// prices.when().online().await;
/// assert_eq!(prices.get("apple"), Some(45));
/// # Ok(())
/// # }
/// ```
///
/// See [the module](crate::collections) for what all collections have in common.
pub struct Map<K: Key, V: Value, const IS_WRITER: bool = WRITER> {
    pub(in crate::collections) shared: Replicated<Keyed<MapKind>>,
    types: PhantomData<fn() -> (K, V)>,
}

/// A read-only [`Map`] handle.
pub type MapReader<K, V> = Map<K, V, READER>;
/// A writable [`Map`] handle.
pub type MapWriter<K, V> = Map<K, V, WRITER>;

handle!(Map [K: Key, V: Value] [K, V] (K, V));

impl<K: Key, V: Value, const IS_WRITER: bool> Map<K, V, IS_WRITER> {
    fn open(network: &Network, store: StoreId, config: CollectionConfig, role: Role) -> Self {
        let opening = Opening::new(store, config);
        let empty = Keyed::new(KeyHasher::of::<K>(&opening.secret));
        let of = format!(
            "{} to {}",
            type_names::exact::<K>(),
            type_names::rough::<V>()
        );
        let of = (of, Schema::of::<V>());
        Self {
            shared: Replicated::open(network, role, opening, of, empty),
            types: PhantomData,
        }
    }

    /// Opens the map as a reader.
    pub fn reader(network: &Network, store_id: impl Into<StoreId>) -> MapReader<K, V> {
        Self::reader_with_config(network, store_id, CollectionConfig::default())
    }

    /// Opens the map as a reader, with settings.
    pub fn reader_with_config(
        network: &Network,
        store_id: impl Into<StoreId>,
        config: impl Into<CollectionConfig>,
    ) -> MapReader<K, V> {
        Map::open(network, store_id.into(), config.into(), Role::Reader)
    }

    pub(in crate::collections) fn entry(
        shared: &Replicated<Keyed<MapKind>>,
        _: u64,
        item: &Item,
    ) -> Option<(K, V)> {
        let key = shared.key(item.key())?;
        Some((key, shared.value(item.schema(), item.value())?))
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
    pub fn get<Q>(&self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        let item = self.shared.find::<K, Q>(key)?;
        self.shared.value(item.schema(), item.value())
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
    /// returned on any node before the call.
    pub async fn get_strong<Q>(&self, key: &Q) -> Result<Option<V>, Error<()>>
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        self.refreshed().await?;
        Ok(self.get(key))
    }

    /// Iterates over a snapshot of the entries, in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = (K, V)> {
        let items = self.shared.store.frozen().table.into_items();
        items.filter_map(|item| Self::entry(&self.shared, 0, &item))
    }

    /// Iterates over a snapshot of the keys, in no particular order.
    pub fn keys(&self) -> impl Iterator<Item = K> {
        let items = self.shared.store.frozen().table.into_items();
        items.filter_map(|item| self.shared.key(item.key()))
    }

    /// Iterates over a snapshot of the values, in no particular order.
    pub fn values(&self) -> impl Iterator<Item = V> {
        let items = self.shared.store.frozen().table.into_items();
        items.filter_map(|item| self.shared.value(item.schema(), item.value()))
    }
}

impl<K: Key, V: Value> Map<K, V, WRITER> {
    /// Removes all entries.
    pub fn clear(
        &self,
    ) -> impl Future<Output = Result<Version, Error<()>>> + Send + Sync + 'static + use<K, V> {
        self.shared.submit((), Ok(KeyedOperation::Clear))
    }

    /// Inserts an entry, replacing any previous value.
    pub fn insert(
        &self,
        key: K,
        value: V,
    ) -> impl Future<Output = Result<Version, Error<(K, V)>>> + Send + Sync + 'static + use<K, V>
    {
        let encoded = Encoded::default().key(&key).and_then(|it| it.value(&value));
        let operation = encoded
            .as_ref()
            .map(|it| KeyedOperation::Insert(entry(it, 0)));
        self.shared.submit((key, value), operation)
    }

    /// Inserts or replaces an entry that [expires](crate::collections::Change::Expired) after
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
        let encoded = Encoded::default().key(&key).and_then(|it| it.value(&value));
        let operation = encoded.as_ref().map(|it| {
            let ttl = Some(millis(ttl));
            KeyedOperation::Insert(Entry {
                ttl,
                ..entry(it, 0)
            })
        });
        self.shared.submit((key, value), operation)
    }

    /// Resets an entry's TTL; `None` clears it. [`Version::applied`] tells whether the key existed.
    pub fn set_ttl(
        &self,
        key: &K,
        ttl: Option<Duration>,
    ) -> impl Future<Output = Result<Version, Error<K>>> + Send + Sync + 'static + use<K, V> {
        let encoded = Encoded::default().key(key);
        let operation = encoded
            .as_ref()
            .map(|it| KeyedOperation::SetTtl(Raw(it.nth(0)), ttl.map(millis)));
        self.shared.submit(key.clone(), operation)
    }

    /// Sets `key` to `change(current)` and returns the new value. `None` stands for no entry.
    ///
    /// `change` is called again after a concurrent write to the key. If the future is dropped, the
    /// last attempt may still take effect.
    ///
    /// ```no_run
    /// # use mosaik::collections::{Error, Map};
    /// # async fn example(carts: Map<u64, Vec<String>>) -> Result<(), Error<u64>> {
    /// let add = |cart: Option<Vec<String>>| {
    ///     let mut cart = cart.unwrap_or_default();
    ///     cart.push("apple".to_owned());
    ///     Some(cart)
    /// };
    /// let cart = carts.update(4711, add).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn update<F>(&self, key: K, mut change: F) -> Result<Option<V>, Error<K>>
    where
        F: FnMut(Option<V>) -> Option<V> + Send,
    {
        loop {
            let stored = self.shared.find::<K, K>(&key);
            let read = |item: &Item| self.shared.value(item.schema(), item.value());
            let new = change(stored.as_ref().and_then(read));
            let encoded = Encoded::default()
                .key(&key)
                .and_then(|it| it.option(new.as_ref()));
            // Use the stored bytes as the expected value. Encoding the decoded value again could
            // give different bytes, and the exchange would then never match.
            let operation = encoded.as_ref().map(|it| KeyedOperation::Exchange {
                key: Raw(it.nth(0)),
                expected: stored.as_ref().map(|item| Raw(item.value())),
                new: new.is_some().then(|| Raw(it.nth(1))),
            });
            let exchanged = self.shared.submit((), operation);
            match exchanged.await {
                Ok(version) if version.applied() => return Ok(new),
                Ok(_) => {}
                Err(error) => return Err(error.map(|()| key)),
            }
        }
    }

    /// Sets or removes the value of a key if it equals `expected`. `None` stands for no value.
    /// [`Version::applied`] tells whether the comparison succeeded.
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
        let stored = self.shared.find::<K, K>(&key);
        let stored = stored.as_ref().map(|item| (item.schema(), item.value()));
        let expect = || self.shared.expected(stored, expected.as_ref());
        let encoded = Encoded::default()
            .key(&key)
            .and_then(|it| it.option(new.as_ref()))
            .and_then(|it| Ok((it, expect()?)));
        let operation = encoded
            .as_ref()
            .map(|(it, expected)| KeyedOperation::Exchange {
                key: Raw(it.nth(0)),
                expected: expected.as_deref().map(Raw),
                new: new.is_some().then(|| Raw(it.nth(1))),
            });
        self.shared.submit((key, expected, new), operation)
    }

    /// Starts an atomic, conditional [`Transaction`].
    pub fn transaction(&self) -> Transaction<K, V> {
        Transaction::new(self.shared.clone())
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
        let encoded = entries
            .iter()
            .try_fold(Encoded::default(), |it, (key, value)| {
                it.key(key)?.value(value)
            });
        let operation = encoded.as_ref().map(|it| {
            let each = (0..entries.len()).map(|nth| entry(it, nth));
            KeyedOperation::Extend(each.collect())
        });
        self.shared.submit_some(entries, operation)
    }

    /// Removes the entry with this key. [`Version::applied`] tells whether there was one.
    pub fn remove(
        &self,
        key: &K,
    ) -> impl Future<Output = Result<Version, Error<K>>> + Send + Sync + 'static + use<K, V> {
        let encoded = Encoded::default().key(key);
        let operation = encoded
            .as_ref()
            .map(|it| KeyedOperation::Remove(Raw(it.nth(0))));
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
        let encoded = keys.iter().try_fold(Encoded::default(), Encoded::key);
        let operation = encoded
            .as_ref()
            .map(|it| KeyedOperation::RemoveMany(it.iter().map(Raw).collect()));
        self.shared.submit_some(keys, operation)
    }
}

impl<K: Key, V: Integer> Map<K, V, WRITER> {
    /// Atomically adds to the value of a key, treating an absent key as 0. Has no effect on
    /// overflow, see [`Version::applied`]. Concurrent additions never conflict. Use [`Map::update`]
    /// if you need the sum.
    ///
    /// ```no_run
    /// # use mosaik::collections::{Error, Map};
    /// # async fn example(stock: Map<String, u32>) -> Result<(), Error<String>> {
    /// // If several buyers race for the last chair, only one succeeds.
    /// let is_mine = stock.add("chair".to_owned(), -1).await?.applied();
    /// # Ok(())
    /// # }
    /// ```
    pub fn add(
        &self,
        key: K,
        delta: i64,
    ) -> impl Future<Output = Result<Version, Error<K>>> + Send + Sync + 'static + use<K, V> {
        let encoded = Encoded::default().key(&key);
        let operation = encoded.as_ref().map(|it| KeyedOperation::Add {
            key: Raw(it.nth(0)),
            delta,
            of: state::Integer {
                is_signed: V::IS_SIGNED,
                bits: V::BITS,
            },
        });
        self.shared.submit(key, operation)
    }
}

/// Returns the `nth` key-value pair in `encoded`.
fn entry(encoded: &Encoded, nth: usize) -> Entry<'_> {
    Entry {
        key: Raw(encoded.nth(2 * nth)),
        value: Raw(encoded.nth(2 * nth + 1)),
        ttl: None,
    }
}
