//! [`Map`]: a replicated map.

#![allow(
    clippy::type_complexity,
    reason = "an exchange gives back all that it was given"
)]

use {
    crate::{
        collections::{
            CollectionConfig, Error, Integer, Key, READER, StoreId, Transaction, Value, Version,
            WRITER,
            error::Refusal,
            handle::handle,
            replicated::{Opening, Replicated, Role},
            state::{
                self, Entry, Item, Keyed, KeyedOperation, MapKind, Places, Raw, Schema,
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
/// See [the module](super) for what all collections have in common.
pub struct Map<K: Key, V: Value, const IS_WRITER: bool = WRITER> {
    pub(in crate::collections) shared: Replicated<Keyed<MapKind>>,
    types: PhantomData<fn() -> (K, V)>,
}

/// A [`Map`] that is only read here.
pub type MapReader<K, V> = Map<K, V, READER>;
/// A [`Map`] that is written here.
pub type MapWriter<K, V> = Map<K, V, WRITER>;

handle!(Map [K: Key, V: Value] [K, V] (K, V));

impl<K: Key, V: Value, const IS_WRITER: bool> Map<K, V, IS_WRITER> {
    fn open(network: &Network, store: StoreId, config: CollectionConfig, role: Role) -> Self {
        let opening = Opening::new(store, config);
        let empty = Keyed::new(Places::of::<K>(&opening.secret));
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

    /// Opens the map to read it.
    pub fn reader(network: &Network, store_id: impl Into<StoreId>) -> MapReader<K, V> {
        Self::reader_with_config(network, store_id, CollectionConfig::default())
    }

    /// Opens the map to read it, with settings.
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

    /// Number of entries.
    pub fn len(&self) -> usize {
        self.shared.len()
    }

    /// Whether there is no entry.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether there is an entry with this key.
    pub fn contains_key<Q>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        self.shared.find::<K, Q>(key).is_some()
    }

    /// The value of this key.
    pub fn get<Q>(&self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        let item = self.shared.find::<K, Q>(key)?;
        self.shared.value(item.schema(), item.value())
    }

    /// How long the entry with this key stays if nobody writes it, as of the latest write. `None` if it
    /// is not there, or stays until it is removed.
    pub fn ttl<Q>(&self, key: &Q) -> Option<Duration>
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        let item = self.shared.find::<K, Q>(key)?;
        let left = self.shared.store.read().state.left(item.key());
        left.map(Duration::from_millis)
    }

    /// The value of this key, as of the latest write anywhere: the answer reflects every write that
    /// had returned on any node before the call.
    pub async fn get_strong<Q>(&self, key: &Q) -> Result<Option<V>, Error<()>>
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        self.refreshed().await?;
        Ok(self.get(key))
    }

    /// All entries, as they are at the time of the call, in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = (K, V)> {
        let items = self.shared.store.frozen().table.into_items();
        items.filter_map(|item| Self::entry(&self.shared, 0, &item))
    }

    /// All keys, as they are at the time of the call, in no particular order.
    pub fn keys(&self) -> impl Iterator<Item = K> {
        let items = self.shared.store.frozen().table.into_items();
        items.filter_map(|item| self.shared.key(item.key()))
    }

    /// All values, as they are at the time of the call, in no particular order.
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

    /// Sets the value of a key, whether it had one or not.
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
        self.shared
            .submit((key, value), operation.map_err(Refusal::clone))
    }

    /// Sets the value of a key, whether it had one or not, and removes the entry when `ttl` is over.
    /// Watchers are told that it has [expired](crate::collections::Change::Expired).
    ///
    /// Another `insert` ends this time to live. An exchange, [`Map::update`] and [`Map::add`] change the
    /// value and leave the time as it is; [`Map::set_ttl`] changes only the time.
    ///
    /// No member's clock ends the entry: time is what passes between two commits of one leader. While there
    /// is no leader it stands still, and a leader's clock that is set forward takes at most a quarter of
    /// the time that is left, or a quarter of a second.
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
        self.shared
            .submit((key, value), operation.map_err(Refusal::clone))
    }

    /// Has the entry with this key stay for as long as `ttl` says from now on; `None`: until it is
    /// removed. [`Version::applied`] tells whether it was there.
    pub fn set_ttl(
        &self,
        key: &K,
        ttl: Option<Duration>,
    ) -> impl Future<Output = Result<Version, Error<K>>> + Send + Sync + 'static + use<K, V> {
        let encoded = Encoded::default().key(key);
        let operation = encoded
            .as_ref()
            .map(|it| KeyedOperation::SetTtl(Raw(it.nth(0)), ttl.map(millis)));
        self.shared
            .submit(key.clone(), operation.map_err(Refusal::clone))
    }

    /// Changes the value of a key: gives `change` the current one, and sets or removes it as it says.
    /// `None` stands for no value. Returns the new value.
    ///
    /// If somebody else writes the key meanwhile, `change` is called again with what they have written.
    /// Whoever stops waiting leaves it open whether the last attempt takes effect.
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
            let there = self.shared.find::<K, K>(&key);
            let read = |item: &Item| self.shared.value(item.schema(), item.value());
            let new = change(there.as_ref().and_then(read));
            let encoded = Encoded::default()
                .key(&key)
                .and_then(|it| it.option(new.as_ref()));
            // What is expected are the bytes that are there: values that are equal need not be encoded
            // alike.
            let operation = encoded.as_ref().map(|it| KeyedOperation::Exchange {
                key: Raw(it.nth(0)),
                expected: there.as_ref().map(|item| Raw(item.value())),
                new: new.is_some().then(|| Raw(it.nth(1))),
            });
            let exchanged = self.shared.submit((), operation.map_err(Refusal::clone));
            match exchanged.await {
                Ok(version) if version.applied() => return Ok(new),
                Ok(_) => {}
                Err(error) => return Err(error.map(|()| key)),
            }
        }
    }

    /// Sets or removes the value of a key if the current one is as expected. `None` stands for no
    /// value. [`Version::applied`] tells whether it was.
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
        let there = self.shared.find::<K, K>(&key);
        let there = there.as_ref().map(|item| (item.schema(), item.value()));
        let expect = || self.shared.expected(there, expected.as_ref());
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
        self.shared
            .submit((key, expected, new), operation.map_err(Refusal::clone))
    }

    /// Several changes that are done together, if conditions hold.
    pub fn transaction(&self) -> Transaction<K, V> {
        Transaction::new(self.shared.clone())
    }

    /// Sets the values of several keys, all at once: nobody ever sees only some of them. An entry
    /// that comes later in `entries` replaces an earlier one with the same key.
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
        self.shared
            .submit_some(entries, operation.map_err(Refusal::clone))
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
        self.shared
            .submit(key.clone(), operation.map_err(Refusal::clone))
    }

    /// Removes the entries with these keys, all at once. [`Version::applied`] tells whether there was
    /// any.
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
        self.shared
            .submit_some(keys, operation.map_err(Refusal::clone))
    }
}

impl<K: Key, V: Integer> Map<K, V, WRITER> {
    /// Adds to the number of a key, which is 0 if it has none. Has no effect if the sum is not within
    /// the type, see [`Version::applied`]. All members add the same, so nobody has to try again because
    /// of others. [`Map::update`] also returns the sum.
    ///
    /// ```no_run
    /// # use mosaik::collections::{Error, Map};
    /// # async fn example(stock: Map<String, u32>) -> Result<(), Error<String>> {
    /// // Of those who want the last one, one gets it.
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
        self.shared.submit(key, operation.map_err(Refusal::clone))
    }
}

/// The entry that was put in as this one: a key, and a value after it.
fn entry(encoded: &Encoded, nth: usize) -> Entry<'_> {
    Entry {
        key: Raw(encoded.nth(2 * nth)),
        value: Raw(encoded.nth(2 * nth + 1)),
        ttl: None,
    }
}
