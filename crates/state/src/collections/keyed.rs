//! [`Keyed`]: the states of maps and sets.

use {
    super::{
        Cx, Notes, State,
        item::{Item, Raw},
        table::{KeyHasher, PREFETCH_BATCH, Table, Tabled},
        timers::{Timer, Timers},
    },
    core::marker::PhantomData,
    serde::{Deserialize, Serialize, de::DeserializeOwned},
    std::collections::BTreeSet,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry<'a> {
    #[serde(borrow)]
    pub key: Raw<'a>,
    #[serde(borrow)]
    pub value: Raw<'a>,
    /// Time to live in milliseconds, if any.
    pub ttl: Option<u64>,
}

/// An operation on a map or a set. New operations are added at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyedOperation<'a> {
    Clear,
    Insert(#[serde(borrow)] Entry<'a>),
    Extend(#[serde(borrow)] Vec<Entry<'a>>),
    Remove(#[serde(borrow)] Raw<'a>),
    RemoveMany(#[serde(borrow)] Vec<Raw<'a>>),
    /// Compare-exchange that keeps the entry's TTL. `None` stands for an absent entry.
    Exchange {
        #[serde(borrow)]
        key: Raw<'a>,
        #[serde(borrow)]
        expected: Option<Raw<'a>>,
        #[serde(borrow)]
        new: Option<Raw<'a>>,
    },
    /// Applies all changes if every key has its expected value.
    Transact {
        #[serde(borrow)]
        expected: Vec<Pair<'a>>,
        #[serde(borrow)]
        changes: Vec<Edit<'a>>,
    },
    /// Resets an existing entry's TTL, in milliseconds. `None` clears it.
    SetTtl(#[serde(borrow)] Raw<'a>, Option<u64>),
    /// Adds to a number unless it would overflow, keeping its TTL. An absent value counts as 0.
    Add {
        #[serde(borrow)]
        key: Raw<'a>,
        delta: i64,
        of: Integer,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Edit<'a> {
    Insert(#[serde(borrow)] Entry<'a>),
    Remove(#[serde(borrow)] Raw<'a>),
}

pub(super) type Pair<'a> = (Raw<'a>, Option<Raw<'a>>);

/// Describes an integer type, so that `add` can decode and encode values of that type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Integer {
    pub is_signed: bool,
    pub bits: u32,
}

impl Integer {
    /// Adds `delta` to the encoded integer `to` (0 if absent) and returns the encoded sum. Returns
    /// `None` if decoding fails or the sum overflows.
    pub(super) fn add(self, to: Option<&[u8]>, delta: i64) -> Option<Vec<u8>> {
        fn add<T>(to: Option<&[u8]>, delta: i64) -> Option<Vec<u8>>
        where
            T: Default + Into<i128> + TryFrom<i128> + Serialize + DeserializeOwned,
        {
            let before = to.map_or(Ok(T::default()), postcard::from_bytes);
            let sum = before.ok()?.into() + i128::from(delta);
            postcard::to_stdvec(&T::try_from(sum).ok()?).ok()
        }
        match (self.is_signed, self.bits) {
            (true, 8) => add::<i8>(to, delta),
            (true, 16) => add::<i16>(to, delta),
            (true, 32) => add::<i32>(to, delta),
            (true, 64) => add::<i64>(to, delta),
            (false, 8) => add::<u8>(to, delta),
            (false, 16) => add::<u16>(to, delta),
            (false, 32) => add::<u32>(to, delta),
            (false, 64) => add::<u64>(to, delta),
            _ => None,
        }
    }
}

/// Distinguishes maps from sets.
pub trait Kind: Send + Sync + 'static {
    const KIND: &'static str;
    const SIZE: &'static str;
    /// Whether inserting an existing key replaces its entry, as in a map, or has no effect.
    const REPLACES: bool;
}

#[derive(Clone, Copy, Debug)]
pub struct MapKind;

impl Kind for MapKind {
    const KIND: &'static str = "map";
    const SIZE: &'static str = "mosaik.collections.map.size";
    const REPLACES: bool = true;
}

#[derive(Clone, Copy, Debug)]
pub struct SetKind;

impl Kind for SetKind {
    const KIND: &'static str = "set";
    const SIZE: &'static str = "mosaik.collections.set.size";
    const REPLACES: bool = false;
}

#[derive(Debug)]
pub struct Keyed<K> {
    pub table: Table,
    timers: Timers,
    kind: PhantomData<fn() -> K>,
}

impl<K> Clone for Keyed<K> {
    fn clone(&self) -> Self {
        Self {
            table: self.table.clone(),
            timers: self.timers.clone(),
            kind: PhantomData,
        }
    }
}

impl<K: Kind> Keyed<K> {
    pub fn new(key_hasher: KeyHasher) -> Self {
        Self {
            table: Table::new(key_hasher),
            timers: Timers::default(),
            kind: PhantomData,
        }
    }

    fn insert(&mut self, entry: Entry<'_>, cx: Cx, notes: &mut Notes) -> bool {
        let Entry { key, value, ttl } = entry;
        if !K::REPLACES && self.table.get(key.0).is_some() {
            self.note_read(key, notes);
            return false;
        }
        self.set_ttl(key, ttl, notes);
        self.put(key, value.0, cx, notes);
        true
    }

    /// If the entry at `key` has a TTL, records in `notes` that the current command depends on
    /// it. A later merge uses this record to keep the entry from expiring too early.
    fn note_read(&self, key: Raw<'_>, notes: &mut Notes) {
        if self.timers.get(key.0).is_some() {
            notes.findings.read.extend(self.table.get(key.0).cloned());
        }
    }

    /// Calls `note_read` for each key with a TTL that a transaction checks but does not change.
    fn note_conditions(&self, expected: &[Pair<'_>], changes: &[Edit<'_>], notes: &mut Notes) {
        let keys = expected.iter().map(|(key, _)| key.0);
        let mut keys: BTreeSet<_> = keys.filter(|key| self.left(key).is_some()).collect();
        for Edit::Insert(Entry { key, .. }) | Edit::Remove(key) in changes {
            keys.remove(key.0);
        }
        for key in keys {
            self.note_read(Raw(key), notes);
        }
    }

    fn put(&mut self, key: Raw<'_>, value: &[u8], cx: Cx, notes: &mut Notes) {
        let item = Item::new(cx.schema, key.0, value);
        let after = notes.keep(&item);
        notes.put(0, self.table.insert(item), after);
    }

    fn set_ttl(&mut self, key: Raw<'_>, ttl: Option<u64>, notes: &mut Notes) {
        // If the TTL is renewed, record the entry as read. A later merge uses that record to
        // distinguish a renewal from a command that shortened the TTL.
        if ttl.is_some() && ttl >= self.timers.left(key.0) {
            self.note_read(key, notes);
        }
        match ttl {
            Some(ttl) => self.timers.set(key.0, ttl, 0),
            None => drop(self.timers.remove(key.0)),
        }
    }

    fn condition_holds(&self, expected: &[Pair<'_>]) -> bool {
        expected.iter().all(|(key, value)| {
            let current = self.table.get(key.0).map(Item::value);
            current == value.map(|value| value.0)
        })
    }

    fn edit(&mut self, edit: Edit<'_>, cx: Cx, notes: &mut Notes) -> bool {
        match edit {
            Edit::Insert(entry) => self.insert(entry, cx, notes),
            Edit::Remove(key) => self.remove(key, notes),
        }
    }

    fn remove(&mut self, key: Raw<'_>, notes: &mut Notes) -> bool {
        let Some(removed) = self.table.remove(key.0) else {
            return false;
        };
        self.timers.remove(key.0);
        notes.remove(0, removed);
        true
    }

    /// Returns an entry's remaining TTL in milliseconds, if it has one.
    pub fn left(&self, key: &[u8]) -> Option<u64> {
        self.timers.left(key)
    }
}

impl<K: Kind> Tabled for Keyed<K> {
    fn table(&self) -> &Table {
        &self.table
    }
}

impl<K: Kind> State for Keyed<K> {
    const KIND: &'static str = K::KIND;
    const SIZE: &'static str = K::SIZE;
    const IS_ORDERED: bool = false;
    type Operation<'a> = KeyedOperation<'a>;
    type Merge = Self;

    fn apply(&mut self, operation: KeyedOperation<'_>, cx: Cx, notes: &mut Notes) -> bool {
        match operation {
            KeyedOperation::Clear => {
                notes.clear(self);
                self.table.clear();
                self.timers.clear();
                true
            }
            KeyedOperation::Insert(entry) => self.insert(entry, cx, notes),
            KeyedOperation::Extend(entries) => {
                let mut has_effect = false;
                for entries in entries.chunks(PREFETCH_BATCH) {
                    self.table.touch(entries.iter().map(|entry| entry.key.0));
                    for entry in entries {
                        has_effect |= self.insert(*entry, cx, notes);
                    }
                }
                has_effect
            }
            KeyedOperation::Remove(key) => self.remove(key, notes),
            KeyedOperation::RemoveMany(keys) => {
                let removed = keys.into_iter().map(|key| self.remove(key, notes));
                removed.fold(false, |any, one| any | one)
            }
            KeyedOperation::Exchange { key, expected, new } => {
                if !self.condition_holds(&[(key, expected)]) {
                    return false;
                }
                match new {
                    Some(value) => self.put(key, value.0, cx, notes),
                    None => drop(self.remove(key, notes)),
                }
                true
            }
            KeyedOperation::Transact { expected, changes } => {
                let condition_holds = self.condition_holds(&expected);
                if condition_holds {
                    self.note_conditions(&expected, &changes, notes);
                    for edit in changes {
                        self.edit(edit, cx, notes);
                    }
                }
                condition_holds
            }
            KeyedOperation::SetTtl(key, ttl) => {
                let Some(item) = self.table.get(key.0) else {
                    return false;
                };
                notes.findings.found.push(item.clone());
                self.set_ttl(key, ttl, notes);
                true
            }
            KeyedOperation::Add { key, delta, of } => {
                let before = self.table.get(key.0).map(Item::value);
                let sum = of.add(before, delta);
                if let Some(sum) = &sum {
                    self.put(key, sum, cx, notes);
                }
                sum.is_some()
            }
        }
    }

    fn without_expectation(mut operation: Self::Operation<'_>) -> Self::Operation<'_> {
        match &mut operation {
            KeyedOperation::Exchange { expected, .. } => *expected = None,
            // An exchange that sets a time to live.
            KeyedOperation::Transact { expected, changes } => {
                if let ([(key, value)], [Edit::Insert(entry)]) = (&mut expected[..], &changes[..])
                    && *key == entry.key
                {
                    *value = None;
                }
            }
            _ => {}
        }
        operation
    }

    fn touch(&self, operations: &[KeyedOperation<'_>]) {
        let keys = operations.iter().filter_map(|operation| match operation {
            KeyedOperation::Insert(Entry { key, .. })
            | KeyedOperation::Remove(key)
            | KeyedOperation::Exchange { key, .. }
            | KeyedOperation::SetTtl(key, _)
            | KeyedOperation::Add { key, .. } => Some(key.0),
            _ => None,
        });
        self.table.touch(keys);
    }

    fn values<'a>(operation: &Self::Operation<'a>) -> Vec<Raw<'a>> {
        match operation {
            KeyedOperation::Insert(entry) => vec![entry.value],
            KeyedOperation::Extend(entries) => entries.iter().map(|entry| entry.value).collect(),
            KeyedOperation::Exchange {
                new: Some(value), ..
            } => vec![*value],
            KeyedOperation::Transact { changes, .. } => changes
                .iter()
                .filter_map(|edit| match edit {
                    Edit::Insert(entry) => Some(entry.value),
                    Edit::Remove(_) => None,
                })
                .collect(),
            _ => Vec::new(),
        }
    }

    fn grows(operation: &KeyedOperation<'_>) -> bool {
        match operation {
            KeyedOperation::Insert(_) | KeyedOperation::Extend(_) | KeyedOperation::Add { .. } => {
                true
            }
            KeyedOperation::Exchange { new, .. } => new.is_some(),
            KeyedOperation::Transact { changes, .. } => {
                changes.iter().any(|edit| matches!(edit, Edit::Insert(_)))
            }
            _ => false,
        }
    }

    fn bytes(&self) -> usize {
        self.table.bytes()
    }

    fn len(&self) -> usize {
        self.table.len()
    }

    fn clear(&mut self) {
        self.table.clear();
        self.timers = Timers::default();
    }

    fn items(&self) -> impl Iterator<Item = &Item> {
        self.table.iter()
    }

    fn reserve(&mut self, items: usize) {
        self.table.reserve(items);
    }

    fn add(&mut self, item: Item) -> bool {
        self.table.insert(item).is_none()
    }

    fn timers(&self) -> Option<&Timers> {
        Some(&self.timers)
    }

    fn timers_mut(&mut self) -> Option<&mut Timers> {
        Some(&mut self.timers)
    }

    fn end(&mut self, key: &[u8], _: Timer, notes: &mut Notes) {
        if let Some(expired) = self.table.remove(key) {
            notes.expire(expired);
        }
    }

    fn resume(&mut self, key: &[u8], _: Timer) -> bool {
        self.table.get(key).is_some()
    }
}
