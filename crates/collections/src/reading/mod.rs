//! Decodes entries, handling schema evolution and type mismatches.

pub(super) mod cancelled;
pub(super) mod jobs;
pub(super) mod keys;
mod older_types;
mod ordered;
pub(super) mod recovery_notice;
pub(super) mod replacing;
pub(super) mod unreadable;

use {
    super::{
        Key, Mismatch, Token, Unreadable, Value,
        machine::Store,
        state::{Fingerprint, Item, Schema, State, Tabled},
        value::Encoded,
    },
    cancelled::ParkedSearches,
    core::{
        borrow::Borrow,
        hash::Hash,
        sync::atomic::{AtomicBool, AtomicU64, Ordering},
    },
    jobs::Skipped,
    mosaik_peers::{primitives::shape::Reading, util::reading_of},
    mosaik_primitives::datum::may_be_same,
    older_types::OlderTypes,
    ordered::IndexCache,
    parking_lot::Mutex,
    recovery_notice::RecoveryNotice,
    std::{collections::BTreeMap, sync::Arc},
    unreadable::{Place, UnreadableLog},
};

type Conversion = Result<Reading, String>;

/// A handle's state for decoding values.
pub(super) struct Reader {
    /// The collection's kind and types, as shown in mismatch reports.
    pub(super) description: String,
    pub(super) schema: Schema,
    /// Cached conversions for values written with other schemas, each with the stamp of the types
    /// at that time. A later declaration can correct an earlier one.
    readings: Mutex<BTreeMap<Fingerprint, (u64, Conversion)>>,
    /// The stamp of the types that were last found compatible.
    checked: AtomicU64,
    /// The stamp of the declared types when the handle's type last had all their fields and
    /// variants.
    pub(super) covered: AtomicU64,
    /// Whether the handle has read a value that it could not decode, or that has no declared type.
    /// The declared types then do not show what a write may erase.
    pub(super) has_read_foreign: AtomicBool,
    pub(super) older_types: OlderTypes,
    pub(super) hidden: UnreadableLog,
    pub(super) order: IndexCache,
    pub(super) skipped: Skipped,
    /// The searches of cancelled claims. They are kept here because their jobs were chosen and
    /// decoded for this handle's types.
    pub(super) cancelled: ParkedSearches,
    pub(super) recovery: RecoveryNotice,
}

impl Reader {
    pub(super) fn new(description: String, schema: Schema, group: String) -> Self {
        Self {
            description,
            schema,
            readings: Mutex::default(),
            checked: AtomicU64::new(0),
            covered: AtomicU64::new(0),
            has_read_foreign: AtomicBool::new(false),
            older_types: OlderTypes::default(),
            hidden: UnreadableLog::new(group),
            order: IndexCache::default(),
            skipped: Skipped::default(),
            cancelled: ParkedSearches::default(),
            recovery: RecoveryNotice::default(),
        }
    }
}

/// A handle's access to the content, which needs no group. A client's store has only the types.
#[derive(Clone)]
pub struct ContentAccess<S> {
    pub store: Arc<Store<S>>,
    pub(super) reader: Arc<Reader>,
    /// The fencing token attached to this handle's writes.
    pub(super) token: Option<Token>,
    /// Whether this handle may leave out or erase what the program cannot read.
    pub(super) is_lossy: bool,
    /// The encoded remark that follows this handle's operations.
    pub(super) remark: Option<bytes::Bytes>,
}

impl<S: State> ContentAccess<S> {
    pub(super) fn new(store: Arc<Store<S>>, reader: Reader) -> Self {
        Self {
            store,
            reader: Arc::new(reader),
            token: None,
            is_lossy: false,
            remark: None,
        }
    }

    /// Returns a clone whose values are of the type `schema`.
    pub(super) fn writing_as(&self, schema: Schema) -> Self {
        let reader = Reader::new(
            self.reader.description.clone(),
            schema,
            self.reader.hidden.group.clone(),
        );
        Self {
            reader: Arc::new(reader),
            ..self.clone()
        }
    }

    /// Returns the mismatch of values, unless the collection is empty and so can forget its types.
    pub(super) fn lasting_mismatch(&self) -> Option<Mismatch> {
        self.mismatch_of_values()
            .filter(|_| self.store.read().state.len() > 0)
    }

    /// Returns the mismatch between the local and stored value types, if any.
    pub(super) fn mismatch_of_values(&self) -> Option<Mismatch> {
        let Reader {
            schema, checked, ..
        } = &*self.reader;
        let content = self.store.read();
        let declared = content.schemas.stamp();
        if checked.load(Ordering::Relaxed) == declared {
            return None;
        }
        let mismatch = content.schemas.mismatch(schema);
        if mismatch.is_none() {
            checked.store(declared, Ordering::Relaxed);
        }
        mismatch.map(|(theirs, why)| Mismatch::new(schema, theirs, why))
    }

    /// Returns the handle's value type, in the form that the collection uses.
    pub(super) fn value_type(&self) -> &Schema {
        let ours = &self.reader.schema;
        if ours.has_nested_forms() {
            self.store.read().schemas.form_of(ours)
        } else {
            ours
        }
    }

    /// Returns whether any program has written with another value type than this handle's.
    pub(super) fn has_other_types(&self) -> bool {
        let ours = self.value_type().fingerprint;
        let schemas = &self.store.read().schemas;
        schemas.iter().any(|schema| schema.fingerprint != ours)
    }

    pub(super) fn schema(&self) -> Fingerprint {
        self.reader.schema.fingerprint
    }

    /// Decodes the value of an item.
    pub(super) fn try_value<V: Value>(&self, place: Place, item: &Item) -> Result<V, Unreadable> {
        let value = self.decode(item.schema(), item.value());
        value.map_err(|why| self.unreadable(place, item, why))
    }

    /// Decodes the key and the value of a map's item.
    pub(super) fn map_entry<K: Key, V: Value>(&self, item: &Item) -> Result<(K, V), Unreadable> {
        let key = try_key(item.key())?;
        Ok((key, self.try_value(Place::key::<K>(), item)?))
    }

    /// Describes an item that cannot be decoded.
    pub(super) fn unreadable(&self, place: Place, item: &Item, why: String) -> Unreadable {
        self.reader.has_read_foreign.store(true, Ordering::Relaxed);
        Unreadable::new(place, item.key(), self.type_name(item.schema()), why)
    }

    /// Returns the name of a declared value type.
    fn type_name(&self, written_as: Fingerprint) -> Option<String> {
        let content = self.store.read();
        content.schemas.get(written_as).map(|one| one.name.clone())
    }

    /// Unwraps a read for a method that cannot return an error, whose fallible form is `instead`.
    /// A lossy handle logs the error and returns `None`.
    ///
    /// # Panics
    /// If the entry is unreadable. The library must not call such methods, because a peer can store
    /// an unreadable entry.
    pub(super) fn readable<T>(&self, read: Result<T, Unreadable>, instead: &str) -> Option<T> {
        match read {
            Err(why) if !self.is_lossy => {
                panic!(
                    "{why}. Handle such entries with `{instead}`, or leave them out with `lossy()`"
                )
            }
            read => self.reader.hidden.hide(read),
        }
    }

    /// Decodes a value. Failures return `None` and are logged once.
    pub(super) fn value<V: Value>(&self, written_as: Fingerprint, bytes: &[u8]) -> Option<V> {
        let unreadable = |why| Unreadable::new(Place::Only, &[], self.type_name(written_as), why);
        self.reader
            .hidden
            .hide(self.decode(written_as, bytes).map_err(unreadable))
    }

    pub(super) fn decode<V: Value>(
        &self,
        written_as: Fingerprint,
        bytes: &[u8],
    ) -> Result<V, String> {
        let ours = self.value_type();
        let reading = if written_as == ours.fingerprint {
            Reading::default()
        } else {
            self.reading(written_as)?
        };
        let reading = ours.complete(reading);
        reading.decode(bytes).map_err(|why| why.to_string())
    }

    fn reading(&self, written_as: Fingerprint) -> Result<Reading, String> {
        let (schema, readings) = (self.value_type(), &self.reader.readings);
        let stamp = self.store.read().schemas.stamp();
        let cached = readings.lock().get(&written_as).cloned();
        if let Some((known, reading)) = &cached
            && *known == stamp
        {
            return reading.clone();
        }
        let reading = reading_of(&self.store.read().schemas, written_as, schema);
        match reading.or(cached.map(|(_, reading)| reading)) {
            Some(reading) => {
                readings.lock().insert(written_as, (stamp, reading.clone()));
                reading
            }
            None if self.store.read().has_forgotten(written_as) => {
                Err("the collection has forgotten its type".to_owned())
            }
            None => {
                self.reader.has_read_foreign.store(true, Ordering::Relaxed);
                Ok(Reading::default())
            }
        }
    }

    /// Returns a predicate that matches items holding `value`, or `None` if no item can.
    pub(super) fn is_same<V: Value>(&self, value: &V) -> Option<impl Fn(&Item) -> bool> {
        let wanted = Encoded::default().value(value).ok()?;
        Some(move |item: &Item| {
            if item.schema() == self.schema() {
                let is_equal = item.value() == wanted.nth(0);
                if is_equal || !may_be_same(item.value(), wanted.nth(0)) {
                    return is_equal;
                }
            }
            let read = self.value::<V>(item.schema(), item.value());
            read.is_some_and(|read| read.is_same_datum(value))
        })
    }
}

pub(super) fn try_key<K: Key>(bytes: &[u8]) -> Result<K, Unreadable> {
    K::decode(bytes).map_err(|why| {
        let why = format!("the key itself cannot be decoded: {why}");
        Unreadable::new(Place::key::<K>(), bytes, None, why)
    })
}

impl<S: State + Tabled> ContentAccess<S> {
    pub(super) fn find<K, Q>(&self, key: &Q) -> Option<Item>
    where
        K: Key + Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        let content = self.store.read();
        content.state.table().look_up::<K, Q>(key).cloned()
    }
}
