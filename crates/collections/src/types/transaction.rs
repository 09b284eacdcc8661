//! [`Transaction`]: atomic, conditional changes to a map.

use {
    crate::{
        Error, Key, Value, Version,
        error::WriteRejection,
        reading::{
            ContentAccess,
            keys::Keys,
            replacing::{Original, encode},
            unreadable::Place,
        },
        remote::Remote,
        replicated::Replicated,
        state::{Edit, Entry, Item, Keyed, KeyedOperation, MapKind, Raw, timers::millis},
        value::Encoded,
    },
    core::{future::Future, time::Duration},
    futures::future::{Either, try_join_all},
    mosaik_peers::util::impl_debug,
    std::collections::{BTreeMap, BTreeSet},
};

/// Changes to a [`Map`](crate::Map) that are applied atomically if all conditions
/// hold.
///
/// ```
#[doc = mosaik_peers::util::example!()]
/// # let accounts = mosaik::collections::Map::<String, u64>::writer(network, "accounts");
/// # accounts.when().online().await;
/// # accounts.insert("alice".to_owned(), 25).await?;
/// let (from, to) = ("alice".to_owned(), "bob".to_owned());
/// loop {
///     let (has, gets) = (accounts.get(&from).unwrap_or(0), accounts.get(&to));
///     let Some(left) = has.checked_sub(10) else { break };
///     let transaction = accounts
///         .transaction()
///         .expect(from.clone(), Some(has))
///         .expect(to.clone(), gets)
///         .insert(from.clone(), left)
///         .insert(to.clone(), gets.unwrap_or(0) + 10);
///     if transaction.commit().await?.applied() {
///         break;
///     }
///     // A concurrent write changed one of the balances, so retry.
/// }
/// assert_eq!(accounts.get("bob"), Some(10));
/// # Ok(()) }
/// ```
///
/// A key that is both expected and inserted keeps its unknown fields, as in
/// [`Map::update`](crate::Map::update). So does a value that is expected and removed
/// under one key, and inserted unchanged under a new one. Expecting anything of an
/// [`Unreadable`](crate::Unreadable) value fails the commit. Any other insert is
/// checked as [`Map::insert`](crate::Map::insert) is.
#[must_use = "a transaction does nothing until it is committed"]
pub struct Transaction<K: Key, V: Value> {
    map: Either<Replicated<Keyed<MapKind>>, Remote>,
    /// Keys and the values they must have.
    expected: Vec<(K, Option<V>)>,
    /// Keys, new values and TTLs in milliseconds.
    changes: Vec<(K, Option<V>, Option<u64>)>,
}

impl_debug! {
    [K: Key, V: Value] Transaction<K, V> {
        expected: .expected.len(),
        changes: .changes.len(),
        ..
    }
}

impl<K: Key, V: Value> Transaction<K, V> {
    pub(crate) const fn new(map: Either<Replicated<Keyed<MapKind>>, Remote>) -> Self {
        Self {
            map,
            expected: Vec::new(),
            changes: Vec::new(),
        }
    }

    /// Requires `key` to have this value, or to be absent if `value` is `None`.
    pub fn expect(mut self, key: K, value: Option<V>) -> Self {
        self.expected.push((key, value));
        self
    }

    /// Sets the value of a key.
    pub fn insert(mut self, key: K, value: V) -> Self {
        self.changes.push((key, Some(value), None));
        self
    }

    /// Sets the value of a key, which expires after `ttl`. See
    /// [`Map::insert_with_ttl`](crate::Map::insert_with_ttl).
    pub fn insert_with_ttl(mut self, key: K, value: V, ttl: Duration) -> Self {
        self.changes.push((key, Some(value), Some(millis(ttl))));
        self
    }

    /// Removes a key if it exists.
    pub fn remove(mut self, key: K) -> Self {
        self.changes.push((key, None, None));
        self
    }

    /// Commits the transaction. [`Version::applied`] tells whether all conditions held.
    pub fn commit(
        self,
    ) -> impl Future<Output = Result<Version, Error<Self>>> + Send + Sync + 'static + use<K, V>
    {
        match self.map.clone() {
            Either::Left(map) => {
                let encoded = self.encode(
                    &map,
                    self.expected.iter().map(|(key, _)| map.find::<K, K>(key)),
                    |key| map.replaced_item::<V>(|map| map.table.get(key)),
                );
                Either::Left(map.submit(self, encoded.as_ref().map(operation)))
            }
            Either::Right(remote) => Either::Right(Box::pin(async move {
                let committed = self.commit_through(&remote).await;
                committed.map_err(|error| error.map(|()| self))
            })),
        }
    }

    async fn commit_through(&self, remote: &Remote) -> Result<Version, Error<()>> {
        let keys = self
            .expected
            .iter()
            .try_fold(Encoded::default(), |all, (key, _)| all.key(key))?;
        let reads: Vec<_> = keys.iter().map(|key| remote.get(key)).collect();
        let stored = try_join_all(reads).await?;
        let inserted = self
            .changes
            .iter()
            .filter(|(_, value, _)| value.is_some())
            .try_fold(Encoded::default(), |all, (key, ..)| all.key(key))?;
        let conditional: BTreeSet<_> = keys.iter().collect();
        let inserted: Vec<&[u8]> = inserted
            .iter()
            .filter(|key| !conditional.contains(key))
            .collect();
        let described = remote
            .describe_replacing(&inserted, |remote, item| {
                Ok(remote.check_replaceable::<V>(Place::key::<K>(), item)?)
            })
            .map(|replacing| remote.with_replacing(replacing));
        let replaced = remote.replaced::<V>(&inserted).await?;
        let replaced: BTreeMap<_, _> = replaced.iter().map(|item| (item.key(), item)).collect();
        let encoded = self.encode(remote, stored.into_iter(), |key| {
            replaced.get(key).copied().cloned()
        })?;
        let writer = described.as_ref().unwrap_or(remote);
        writer.write(operation(&encoded)).await
    }

    fn keys(&self) -> Keys<'_, Keyed<MapKind>, K> {
        match &self.map {
            Either::Left(replica) => replica.keys(),
            Either::Right(_) => Keys::bytewise(),
        }
    }

    /// `stored` has the item of each expected key. `replaced` returns that of an inserted key, if
    /// it must be examined.
    fn encode(
        &self,
        map: &ContentAccess<Keyed<MapKind>>,
        stored: impl Iterator<Item = Option<Item>>,
        replaced: impl Fn(&[u8]) -> Option<Item>,
    ) -> Result<Encodings, WriteRejection> {
        let place = Place::key::<K>();
        let mut keys = self.keys();
        let mut expected = Vec::with_capacity(self.expected.len());
        // The expected values that may have unknown fields, by encoded key.
        let mut originals = BTreeMap::new();
        for ((key, value), stored) in self.expected.iter().zip(stored) {
            let encoded = keys.append(Encoded::default(), key)?;
            let (bytes, original) = map.condition(place, stored.as_ref(), value.as_ref())?;
            if let Some(original) = original {
                originals.insert(encoded.nth(0).to_vec(), original);
            }
            expected.push((encoded, bytes));
        }
        let moved = self.removed(&originals)?;
        let mut changes = Vec::with_capacity(self.changes.len());
        let mut removed = BTreeSet::new();
        let conditional: BTreeSet<_> = expected.iter().map(|(key, _)| key.nth(0)).collect();
        for (key, value, ttl) in &self.changes {
            let encoded = keys.append(Encoded::default(), key)?;
            if value.is_none() {
                let removal =
                    |item: Item| ((Encoded::default().stored_key(item.key()), None), None);
                changes.extend(keys.shadowed(key).map(removal));
            }
            let key = encoded.nth(0);
            let value = match value {
                None => {
                    removed.insert(key.to_vec());
                    None
                }
                // The old value is removed first, so nothing of it is to be kept.
                Some(value) if removed.contains(key) => Some(encode(value)?),
                Some(value) => {
                    if !conditional.contains(key)
                        && let Some(item) = replaced(key)
                    {
                        map.check_replaceable::<V>(place, &item)?;
                    }
                    let original = match originals.get(key) {
                        None if !moved.is_empty() => source(&moved, &encode(value)?)?,
                        original => original,
                    };
                    Some(map.replacement(original, value)?)
                }
            };
            changes.push(((encoded, value), *ttl));
        }
        Ok((expected, changes))
    }

    /// Returns those of `originals` that the transaction removes.
    fn removed<'o>(
        &self,
        originals: &'o BTreeMap<Vec<u8>, Original>,
    ) -> Result<Moved<'o>, WriteRejection> {
        let (mut removed, mut keys) = (Moved::new(), self.keys());
        for (key, ..) in self.changes.iter().filter(|(_, value, _)| value.is_none()) {
            if let Some(original) = originals.get(keys.append(Encoded::default(), key)?.nth(0)) {
                removed
                    .entry(original.as_read())
                    .or_default()
                    .push(original);
            }
        }
        Ok(removed)
    }
}

/// Removed values that may have unknown fields, by their encoding as the program's type.
type Moved<'o> = BTreeMap<&'o [u8], Vec<&'o Original>>;

/// Returns the removed value that an inserted `value` is a copy of, if any.
fn source<'o>(moved: &Moved<'o>, value: &[u8]) -> Result<Option<&'o Original>, WriteRejection> {
    let Some((first, others)) = moved.get(value).and_then(|all| all.split_first()) else {
        return Ok(None);
    };
    if others.iter().any(|other| other.stored() != first.stored()) {
        return Err(first.refusal("the write moves it and another that differs only in them"));
    }
    Ok(Some(first))
}

/// A key and a value, encoded.
type Pair = (Encoded, Option<Vec<u8>>);
/// The encoded conditions, and the changes with their TTLs in milliseconds.
type Encodings = (Vec<Pair>, Vec<(Pair, Option<u64>)>);

fn operation((expected, changes): &Encodings) -> KeyedOperation<'_> {
    KeyedOperation::Transact {
        expected: expected.iter().map(raw).collect(),
        changes: changes
            .iter()
            .map(|(pair, ttl)| edit(raw(pair), *ttl))
            .collect(),
    }
}

fn raw((key, value): &Pair) -> (Raw<'_>, Option<Raw<'_>>) {
    (Raw(key.nth(0)), value.as_deref().map(Raw))
}

const fn edit<'a>((key, value): (Raw<'a>, Option<Raw<'a>>), ttl: Option<u64>) -> Edit<'a> {
    match value {
        Some(value) => Edit::Insert(Entry { key, value, ttl }),
        None => Edit::Remove(key),
    }
}
