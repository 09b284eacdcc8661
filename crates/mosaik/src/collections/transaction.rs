//! [`Transaction`]: atomic, conditional changes to a map.

use {
    super::{
        Error, Key, Value, Version,
        error::Refusal,
        replicated::Replicated,
        state::{Edit, Entry, Keyed, KeyedOperation, MapKind, Raw, timers::millis},
        value::Encoded,
    },
    core::{fmt, future::Future, time::Duration},
};

/// Changes to a [`Map`](super::Map) that are applied atomically if all conditions hold.
///
/// ```no_run
/// # use mosaik::collections::{Error, Map, Transaction};
/// # async fn example(accounts: &Map<String, u64>) -> Result<(), Error<Transaction<String, u64>>> {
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
/// # Ok(())
/// # }
/// ```
#[must_use = "a transaction does nothing until it is committed"]
pub struct Transaction<K: Key, V: Value> {
    map: Replicated<Keyed<MapKind>>,
    /// Keys and the values they must have.
    expected: Vec<(K, Option<V>)>,
    /// Keys, new values and TTLs in milliseconds.
    changes: Vec<(K, Option<V>, Option<u64>)>,
}

impl<K: Key, V: Value> fmt::Debug for Transaction<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transaction")
            .field("expected", &self.expected.len())
            .field("changes", &self.changes.len())
            .finish_non_exhaustive()
    }
}

impl<K: Key, V: Value> Transaction<K, V> {
    pub(super) const fn new(map: Replicated<Keyed<MapKind>>) -> Self {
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
    /// [`Map::insert_with_ttl`](super::Map::insert_with_ttl).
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
        let map = self.map.clone();
        let encoded = self.encode();
        let operation = encoded
            .as_ref()
            .map(|(expected, changes)| KeyedOperation::Transact {
                expected: expected.iter().map(raw).collect(),
                changes: changes
                    .iter()
                    .map(|(pair, ttl)| edit(raw(pair), *ttl))
                    .collect(),
            });
        map.submit(self, operation)
    }

    fn encode(&self) -> Result<Encodings, Refusal> {
        let expected = self.expected.iter().map(|(key, value)| {
            let stored = self.map.find::<K, K>(key);
            let stored = stored.as_ref().map(|item| (item.schema(), item.value()));
            Ok((
                Encoded::default().key(key)?,
                self.map.expected(stored, value.as_ref())?,
            ))
        });
        let expected = expected.collect::<Result<_, _>>()?;
        let changes = self.changes.iter().map(|(key, value, ttl)| {
            let value = value.as_ref().map(|value| Encoded::default().value(value));
            let value = value.transpose()?.map(|value| value.nth(0).to_vec());
            Ok(((Encoded::default().key(key)?, value), *ttl))
        });
        Ok((expected, changes.collect::<Result<_, _>>()?))
    }
}

/// A key and a value, encoded.
type Pair = (Encoded, Option<Vec<u8>>);
/// The encoded conditions, and the changes with their TTLs in milliseconds.
type Encodings = (Vec<Pair>, Vec<(Pair, Option<u64>)>);

fn raw((key, value): &Pair) -> (Raw<'_>, Option<Raw<'_>>) {
    (Raw(key.nth(0)), value.as_deref().map(Raw))
}

const fn edit<'a>((key, value): (Raw<'a>, Option<Raw<'a>>), ttl: Option<u64>) -> Edit<'a> {
    match value {
        Some(value) => Edit::Insert(Entry { key, value, ttl }),
        None => Edit::Remove(key),
    }
}
