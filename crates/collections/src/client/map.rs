//! [`MapClient`]: a map without a replica.

use {
    super::{client, encode_key},
    crate::{
        Error, Integer, Key, Map, Transaction, Unreadable, Value, Version,
        error::WriteRejection,
        reading::{replacing::Exchange, unreadable::Place},
        remote::{Listing, Remote, Watch, unreadable},
        state::{self, Item, KeyedOperation, Raw, timers::millis},
        types::map::{Conflicts, exchange_at, nth_entry},
        value::Encoded,
        wire::Selection,
    },
    core::{marker::PhantomData, time::Duration},
    futures::future::Either,
};

/// Generates the methods that maps and sets share.
macro_rules! keyed {
    () => {
        /// Returns the time that `key` had left to live at the latest write, or `None` if it is
        /// absent or has no TTL.
        pub async fn ttl<Q: ToOwned<Owned = K> + ?Sized>(
            &self,
            key: &Q,
        ) -> Result<Option<Duration>, Error<()>> {
            Ok(self
                .remote
                .has(encode_key(key)?.last())
                .await?
                .ttl
                .map(Duration::from_millis))
        }

        /// Resets an entry's TTL; `None` clears it. [`Version::applied`] tells whether the key
        /// existed.
        pub async fn set_ttl<Q: ToOwned<Owned = K> + ?Sized>(
            &self,
            key: &Q,
            ttl: Option<Duration>,
        ) -> Result<Version, Error<()>> {
            self.remote
                .write(KeyedOperation::SetTtl(
                    Raw(encode_key(key)?.last()),
                    ttl.map(millis),
                ))
                .await
        }

        /// Removes an entry. [`Version::applied`] tells whether there was one.
        pub async fn remove<Q: ToOwned<Owned = K> + ?Sized>(
            &self,
            key: &Q,
        ) -> Result<Version, Error<()>> {
            self.remote
                .write(KeyedOperation::Remove(Raw(encode_key(key)?.last())))
                .await
        }

        /// Removes these keys atomically. [`Version::applied`] tells whether any of them existed.
        pub async fn remove_many(
            &self,
            keys: impl IntoIterator<Item = K>,
        ) -> Result<Version, Error<()>> {
            let keys = keys
                .into_iter()
                .try_fold(Encoded::default(), |all, key| all.key(&key))?;
            let operation = KeyedOperation::RemoveMany(keys.iter().map(Raw).collect());
            self.remote.write(operation).await
        }

        /// Removes all entries.
        pub async fn clear(&self) -> Result<Version, Error<()>> {
            self.remote.write(KeyedOperation::Clear).await
        }
    };
}

pub(super) use keyed;

/// A [`Map`] without a replica. See [the module](super).
///
/// ```
#[doc = mosaik_peers::util::example!(server)]
/// use mosaik::collections::Map;
///
/// let stock = Map::<String, u64>::client(network, "stock");
/// stock.online().await?;
/// stock.insert("tea".to_owned(), 5).await?;
/// stock.update("tea".to_owned(), |count| count.map(|count| count - 1)).await?;
/// assert_eq!(stock.get("tea").await?, Some(4));
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct MapClient<K: Key, V: Value> {
    remote: Remote,
    types: PhantomData<fn(K, V)>,
}

client!(open [K: Key, V: Value] Map<K, V> => MapClient<K, V>);
client!(typed [K: Key, V: Value] MapClient<K, V>);

impl<K: Key, V: Value> MapClient<K, V> {
    fn entry(remote: &Remote, item: &Item) -> Result<(K, V), Unreadable> {
        remote.map_entry(item)
    }

    fn check_replaced(remote: &Remote, item: &Item) -> Result<(), WriteRejection> {
        remote.check_replaceable::<V>(Place::key::<K>(), item)
    }

    /// Returns the value of `key`.
    pub async fn get<Q: ToOwned<Owned = K> + ?Sized>(
        &self,
        key: &Q,
    ) -> Result<Option<V>, Error<()>> {
        let item = self.remote.get(encode_key(key)?.last()).await?;
        item.map(|item| self.remote.try_value(Place::key::<K>(), &item))
            .transpose()
            .map_err(unreadable)
    }

    /// Returns `true` if there is an entry with this key.
    pub async fn contains_key<Q: ToOwned<Owned = K> + ?Sized>(
        &self,
        key: &Q,
    ) -> Result<bool, Error<()>> {
        Ok(self.remote.has(encode_key(key)?.last()).await?.applied)
    }

    /// Lists the entries, in no particular order.
    pub fn entries(&self) -> Listing<(K, V)> {
        self.remote.list(Selection::All, Self::entry)
    }

    /// Returns a stream of the current content followed by every change.
    pub fn changes(&self) -> Watch<(K, V)> {
        self.remote.watch(Selection::All, Self::entry)
    }

    async fn put(&self, key: &K, value: &V, ttl: Option<Duration>) -> Result<Version, Error<()>> {
        let encoded = Encoded::default().key(key)?.value(value)?;
        let operation = KeyedOperation::Insert(nth_entry(&encoded, 0, ttl));
        self.remote
            .replace::<V>(&[encoded.nth(0)], Self::check_replaced, operation)
            .await
    }

    /// Inserts an entry, replacing any previous value as a whole. See [`Map::insert`].
    pub async fn insert(&self, key: K, value: V) -> Result<Version, Error<()>> {
        self.put(&key, &value, None).await
    }

    /// Inserts an entry that expires, see [`Map::insert_with_ttl`].
    pub async fn insert_with_ttl(
        &self,
        key: K,
        value: V,
        ttl: Duration,
    ) -> Result<Version, Error<()>> {
        self.put(&key, &value, Some(ttl)).await
    }

    /// Inserts several entries atomically. Together they may take up to 16 MiB.
    pub async fn extend(
        &self,
        entries: impl IntoIterator<Item = (K, V)>,
    ) -> Result<Version, Error<()>> {
        let encoded = entries
            .into_iter()
            .try_fold(Encoded::default(), |all, (key, value)| {
                all.key(&key)?.value(&value)
            })?;
        let entries = (0..encoded.iter().count() / 2)
            .map(|nth| nth_entry(&encoded, nth, None))
            .collect();
        let keys: Vec<_> = encoded.iter().step_by(2).collect();
        self.remote
            .replace::<V>(&keys, Self::check_replaced, KeyedOperation::Extend(entries))
            .await
    }

    keyed!();

    /// Sets or removes the value of `key` if it equals `expected`, see [`Map::compare_exchange`].
    pub async fn compare_exchange(
        &self,
        key: K,
        expected: Option<V>,
        new: Option<V>,
    ) -> Result<Version, Error<()>> {
        let key = encode_key(&key)?;
        let stored = self.remote.get(key.last()).await?;
        let exchange = self.remote.exchange(
            Place::key::<K>(),
            stored.as_ref(),
            expected.as_ref(),
            new.as_ref(),
        )?;
        self.remote.write(exchange_at(key.last(), &exchange)).await
    }

    /// Sets `key` to `change(current)` and returns the new value, see [`Map::update`].
    pub async fn update(
        &self,
        key: K,
        mut change: impl FnMut(Option<V>) -> Option<V> + Send,
    ) -> Result<Option<V>, Error<()>> {
        let (key, mut conflicts) = (encode_key(&key)?, Conflicts::default());
        loop {
            let stored = self.remote.get(key.last()).await?;
            let (new, exchange): (_, Exchange) =
                self.remote
                    .changed(Place::key::<K>(), stored.as_ref(), &mut change)?;
            if self
                .remote
                .write(exchange_at(key.last(), &exchange))
                .await?
                .applied()
            {
                return Ok(new);
            }
            conflicts.pause().await;
        }
    }

    /// Starts an atomic, conditional [`Transaction`].
    pub fn transaction(&self) -> Transaction<K, V> {
        Transaction::new(Either::Right(self.remote.clone()))
    }
}

impl<K: Key, V: Integer> MapClient<K, V> {
    /// Atomically adds to the value of a key, see [`Map::add`].
    pub async fn add(&self, key: K, delta: i64) -> Result<Version, Error<()>> {
        let of = state::Integer {
            is_signed: V::IS_SIGNED,
            bits: V::BITS,
        };
        let operation = postcard::to_stdvec(&KeyedOperation::Add {
            key: Raw(encode_key(&key)?.last()),
            delta,
            of,
        });
        // With an id, have the sum recorded, because a dynamic client's repeat returns it.
        let answer = self
            .remote
            .send(operation, None, self.remote.write_id.is_some());
        Ok(answer.await?.version())
    }
}

impl<V: Value> MapClient<String, V> {
    /// Lists the entries whose keys begin with `prefix`, in no particular order. The server
    /// examines every key.
    pub fn with_prefix(&self, prefix: &str) -> Listing<(String, V)> {
        self.remote
            .list(Selection::Prefix(prefix.to_owned()), Self::entry)
    }

    /// Watches the entries whose keys begin with `prefix`.
    pub fn changes_with_prefix(&self, prefix: &str) -> Watch<(String, V)> {
        self.remote
            .watch(Selection::Prefix(prefix.to_owned()), Self::entry)
    }
}
