//! Iterates over a table's items in the order of their keys.
//!
//! The sorted index is built by the first range query and updated by later ones, never by writes.

use {
    super::{ContentAccess, try_key},
    crate::{
        OrderedKey,
        state::{Item, State, Table, Tabled},
    },
    core::{
        borrow::Borrow,
        ops::{Bound, RangeBounds},
    },
    imbl::OrdMap,
    mosaik_primitives::datum::has_one_encoding,
    parking_lot::Mutex,
    std::any::Any,
};

/// A table's items, sorted by key.
struct Order<K> {
    /// A copy of the collection's contents from when `items` was last brought up to date.
    table: Table,
    items: OrdMap<K, Item>,
}

/// A handle's lazily built key index.
#[derive(Default)]
pub(crate) struct IndexCache(Mutex<Option<Box<dyn Any + Send>>>);

impl<S: State + Tabled> ContentAccess<S> {
    fn in_order<K: OrderedKey>(&self) -> OrdMap<K, Item> {
        // Move the index out of the cache while updating it, so that a panic in the key type's
        // code cannot leave a half-updated index behind.
        let mut kept = self.reader.order.0.lock();
        let table = self.store.read().state.table().clone();
        let before = kept
            .take()
            .and_then(|kept| kept.downcast::<Order<K>>().ok());
        let (before, mut items) = match before {
            Some(order) => (order.table, order.items),
            None => (table.emptied(), OrdMap::new()),
        };
        // Of several entries with equal keys, the index has the one that `get` finds.
        let found = |key: &K| {
            (!has_one_encoding::<K>())
                .then(|| table.equal::<K, K>(key).next())
                .flatten()
        };
        let gone = before.without(&table).map(|item| (item, None));
        for (item, new) in gone.chain(table.without(&before).map(|item| (item, Some(item)))) {
            if let Some(key) = self.reader.hidden.hide(try_key::<K>(item.key())) {
                match found(&key).or(new) {
                    Some(item) => items.insert(key, item.clone()),
                    None => items.remove(&key),
                };
            }
        }
        *kept = Some(Box::new(Order {
            table,
            items: items.clone(),
        }));
        items
    }

    pub(crate) fn range<K: OrderedKey>(&self, keys: &impl RangeBounds<K>) -> Range<K> {
        Range {
            items: self.in_order(),
            from: keys.start_bound().cloned(),
            to: keys.end_bound().cloned(),
        }
    }

    pub(crate) fn with_prefix<K>(&self, prefix: &str) -> impl Iterator<Item = (K, Item)> + use<S, K>
    where
        K: OrderedKey + Borrow<str>,
    {
        let items = self.in_order::<K>();
        let bounds = (Bound::Included(prefix), Bound::Unbounded);
        let first = items.range::<_, str>(bounds).next();
        let from = first.map(|(key, _)| Bound::Included(key.clone()));
        let range = from.map(|from| Range {
            items,
            from,
            to: Bound::Unbounded,
        });
        let prefix = prefix.to_owned();
        let begins = move |(key, _): &(K, Item)| key.borrow().starts_with(&prefix);
        range.into_iter().flatten().take_while(begins)
    }
}

/// Iterates over a key range by moving the range's bound past each item that it yields.
pub(crate) struct Range<K> {
    items: OrdMap<K, Item>,
    from: Bound<K>,
    to: Bound<K>,
}

impl<K: OrderedKey> Range<K> {
    fn bounds(&self) -> Option<(Bound<&K>, Bound<&K>)> {
        use Bound::{Excluded, Included};
        let bounds = (self.from.as_ref(), self.to.as_ref());
        let is_empty = match bounds {
            (Included(from), Included(to)) => from > to,
            (Included(from) | Excluded(from), Included(to) | Excluded(to)) => from >= to,
            _ => false,
        };
        (!is_empty).then_some(bounds)
    }
}

impl<K: OrderedKey> Iterator for Range<K> {
    type Item = (K, Item);

    fn next(&mut self) -> Option<(K, Item)> {
        let (key, item) = self.items.range::<_, K>(self.bounds()?).next()?;
        let next = (key.clone(), item.clone());
        self.from = Bound::Excluded(next.0.clone());
        Some(next)
    }
}

impl<K: OrderedKey> DoubleEndedIterator for Range<K> {
    fn next_back(&mut self) -> Option<(K, Item)> {
        let (key, item) = self.items.range::<_, K>(self.bounds()?).next_back()?;
        let next = (key.clone(), item.clone());
        self.to = Bound::Excluded(next.0.clone());
        Some(next)
    }
}
