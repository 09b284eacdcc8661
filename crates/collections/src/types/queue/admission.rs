//! Conditional inserts: if the key is absent, or in place of a less important entry.

use {
    super::{PriorityQueue, pushed},
    crate::{
        Error, Key, OrderedKey, Unreadable, Value, Version,
        state::{End, QueueOperation},
        value::Encoded,
    },
};

/// The outcome of an insert that may evict an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Admission<P, K, V> {
    /// [`Version::applied`] is `false` if the queue is full and no entry could be evicted.
    pub version: Version,
    /// The entry that was removed to make room, if any.
    pub evicted: Option<Result<(P, K, V), Unreadable>>,
}

impl<P: OrderedKey, K: Key, V: Value, const CAP: u64> PriorityQueue<P, K, V, CAP, true> {
    /// Adds an entry unless its key is in the queue, whether free, claimed, delayed or a dead
    /// letter. [`Version::applied`] is `false` in that case, and if the queue is full.
    ///
    /// The write is submitted only when the future is polled.
    pub async fn insert_if_absent(
        &self,
        priority: P,
        key: K,
        value: V,
    ) -> Result<Version, Error<(P, K, V)>> {
        let entry = (priority, key, value);
        let inserted = self.push(&entry, None);
        inserted.await.map_err(|error| error.map(|()| entry))
    }

    /// Like [`insert`](Self::insert), but a full queue makes room by evicting the entry with the
    /// lowest priority, if that is lower than `priority`. Suits a queue that is served from
    /// [`get_max`](Self::get_max), such as a pool of transactions ordered by fee.
    ///
    /// Claimed entries are never evicted. Among entries of equal priority, the newest is.
    ///
    /// The write is submitted only when the future is polled. It fails with
    /// [`Error::Unknown`] if this node fell too far behind to tell what was evicted.
    pub async fn insert_evicting_min(
        &self,
        priority: P,
        key: K,
        value: V,
    ) -> Result<Admission<P, K, V>, Error<(P, K, V)>> {
        self.insert_evicting((priority, key, value), End::Min).await
    }

    /// Like [`insert_evicting_min`](Self::insert_evicting_min), but evicts the highest priority,
    /// which [`claim`](Self::claim) would hand out last.
    pub async fn insert_evicting_max(
        &self,
        priority: P,
        key: K,
        value: V,
    ) -> Result<Admission<P, K, V>, Error<(P, K, V)>> {
        self.insert_evicting((priority, key, value), End::Max).await
    }

    async fn insert_evicting(
        &self,
        entry: (P, K, V),
        end: End,
    ) -> Result<Admission<P, K, V>, Error<(P, K, V)>> {
        let inserted = self.push(&entry, Some(end));
        let version = match inserted.await {
            Ok(version) => version,
            Err(error) => return Err(error.map(|()| entry)),
        };
        let evicted = if version.applied() {
            let content = self.shared.store.read();
            let evicted = content.state.evicted(version.as_u64());
            evicted.map_err(|_| Error::Unknown(entry))?.cloned()
        } else {
            None
        };
        let evicted = evicted.map(|item| self.job(&item));
        Ok(Admission { version, evicted })
    }

    /// Submits an insert that evicts from the given end, or else one for an absent key only.
    async fn push(
        &self,
        (priority, key, value): &(P, K, V),
        evict: Option<End>,
    ) -> Result<Version, Error<()>> {
        let encoded = Encoded::default()
            .key(priority)
            .and_then(|encoded| self.shared.keys().append(encoded, key));
        let encoded = encoded.and_then(|encoded| match evict {
            Some(_) => self.overwritten(encoded)?.value(value),
            None => encoded.value(value),
        });
        let operation = encoded.as_ref().map(|encoded| match evict {
            Some(end) => QueueOperation::InsertEvicting(pushed(encoded, 0), end),
            None => QueueOperation::InsertIfAbsent(pushed(encoded, 0)),
        });
        self.shared.submit((), operation).await
    }
}
