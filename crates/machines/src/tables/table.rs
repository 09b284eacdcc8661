//! [`Table`]: the typed map that a program sees.
//!
//! An *active* table's row is the number of the version that has written it, as a varint, then its
//! fingerprint in 8 bytes, and then the value in that version's shape. A table that the active
//! version does not list stands in for a map: its rows are in memory, and have the build's shape.

use {
    super::{
        AsKey, Key, KeyWriter, Rows,
        format::Format,
        guard::count_read,
        key::{self, END, successor},
        rows::Reader,
    },
    crate::planted,
    bytes::BytesMut,
    core::{
        borrow::Borrow,
        fmt,
        marker::PhantomData,
        ops::{Bound, RangeBounds},
    },
    mosaik_primitives::{Datum, varint},
    parking_lot::Mutex,
    serde::{
        Deserialize, Deserializer, Serialize, Serializer,
        de::{DeserializeOwned, MapAccess, Visitor},
        ser::SerializeMap,
    },
    std::sync::Arc,
    xxhash_rust::xxh3::xxh3_64_with_seed,
};

// These limits decide what is applied, so they are part of the stored format.
const MAX_KEY_BYTES: usize = 1 << 10;
const MAX_ROW_BYTES: usize = 1 << 20;
/// How many lookups a table remembers, so that a write after a read needs none of its own.
const REMEMBERED_LOOKUPS: usize = 4;
/// The name under which a table serializes if [`Machine::tables`](crate::Machine::tables) lacks it.
pub(crate) const UNLISTED: &str = "$mosaik::UnlistedTable";

/// A key or a value exceeds its limit, and the [`Table`] is unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RowTooLarge {
    /// The key exceeds 1 KiB.
    #[error("the key has {bytes} bytes, and the limit is {MAX_KEY_BYTES}")]
    #[non_exhaustive]
    Key {
        /// The key's encoded size.
        bytes: usize,
    },
    /// The value exceeds 1 MiB.
    #[error("the value has {bytes} bytes, and the limit is {MAX_ROW_BYTES}")]
    #[non_exhaustive]
    Value {
        /// The value's encoded size.
        bytes: usize,
    },
}

/// The size and the fingerprint of a key's row, if the key has one.
type Existing = Option<(usize, u64)>;

/// How a table serializes.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Listing {
    #[default]
    Unlisted,
    Listed,
    /// As an empty map, because the replica is saving or hashing the rows itself.
    Hidden,
}

/// The part of a table that its replica shares.
#[derive(Default)]
pub(super) struct Contents {
    pub(super) rows: Rows,
    pub(super) listing: Listing,
    key: KeyWriter,
    old_row: Vec<u8>,
    new_row: BytesMut,
    /// The latest lookups. Unused ones have an empty key.
    lookups: [(Vec<u8>, Existing); REMEMBERED_LOOKUPS],
    next_lookup: usize,
}

impl Contents {
    pub(super) fn of(rows: Rows) -> Arc<Mutex<Self>> {
        Arc::new(Mutex::new(Self {
            rows,
            ..Self::default()
        }))
    }

    /// Returns the row of the current key.
    #[inline]
    fn look_up(&mut self) -> Option<&[u8]> {
        let row = self.rows.get(&self.key.0, &mut self.old_row);
        count_read(row.map_or(0, <[u8]>::len));
        self.next_lookup = (self.next_lookup + 1) % REMEMBERED_LOOKUPS;
        let (key, existing) = &mut self.lookups[self.next_lookup];
        key.clone_from(&self.key.0);
        *existing = row.map(describe);
        row
    }

    #[inline]
    fn existing(&mut self) -> Existing {
        match self.lookups.iter().find(|(key, _)| *key == self.key.0) {
            Some((_, existing)) => *existing,
            None => self.look_up().map(describe),
        }
    }

    /// Gives the current key the new row, or none.
    #[inline]
    fn write(&mut self, existing: Existing, has_row: bool) {
        let row = has_row.then_some(&*self.new_row);
        for (key, _) in &mut self.lookups {
            if *key == self.key.0 && !planted("trusts-old-lookups") {
                key.clear();
            }
        }
        let fingerprint = |existing: Existing| existing.map_or(0, |(_, fingerprint)| fingerprint);
        let (sum, added) = (&mut self.rows.totals.sum, fingerprint(row.map(describe)));
        *sum = sum.wrapping_sub(fingerprint(existing)).wrapping_add(added);
        (self.rows).put(&self.key.0, existing.map(|(bytes, _)| bytes), row);
    }
}

/// Returns a row's version, fingerprint and value.
#[inline]
pub(super) fn split(row: &[u8]) -> (u32, u64, &[u8]) {
    let parts = varint::decode(row).ok().and_then(|(version, len)| {
        let (fingerprint, value) = row[len..].split_first_chunk()?;
        Some((version, u64::from_le_bytes(*fingerprint), value))
    });
    parts.expect("a row has a header")
}

#[inline]
fn describe(row: &[u8]) -> (usize, u64) {
    (row.len(), split(row).1)
}

/// An ordered map in a machine's state that can be larger than memory.
///
/// List each table in [`Machine::tables`](crate::Machine::tables). A member with a data directory
/// keeps the latest writes in memory, and all others in files. Values are stored encoded, so reads
/// return copies. A failed read never reaches the program: the member repairs the file from another
/// member, or replaces its state.
///
/// A key has at most 1 KiB when encoded, and a value 1 MiB. A query may read 100,000 rows or 64 MiB.
///
/// # Panics
/// A method panics if `V` cannot decode what it has encoded, or if a key or value needs a version
/// that is not active yet.
pub struct Table<K, V> {
    pub(super) contents: Arc<Mutex<Contents>>,
    /// `None` while the table stands in for a map.
    pub(super) format: Option<Arc<Format<K, V>>>,
}

impl<K, V> Default for Table<K, V> {
    fn default() -> Self {
        Self {
            contents: Arc::default(),
            format: None,
        }
    }
}

/// Shares the rows. The next write to either table copies up to 8 MiB.
impl<K, V> Clone for Table<K, V> {
    fn clone(&self) -> Self {
        Self {
            contents: Contents::of(self.contents.lock().rows.clone()),
            format: self.format.clone(),
        }
    }
}

impl<K, V> fmt::Debug for Table<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let len = self.contents.lock().rows.len();
        f.debug_struct("Table")
            .field("len", &len)
            .finish_non_exhaustive()
    }
}

impl<K: Key, V: Serialize + DeserializeOwned + Send + 'static> Table<K, V> {
    /// Creates an empty table.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the number of rows.
    pub fn len(&self) -> u64 {
        self.contents.lock().rows.len()
    }

    /// Returns whether the table has no rows.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    #[inline]
    pub(super) fn decode(&self, row: &[u8]) -> V {
        let (version, _, value) = split(row);
        let decoded = match &self.format {
            Some(format) => format.decode(version, value),
            None => V::decode_from(None, value).map_err(|why| why.to_string()),
        };
        decoded.unwrap_or_else(|why| panic!("a table's row cannot be decoded: {why}"))
    }

    /// Encodes the new row of the current key. A map has no limits, and needs no fingerprints.
    #[inline]
    #[track_caller]
    fn encode(&self, contents: &mut Contents, key: &K, value: &V) -> Result<(), RowTooLarge> {
        let (encoded_key, row) = (&contents.key.0, &mut contents.new_row);
        let active = self.format.as_deref();
        let active = active.and_then(|format| Some((&format.key, format.values.last()?)));
        row.clear();
        varint::put(row, active.map_or(0, |(_, (version, _))| (*version).into()));
        row.extend_from_slice(&[0; 8]);
        let header = row.len();
        let Some((keys, (version, values))) = active else {
            let encoded = value.encode_into(row);
            assert!(encoded.is_ok(), "{}", value.why_refused());
            return Ok(());
        };
        let fingerprint = keys
            .check_fits(key)
            .and_then(|()| values.append(value, row));
        let fingerprint = match fingerprint {
            Ok(fingerprint) => xxh3_64_with_seed(encoded_key, fingerprint),
            Err(why) => panic!("version {version} cannot express a table's row: {why}"),
        };
        row[header - 8..header].copy_from_slice(&fingerprint.to_le_bytes());
        match (encoded_key.len(), row.len() - header) {
            (bytes, _) if bytes > MAX_KEY_BYTES => Err(RowTooLarge::Key { bytes }),
            (_, bytes) if bytes > MAX_ROW_BYTES => Err(RowTooLarge::Value { bytes }),
            _ => Ok(()),
        }
    }

    /// Fails if [`insert`](Self::insert) would.
    pub(super) fn check_row(&self, key: &K, value: &V) -> Result<(), RowTooLarge> {
        let contents = &mut *self.contents.lock();
        contents.key.set(key);
        self.encode(contents, key, value)
    }

    /// Writes a key's `row` again, in the active version.
    pub(super) fn replace(&self, key: &K, row: &[u8]) {
        let (value, contents) = (self.decode(row), &mut *self.contents.lock());
        contents.key.set(key);
        let encoded = self.encode(contents, key, &value);
        encoded.expect("the activation has checked the row");
        contents.write(Some(describe(row)), true);
    }

    /// Returns a copy of the key's value.
    pub fn get<Q: AsKey + ?Sized>(&self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let mut contents = self.contents.lock();
        contents.key.set(key);
        contents.look_up().map(|row| self.decode(row))
    }

    /// Returns whether the key has a value.
    pub fn contains_key<Q: AsKey + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        let mut contents = self.contents.lock();
        contents.key.set(key);
        contents.look_up().is_some()
    }

    /// Sets the key's value. This looks the key up, unless one of the last four reads has done so.
    #[track_caller]
    pub fn insert(&mut self, key: &K, value: &V) -> Result<(), RowTooLarge> {
        let contents = &mut *self.contents.lock();
        contents.key.set(key);
        self.encode(contents, key, value)?;
        let existing = contents.existing();
        contents.write(existing, true);
        Ok(())
    }

    /// Adds a key that the table does not have, without looking it up. That is much faster for keys
    /// in random order, such as those of an index.
    ///
    /// If the key does have a value, that is replaced, but [`len`](Self::len) is one too high from
    /// then on. The simulation reports this mistake.
    #[track_caller]
    pub fn insert_new(&mut self, key: &K, value: &V) -> Result<(), RowTooLarge> {
        let contents = &mut *self.contents.lock();
        contents.key.set(key);
        self.encode(contents, key, value)?;
        // A map counts its keys when it is loaded, so its length must be right.
        let is_checked = self.format.is_none() || contents.rows.shelf.store.is_strict();
        let existing = is_checked.then(|| contents.existing()).flatten();
        let is_allowed = existing.is_none() || self.format.is_none();
        assert!(is_allowed, "`insert_new` has got a key that the table has");
        contents.write(existing, true);
        Ok(())
    }

    /// Passes the key's value to `change`, and stores what that leaves. `None` means no value.
    ///
    /// ```ignore
    /// self.balances.update(&account, |balance| *balance.get_or_insert(0) += amount)?;
    /// ```
    #[track_caller]
    pub fn update<R>(
        &mut self,
        key: &K,
        change: impl FnOnce(&mut Option<V>) -> R,
    ) -> Result<R, RowTooLarge> {
        let contents = &mut *self.contents.lock();
        contents.key.set(key);
        let row = contents.rows.get(&contents.key.0, &mut contents.old_row);
        let (existing, mut value) = (row.map(describe), row.map(|row| self.decode(row)));
        let result = change(&mut value);
        if let Some(value) = &value {
            self.encode(contents, key, value)?;
        }
        if value.is_some() || existing.is_some() {
            contents.write(existing, value.is_some());
        }
        Ok(result)
    }

    /// Removes a key, and returns whether it had a value.
    pub fn remove<Q: AsKey + ?Sized>(&mut self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        let mut contents = self.contents.lock();
        contents.key.set(key);
        let existing = contents.existing();
        existing
            .inspect(|_| contents.write(existing, false))
            .is_some()
    }

    /// Removes all rows at once.
    pub fn clear(&mut self) {
        let mut contents = self.contents.lock();
        contents.rows.take();
        contents.lookups = Default::default();
    }

    /// Returns copies of the keys in `range` and of their values, in order. Use `rev` to begin with
    /// the greatest key. The rows are read as they are needed.
    pub fn range<Q: AsKey + ?Sized>(&self, range: impl RangeBounds<Q>) -> Range<'_, K, V>
    where
        K: Borrow<Q>,
    {
        Range {
            table: self,
            start: match range.start_bound() {
                Bound::Included(key) => key::encode(key),
                Bound::Excluded(key) => successor(&key::encode(key)),
                Bound::Unbounded => Vec::new(),
            },
            end: match range.end_bound() {
                Bound::Included(key) => successor(&key::encode(key)),
                Bound::Excluded(key) => key::encode(key),
                Bound::Unbounded => END.to_vec(),
            },
            readers: [false, true].map(|is_backward| Reader {
                is_backward,
                scan: None,
            }),
        }
    }

    /// Returns copies of all keys and values, as [`range`](Self::range) does.
    pub fn iter(&self) -> Range<'_, K, V> {
        self.range::<K>(..)
    }
}

/// An iterator over a range of a [`Table`].
#[must_use = "iterators are lazy"]
pub struct Range<'a, K, V> {
    table: &'a Table<K, V>,
    /// The keys that have not been returned.
    start: Vec<u8>,
    end: Vec<u8>,
    /// From the front, and from the back.
    readers: [Reader; 2],
}

impl<K, V> fmt::Debug for Range<'_, K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Range").finish_non_exhaustive()
    }
}

impl<K: Key, V: Serialize + DeserializeOwned + Send + 'static> Range<'_, K, V> {
    fn step(&mut self, is_backward: bool) -> Option<(K, V)> {
        let (reader, range) = (
            &mut self.readers[usize::from(is_backward)],
            (&*self.start, &*self.end),
        );
        let (key, row) = self.table.contents.lock().rows.next(reader, range)?;
        count_read(row.len());
        if is_backward {
            key.clone_into(&mut self.end);
        } else {
            key.clone_into(&mut self.start);
            self.start.push(0);
        }
        let key = key::decode(key).expect("`Key::read` reads what `AsKey::write` has written");
        Some((key, self.table.decode(row)))
    }
}

impl<K: Key, V: Serialize + DeserializeOwned + Send + 'static> Iterator for Range<'_, K, V> {
    type Item = (K, V);

    fn next(&mut self) -> Option<(K, V)> {
        self.step(false)
    }

    fn last(mut self) -> Option<(K, V)> {
        self.step(true)
    }
}

impl<K: Key, V: Serialize + DeserializeOwned + Send + 'static> DoubleEndedIterator
    for Range<'_, K, V>
{
    fn next_back(&mut self) -> Option<(K, V)> {
        self.step(true)
    }
}

impl<'a, K: Key, V: Serialize + DeserializeOwned + Send + 'static> IntoIterator
    for &'a Table<K, V>
{
    type Item = (K, V);
    type IntoIter = Range<'a, K, V>;

    fn into_iter(self) -> Range<'a, K, V> {
        self.iter()
    }
}

/// All rows of a table, for serde.
struct AsMap<'a, K, V>(&'a Table<K, V>);

impl<K: Key, V: Serialize + DeserializeOwned + Send + 'static> Serialize for AsMap<'_, K, V> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let mut map = out.serialize_map(Some(self.0.iter().count()))?;
        for (key, value) in self.0 {
            map.serialize_entry(&key, &value)?;
        }
        map.end()
    }
}

/// Serializes as a map with all rows.
impl<K: Key, V: Serialize + DeserializeOwned + Send + 'static> Serialize for Table<K, V> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let listing = self.contents.lock().listing;
        match listing {
            Listing::Unlisted => out.serialize_newtype_struct(UNLISTED, &AsMap(self)),
            Listing::Listed => AsMap(self).serialize(out),
            Listing::Hidden => out.serialize_map(Some(0))?.end(),
        }
    }
}

impl<'de, K: Key, V: Serialize + DeserializeOwned + Send + 'static> Deserialize<'de>
    for Table<K, V>
{
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        struct Entries<K, V>(PhantomData<(K, V)>);

        impl<'de, K: Key, V: Serialize + DeserializeOwned + Send + 'static> Visitor<'de> for Entries<K, V> {
            type Value = Table<K, V>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a map")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
                let mut table = Table::new();
                while let Some((key, value)) = map.next_entry()? {
                    let inserted = table.insert(&key, &value);
                    inserted.map_err(serde::de::Error::custom)?;
                }
                Ok(table)
            }
        }

        from.deserialize_map(Entries(PhantomData))
    }
}
