//! Converts the entries of each kind of collection.

use {
    super::Migratable,
    crate::{
        Cell, Key, Lock, Locks, Map, Once, OrderedKey, PriorityQueue, Set, Unreadable, Value,
        error::WriteRejection,
        machine::export::{Export, Moved},
        reading::{ContentAccess, try_key, unreadable::Place},
        replicated::Typed,
        state::{Item, Schema, State},
        value::Encoded,
    },
    core::panic::AssertUnwindSafe,
    std::{collections::HashMap, panic::catch_unwind, sync::Arc},
};

/// Decodes and encodes a collection's entries, of the type `E`.
pub(crate) trait Entries<E>: Typed {
    const CAPACITY: u64 = u64::MAX;

    fn place(index: usize) -> Place;

    fn read(
        access: &ContentAccess<Self::State>,
        place: Place,
        item: &Item,
    ) -> Result<E, Unreadable>;

    fn write(entry: &E) -> Result<Moved, WriteRejection>;
}

type ConvertItem<S> =
    dyn Fn(&ContentAccess<S>, Place, &Item) -> Result<Moved, String> + Send + Sync;

/// Turns the items of an old collection, whose state is `S`, into those of its successor.
pub(crate) struct Converter<S> {
    pub(crate) capacity: u64,
    /// The type of the converted values. With `None`, the old collection's types are kept, and the
    /// values have the latest of them.
    pub(crate) schema: Option<Arc<Schema>>,
    /// How messages name an entry, if the handle's type does not tell.
    pub(crate) place: Option<Place>,
    pub(crate) convert: Box<ConvertItem<S>>,
}

/// Converts all entries of `state`. Blocks.
pub(super) fn convert_all<Old: Migratable>(
    converter: &Converter<Old::State>,
    access: &ContentAccess<Old::State>,
    state: &Old::State,
) -> Result<Vec<Moved>, String> {
    let items = state.in_order();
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
            failures: state.carried_failures(key),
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

impl<K: Key, V: Value> Migratable for Map<K, V> {
    type Entry = (K, V);
}

impl<K: Key, V: Value> Entries<(K, V)> for Map<K, V> {
    fn place(_: usize) -> Place {
        Place::key::<K>()
    }

    fn read(
        access: &ContentAccess<Self::State>,
        _: Place,
        item: &Item,
    ) -> Result<(K, V), Unreadable> {
        access.map_entry(item)
    }

    fn write((key, value): &(K, V)) -> Result<Moved, WriteRejection> {
        let encoded = Encoded::default().key(key)?.value(value)?;
        Ok(Moved::new(&[], encoded.nth(0), encoded.nth(1)))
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
}

macro_rules! values {
    ($($handle:ty: $index:pat => $place:expr;)*) => {$(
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
        }
    )*};
}

values! {
    crate::Vec<T>: index => Place::Index(index as u64);
    Cell<T>: _ => Place::Only;
    Once<T>: _ => Place::Only;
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

            fn read(_: &ContentAccess<Self::State>, _: Place, _: &Item) -> Result<(), Unreadable> {
                Ok(())
            }

            fn write((): &()) -> Result<Moved, WriteRejection> {
                Ok(Moved::new(&[], &[], &[]))
            }
        }
    )*};
}

locks!(Lock, Locks);
