//! Entries of a queue that this program cannot decode, such as jobs of a newer version.

use {
    super::PriorityQueue,
    crate::collections::{
        Key, OrderedKey, Unreadable, Value,
        error::WriteRejection,
        reading::{ContentAccess, try_key, unreadable::Place},
        replicated::Replicated,
        state::{Item, Queue, Queued, State},
        value::Encoded,
    },
    core::{borrow::Borrow, hash::Hash},
    parking_lot::Mutex,
    std::collections::HashMap,
};

/// Returns an entry without its priority, in the form that a map stores.
pub(in crate::collections) fn without_priority(item: &Item) -> Option<Item> {
    Some(Item::new(
        item.schema(),
        item.key(),
        Queued::of(item)?.value,
    ))
}

impl<S: State> ContentAccess<S> {
    pub(in crate::collections) fn job<P: Key, K: Key, V: Value>(
        &self,
        item: &Item,
    ) -> Result<(P, K, V), Unreadable> {
        let unreadable = |why| self.unreadable(Place::key::<K>(), item, why);
        let queued = Queued::of(item).ok_or_else(|| unreadable("it is malformed".to_owned()))?;
        let priority = P::decode(queued.priority)
            .map_err(|why| unreadable(format!("its priority cannot be decoded: {why}")))?;
        let value = self.decode(item.schema(), queued.value);
        Ok((priority, try_key(item.key())?, value.map_err(unreadable)?))
    }
}

/// The entries that a handle has failed to decode, by key. Each is tried only once.
#[derive(Default)]
pub(in crate::collections) struct Skipped(Mutex<HashMap<Box<[u8]>, Item>>);

impl<P: OrderedKey, K: Key, V: Value, const CAP: u64, const IS_WRITER: bool>
    PriorityQueue<P, K, V, CAP, IS_WRITER>
{
    /// Like [`get`](Self::get), but tells an entry that cannot be decoded from an absent one.
    pub fn try_get<Q>(&self, key: &Q) -> Result<Option<V>, Unreadable>
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        let item = self.shared.find::<K, Q>(key);
        let item = item.as_ref().and_then(without_priority);
        item.map(|item| self.shared.try_value(Place::key::<K>(), &item))
            .transpose()
    }

    /// Returns the entries that this program cannot decode, in no particular order.
    ///
    /// They count towards [`len`](Self::len), but claims, iteration, `get_min` and `get_max` skip
    /// them, and log their keys. This decodes every entry.
    pub fn unreadable_jobs(&self) -> Vec<Unreadable> {
        let items = self.shared.store.frozen().table.into_items();
        items.filter_map(|item| self.job(&item).err()).collect()
    }

    pub(super) fn try_entry(
        shared: &Replicated<Queue<P>>,
        _: u64,
        item: &Item,
    ) -> Result<(P, K, V), Unreadable> {
        shared.job(item)
    }

    pub(in crate::collections) fn job(&self, item: &Item) -> Result<(P, K, V), Unreadable> {
        Self::try_entry(&self.shared, 0, item)
    }

    /// Checks the last key, whose entry is about to be overwritten. Fails if this handle has presented
    /// that entry as absent, and it is still unreadable.
    pub(super) fn overwritten(&self, encoded: Encoded) -> Result<Encoded, WriteRejection> {
        if !self.shared.is_lossy && self.shared.reader.hidden.contains(encoded.last()) {
            let stored = self
                .shared
                .store
                .read()
                .state
                .table
                .get(encoded.last())
                .cloned();
            let stored = stored.map(|item| self.job(&item));
            stored.transpose().map_err(WriteRejection::Unreadable)?;
        }
        Ok(encoded)
    }

    /// Decodes an entry, or logs that it is skipped.
    pub(super) fn job_or_skip(&self, item: &Item) -> Option<(P, K, V)> {
        if self.is_skipped(item) {
            return None;
        }
        self.job(item).map_err(|why| self.pass_over(item, why)).ok()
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

    pub(in crate::collections) fn pass_over(&self, item: &Item, why: Unreadable) {
        self.shared.hide::<()>(Err(why));
        let mut skipped = self.shared.reader.skipped.0.lock();
        skipped.insert(item.key().into(), item.clone());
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
                .filter(|item| self.job_or_skip(item).is_none())
                .for_each(|item| self.shared.store.pass_over(item, &state));
        }
        state
    }
}
