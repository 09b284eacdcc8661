//! Decodes entries, handling schema evolution and type mismatches.

use {
    super::{
        Key, Mismatch, Value,
        error::Refusal,
        ordered::IndexCache,
        replicated::Replicated,
        state::{Fingerprint, Item, Schema, State, Tabled},
        value::Encoded,
    },
    crate::primitives::shape::Reading,
    core::{
        borrow::Borrow,
        hash::Hash,
        sync::atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    parking_lot::Mutex,
    std::collections::BTreeMap,
};

/// A handle's state for decoding values.
pub(super) struct Reader {
    /// The collection's kind and types, as shown in mismatch reports.
    pub(super) description: String,
    pub(super) schema: Schema,
    /// Cached conversions for values written with other schemas.
    readings: Mutex<BTreeMap<Fingerprint, Result<Reading, String>>>,
    /// The number of value types declared in the collection at the last successful
    /// compatibility check. The check is skipped until this number changes.
    checked: AtomicUsize,
    error_logged: AtomicBool,
    pub(super) order: IndexCache,
}

impl Reader {
    pub(super) fn new(description: String, schema: Schema) -> Self {
        Self {
            description,
            schema,
            readings: Mutex::default(),
            checked: AtomicUsize::new(0),
            error_logged: AtomicBool::new(false),
            order: IndexCache::default(),
        }
    }
}

impl<S: State> Replicated<S> {
    /// Returns the mismatch between the local and stored value types, if any.
    pub(super) fn mismatch_of_values(&self) -> Option<Mismatch> {
        let Reader {
            schema, checked, ..
        } = &*self.reader;
        let content = self.store.read();
        let declared = content.schemas.iter().len();
        if checked.load(Ordering::Relaxed) == declared {
            return None;
        }
        let mismatch = content.schemas.mismatch(schema);
        if mismatch.is_none() {
            checked.store(declared, Ordering::Relaxed);
        }
        mismatch.map(|(theirs, why)| Mismatch::new(schema, theirs, why))
    }

    pub(super) fn schema(&self) -> Fingerprint {
        self.reader.schema.fingerprint
    }

    /// Decodes a value. Failures return `None` and are logged once.
    pub(super) fn value<V: Value>(&self, written_as: Fingerprint, bytes: &[u8]) -> Option<V> {
        let reading = if written_as == self.schema() {
            Ok(Reading::default())
        } else {
            self.reading(written_as)
        };
        let value = reading.and_then(|reading| {
            let value = reading.decode(bytes);
            value.map_err(|why| why.to_string())
        });
        value.inspect_err(|why| self.log_decode_error(why)).ok()
    }

    fn reading(&self, written_as: Fingerprint) -> Result<Reading, String> {
        let Reader {
            schema, readings, ..
        } = &*self.reader;
        if let Some(reading) = readings.lock().get(&written_as) {
            return reading.clone();
        }
        let reading = self.store.read().schemas.reading(written_as, schema);
        match reading {
            Some(reading) => {
                readings.lock().insert(written_as, reading.clone());
                reading
            }
            None => Ok(Reading::default()),
        }
    }

    /// Decodes a key. Failures return `None` and are logged once.
    pub(super) fn key<K: Key>(&self, bytes: &[u8]) -> Option<K> {
        match K::decode(bytes) {
            Ok(key) => Some(key),
            Err(why) => {
                self.log_decode_error(&why.to_string());
                None
            }
        }
    }

    fn log_decode_error(&self, why: &str) {
        if !self.reader.error_logged.swap(true, Ordering::Relaxed) {
            tracing::error!(
                collection = %self.group, kind = S::KIND, type = self.reader.schema.name, %why,
                "entries cannot be read as this program's type, and are left out",
            );
        }
    }

    /// Encodes the expected value of a compare-exchange, which compares bytes. If `stored` is the
    /// same value encoded with another schema, returns the stored bytes so that the two still
    /// match.
    pub(super) fn expected<V: Value>(
        &self,
        stored: Option<(Fingerprint, &[u8])>,
        value: Option<&V>,
    ) -> Result<Option<Vec<u8>>, Refusal> {
        let Some(value) = value else {
            return Ok(None);
        };
        let expected = Encoded::default().value(value)?;
        let expected = expected.nth(0);
        let theirs = stored.filter(|(written_as, _)| *written_as != self.schema());
        let is_same = |(written_as, bytes): &(Fingerprint, &[u8])| {
            let read = self.value::<V>(*written_as, bytes);
            let again = read.and_then(|value| Encoded::default().value(&value).ok());
            again.is_some_and(|again| again.nth(0) == expected)
        };
        let bytes = theirs.filter(is_same).map_or(expected, |(_, bytes)| bytes);
        Ok(Some(bytes.to_vec()))
    }

    /// Returns a predicate that matches items holding `value`, or `None` if no item can.
    pub(super) fn is_same<V: Value>(&self, value: &V) -> Option<impl Fn(&Item) -> bool> {
        let wanted = Encoded::default().value(value).ok()?;
        Some(move |item: &Item| {
            if item.schema() == self.schema() {
                return item.value() == wanted.nth(0);
            }
            let read = self.value::<V>(item.schema(), item.value());
            let again = read.and_then(|value| Encoded::default().value(&value).ok());
            again.is_some_and(|again| again.nth(0) == wanted.nth(0))
        })
    }
}

impl<S: State + Tabled> Replicated<S> {
    pub(super) fn find<K, Q>(&self, key: &Q) -> Option<Item>
    where
        K: Key + Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        let content = self.store.read();
        content.state.table().look_up::<K, Q>(key).cloned()
    }
}
