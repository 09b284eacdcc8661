//! Entries of a queue that this program cannot decode, such as jobs of a newer version.

use {
    super::PriorityQueue,
    crate::{
        Key, OrderedKey, Unreadable, Value,
        error::WriteRejection,
        reading::{jobs::without_priority, unreadable::Place},
        replicated::Replicated,
        state::{Item, Queue},
        value::Encoded,
    },
    core::{borrow::Borrow, hash::Hash},
};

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

    /// Like [`get_min`](Self::get_min), but returns an error if this program cannot decode that
    /// entry, or the priority of any entry.
    pub fn try_get_min(&self) -> Result<Option<(P, K, V)>, Unreadable> {
        let state = self.shared.store.frozen();
        let first = state.unranked().chain(state.order.values()).next();
        first.map(|item| self.job(item)).transpose()
    }

    /// Like [`get_max`](Self::get_max), but returns errors as [`try_get_min`](Self::try_get_min)
    /// does.
    pub fn try_get_max(&self) -> Result<Option<(P, K, V)>, Unreadable> {
        let state = self.shared.store.frozen();
        let first = state.unranked().chain(state.highest_first()).next();
        first.map(|item| self.job(item)).transpose()
    }

    /// Like [`iter`](Self::iter), but yields an error for each entry that this program cannot
    /// decode. Those whose priority it cannot decode come last.
    pub fn try_iter(&self) -> impl DoubleEndedIterator<Item = Result<(P, K, V), Unreadable>> {
        let state = self.shared.store.frozen();
        let unranked: Vec<_> = state.unranked().cloned().collect();
        let ranked = state.order.into_iter().map(|(_, item)| item);
        ranked.chain(unranked).map(|item| self.job(&item))
    }

    /// Returns the entries that this program cannot decode, in no particular order.
    ///
    /// They count towards [`len`](Self::len), but claims skip them, and log their keys.
    /// This decodes every entry.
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

    pub(crate) fn job(&self, item: &Item) -> Result<(P, K, V), Unreadable> {
        Self::try_entry(&self.shared, 0, item)
    }

    /// Checks the entry of the last key, which is about to be overwritten.
    pub(super) fn overwritten(&self, encoded: Encoded) -> Result<Encoded, WriteRejection> {
        let key = encoded.last();
        if let Some(item) = self.shared.replaced_item::<V>(|queue| queue.table.get(key)) {
            self.shared.check_replaceable_job::<P, K, V>(&item)?;
        }
        Ok(encoded)
    }

    /// Decodes an entry, or logs that it is skipped.
    fn job_or_skip(&self, item: &Item) -> Option<(P, K, V)> {
        if self.is_skipped(item) {
            return None;
        }
        self.job(item)
            .map_err(|why| self.pass_over(item, &why))
            .ok()
    }

    /// Returns whether an entry is worth claiming. A value of this program's own type is not
    /// decoded, which saves decoding all candidates and almost never misleads.
    pub(crate) fn seems_readable(&self, item: &Item) -> bool {
        let is_ours = item.schema() == self.shared.schema() && K::decode(item.key()).is_ok();
        is_ours && !self.is_skipped(item) || self.job_or_skip(item).is_some()
    }

    fn is_skipped(&self, item: &Item) -> bool {
        let skipped = self.shared.reader.skipped.0.lock();
        skipped
            .get(item.key())
            .is_some_and(|known| known.is_same(item))
    }

    pub(crate) fn pass_over(&self, item: &Item, why: &Unreadable) {
        self.shared.reader.hidden.log(why);
        let mut skipped = self.shared.reader.skipped.0.lock();
        skipped.insert(item.key().into(), item.clone());
    }

    /// Returns a snapshot of the queue for a search. Forgets the skipped entries that have left
    /// the queue, and logs those that the search cannot come across because they have no place in
    /// the order.
    pub(crate) fn searchable(&self) -> Queue<P> {
        let state = self.shared.store.frozen();
        let is_queued = |item: &Item| state.table.get(item.key()).is_some();
        let mut skipped = self.shared.reader.skipped.0.lock();
        skipped.retain(|_, item| is_queued(item));
        // Finding the unranked entries takes a scan of the whole queue, so do not repeat it once
        // they are known.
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
