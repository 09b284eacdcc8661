//! [`CellClient`]: a cell without a replica.

use {
    super::client,
    crate::{
        Cell, Error, Value, Version,
        reading::{replacing::encode, unreadable::Place},
        remote::{Remote, Watch, unreadable},
        state::{Item, Raw, SingleOperation},
        wire::Selection,
    },
    core::marker::PhantomData,
};

/// A [`Cell`] without a replica. See [the module](super).
#[derive(Clone)]
pub struct CellClient<T: Value> {
    remote: Remote,
    types: PhantomData<fn(T)>,
}

client!(open [T: Value] Cell<T> => CellClient<T>);
client!(typed [T: Value] CellClient<T>);

impl<T: Value> CellClient<T> {
    /// Returns the value, if there is one.
    pub async fn get(&self) -> Result<Option<T>, Error<()>> {
        let item = self.remote.get(&[]).await?;
        item.map(|item| self.remote.try_value(Place::Only, &item))
            .transpose()
            .map_err(unreadable)
    }

    /// Returns a stream of the current value followed by every change.
    pub fn changes(&self) -> Watch<T> {
        self.remote.watch(Selection::All, |remote, item| {
            remote.try_value(Place::Only, item)
        })
    }

    /// Replaces the value as a whole, see [`Cell::write`].
    pub async fn set(&self, value: T) -> Result<Version, Error<()>> {
        let value = encode(&value)?;
        let check = |remote: &Remote, item: &Item| remote.check_replaceable::<T>(Place::Only, item);
        self.remote
            .replace::<T>(&[&[]], check, SingleOperation::Write(Raw(&value)))
            .await
    }

    /// Replaces the value if it equals `current`, see [`Cell::compare_exchange`].
    pub async fn compare_exchange(
        &self,
        current: Option<T>,
        new: Option<T>,
    ) -> Result<Version, Error<()>> {
        let stored = self.remote.get(&[]).await?;
        let exchange =
            self.remote
                .exchange(Place::Only, stored.as_ref(), current.as_ref(), new.as_ref())?;
        self.remote
            .write(SingleOperation::Exchange {
                expected: exchange.expected.as_deref().map(Raw),
                new: exchange.new.as_deref().map(Raw),
            })
            .await
    }

    /// Removes the value.
    pub async fn clear(&self) -> Result<Version, Error<()>> {
        self.remote.write(SingleOperation::Clear).await
    }
}
