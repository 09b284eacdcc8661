//! [`Cell`]: a replicated value.

#![allow(
    clippy::type_complexity,
    reason = "compare-exchange errors return all arguments"
)]

use {
    crate::{
        collections::{
            CollectionConfig, Error, READER, StoreId, Value, Version, WRITER,
            handle::{handle, single},
            replicated::{Opening, Replicated, Role},
            state::{CellKind, Item, Raw, Schema, Single, SingleOperation},
            type_names,
            value::Encoded,
        },
        network::Network,
    },
    core::{future::Future, marker::PhantomData},
};

/// A replicated optional value.
///
/// ```no_run
/// use mosaik::collections::Cell;
///
/// # async fn example(network: &mosaik::Network) -> Result<(), Box<dyn std::error::Error>> {
/// let limit = Cell::<u32>::writer(network, "api.limit");
/// limit.when().online().await;
/// limit.write(100).await?;
/// // Raise the limit only if it is still 100.
/// let is_raised = limit.compare_exchange(Some(100), Some(200)).await?.applied();
/// # Ok(())
/// # }
/// ```
///
/// See [the module](crate::collections) for what all collections have in common.
pub struct Cell<T: Value, const IS_WRITER: bool = WRITER> {
    shared: Replicated<Single<CellKind>>,
    types: PhantomData<fn() -> T>,
}

/// A read-only [`Cell`] handle.
pub type CellReader<T> = Cell<T, READER>;
/// A writable [`Cell`] handle.
pub type CellWriter<T> = Cell<T, WRITER>;

handle!(Cell [T: Value] [T] T);
single!(Cell, CellReader, CellKind, "cell");

impl CellKind {
    const fn check_config(_: Role, _: &CollectionConfig) {}
}

impl<T: Value> Cell<T, WRITER> {
    /// Sets the value.
    pub fn write(
        &self,
        value: T,
    ) -> impl Future<Output = Result<Version, Error<T>>> + Send + Sync + 'static + use<T> {
        let encoded = Encoded::default().value(&value);
        let operation = encoded
            .as_ref()
            .map(|it| SingleOperation::Write(Raw(it.nth(0))));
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
        let stored = stored.as_ref().map(|item| (item.schema(), item.value()));
        let expect = || self.shared.expected(stored, current.as_ref());
        let encoded = Encoded::default()
            .option(new.as_ref())
            .and_then(|it| Ok((it, expect()?)));
        let operation = encoded
            .as_ref()
            .map(|(it, expected)| SingleOperation::Exchange {
                expected: expected.as_deref().map(Raw),
                new: new.is_some().then(|| Raw(it.nth(0))),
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
