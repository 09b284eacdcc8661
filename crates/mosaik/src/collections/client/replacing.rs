//! Checks what a client's write would replace, so that it erases nothing that another version of the
//! program has written. This costs a read, and so happens only if the collection has such a version.

use {
    super::Remote,
    crate::collections::{
        Error, Value, Version,
        error::WriteRejection,
        service::wire::{MAX_BATCH, Read},
        state::Item,
    },
    bytes::Bytes,
    futures::future::{join, try_join_all},
    serde::Serialize,
    std::sync::Arc,
    tokio::task::coop::unconstrained,
};

impl Remote {
    /// Returns whether a write of `V` needs [`Self::replaced`].
    fn needs_check<V: Value>(&self) -> bool {
        // Only a server can tell which types the collection has.
        let lacks_types = self.batcher.connection.server.borrow().is_err();
        self.may_erase::<V>() || lacks_types && !self.is_lossy && self.reader.schema.can_evolve()
    }

    /// Returns the stored items with these keys.
    pub(in crate::collections) async fn get_all(
        &self,
        keys: &[&[u8]],
    ) -> Result<Vec<Item>, Error<()>> {
        let mut items = Vec::new();
        // A handle queues only so many reads.
        for keys in keys.chunks(MAX_BATCH) {
            let batch: Vec<_> = keys
                .iter()
                .map(|key| self.batcher.send(Read::Get(Bytes::copy_from_slice(key))))
                .collect();
            for answer in try_join_all(batch).await? {
                items.extend(answer.item()?);
            }
        }
        Ok(items)
    }

    /// Returns the stored items with these keys, or none if a write of `V` can erase nothing.
    pub(in crate::collections) async fn replaced<V: Value>(
        &self,
        keys: &[&[u8]],
    ) -> Result<Vec<Item>, Error<()>> {
        if self.needs_check::<V>() {
            self.connected().await?;
        }
        if self.may_erase::<V>() {
            self.get_all(keys).await
        } else {
            Ok(Vec::new())
        }
    }

    /// Sends an operation that replaces the values of `keys`, unless `check` refuses one of them.
    pub(super) async fn replace<V: Value>(
        &self,
        keys: &[&[u8]],
        check: fn(&Self, &Item) -> Result<(), WriteRejection>,
        operation: impl Serialize,
    ) -> Result<Version, Error<()>> {
        if !self.needs_check::<V>() {
            return self.write(operation).await;
        }
        let checked = async {
            let items = self.replaced::<V>(keys).await?;
            Ok(items.iter().try_for_each(|item| check(self, item))?)
        };
        Box::pin(self.write_after(checked, postcard::to_stdvec(&operation))).await
    }

    /// Sends an operation once `checked` has succeeded, and all earlier writes have been sent.
    pub(super) async fn write_after(
        &self,
        checked: impl Future<Output = Result<(), Error<()>>>,
        operation: postcard::Result<Vec<u8>>,
    ) -> Result<Version, Error<()>> {
        // The first poll must join the queue, even if the task has used up its budget.
        let turn = unconstrained(Arc::clone(&self.batcher.write_order).lock_owned());
        let (turn, checked) = join(turn, checked).await;
        checked?;
        let sent = self.send(operation, None, false);
        drop(turn);
        Ok(sent.await?.version())
    }
}
