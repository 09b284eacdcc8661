//! [`Vec`]: a replicated vector.

use {
    crate::{
        collections::{
            CollectionConfig, Error, READER, StoreId, Unreadable, Value, Version, WRITER,
            error::WriteRejection,
            handle::handle,
            reading::unreadable::Place,
            replicated::{Blueprint, Opening, Replicated, Role, Typed},
            state::{Item, List, ListOperation, Raw, Schema},
            type_names,
            value::Encoded,
        },
        network::Network,
    },
    core::{future::Future, marker::PhantomData, ops::RangeInclusive, sync::atomic::Ordering},
    std::vec::Vec as StdVec,
};

/// A replicated vector.
///
/// ```
#[doc = crate::util::example!()]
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
/// The methods that return an `Option` return `None` for an [`Unreadable`] value, and [`Vec::iter`]
/// skips it. Their `try_` forms return an error instead.
///
/// See [the module](crate::collections) for what all collections have in common.
pub struct Vec<T: Value, const IS_WRITER: bool = WRITER> {
    shared: Replicated<List>,
    types: PhantomData<fn() -> T>,
}

/// A read-only [`Vec`] handle.
pub type VecReader<T> = Vec<T, READER>;
/// A writable [`Vec`] handle.
pub type VecWriter<T> = Vec<T, WRITER>;

handle!(Vec [T: Value] [T] (u64, T));

impl<T: Value, const IS_WRITER: bool> Typed for Vec<T, IS_WRITER> {
    type State = List;

    fn blueprint(store: StoreId, config: CollectionConfig) -> Blueprint<Self::State> {
        let opening = Opening::new(store, config);
        let of = (type_names::rough::<T>(), Schema::of::<T>());
        Blueprint::new(opening, of, List::default())
    }
}

impl<T: Value, const IS_WRITER: bool> Vec<T, IS_WRITER> {
    fn open(network: &Network, store: StoreId, config: CollectionConfig, role: Role) -> Self {
        Self {
            shared: Self::blueprint(store, config).open(network, role),
            types: PhantomData,
        }
    }

    /// Opens the vector as a reader.
    pub fn reader(network: &Network, store_id: impl Into<StoreId>) -> Self {
        Self::reader_with_config(network, store_id, CollectionConfig::default())
    }

    /// Opens the vector as a reader, with settings.
    pub fn reader_with_config(
        network: &Network,
        store_id: impl Into<StoreId>,
        config: impl Into<CollectionConfig>,
    ) -> Self {
        Self::open(network, store_id.into(), config.into(), Role::Reader)
    }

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
        self.shared.hide(self.try_back())?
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
        self.get(0)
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
        self.shared.hide(self.try_get(index))?
    }

    /// Returns the value at this index, or an error if this program cannot decode it.
    pub fn try_get(&self, index: u64) -> Result<Option<T>, Unreadable> {
        self.at(|_| usize::try_from(index).ok())
    }

    /// Iterates over a snapshot of the values in order.
    ///
    /// Skips [`Unreadable`] values, after which positions in the iterator are not indices. From
    /// then on, this handle refuses the writes that a wrong position could misdirect: `insert`,
    /// `remove` and `swap` at or after an unreadable value, popping one, and `truncate` while there
    /// is one. [`Vec::try_iter`] avoids that.
    pub fn iter(&self) -> impl Iterator<Item = T> {
        self.try_iter().filter_map(|value| {
            if value.is_err() {
                let hidden = &self.shared.reader.hidden;
                hidden.has_shifted.store(true, Ordering::Release);
            }
            self.shared.hide(value)
        })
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

impl<T: Value> Vec<T, WRITER> {
    /// Returns a handle that writes by index even after [`Vec::iter`] has skipped a value. Use it
    /// to remove an [`Unreadable`] value on purpose.
    #[must_use = "other handles keep protecting what they cannot read"]
    pub fn lossy(&self) -> Self {
        Self {
            shared: self.shared.lossy(),
            types: PhantomData,
        }
    }

    /// Refuses a write if [`Vec::iter`] has skipped a value and one of `indices` is unreadable,
    /// because the program may then mean another position.
    fn check_positions(&self, indices: RangeInclusive<u64>) -> Result<(), WriteRejection> {
        let hidden = &self.shared.reader.hidden;
        if self.shared.is_lossy || !hidden.has_shifted.load(Ordering::Acquire) {
            return Ok(());
        }
        let mut values = indices.map_while(|index| self.try_get(index).transpose());
        values.try_for_each(|value| value.map(drop).map_err(WriteRejection::Unreadable))
    }

    /// Submits an operation unless [`Vec::check_positions`] refuses it.
    fn submit_at<I: Send + Sync + 'static>(
        &self,
        item: I,
        indices: RangeInclusive<u64>,
        operation: ListOperation<'_>,
    ) -> impl Future<Output = Result<Version, Error<I>>> + Send + Sync + 'static + use<T, I> {
        let checked = self.check_positions(indices);
        self.shared
            .submit(item, checked.as_ref().map(|()| operation))
    }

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
        self.submit_at((), 0..=i.max(j), ListOperation::Swap(i, j))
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
            .map(|it| ListOperation::Extend(it.iter().map(Raw).collect()));
        self.shared.submit_some(values, operation)
    }

    /// Removes the last value. [`Version::applied`] tells whether there was one.
    pub fn pop_back(
        &self,
    ) -> impl Future<Output = Result<Version, Error<()>>> + Send + Sync + 'static + use<T> {
        let last = (self.len() as u64).saturating_sub(1);
        self.submit_at((), last..=last, ListOperation::PopBack)
    }

    /// Removes the first value. [`Version::applied`] tells whether there was one.
    pub fn pop_front(
        &self,
    ) -> impl Future<Output = Result<Version, Error<()>>> + Send + Sync + 'static + use<T> {
        self.submit_at((), 0..=0, ListOperation::PopFront)
    }

    /// Removes the value at `index` and shifts the following values. [`Version::applied`] tells
    /// whether the index was in range.
    pub fn remove(
        &self,
        index: u64,
    ) -> impl Future<Output = Result<Version, Error<u64>>> + Send + Sync + 'static + use<T> {
        self.submit_at(index, 0..=index, ListOperation::Remove(index))
    }

    /// Keeps only the first `len` values. [`Version::applied`] tells whether any were removed.
    pub fn truncate(
        &self,
        len: usize,
    ) -> impl Future<Output = Result<Version, Error<()>>> + Send + Sync + 'static + use<T> {
        self.submit_at((), 0..=u64::MAX, ListOperation::Truncate(len as u64))
    }

    fn put(
        &self,
        value: T,
        position: InsertPosition,
    ) -> impl Future<Output = Result<Version, Error<T>>> + Send + Sync + 'static + use<T> {
        let checked = match position {
            InsertPosition::At(index) => self.check_positions(0..=index),
            InsertPosition::Back | InsertPosition::Front => Ok(()),
        };
        let encoded = checked.and_then(|()| Encoded::default().value(&value));
        let operation = encoded.as_ref().map(|it| match position {
            InsertPosition::Back => ListOperation::PushBack(Raw(it.nth(0))),
            InsertPosition::Front => ListOperation::PushFront(Raw(it.nth(0))),
            InsertPosition::At(index) => ListOperation::Insert(index, Raw(it.nth(0))),
        });
        self.shared.submit(value, operation)
    }
}
