//! [`Format`]: the shapes of an active table, and the work on all its rows that needs their types.

use {
    super::{
        Key, Scope, Table, key,
        table::{Contents, split},
    },
    crate::{Types, codec::Codec, panics},
    bytes::Bytes,
    core::any::Any,
    mosaik_primitives::shape::Shape,
    parking_lot::Mutex,
    serde::{Serialize, de::DeserializeOwned},
    std::{collections::BTreeMap, sync::Arc},
};

/// A [`RowReader`] for each table that a migration converts.
pub(crate) type Converters = Arc<BTreeMap<&'static str, Arc<dyn Any + Send + Sync>>>;
/// Encoded keys and values, and the key from which the next ones begin.
pub(crate) type Exported = (Vec<(Bytes, Bytes)>, Option<Vec<u8>>);

type Decode<V> = Box<dyn Fn(&[u8]) -> Result<V, String> + Send + Sync>;
type Prepare<V> = dyn Fn(&Arc<Shape>) -> Result<Decode<V>, String> + Send + Sync;

/// Converts the values that have a shape from before a migration.
pub(crate) struct RowReader<V>(Box<Prepare<V>>);

impl<V: 'static> RowReader<V> {
    pub(crate) fn of<Old: Serialize + DeserializeOwned + Send + 'static>(
        convert: fn(Old) -> V,
    ) -> Self {
        Self(Box::new(move |shape| {
            let codec = Codec::<Old>::new(shape);
            codec.check_reads()?;
            Ok(Box::new(move |bytes| codec.decode(bytes).map(convert)))
        }))
    }
}

/// Which versions a table's rows can have.
pub(super) struct Ages<'a> {
    /// The rows from this version on are read by the names of their fields.
    pub(super) since: u32,
    /// The oldest version of the other rows, if there are any, and their [`RowReader`].
    pub(super) converted: Option<(u32, Option<&'a (dyn Any + Send + Sync)>)>,
}

pub(super) struct Format<K, V> {
    pub(super) key: Codec<K>,
    /// The versions that have had the table, the active one last.
    pub(super) values: Vec<(u32, Codec<V>)>,
    pub(super) converted: Vec<(u32, Decode<V>)>,
}

impl<K: Key, V: Serialize + DeserializeOwned + Send + 'static> Format<K, V> {
    /// Returns `None` if the last of `versions` lacks the table.
    pub(super) fn new(
        versions: &[Types],
        name: &str,
        ages: &Ages<'_>,
    ) -> Result<Option<Arc<Self>>, String> {
        let Some(active) = versions.last().and_then(|types| types.table(name)) else {
            return Ok(None);
        };
        let (mut values, mut converted) = (Vec::new(), Vec::new());
        let oldest = ages.converted.map_or(ages.since, |(oldest, _)| oldest);
        for types in versions.iter().filter(|types| types.version() >= oldest) {
            let Some(table) = types.table(name) else {
                continue;
            };
            let keys = Codec::<K>::new(&table.key);
            keys.check_reads().and_then(|()| keys.check_extends())?;
            if let Some((_, reader)) = ages.converted.filter(|_| types.version() < ages.since) {
                let reader = reader.and_then(|reader| reader.downcast_ref::<RowReader<V>>());
                let reader = reader.ok_or("no function of the migration gives the values' type")?;
                converted.push((types.version(), reader.0(&table.value)?));
            } else {
                let codec = Codec::new(&table.value);
                codec.check_reads().and_then(|()| codec.check_extends())?;
                values.push((types.version(), codec));
            }
        }
        Ok(Some(Arc::new(Self {
            key: Codec::new(&active.key),
            values,
            converted,
        })))
    }

    #[inline]
    pub(super) fn decode(&self, version: u32, value: &[u8]) -> Result<V, String> {
        if let Some((_, codec)) = self.values.iter().rfind(|(known, _)| *known == version) {
            return codec.decode(value);
        }
        let found = self.converted.iter().find(|(known, _)| *known == version);
        found.expect("a row's version has had the table").1(value)
    }

    fn is_converted(&self, row: &[u8]) -> bool {
        let (version, ..) = split(row);
        self.converted.iter().any(|(known, _)| *known == version)
    }

    fn table(self: Arc<Self>, contents: Arc<Mutex<Contents>>) -> Table<K, V> {
        let format = Some(self);
        Table { contents, format }
    }

    /// Fails unless `value` returns one that the table takes.
    pub(super) fn check_row(
        scratch: &Table<K, V>,
        name: &str,
        key: &K,
        value: impl FnOnce() -> V,
    ) -> Result<(), String> {
        let why = match panics::catch(|| scratch.check_row(key, &value())) {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(why)) => why.to_string(),
            Err(panic) => format!("its conversion {panic}"),
        };
        let key = scratch
            .format
            .as_ref()
            .map(|format| format.key.describe(key));
        let key = key.unwrap_or_default();
        Err(format!(
            "the row {key} does not fit the table {name:?}: {why}"
        ))
    }
}

fn decode_key<K: Key>(bytes: &[u8]) -> K {
    key::decode(bytes).expect("`Key::read` reads what `AsKey::write` has written")
}

/// A [`Format`] without its types.
pub(super) trait Erased: Send + Sync {
    /// Fails if a row from before the migration cannot be converted.
    fn check(
        self: Arc<Self>,
        rows: &Mutex<Contents>,
        name: &str,
        scope: Scope,
    ) -> Result<(), String>;

    /// Converts up to `count` rows from the key `start` on. Returns the key of the next one.
    fn convert(
        self: Arc<Self>,
        rows: &Arc<Mutex<Contents>>,
        start: &[u8],
        count: usize,
    ) -> Option<Vec<u8>>;

    fn export(self: Arc<Self>, rows: &Mutex<Contents>, start: &[u8]) -> Result<Exported, String>;
}

impl<K: Key, V: Serialize + DeserializeOwned + Send + 'static> Erased for Format<K, V> {
    fn check(
        self: Arc<Self>,
        rows: &Mutex<Contents>,
        name: &str,
        scope: Scope,
    ) -> Result<(), String> {
        let scratch = Arc::clone(&self).table(Arc::default());
        rows.lock().rows.check(scope, |key, row| {
            if !self.is_converted(row) {
                return Ok(());
            }
            Self::check_row(&scratch, name, &decode_key(key), || scratch.decode(row))
        })
    }

    fn convert(
        self: Arc<Self>,
        rows: &Arc<Mutex<Contents>>,
        start: &[u8],
        count: usize,
    ) -> Option<Vec<u8>> {
        let (found, next) = rows.lock().rows.batch(start, count);
        let table = Arc::clone(&self).table(Arc::clone(rows));
        for (key, row) in found.iter().filter(|(_, row)| self.is_converted(row)) {
            table.replace(&decode_key(key), row);
        }
        next
    }

    fn export(self: Arc<Self>, rows: &Mutex<Contents>, start: &[u8]) -> Result<Exported, String> {
        let (found, next) = rows.lock().rows.batch(start, usize::MAX);
        let (active, values) = self
            .values
            .last()
            .expect("the active version has the table");
        let encode = |(key, row): (Vec<u8>, Vec<u8>)| {
            let (version, _, value) = split(&row);
            let value = if version == *active {
                Bytes::copy_from_slice(value)
            } else {
                values.encode(&self.decode(version, value)?)?
            };
            Ok((self.key.encode(&decode_key(&key))?, value))
        };
        let encoded: Result<_, String> = found.into_iter().map(encode).collect();
        Ok((encoded?, next))
    }
}
