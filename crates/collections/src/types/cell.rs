//! [`Cell`]: a replicated value.

#![allow(
    clippy::type_complexity,
    reason = "compare-exchange errors return all arguments"
)]

use {
    super::handle::{handle, single},
    crate::{
        CollectionConfig, Error, StoreId, Unreadable, Value, Version,
        reading::unreadable::Place,
        replicated::{Blueprint, Opening, Replicated, Role, Typed},
        state::{CellKind, Item, Raw, Schema, Single, SingleOperation},
        type_names,
        value::Encoded,
    },
    core::{future::Future, marker::PhantomData},
    mosaik_node::Network,
};

/// A replicated optional value.
///
/// ```
#[doc = mosaik_peers::util::example!()]
/// use mosaik::collections::Cell;
///
/// let limit = Cell::<u32>::writer(network, "api.limit");
/// limit.when().online().await;
/// limit.write(100).await?;
/// // Raise the limit only if it is still 100.
/// let is_raised = limit.compare_exchange(Some(100), Some(200)).await?.applied();
/// assert!(is_raised);
/// # Ok(()) }
/// ```
///
/// See [the module](crate) for what all collections have in common.
pub struct Cell<T: Value, const IS_WRITER: bool = true> {
    shared: Replicated<Single<CellKind>>,
    types: PhantomData<fn() -> T>,
}

/// A read-only [`Cell`] handle.
pub type CellReader<T> = Cell<T, false>;
/// A writable [`Cell`] handle.
pub type CellWriter<T> = Cell<T, true>;

handle!(Cell [T: Value] [T] T, "Opens the cell to read it", CellReader<T>);
single!(Cell, CellKind);

impl<T: Value> Cell<T, true> {
    /// Replaces the value as a whole.
    ///
    /// Fails if the previous value is [`Unreadable`], or has fields that this program does not
    /// know. [`Cell::compare_exchange`] keeps such fields, and [`Cell::lossy`] discards them.
    pub fn write(
        &self,
        value: T,
    ) -> impl Future<Output = Result<Version, Error<T>>> + Send + Sync + 'static + use<T> {
        let encoded = self
            .shared
            .check_overwrite::<T>(Place::Only, |cell| cell.item.as_ref())
            .and_then(|()| Encoded::default().value(&value));
        let operation = encoded
            .as_ref()
            .map(|encoded| SingleOperation::Write(Raw(encoded.nth(0))));
        self.shared.submit(value, operation)
    }

    /// The same as [`Cell::write`].
    pub fn set(
        &self,
        value: T,
    ) -> impl Future<Output = Result<Version, Error<T>>> + Send + Sync + 'static + use<T> {
        self.write(value)
    }

    /// Sets or removes the value if it equals `current`. `None` stands for no value.
    /// [`Version::applied`] tells whether the comparison succeeded.
    ///
    /// Treats unknown fields and unreadable values as
    /// [`Map::update`](crate::Map::update) does.
    pub fn compare_exchange(
        &self,
        current: Option<T>,
        new: Option<T>,
    ) -> impl Future<Output = Result<Version, Error<(Option<T>, Option<T>)>>>
    + Send
    + Sync
    + 'static
    + use<T> {
        let stored = self.shared.store.read().state.item.clone();
        let exchange =
            self.shared
                .exchange(Place::Only, stored.as_ref(), current.as_ref(), new.as_ref());
        let operation = exchange.as_ref().map(|exchange| SingleOperation::Exchange {
            expected: exchange.expected.as_deref().map(Raw),
            new: exchange.new.as_deref().map(Raw),
        });
        self.shared.submit((current, new), operation)
    }

    /// Removes the value.
    pub fn clear(
        &self,
    ) -> impl Future<Output = Result<Version, Error<()>>> + Send + Sync + 'static + use<T> {
        self.shared.submit((), Ok(SingleOperation::Clear))
    }
}
