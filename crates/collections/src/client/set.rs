//! [`SetClient`]: a set without a replica.

use {
    super::{client, encode_key, map::keyed},
    crate::{
        Error, Key, Set, Version,
        reading::try_key,
        remote::{Listing, Remote, Watch},
        state::{KeyedOperation, Raw, timers::millis},
        types::map::entry,
        value::Encoded,
        wire::Selection,
    },
    core::{marker::PhantomData, time::Duration},
};

/// A [`Set`] without a replica. See [the module](super).
#[derive(Clone)]
pub struct SetClient<K: Key> {
    remote: Remote,
    types: PhantomData<fn(K)>,
}

client!(open [K: Key] Set<K> => SetClient<K>);
client!(typed [K: Key] SetClient<K>);

impl<K: Key> SetClient<K> {
    /// Returns `true` if the set has this value.
    pub async fn contains<Q: ToOwned<Owned = K> + ?Sized>(
        &self,
        value: &Q,
    ) -> Result<bool, Error<()>> {
        Ok(self.remote.has(encode_key(value)?.last()).await?.applied)
    }

    /// Lists the values, in no particular order.
    pub fn entries(&self) -> Listing<K> {
        self.remote
            .list(Selection::All, |_, item| try_key(item.key()))
    }

    /// Returns a stream of the current content followed by every change.
    pub fn changes(&self) -> Watch<K> {
        self.remote
            .watch(Selection::All, |_, item| try_key(item.key()))
    }

    /// Adds a value. [`Version::applied`] tells whether it was new.
    pub async fn insert(&self, value: K) -> Result<Version, Error<()>> {
        let key = encode_key(&value)?;
        self.remote
            .write(KeyedOperation::Insert(entry(key.last(), &[], None)))
            .await
    }

    /// Adds a value that expires, see [`Set::insert_with_ttl`].
    pub async fn insert_with_ttl(&self, value: K, ttl: Duration) -> Result<Version, Error<()>> {
        let key = encode_key(&value)?;
        self.remote
            .write(KeyedOperation::Insert(entry(key.last(), &[], Some(ttl))))
            .await
    }

    /// Adds several values atomically.
    pub async fn extend(&self, values: impl IntoIterator<Item = K>) -> Result<Version, Error<()>> {
        let values = values
            .into_iter()
            .try_fold(Encoded::default(), |all, value| all.key(&value))?;
        let operation =
            KeyedOperation::Extend(values.iter().map(|key| entry(key, &[], None)).collect());
        self.remote.write(operation).await
    }

    keyed!();
}
