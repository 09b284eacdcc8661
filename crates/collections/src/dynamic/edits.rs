//! The writes of untyped maps and queues, with or without a replica.

use {
    super::{CollectionType, codec::Codec},
    crate::{
        Error, Version,
        error::invalid,
        reading::ContentAccess,
        state::{Edit, Integer, Item, Keyed, KeyedOperation, MapKind, Raw},
        types::map::{Conflicts, entry},
    },
    core::time::Duration,
    mosaik_peers::dynamic::Value,
    std::collections::BTreeSet,
};

pub(super) type Writer = ContentAccess<Keyed<MapKind>>;

/// One change in a transaction of an untyped map.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum MapChange {
    /// Sets the value of a key, with an optional time to live.
    Insert(Value, Value, Option<Duration>),
    /// Removes a key if it exists.
    Remove(Value),
}

/// Returns the values' type, if the replicated state can add to it.
fn integer(of: &CollectionType) -> Option<Integer> {
    match of.value_outline().split_at_checked(1) {
        Some((sign @ ("i" | "u"), bits @ ("8" | "16" | "32" | "64"))) => {
            let is_signed = sign == "i";
            bits.parse().ok().map(|bits| Integer { is_signed, bits })
        }
        _ => None,
    }
}

/// Generates the public writes of a handle that implements [`Edits`].
macro_rules! map_writes {
    () => {
        /// Inserts an entry, or replaces the whole of its value. With a `ttl`, the entry expires as
        /// [`Map::insert_with_ttl`](crate::Map::insert_with_ttl) describes.
        pub async fn insert(
            &self,
            key: &Value,
            value: &Value,
            ttl: Option<Duration>,
        ) -> Result<Version, Error<()>> {
            self.connected().await?;
            self.put(key, value, ttl).await
        }

        /// Inserts several entries atomically. Together they may take up to 16 MiB.
        pub async fn extend(
            &self,
            entries: &[(Value, Value)],
            ttl: Option<Duration>,
        ) -> Result<Version, Error<()>> {
            self.connected().await?;
            self.put_all(entries, ttl).await
        }

        /// Removes these keys atomically. [`Version::applied`] tells whether any of them existed.
        pub async fn remove(&self, keys: &[Value]) -> Result<Version, Error<()>> {
            self.connected().await?;
            self.remove_all(keys).await
        }

        /// Sets or removes the value of `key` if it equals `expected`. `None` stands for no value.
        /// Returns `Ok(Err(current))` if the comparison fails.
        ///
        /// `expected` must have every field of the stored value, in any order, so that the write
        /// erases none that the caller has not seen. The entry keeps its time to live unless `ttl`
        /// is given.
        pub async fn compare_exchange(
            &self,
            key: &Value,
            expected: Option<&Value>,
            new: Option<&Value>,
            ttl: Option<Duration>,
        ) -> Result<Result<Version, Option<Value>>, Error<()>> {
            self.connected().await?;
            self.exchange(key, expected, new, ttl).await
        }

        /// Makes all `changes` atomically if each key has its `expected` value, or none if that is
        /// `None`. Returns whether it did.
        ///
        /// Values are compared as in [`compare_exchange`](Self::compare_exchange).
        pub async fn transact(
            &self,
            expected: &[(Value, Option<Value>)],
            changes: &[MapChange],
        ) -> Result<bool, Error<()>> {
            self.connected().await?;
            self.change_if(expected, changes).await
        }

        /// Atomically adds the number `delta` to the value of `key`, and returns the sum.
        ///
        /// An absent key counts as 0, and is created with `ttl`. An existing one keeps its time to
        /// live. Fails with [`Error::Invalid`] if the value is no number, or the sum does not fit
        /// its type.
        pub async fn add(
            &self,
            key: &Value,
            delta: &Value,
            ttl: Option<Duration>,
        ) -> Result<Value, Error<()>> {
            self.connected().await?;
            self.increase(key, delta, ttl).await
        }
    };
}

/// Generates the inserts and repairs of a queue's handle. The handle needs its `Jobs` in the field
/// `$jobs`, the field `codec`, and the methods `stored_key` and `encode_jobs`.
macro_rules! queue_writes {
    ($jobs:ident) => {
        /// Adds jobs, given as keys and values, atomically. Replaces those with the same keys, see
        /// [`PriorityQueue::insert`](crate::PriorityQueue::insert). Has no effect
        /// unless all fit, see [`Version::applied`].
        pub async fn extend(
            &self,
            priority: i128,
            jobs: &[(Value, Value)],
        ) -> Result<Version, Error<()>> {
            let priority = self.codec.encode_priority(priority)?;
            let (writer, jobs) = self.encode_jobs(jobs).await?;
            let jobs = jobs
                .iter()
                .map(|[key, value]| pushed(&priority, key, value));
            let operation = QueueOperation::Extend(jobs.collect());
            writer.change(operation).await
        }

        /// Adds a job unless its key is in the queue, see
        /// [`PriorityQueue::insert_if_absent`](crate::PriorityQueue::insert_if_absent).
        pub async fn insert_if_absent(
            &self,
            priority: i128,
            key: &Value,
            value: &Value,
        ) -> Result<Version, Error<()>> {
            let priority = self.codec.encode_priority(priority)?;
            let key = self.stored_key(key).await?;
            let (writer, value) = self.codec.encode_values(&self.$jobs, &[value])?;
            let operation = QueueOperation::InsertIfAbsent(pushed(&priority, &key, &value[0]));
            self.$jobs.with(writer).change(operation).await
        }

        async fn schedule(
            &self,
            due: mosaik_state::work::Due,
            priority: i128,
            key: &Value,
            value: &Value,
        ) -> Result<Version, Error<()>> {
            let priority = self.codec.encode_priority(priority)?;
            let key = self.stored_key(key).await?;
            let (writer, value) = self.codec.encode_values(&self.$jobs, &[value])?;
            let operation = QueueOperation::Schedule(pushed(&priority, &key, &value[0]), due);
            self.$jobs.with(writer).change(operation).await
        }

        $crate::claims::repairs::repairs!($jobs, [] Value);

        $crate::claims::repairs::delays!(i128, &Value, &Value);
    };
}

pub(super) use {map_writes, queue_writes};

/// The writes of a map, in terms of the few steps that differ with and without a replica.
pub(super) trait Edits {
    /// The handle that commits one write.
    type Handle;

    fn handle(&self, writer: Writer) -> Self::Handle;
    fn access(&self) -> &Writer;

    fn codec(&self) -> &Codec;

    fn has_write_id(&self) -> bool {
        false
    }

    /// Resolves when the collection's types are known. A replica uses the types that it has, and
    /// does not wait.
    async fn connected(&self) -> Result<(), Error<()>> {
        Ok(())
    }

    /// Makes the next call of `stored` linearizable.
    async fn refresh(&self) -> Result<(), Error<()>>;

    async fn stored(&self, key: &[u8]) -> Result<Option<Item>, Error<()>>;

    /// Fails if replacing the values of `keys` would erase something. Returns the handle to write
    /// with.
    async fn check_replaced(
        &self,
        writer: Writer,
        keys: &[&[u8]],
    ) -> Result<Self::Handle, Error<()>>;

    async fn commit(
        &self,
        writer: Self::Handle,
        operation: KeyedOperation<'_>,
    ) -> Result<Version, Error<()>>;

    /// Also returns the item that the operation wrote, if that is known.
    async fn commit_and_get(
        &self,
        writer: Writer,
        operation: KeyedOperation<'_>,
    ) -> Result<(Version, Option<Item>), Error<()>>;

    async fn put(
        &self,
        key: &Value,
        value: &Value,
        ttl: Option<Duration>,
    ) -> Result<Version, Error<()>> {
        let key = self.codec().encode_key(self.access(), key)?;
        let (writer, value) = self.codec().encode_values(self.access(), &[value])?;
        let writer = self.check_replaced(writer, &[&key]).await?;
        let operation = KeyedOperation::Insert(entry(&key, &value[0], ttl));
        self.commit(writer, operation).await
    }

    async fn put_all(
        &self,
        entries: &[(Value, Value)],
        ttl: Option<Duration>,
    ) -> Result<Version, Error<()>> {
        let (writer, entries) = self.codec().encode_entries(self.access(), entries)?;
        let keys: Vec<_> = entries.iter().map(|[key, _]| &key[..]).collect();
        let writer = self.check_replaced(writer, &keys).await?;
        let entries = entries
            .iter()
            .map(|[key, value]| entry(key, value, ttl))
            .collect();
        self.commit(writer, KeyedOperation::Extend(entries)).await
    }

    async fn remove_all(&self, keys: &[Value]) -> Result<Version, Error<()>> {
        let encode = |key| self.codec().encode_key(self.access(), key);
        let keys = keys.iter().map(encode).collect::<Result<Vec<_>, _>>()?;
        let operation = match &keys[..] {
            [key] => KeyedOperation::Remove(Raw(key)),
            keys => KeyedOperation::RemoveMany(keys.iter().map(|key| Raw(key)).collect()),
        };
        self.commit(self.handle(self.access().clone()), operation)
            .await
    }

    async fn exchange(
        &self,
        key: &Value,
        expected: Option<&Value>,
        new: Option<&Value>,
        ttl: Option<Duration>,
    ) -> Result<Result<Version, Option<Value>>, Error<()>> {
        let key = self.codec().encode_key(self.access(), key)?;
        self.refresh().await?;
        let mut conflicts = Conflicts::default();
        loop {
            let stored = self.stored(&key).await?;
            let current = self.codec().decode_value(self.access(), stored.as_ref())?;
            if !self.holds(stored.as_ref().zip(current.as_ref()), expected) {
                // A malformed value is a mistake that no retry corrects, so report it first.
                for value in expected.into_iter().chain(new) {
                    self.codec().encode_values(self.access(), &[value])?;
                }
                return Ok(Err(current));
            }
            if let (Some(item), Some(current), Some(_)) = (&stored, &current, new) {
                self.codec().check_known(self.access(), item, current)?;
            }
            let version = self
                .replace(&key, stored.as_ref().map(Item::value), new, ttl)
                .await?;
            if version.applied() {
                return Ok(Ok(version));
            }
            conflicts.pause().await;
        }
    }

    fn holds(&self, current: Option<(&Item, &Value)>, expected: Option<&Value>) -> bool {
        match (current, expected) {
            (Some((item, current)), Some(expected)) => self.is_same(item, current, expected),
            (current, expected) => current.is_none() && expected.is_none(),
        }
    }

    async fn change_if(
        &self,
        expected: &[(Value, Option<Value>)],
        changes: &[MapChange],
    ) -> Result<bool, Error<()>> {
        let (codec, access) = (self.codec(), self.access());
        let (mut keys, mut values) = (Vec::new(), Vec::new());
        for change in changes {
            let (MapChange::Insert(key, ..) | MapChange::Remove(key)) = change;
            keys.push(codec.encode_key(access, key)?);
            if let MapChange::Insert(_, value, _) = change {
                values.push(value);
            }
        }
        // A value that does not fit is a mistake that no retry corrects, so report it first.
        let compared: Vec<_> = expected
            .iter()
            .filter_map(|condition| condition.1.as_ref())
            .collect();
        let has_values = !values.is_empty();
        codec.encode_values(access, &compared)?;
        let (writer, values) = codec.encode_values(access, &values)?;
        self.refresh().await?;
        let mut conditions = Vec::new();
        for (key, expected) in expected {
            let key = codec.encode_key(access, key)?;
            let stored = self.stored(&key).await?;
            let current = codec.decode_value(access, stored.as_ref())?;
            let current = stored.as_ref().zip(current.as_ref());
            if !self.holds(current, expected.as_ref()) {
                return Ok(false);
            }
            // The new values may derive from this one, under its key or another.
            if let Some((item, current)) = current.filter(|_| has_values && keys.contains(&key)) {
                codec.check_known(access, item, current)?;
            }
            conditions.push((key, stored));
        }
        let conditional: BTreeSet<_> = conditions.iter().map(|(key, _)| key).collect();
        let unconditional: Vec<_> = changes
            .iter()
            .zip(&keys)
            .filter(|(change, key)| {
                matches!(change, MapChange::Insert(..)) && !conditional.contains(key)
            })
            .map(|(_, key)| &key[..])
            .collect();
        let writer = self.check_replaced(writer, &unconditional).await?;
        let mut values = values.iter();
        let changes = changes
            .iter()
            .zip(&keys)
            .filter_map(|(change, key)| match change {
                MapChange::Insert(_, _, ttl) => {
                    Some(Edit::Insert(entry(key, values.next()?, *ttl)))
                }
                MapChange::Remove(_) => Some(Edit::Remove(Raw(key))),
            });
        let expected = conditions.iter();
        let operation = KeyedOperation::Transact {
            expected: expected
                .map(|(key, stored)| (Raw(key), stored.as_ref().map(|item| Raw(item.value()))))
                .collect(),
            changes: changes.collect(),
        };
        Ok(self.commit(writer, operation).await?.applied())
    }

    /// Returns whether `expected` is equivalent to `current`, which is the value of `item`.
    fn is_same(&self, item: &Item, current: &Value, expected: &Value) -> bool {
        let json = |value: &Value| serde_json::to_value(value).ok();
        // JSON objects compare without regard to the order of their members.
        let is_equal = |value: &Value| {
            value == current || json(value).is_some_and(|as_json| json(current) == Some(as_json))
        };
        let writer = {
            let schemas = &self.access().store.read().schemas;
            schemas
                .get(item.schema())
                .and_then(|declared| schemas.exact(declared).shape().cloned())
        };
        let as_stored = || {
            let shape = writer.as_ref()?;
            shape.decode(&shape.encode_value(expected).ok()?).ok()
        };
        is_equal(expected) || as_stored().is_some_and(|expected| is_equal(&expected))
    }

    /// Writes `new` if the entry is still `stored`.
    async fn replace(
        &self,
        key: &[u8],
        stored: Option<&[u8]>,
        new: Option<&Value>,
        ttl: Option<Duration>,
    ) -> Result<Version, Error<()>> {
        let expected = stored.map(Raw);
        let (writer, new) = match new {
            Some(new) => self.codec().encode_values(self.access(), &[new])?,
            None => (self.access().clone(), Vec::new()),
        };
        let operation = match (new.first(), ttl) {
            (Some(new), Some(_)) => KeyedOperation::Transact {
                expected: vec![(Raw(key), expected)],
                changes: vec![Edit::Insert(entry(key, new, ttl))],
            },
            (new, _) => KeyedOperation::Exchange {
                key: Raw(key),
                expected,
                new: new.map(|new| Raw(new)),
            },
        };
        self.commit(self.handle(writer), operation).await
    }

    async fn increase(
        &self,
        key: &Value,
        delta: &Value,
        ttl: Option<Duration>,
    ) -> Result<Value, Error<()>> {
        let key = self.codec().encode_key(self.access(), key)?;
        let delta = delta.to_json();
        if let (Some(of), Ok(delta), None) = (integer(&self.codec().of), delta.parse(), ttl) {
            return self.add_in_state(&key, delta, of).await;
        }
        // This process computes any other sum, so its repeat would be a different write.
        if self.has_write_id() {
            return Err(invalid(
                "add with an id needs an integer, a map of integers of up to 64 bits, and no ttl",
            ));
        }
        self.refresh().await?;
        let mut conflicts = Conflicts::default();
        loop {
            let stored = self.stored(&key).await?;
            let current = self.codec().decode_value(self.access(), stored.as_ref())?;
            let current = current.map_or_else(|| "0".to_owned(), |value| value.to_json());
            let sum = sum(&current, &delta, self.codec().is_json())?;
            let ttl = ttl.filter(|_| stored.is_none());
            let replaced = self.replace(&key, stored.as_ref().map(Item::value), Some(&sum), ttl);
            if replaced.await?.applied() {
                return Ok(sum);
            }
            conflicts.pause().await;
        }
    }

    /// Adds with the command of `Map::add`, which a busy program cannot starve.
    async fn add_in_state(&self, key: &[u8], delta: i64, of: Integer) -> Result<Value, Error<()>> {
        let zero = Value::from_json("0").map_err(invalid)?;
        let (writer, _) = self.codec().encode_values(self.access(), &[&zero])?;
        let (added, sum) = self
            .commit_and_get(
                writer,
                KeyedOperation::Add {
                    key: Raw(key),
                    delta,
                    of,
                },
            )
            .await?;
        if !added.applied() {
            let sign = if of.is_signed { 'i' } else { 'u' };
            let bits = of.bits;
            return Err(invalid(format_args!("the sum overflows {sign}{bits}")));
        }
        // A replica that has installed a snapshot does not know the sum. The write has been
        // applied, so a sum that cannot be decoded must not give an error that invites a retry.
        self.codec()
            .decode_value(self.access(), sum.as_ref())
            .ok()
            .flatten()
            .ok_or(Error::Unknown(()))
    }
}

/// Adds two numbers that are written as JSON. The sum of integers is exact, and if `is_json`,
/// within the range that `serde_json::Value` keeps exactly.
fn sum(one: &str, other: &str, is_json: bool) -> Result<Value, Error<()>> {
    let overflow = || invalid(format_args!("the sum of {one} and {other} overflows"));
    let float = |text: &str| {
        let start: String = text.chars().take(64).collect();
        let number = text.parse::<f64>();
        number.map_err(|_| invalid(format_args!("{start} is not a number")))
    };
    let approximate = float(one)? + float(other)?;
    let is_integer = |text: &str| !text.contains(['.', 'e', 'E']);
    let text = if is_integer(one) && is_integer(other) {
        let integers = one.parse::<i128>().ok().zip(other.parse().ok());
        let range = i128::from(i64::MIN)..=i128::from(u64::MAX);
        let sum = integers.and_then(|(one, other)| one.checked_add(other));
        let sum = sum.filter(|sum| !is_json || range.contains(sum));
        sum.ok_or_else(overflow)?.to_string()
    } else {
        for integer in [one, other].into_iter().filter(|text| is_integer(text)) {
            if format!("{:.0}", float(integer)?) != integer {
                return Err(invalid(format_args!(
                    "adding a float would round {integer}"
                )));
            }
        }
        let sum = serde_json::Number::from_f64(approximate);
        sum.ok_or_else(overflow)?.to_string()
    };
    Value::from_json(&text).map_err(invalid)
}
