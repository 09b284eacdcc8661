//! [`Publisher`]: appends items to a topic in order.

use {
    super::{
        batches,
        connection::{Connection, unexpected},
        outbox::{self, Delivery, Outgoing, Queue, Submission},
        publish::{Batch, Publish},
        types::schema_of,
    },
    crate::{
        Error,
        state::{Draft, hash},
        wire::Request,
    },
    bytes::Bytes,
    core::{any::Any, borrow::Borrow, marker::PhantomData},
    futures::{FutureExt, future::BoxFuture},
    mosaik_node::cluster::client::queue::CAPACITY,
    mosaik_peers::{
        dynamic::{Shape, Value},
        util::impl_debug,
    },
    mosaik_primitives::Datum,
    mosaik_state::collections::Schema,
    std::sync::Arc,
    tokio::sync::{Semaphore, mpsc},
};

const MAX_QUEUED_BYTES: usize = 64 << 20;

/// Appends items to a topic. Clones share one queue, and their concurrent items share commits.
///
/// Items are stored in the order in which they were sent, and once each, although the publisher
/// repeats them through other servers. If the servers refuse an item, the items that are queued
/// behind it fail too.
///
/// [`Topic`](super::Topic) has an example.
///
/// # Cancel safety
/// Dropping a future or the publisher does not withdraw an item that has been sent.
pub struct Publisher<T> {
    connection: Arc<Connection>,
    queue: Queue,
    byte_quota: Arc<Semaphore>,
    schema: Arc<Schema>,
    item: PhantomData<fn(T)>,
}

impl_debug! { [T] Publisher<T> { topic: .connection.target.name, .. } }

impl<T> Clone for Publisher<T> {
    fn clone(&self) -> Self {
        Self {
            connection: Arc::clone(&self.connection),
            queue: self.queue.clone(),
            byte_quota: Arc::clone(&self.byte_quota),
            schema: Arc::clone(&self.schema),
            item: PhantomData,
        }
    }
}

impl<T: Datum> Publisher<T> {
    pub(super) fn new(connection: Arc<Connection>) -> Self {
        let ((queue, queued), schema) = (
            mpsc::channel(CAPACITY),
            Arc::new(schema_of::<T>(&connection.target)),
        );
        connection.target.discovery.tasks().spawn(outbox::run(
            connection.session(),
            Arc::clone(&schema),
            queued,
        ));
        Self {
            connection,
            queue,
            byte_quota: Arc::new(Semaphore::new(MAX_QUEUED_BYTES)),
            schema,
            item: PhantomData,
        }
    }

    /// Waits for the servers, creates the topic if necessary, and checks the item type. Publishing
    /// does this too.
    pub async fn online(&self) -> Result<(), Error> {
        self.connection.request(Request::Status).await?;
        self.connection.types().check_publisher(&self.schema)
    }

    /// Checks an item's size and encoding without publishing it. After [`online`](Self::online),
    /// this also checks a dynamic value against the topic's types.
    pub fn check(&self, item: &T) -> Result<(), Error> {
        Ok(Draft::check(&[], &self.encode(item)?.1)?)
    }

    /// Returns the shapes of the topic's types as of the latest reply, the newest first.
    #[doc(hidden)]
    pub fn shapes(&self) -> Vec<Arc<Shape>> {
        self.connection.types().shapes()
    }

    fn encode(&self, item: &T) -> Result<(u32, Bytes), Error> {
        if let Some(shape) = &self.connection.target.shape {
            return Ok((
                self.schema.fingerprint,
                item.encode_as(shape).map_err(Error::invalid)?,
            ));
        }
        if let Some(value) = (item as &dyn Any).downcast_ref() {
            return self.connection.types().encode(value);
        }
        let bytes = item.encode().map_err(|_| {
            Error::Invalid(format!(
                "the item cannot be encoded: {}",
                item.why_refused()
            ))
        })?;
        T::reads_back(&bytes).map_err(|why| {
            Error::Invalid(format!(
                "the item cannot be decoded from its own encoding: {why}"
            ))
        })?;
        Ok((self.schema.fingerprint, bytes))
    }

    /// Prepares an item. Awaiting the result gives the item's offset, once a majority of the
    /// servers has synced it.
    pub fn publish(&self, item: impl Borrow<T>) -> Publish {
        let item = self.encode(item.borrow()).and_then(|(schema, value)| {
            Draft::check(&[], &value)?;
            let permit = Arc::clone(&self.byte_quota)
                .try_acquire_many_owned(value.len() as u32)
                .map_err(|_| Error::Overloaded)?;
            let unfitted = (item.borrow() as &dyn Any)
                .downcast_ref::<Value>()
                .filter(|_| schema == 0)
                .cloned()
                .map(Box::new);
            Ok(Outgoing::new((schema, value), unfitted, permit))
        });
        Publish {
            queue: self.queue.clone(),
            item,
        }
    }

    /// Prepares a batch of this publisher's items, which are stored together or not at all. They
    /// get consecutive offsets, except for those whose ids the topic already has.
    ///
    /// ```
    #[doc = mosaik_peers::util::example!(server)]
    /// use mosaik::topics::{Error, Topic};
    ///
    /// let ledger = Topic::<i64>::new(network, "ledger").publisher();
    /// let transfer = || [ledger.publish(-5).key("ada"), ledger.publish(5).key("bob")];
    /// assert_eq!(ledger.batch(transfer()).expect_end(0).await?, [0, 1]);
    ///
    /// let late = ledger.batch(transfer()).expect_end(0).await;
    /// assert!(matches!(late, Err(Error::Conflict { next: 2, .. })));
    /// # Ok(()) }
    /// ```
    pub fn batch(&self, items: impl IntoIterator<Item = Publish>) -> Batch {
        Batch::new(&self.queue, &mut items.into_iter())
    }

    /// Cancels the [delayed](Publish::after) item with this id, and frees the id. The result is
    /// `false` if there is none, or the item is already due. The request is sent at once, in order
    /// with this publisher's items.
    pub fn cancel(&self, id: impl AsRef<[u8]>) -> BoxFuture<'static, Result<bool, Error>> {
        cancel(&self.queue, hash(id.as_ref()))
    }
}

fn cancel(queue: &Queue, id: u128) -> BoxFuture<'static, Result<bool, Error>> {
    let sent = batches::submit(queue, Ok(Submission::Cancel(id))).map(|sent| match sent? {
        Delivery::Cancelled(is_cancelled) => Ok(is_cancelled),
        _ => Err(unexpected()),
    });
    sent.boxed()
}
