//! Checks what a client's write would replace, so that it erases nothing that another version of
//! the program has written. This costs a read, and so happens only if the collection has such a
//! version.
//!
//! The client may not have heard of that version yet. So each replacing write names the types that
//! the client knew, and the server refuses its batch if they are out of date. See [`Replacing`].

use {
    super::Remote,
    crate::{
        Error, Value, Version,
        error::WriteRejection,
        state::Item,
        wire::{MAX_BATCH, Read},
    },
    bytes::Bytes,
    futures::future::{BoxFuture, join, try_join_all},
    parking_lot::Mutex,
    serde::Serialize,
    std::sync::Arc,
    tokio::task::coop::unconstrained,
};

type Check = Box<dyn Fn(&Remote, &Item) -> Result<(), Error<()>> + Send + Sync>;

/// Lets the task that sends a batch check a write again. The write thus keeps its position among
/// the others.
pub(crate) struct Replacing {
    /// The stamp of the types that the client knew when the write began.
    pub(super) stamp: u64,
    remote: Remote,
    keys: Vec<Bytes>,
    check: Check,
    /// Why [`Self::recheck`] has failed.
    pub(super) failure: Mutex<Option<Error<()>>>,
}

impl Replacing {
    /// Reads the replaced values, and with them the current types. Returns whether the write may
    /// run.
    pub(super) fn recheck(self: Arc<Self>) -> BoxFuture<'static, bool> {
        Box::pin(async move {
            let failure = self.check_stored().await.err();
            let may_run = failure.is_none();
            *self.failure.lock() = failure;
            may_run
        })
    }

    async fn check_stored(&self) -> Result<(), Error<()>> {
        let keys: Vec<&[u8]> = self.keys.iter().map(|key| &key[..]).collect();
        let items = self.remote.get_all(&keys).await?;
        // The server refuses an incompatible type, with a better error.
        if self.remote.mismatch_of_values().is_some() {
            return Ok(());
        }
        items
            .iter()
            .try_for_each(|item| (self.check)(&self.remote, item))
    }
}

impl Remote {
    /// Describes a write that replaces the values of `keys`. Returns `None` if it can never need a
    /// check. Call this before deciding whether to check the write, because the known types can
    /// change at any time.
    pub(crate) fn describe_replacing(
        &self,
        keys: &[&[u8]],
        check: impl Fn(&Self, &Item) -> Result<(), Error<()>> + Send + Sync + 'static,
    ) -> Option<Arc<Replacing>> {
        if self.is_lossy || keys.is_empty() || !self.reader.schema.can_evolve() {
            return None;
        }
        let stamp = self.store.read().schemas.stamp();
        Some(Arc::new(Replacing {
            stamp,
            remote: self.clone(),
            keys: keys.iter().copied().map(Bytes::copy_from_slice).collect(),
            check: Box::new(check),
            failure: Mutex::default(),
        }))
    }

    /// Returns a handle for the one write that `replacing` describes.
    pub(crate) fn with_replacing(&self, replacing: Arc<Replacing>) -> Self {
        Self {
            replacing: Some(replacing),
            ..self.clone()
        }
    }

    /// Returns whether a write of `V` needs [`Self::replaced`].
    fn needs_check<V: Value>(&self) -> bool {
        // Only a server can tell which types the collection has.
        let lacks_types = self.batcher.connection.server.borrow().is_err();
        self.may_erase::<V>() || lacks_types && !self.is_lossy && self.reader.schema.can_evolve()
    }

    /// Returns the stored items with these keys.
    pub(crate) async fn get_all(&self, keys: &[&[u8]]) -> Result<Vec<Item>, Error<()>> {
        let mut items = Vec::new();
        // Read in batches, because a handle limits the number of queued reads.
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
    pub(crate) async fn replaced<V: Value>(&self, keys: &[&[u8]]) -> Result<Vec<Item>, Error<()>> {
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
    pub(crate) async fn replace<V: Value>(
        &self,
        keys: &[&[u8]],
        check: fn(&Self, &Item) -> Result<(), WriteRejection>,
        operation: impl Serialize,
    ) -> Result<Version, Error<()>> {
        let described = self
            .describe_replacing(keys, move |remote, item| Ok(check(remote, item)?))
            .map(|replacing| self.with_replacing(replacing));
        let writer = described.as_ref().unwrap_or(self);
        if !self.needs_check::<V>() {
            return writer.write(operation).await;
        }
        let checked = async {
            let items = self.replaced::<V>(keys).await?;
            Ok(items.iter().try_for_each(|item| check(self, item))?)
        };
        Box::pin(writer.write_after(checked, postcard::to_stdvec(&operation))).await
    }

    /// Sends an operation once `checked` has succeeded, and all earlier writes have been sent.
    pub(super) async fn write_after(
        &self,
        checked: impl Future<Output = Result<(), Error<()>>>,
        operation: postcard::Result<Vec<u8>>,
    ) -> Result<Version, Error<()>> {
        // The first poll must join the queue, even if the task has used up its budget.
        let order_guard = unconstrained(Arc::clone(&self.batcher.write_order).lock_owned());
        let (order_guard, checked) = join(order_guard, checked).await;
        checked?;
        let sent = self.send(operation, None, false);
        drop(order_guard);
        Ok(sent.await?.version())
    }
}
