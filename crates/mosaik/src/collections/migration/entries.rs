//! Converts the entries of each kind of collection, and packs them into operations.

use {
    super::Migratable,
    crate::collections::{
        self, Cell, Key, Lock, Locks, Map, Once, OrderedKey, PriorityQueue, Set, Unreadable, Value,
        error::WriteRejection,
        reading::{ContentAccess, try_key, unreadable::Place},
        replicated::Typed,
        state::{
            Entry, Failures, Item, KeyedOperation, ListOperation, Pushed, QueueOperation, Queued,
            Raw, Schema, SingleOperation, State,
        },
        value::Encoded,
    },
    core::panic::AssertUnwindSafe,
    mosaik_primitives::Digest,
    std::{collections::HashMap, panic::catch_unwind, sync::Arc},
};

/// A converted entry.
pub(in crate::collections) struct Moved {
    item: Item,
    priority: Box<[u8]>,
    pub(super) ttl: Option<u64>,
    pub(super) failures: Option<Failures>,
}

impl Moved {
    pub(in crate::collections) fn new(priority: &[u8], key: &[u8], value: &[u8]) -> Self {
        Self {
            item: Item::new(0, key, value),
            priority: priority.into(),
            ttl: None,
            failures: None,
        }
    }

    /// Returns an upper bound on the entry's share of a command.
    pub(super) fn bytes(&self) -> usize {
        self.item.bytes().len()
            + self.priority.len()
            + 16
            + self.failures.map_or(0, |_| self.item.key().len() + 64)
    }
}

/// Returns the first bytes of a key, as a number that sorts like them.
fn head(key: &[u8]) -> u128 {
    let (mut bytes, len) = ([0; 16], key.len().min(16));
    bytes[..len].copy_from_slice(&key[..len]);
    u128::from_be_bytes(bytes)
}

type Operations<'a, T> = Vec<<<T as Typed>::State as State>::Operation<'a>>;

/// How a collection's entries, of the type `E`, leave it and enter it.
pub(in crate::collections) trait Entries<E>: Typed {
    const CAPACITY: u64 = u64::MAX;

    fn place(index: usize) -> Place;

    /// Returns the items in an order that is the same on every node.
    fn in_order(state: &Self::State) -> Vec<&Item> {
        let mut items: Vec<_> = state.items().collect();
        if !Self::State::IS_ORDERED {
            // Comparing the keys themselves would miss the CPU's cache at every step.
            items.sort_by_cached_key(|item| (head(item.key()), item.key()));
        }
        items
    }

    fn failures(_state: &Self::State, _key: &[u8]) -> Option<Failures> {
        None
    }

    fn read(
        access: &ContentAccess<Self::State>,
        place: Place,
        item: &Item,
    ) -> Result<E, Unreadable>;

    fn write(entry: &E) -> Result<Moved, WriteRejection>;

    fn operations(batch: &[Moved]) -> Operations<'_, Self>;
}

type ConvertItem<S> =
    dyn Fn(&ContentAccess<S>, Place, &Item) -> Result<Moved, String> + Send + Sync;

/// Turns the items of an old collection, whose state is `S`, into those of its successor.
pub(in crate::collections) struct Converter<S> {
    pub(in crate::collections) capacity: u64,
    /// The type of the converted values. `None` keeps the old collection's types, and means the latest of them.
    pub(in crate::collections) schema: Option<Arc<Schema>>,
    /// How messages name an entry, if the handle's type does not tell.
    pub(in crate::collections) place: Option<Place>,
    pub(in crate::collections) convert: Box<ConvertItem<S>>,
}

/// Converts all entries of `state`. Blocks.
pub(super) fn convert_all<Old: Migratable>(
    converter: &Converter<Old::State>,
    access: &ContentAccess<Old::State>,
    state: &Old::State,
) -> Result<Vec<Moved>, String> {
    let items = Old::in_order(state);
    if items.len() as u64 > converter.capacity {
        return Err(format!(
            "there are {} entries, but the new capacity is {}",
            items.len(),
            converter.capacity
        ));
    }
    let place = |at: usize| converter.place.unwrap_or_else(|| Old::place(at));
    let subject = |at: usize| place(at).subject(items[at].key());
    let convert = |at: usize| {
        let (item, key) = (items[at], items[at].key());
        let moved = (converter.convert)(access, place(at), item)?;
        Ok(Moved {
            ttl: state.timers().and_then(|timers| timers.left(key)),
            failures: Old::failures(state, key),
            ..moved
        })
    };
    let moved = (0..items.len()).map(|at| {
        catch_unwind(AssertUnwindSafe(|| convert(at)))
            .unwrap_or_else(|_| Err(format!("the conversion panicked on {}", subject(at))))
    });
    let moved = moved.collect::<Result<Vec<_>, String>>()?;
    if !Old::State::IS_ORDERED {
        let mut keys = HashMap::with_capacity(moved.len());
        for (at, one) in moved.iter().enumerate() {
            if let Some(first) = keys.insert(one.item.key(), at) {
                return Err(format!(
                    "the conversion gives the same key to {} and {}",
                    subject(first),
                    subject(at)
                ));
            }
        }
    }
    Ok(moved)
}

fn keyed(batch: &[Moved]) -> Vec<KeyedOperation<'_>> {
    let entries = batch.iter().map(|moved| Entry {
        key: Raw(moved.item.key()),
        value: Raw(moved.item.value()),
        ttl: moved.ttl,
    });
    vec![KeyedOperation::Extend(entries.collect())]
}

impl<K: Key, V: Value> Migratable for Map<K, V> {
    type Entry = (K, V);
}

impl<K: Key, V: Value> Entries<(K, V)> for Map<K, V> {
    fn place(_: usize) -> Place {
        Place::key::<K>()
    }

    fn read(
        access: &ContentAccess<Self::State>,
        place: Place,
        item: &Item,
    ) -> Result<(K, V), Unreadable> {
        Ok((try_key(item.key())?, access.try_value(place, item)?))
    }

    fn write((key, value): &(K, V)) -> Result<Moved, WriteRejection> {
        let encoded = Encoded::default().key(key)?.value(value)?;
        Ok(Moved::new(&[], encoded.nth(0), encoded.nth(1)))
    }

    fn operations(batch: &[Moved]) -> Operations<'_, Self> {
        keyed(batch)
    }
}

impl<T: Key> Migratable for Set<T> {
    type Entry = T;
}

impl<T: Key> Entries<T> for Set<T> {
    fn place(_: usize) -> Place {
        Place::key::<T>()
    }

    fn read(_: &ContentAccess<Self::State>, _: Place, item: &Item) -> Result<T, Unreadable> {
        try_key(item.key())
    }

    fn write(value: &T) -> Result<Moved, WriteRejection> {
        Ok(Moved::new(&[], Encoded::default().key(value)?.last(), &[]))
    }

    fn operations(batch: &[Moved]) -> Operations<'_, Self> {
        keyed(batch)
    }
}

impl<P: OrderedKey, K: Key, V: Value, const CAP: u64> Migratable for PriorityQueue<P, K, V, CAP> {
    type Entry = (P, K, V);
}

impl<P: OrderedKey, K: Key, V: Value, const CAP: u64> Entries<(P, K, V)>
    for PriorityQueue<P, K, V, CAP>
{
    const CAPACITY: u64 = CAP;

    fn place(_: usize) -> Place {
        Place::key::<K>()
    }

    /// Jobs of equal priority must stay in the order of their arrival.
    fn in_order(state: &Self::State) -> Vec<&Item> {
        let mut items: Vec<_> = state.items().collect();
        items.sort_by_cached_key(|item| (Queued::of(item).map(|job| job.since), item.key()));
        items
    }

    /// A claimed job waits for the rest of its lease. Its worker cannot report, so the attempt does not count.
    fn failures(state: &Self::State, key: &[u8]) -> Option<Failures> {
        if !state.is_claimed(key) {
            return state.failures(key);
        }
        Some(Failures {
            attempts: state.attempts(key).saturating_sub(1),
            delay: state.timers()?.left(key),
        })
    }

    fn read(
        access: &ContentAccess<Self::State>,
        _: Place,
        item: &Item,
    ) -> Result<(P, K, V), Unreadable> {
        access.job(item)
    }

    fn write((priority, key, value): &(P, K, V)) -> Result<Moved, WriteRejection> {
        let encoded = Encoded::default().key(priority)?.key(key)?.value(value)?;
        Ok(Moved::new(encoded.nth(0), encoded.nth(1), encoded.nth(2)))
    }

    fn operations(batch: &[Moved]) -> Operations<'_, Self> {
        let jobs = batch.iter().map(|moved| Pushed {
            priority: Raw(&moved.priority),
            key: Raw(moved.item.key()),
            value: Raw(moved.item.value()),
        });
        let tried = batch.iter().filter_map(|moved| {
            Some(QueueOperation::Adopt {
                failures: moved.failures?,
                key: Raw(moved.item.key()),
                value: Digest::hash(moved.item.value()),
                token: 0,
            })
        });
        [QueueOperation::Extend(jobs.collect())]
            .into_iter()
            .chain(tried)
            .collect()
    }
}

macro_rules! values {
    ($($handle:ty: $operation:path, $index:pat => $place:expr;)*) => {$(
        impl<T: Value> Migratable for $handle {
            type Entry = T;
        }

        impl<T: Value> Entries<T> for $handle {
            fn place($index: usize) -> Place {
                $place
            }

            fn read(access: &ContentAccess<Self::State>, place: Place, item: &Item) -> Result<T, Unreadable> {
                access.try_value(place, item)
            }

            fn write(value: &T) -> Result<Moved, WriteRejection> {
                Ok(Moved::new(&[], &[], Encoded::default().value(value)?.last()))
            }

            fn operations(batch: &[Moved]) -> Operations<'_, Self> {
                batch.iter().map(|moved| $operation(Raw(moved.item.value()))).collect()
            }
        }
    )*};
}

values! {
    collections::Vec<T>: ListOperation::PushBack, index => Place::Index(index as u64);
    Cell<T>: SingleOperation::Write, _ => Place::Only;
    Once<T>: SingleOperation::Write, _ => Place::Only;
}

/// Holders are not copied. The migrator waits until their leases have ended.
macro_rules! locks {
    ($($handle:ty),*) => {$(
        impl Migratable for $handle {
            type Entry = ();
        }

        impl Entries<()> for $handle {
            fn place(_: usize) -> Place {
                Place::Only
            }

            fn in_order(_: &Self::State) -> Vec<&Item> {
                Vec::new()
            }

            fn read(_: &ContentAccess<Self::State>, _: Place, _: &Item) -> Result<(), Unreadable> {
                Ok(())
            }

            fn write((): &()) -> Result<Moved, WriteRejection> {
                Ok(Moved::new(&[], &[], &[]))
            }

            fn operations(_: &[Moved]) -> Operations<'_, Self> {
                Vec::new()
            }
        }
    )*};
}

locks!(Lock, Locks);
