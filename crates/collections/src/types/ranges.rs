//! Range queries and range watches for maps and sets.

use {
    crate::{
        Changes, Key, Map, OrderedKey, Set, Unreadable, Value,
        reading::{try_key, unreadable::Place},
        value::Encoded,
    },
    core::{borrow::Borrow, ops::RangeBounds},
    mosaik_primitives::datum::has_one_encoding,
};

impl<K: Key, V: Value, const IS_WRITER: bool> Map<K, V, IS_WRITER> {
    /// Watches one key: yields its entry, if any, then every change. See [`Map::changes`].
    pub fn changes_of(&self, key: &K) -> Changes<(K, V)> {
        // A key that cannot be encoded matches no entry.
        let wanted = Encoded::default().key(key).ok();
        let equal = (!has_one_encoding::<K>()).then(|| key.clone());
        Changes::new(self.shared.clone(), None, move |shared, index, item| {
            let is_match = wanted.as_ref().is_some_and(|key| key.nth(0) == item.key())
                || equal
                    .as_ref()
                    .is_some_and(|key| K::decode(item.key()).is_ok_and(|found| found == *key));
            is_match.then(|| Self::try_entry(shared, index, item))
        })
    }
}

impl<K: OrderedKey, V: Value, const IS_WRITER: bool> Map<K, V, IS_WRITER> {
    /// Iterates over a snapshot of the entries whose keys are in a range, in key order.
    ///
    /// The first call on a handle builds a sorted index, which stays in memory. Later calls update
    /// it with the writes made since the previous call.
    ///
    /// # Panics
    /// At an [`Unreadable`] value, for which [`Map::try_range`] yields an error.
    ///
    /// # Examples
    /// ```
    #[doc = mosaik_peers::util::example!()]
    /// # let prices = mosaik::collections::Map::<String, u64>::writer(network, "prices");
    /// # prices.when().online().await;
    /// prices.extend([("apple".to_owned(), 45), ("pear".to_owned(), 60)]).await?;
    /// let first = prices.range("m".to_owned()..).next();
    /// let last = prices.range(..).next_back();
    /// assert_eq!(first, Some(("pear".to_owned(), 60)));
    /// assert_eq!(last, first);
    /// # Ok(()) }
    /// ```
    pub fn range(&self, keys: impl RangeBounds<K>) -> impl DoubleEndedIterator<Item = (K, V)> {
        self.try_range(keys)
            .filter_map(|entry| self.shared.readable(entry, "try_range"))
    }

    /// Like [`Map::range`], but yields an error for each value that this program cannot decode.
    /// A key that it cannot decode is in no range; only [`Map::try_iter`] reports it.
    pub fn try_range(
        &self,
        keys: impl RangeBounds<K>,
    ) -> impl DoubleEndedIterator<Item = Result<(K, V), Unreadable>> {
        let items = self.shared.range(&keys);
        items.map(|(key, item)| Ok((key, self.value(&item)?)))
    }

    /// Iterates over the entries whose keys begin with `prefix`, in key order. See [`Map::range`].
    pub fn with_prefix(&self, prefix: &str) -> impl Iterator<Item = (K, V)>
    where
        K: Borrow<str>,
    {
        self.try_with_prefix(prefix)
            .filter_map(|entry| self.shared.readable(entry, "try_with_prefix"))
    }

    /// Like [`Map::with_prefix`], but yields errors as [`Map::try_range`] does.
    pub fn try_with_prefix(&self, prefix: &str) -> impl Iterator<Item = Result<(K, V), Unreadable>>
    where
        K: Borrow<str>,
    {
        let items = self.shared.with_prefix(prefix);
        items.map(|(key, item)| Ok((key, self.value(&item)?)))
    }

    /// Watches the entries whose keys are in a range. See [`Map::changes`].
    pub fn changes_in(&self, keys: impl RangeBounds<K> + Send + 'static) -> Changes<(K, V)> {
        self.changes_where(move |key| keys.contains(key))
    }

    /// Watches the entries whose keys begin with `prefix`. See [`Map::changes`].
    pub fn changes_with_prefix(&self, prefix: &str) -> Changes<(K, V)>
    where
        K: Borrow<str>,
    {
        let prefix = prefix.to_owned();
        self.changes_where(move |key| key.borrow().starts_with(&prefix))
    }

    fn changes_where(&self, is_wanted: impl Fn(&K) -> bool + Send + 'static) -> Changes<(K, V)> {
        Changes::new(self.shared.clone(), None, move |shared, _, item| {
            match try_key(item.key()) {
                Ok(key) if !is_wanted(&key) => None,
                Ok(key) => Some(
                    shared
                        .try_value(Place::key::<K>(), item)
                        .map(|value| (key, value)),
                ),
                // The key may be a wanted one.
                Err(unreadable) => Some(Err(unreadable)),
            }
        })
    }
}

impl<T: OrderedKey, const IS_WRITER: bool> Set<T, IS_WRITER> {
    /// Iterates over a snapshot of the values in a range, in order. See [`Map::range`].
    pub fn range(&self, values: impl RangeBounds<T>) -> impl DoubleEndedIterator<Item = T> {
        self.shared.range(&values).map(|(value, _)| value)
    }

    /// Iterates over the values that begin with `prefix`, in order. See [`Map::range`].
    pub fn with_prefix(&self, prefix: &str) -> impl Iterator<Item = T>
    where
        T: Borrow<str>,
    {
        self.shared.with_prefix(prefix).map(|(value, _)| value)
    }
}
