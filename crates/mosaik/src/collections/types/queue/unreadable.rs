//! Entries of a queue that this program cannot decode, such as jobs of a newer version.

use {
    super::PriorityQueue,
    crate::{
        collections::{
            Key, OrderedKey, Value,
            state::{Item, Queue, Queued},
        },
        primitives::shape::Shape,
    },
    core::{borrow::Borrow, fmt, hash::Hash},
    parking_lot::Mutex,
    std::collections::HashMap,
};

/// Maximum number of skipped entries that are each named in a warning, until some have left.
const MAX_WARNINGS: usize = 100;
const MAX_NAME_CHARS: usize = 200;

/// An entry whose key, priority or value this program cannot decode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnreadableJob<K> {
    key: Option<K>,
    name: String,
    part: &'static str,
}

impl<K: Key> UnreadableJob<K> {
    fn new(key: &[u8], part: &'static str) -> Self {
        Self {
            key: K::decode(key).ok(),
            name: name::<K>(key),
            part,
        }
    }

    /// Returns the entry's key, unless that cannot be decoded either.
    pub const fn key(&self) -> Option<&K> {
        self.key.as_ref()
    }
}

impl<K> fmt::Display for UnreadableJob<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, part, .. } = self;
        write!(f, "this program cannot decode the {part} of job {name}")
    }
}

impl<K: fmt::Debug> core::error::Error for UnreadableJob<K> {}

/// Shows a key as JSON, or else its encoding in hex. Keys need not implement `Debug`.
fn name<K: Key>(key: &[u8]) -> String {
    let as_json = || {
        let reading = Shape::of::<serde_json::Value>()?.reads(&Shape::of::<K>()?);
        reading.ok()?.decode::<serde_json::Value>(key).ok()
    };
    let name = as_json().map_or_else(
        || format!("0x{}", data_encoding::HEXLOWER.encode(key)),
        |json| json.to_string(),
    );
    name.chars().take(MAX_NAME_CHARS).collect()
}

/// The entries that a handle has failed to decode, by key. Each is decoded and logged only once.
#[derive(Default)]
pub(in crate::collections) struct Skipped(Mutex<HashMap<Box<[u8]>, Item>>);

impl<P: OrderedKey, K: Key, V: Value, const CAP: u64, const IS_WRITER: bool>
    PriorityQueue<P, K, V, CAP, IS_WRITER>
{
    /// Like [`get`](Self::get), but tells an entry that cannot be decoded from an absent one.
    pub fn try_get<Q>(&self, key: &Q) -> Result<Option<V>, UnreadableJob<K>>
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        let item = self.shared.find::<K, Q>(key);
        item.map(|item| self.value_of(&item)).transpose()
    }

    /// Returns the entries that this program cannot decode, in no particular order.
    ///
    /// They count towards [`len`](Self::len), but claims, iteration, `get_min` and `get_max` skip
    /// them, and log their keys. This decodes every entry.
    pub fn unreadable_jobs(&self) -> Vec<UnreadableJob<K>> {
        let items = self.shared.store.frozen().table.into_items();
        items.filter_map(|item| self.job(&item).err()).collect()
    }

    fn value_of(&self, item: &Item) -> Result<V, UnreadableJob<K>> {
        let value = Queued::of(item).and_then(|it| self.shared.value(item.schema(), it.value));
        value.ok_or_else(|| UnreadableJob::new(item.key(), "value"))
    }

    pub(in crate::collections) fn job(&self, item: &Item) -> Result<(P, K, V), UnreadableJob<K>> {
        let unreadable = |part| UnreadableJob::new(item.key(), part);
        let key = K::decode(item.key()).map_err(|_| unreadable("key"))?;
        let priority = Queued::of(item).and_then(|it| P::decode(it.priority).ok());
        let priority = priority.ok_or_else(|| unreadable("priority"))?;
        Ok((priority, key, self.value_of(item)?))
    }

    /// Decodes an entry, or logs that it is skipped.
    pub(super) fn job_or_skip(&self, item: &Item) -> Option<(P, K, V)> {
        if self.is_skipped(item) {
            return None;
        }
        self.job(item).inspect_err(|job| self.skip(item, job)).ok()
    }

    /// Returns whether an entry is worth claiming. A value of this program's own type is not
    /// decoded, which saves decoding all candidates and almost never misleads.
    pub(in crate::collections) fn seems_readable(&self, item: &Item) -> bool {
        let is_ours = item.schema() == self.shared.schema() && K::decode(item.key()).is_ok();
        is_ours && !self.is_skipped(item) || self.job_or_skip(item).is_some()
    }

    fn is_skipped(&self, item: &Item) -> bool {
        let skipped = self.shared.reader.skipped.0.lock();
        skipped.get(item.key()).is_some_and(|it| it.is_same(item))
    }

    pub(in crate::collections) fn skip(&self, item: &Item, job: &UnreadableJob<K>) {
        let mut skipped = self.shared.reader.skipped.0.lock();
        let is_new = skipped.insert(item.key().into(), item.clone()).is_none();
        if is_new && skipped.len() <= MAX_WARNINGS {
            tracing::warn!(
                collection = %self.shared.group,
                "{job}, and leaves it in the queue; `unreadable_jobs()` lists all such jobs",
            );
        }
    }

    /// Returns a snapshot of the queue for a search. Forgets the skipped entries that have left
    /// the queue, and logs those that the search cannot come across because they have no place in
    /// the order.
    pub(in crate::collections) fn searchable(&self) -> Queue<P> {
        let state = self.shared.store.frozen();
        let is_queued = |item: &Item| state.table.get(item.key()).is_some();
        let mut skipped = self.shared.reader.skipped.0.lock();
        skipped.retain(|_, item| is_queued(item));
        // Finding them takes a scan of the whole queue, so do not repeat it once they are known.
        let unranked = state.table.len().saturating_sub(state.order.len());
        let is_known = unranked <= skipped.len();
        drop(skipped);
        if !is_known {
            state
                .unranked()
                .for_each(|item| drop(self.job_or_skip(item)));
        }
        state
    }
}
