//! [`Vec`]: a replicated vector.

use {
    crate::{
        collections::{
            CollectionConfig, Error, READER, StoreId, Value, Version, WRITER,
            handle::handle,
            replicated::{Opening, Replicated, Role},
            state::{Item, List, ListOperation, Raw, Schema},
            type_names,
            value::Encoded,
        },
        network::Network,
    },
    core::{future::Future, marker::PhantomData},
    std::vec::Vec as StdVec,
};

/// A replicated vector.
///
/// ```no_run
/// use mosaik::collections::Vec;
///
/// # async fn example(network: &mosaik::Network) -> Result<(), Box<dyn std::error::Error>> {
/// let messages = Vec::<String>::writer(network, "chat.messages");
/// messages.when().online().await;
/// messages.push_back("hello".to_owned()).await?;
/// for message in messages.iter() {
///     println!("{message}");
/// }
/// # Ok(())
/// # }
/// ```
///
/// Indices are resolved at commit time, so concurrent writes can change which value they refer to.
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

impl<T: Value, const IS_WRITER: bool> Vec<T, IS_WRITER> {
    fn open(network: &Network, store: StoreId, config: CollectionConfig, role: Role) -> Self {
        let opening = Opening::new(store, config);
        let of = (type_names::rough::<T>(), Schema::of::<T>());
        Self {
            shared: Replicated::open(network, role, opening, of, List::default()),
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

    fn entry(shared: &Replicated<List>, index: u64, item: &Item) -> Option<(u64, T)> {
        Some((index, shared.value(item.schema(), item.value())?))
    }

    fn value(&self, item: &Item) -> Option<T> {
        self.shared.value(item.schema(), item.value())
    }

    fn item(&self, of: impl FnOnce(&List) -> Option<&Item>) -> Option<T> {
        let item = of(&self.shared.store.read().state).cloned();
        item.and_then(|item| self.value(&item))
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
        self.item(|list| list.0.back())
    }

    /// Returns the last value.
    pub fn last(&self) -> Option<T> {
        self.back()
    }

    /// Returns the first value.
    pub fn front(&self) -> Option<T> {
        self.item(|list| list.0.front())
    }

    /// Returns the first value.
    pub fn head(&self) -> Option<T> {
        self.front()
    }

    /// Returns the value at this index.
    pub fn get(&self, index: u64) -> Option<T> {
        self.item(|list| list.0.get(usize::try_from(index).ok()?))
    }

    /// Iterates over a snapshot of the values in order.
    pub fn iter(&self) -> impl Iterator<Item = T> {
        let items = self.shared.store.frozen().0.into_iter();
        items.filter_map(|item| self.value(&item))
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
            .map(|it| ListOperation::Extend(it.iter().map(Raw).collect()));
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
        let operation = encoded.as_ref().map(|it| match position {
            InsertPosition::Back => ListOperation::PushBack(Raw(it.nth(0))),
            InsertPosition::Front => ListOperation::PushFront(Raw(it.nth(0))),
            InsertPosition::At(index) => ListOperation::Insert(index, Raw(it.nth(0))),
        });
        self.shared.submit(value, operation)
    }
}
