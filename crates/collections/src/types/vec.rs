//! [`Vec`]: a replicated vector.

use {
    super::handle::handle,
    crate::{
        CollectionConfig, Error, StoreId, Unreadable, Value, Version,
        reading::unreadable::Place,
        replicated::{Blueprint, Opening, Replicated, Role, Typed},
        state::{Item, List, ListOperation, Raw, Schema},
        type_names,
        value::Encoded,
    },
    core::{future::Future, marker::PhantomData},
    mosaik_node::Network,
    std::vec::Vec as StdVec,
};

/// A replicated vector.
///
/// ```
#[doc = mosaik_peers::util::example!()]
/// use mosaik::collections::Vec;
///
/// let messages = Vec::<String>::writer(network, "chat.messages");
/// messages.when().online().await;
/// messages.push_back("hello".to_owned()).await?;
/// for message in messages.iter() {
///     println!("{message}");
/// }
/// # Ok(()) }
/// ```
///
/// Indices are resolved at commit time, so concurrent writes can change which value they refer to.
///
/// The methods that return values panic at an [`Unreadable`] one. Their `try_` forms return an
/// error instead.
///
/// See [the module](crate) for what all collections have in common.
pub struct Vec<T: Value, const IS_WRITER: bool = true> {
    shared: Replicated<List>,
    types: PhantomData<fn() -> T>,
}

/// A read-only [`Vec`] handle.
pub type VecReader<T> = Vec<T, false>;
/// A writable [`Vec`] handle.
pub type VecWriter<T> = Vec<T, true>;

handle!(Vec [T: Value] [T] (u64, T), "Opens the vector as a reader", Self);

impl<T: Value, const IS_WRITER: bool> Typed for Vec<T, IS_WRITER> {
    type State = List;

    fn blueprint(store: StoreId, config: CollectionConfig) -> Blueprint<Self::State> {
        let opening = Opening::new(store, config);
        let of = (type_names::rough::<T>(), Schema::of::<T>());
        Blueprint::new(opening, of, List::default())
    }
}

impl<T: Value, const IS_WRITER: bool> Vec<T, IS_WRITER> {
    fn try_entry(
        shared: &Replicated<List>,
        index: u64,
        item: &Item,
    ) -> Result<(u64, T), Unreadable> {
        Ok((index, shared.try_value(Place::Index(index), item)?))
    }

    /// Decodes the value at the index that `index` computes from the length.
    fn at(&self, index: impl FnOnce(usize) -> Option<usize>) -> Result<Option<T>, Unreadable> {
        let found = {
            let content = self.shared.store.read();
            let items = &content.state.0;
            index(items.len()).and_then(|index| Some((index as u64, items.get(index)?.clone())))
        };
        let value = found.map(|(index, item)| self.shared.try_value(Place::Index(index), &item));
        value.transpose()
    }

    /// Returns the number of values.
    pub fn len(&self) -> usize {
        self.shared.len()
    }

    /// Returns `true` if there is no value.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the last value.
    pub fn back(&self) -> Option<T> {
        self.shared.readable(self.try_back(), "try_back")?
    }

    /// Returns the last value, or an error if this program cannot decode it.
    pub fn try_back(&self) -> Result<Option<T>, Unreadable> {
        self.at(|len| len.checked_sub(1))
    }

    /// Returns the last value.
    pub fn last(&self) -> Option<T> {
        self.back()
    }

    /// Returns the first value.
    pub fn front(&self) -> Option<T> {
        self.shared.readable(self.try_front(), "try_front")?
    }

    /// Returns the first value, or an error if this program cannot decode it.
    pub fn try_front(&self) -> Result<Option<T>, Unreadable> {
        self.try_get(0)
    }

    /// Returns the first value.
    pub fn head(&self) -> Option<T> {
        self.front()
    }

    /// Returns the value at this index.
    pub fn get(&self, index: u64) -> Option<T> {
        self.shared.readable(self.try_get(index), "try_get")?
    }

    /// Returns the value at this index, or an error if this program cannot decode it.
    pub fn try_get(&self, index: u64) -> Result<Option<T>, Unreadable> {
        self.at(|_| usize::try_from(index).ok())
    }

    /// Iterates over a snapshot of the values in order.
    ///
    /// # Panics
    /// At an [`Unreadable`] value. A [`lossy`](Vec::lossy) handle skips it, after which positions
    /// in the iterator are not indices.
    pub fn iter(&self) -> impl Iterator<Item = T> {
        self.try_iter()
            .filter_map(|value| self.shared.readable(value, "try_iter"))
    }

    /// Like [`Vec::iter`], but yields an error for each value that this program cannot decode.
    pub fn try_iter(&self) -> impl Iterator<Item = Result<T, Unreadable>> {
        let items = (0..).zip(self.shared.store.frozen().0);
        items.map(|(index, item)| self.shared.try_value(Place::Index(index), &item))
    }

    /// Returns `true` if the vector contains `value`. Takes linear time.
    pub fn contains(&self, value: &T) -> bool {
        self.index_of(value).is_some()
    }

    /// Returns the index of the first element equal to `value`. Takes linear time.
    pub fn index_of(&self, value: &T) -> Option<u64> {
        let list = self.shared.store.frozen();
        let is_same = self.shared.is_same(value)?;
        let index = list.0.iter().position(is_same);
        index.map(|index| index as u64)
    }
}

#[derive(Clone, Copy)]
enum InsertPosition {
    Back,
    Front,
    At(u64),
}

impl<T: Value> Vec<T, true> {
    /// Removes all values.
    pub fn clear(
        &self,
    ) -> impl Future<Output = Result<Version, Error<()>>> + Send + Sync + 'static + use<T> {
        self.shared.submit((), Ok(ListOperation::Clear))
    }

    /// Adds a value at the end.
    pub fn push_back(
        &self,
        value: T,
    ) -> impl Future<Output = Result<Version, Error<T>>> + Send + Sync + 'static + use<T> {
        self.put(value, InsertPosition::Back)
    }

    /// Adds a value at the beginning.
    pub fn push_front(
        &self,
        value: T,
    ) -> impl Future<Output = Result<Version, Error<T>>> + Send + Sync + 'static + use<T> {
        self.put(value, InsertPosition::Front)
    }

    /// Exchanges the values at two indices. Has no effect if one of them is out of range, see
    /// [`Version::applied`].
    pub fn swap(
        &self,
        i: u64,
        j: u64,
    ) -> impl Future<Output = Result<Version, Error<()>>> + Send + Sync + 'static + use<T> {
        self.shared.submit((), Ok(ListOperation::Swap(i, j)))
    }

    /// Inserts a value at this index and moves those that follow. Has no effect if the index is
    /// greater than the length, see [`Version::applied`].
    pub fn insert(
        &self,
        index: u64,
        value: T,
    ) -> impl Future<Output = Result<Version, Error<T>>> + Send + Sync + 'static + use<T> {
        self.put(value, InsertPosition::At(index))
    }

    /// Adds several values at the end atomically. They may take up to 16 MiB together.
    pub fn extend<I>(
        &self,
        entries: I,
    ) -> impl Future<Output = Result<Version, Error<StdVec<T>>>> + Send + Sync + 'static + use<T, I>
    where
        I: IntoIterator<Item = T>,
    {
        let values: StdVec<T> = entries.into_iter().collect();
        let encoded = values.iter().try_fold(Encoded::default(), Encoded::value);
        let operation = encoded
            .as_ref()
            .map(|encoded| ListOperation::Extend(encoded.iter().map(Raw).collect()));
        self.shared.submit_some(values, operation)
    }

    /// Removes the last value. [`Version::applied`] tells whether there was one.
    pub fn pop_back(
        &self,
    ) -> impl Future<Output = Result<Version, Error<()>>> + Send + Sync + 'static + use<T> {
        self.shared.submit((), Ok(ListOperation::PopBack))
    }

    /// Removes the first value. [`Version::applied`] tells whether there was one.
    pub fn pop_front(
        &self,
    ) -> impl Future<Output = Result<Version, Error<()>>> + Send + Sync + 'static + use<T> {
        self.shared.submit((), Ok(ListOperation::PopFront))
    }

    /// Removes the value at `index` and shifts the following values. [`Version::applied`] tells
    /// whether the index was in range.
    pub fn remove(
        &self,
        index: u64,
    ) -> impl Future<Output = Result<Version, Error<u64>>> + Send + Sync + 'static + use<T> {
        self.shared.submit(index, Ok(ListOperation::Remove(index)))
    }

    /// Keeps only the first `len` values. [`Version::applied`] tells whether any were removed.
    pub fn truncate(
        &self,
        len: usize,
    ) -> impl Future<Output = Result<Version, Error<()>>> + Send + Sync + 'static + use<T> {
        self.shared
            .submit((), Ok(ListOperation::Truncate(len as u64)))
    }

    fn put(
        &self,
        value: T,
        position: InsertPosition,
    ) -> impl Future<Output = Result<Version, Error<T>>> + Send + Sync + 'static + use<T> {
        let encoded = Encoded::default().value(&value);
        let operation = encoded.as_ref().map(|encoded| match position {
            InsertPosition::Back => ListOperation::PushBack(Raw(encoded.nth(0))),
            InsertPosition::Front => ListOperation::PushFront(Raw(encoded.nth(0))),
            InsertPosition::At(index) => ListOperation::Insert(index, Raw(encoded.nth(0))),
        });
        self.shared.submit(value, operation)
    }
}
