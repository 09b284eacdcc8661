//! [`Publisher`]: appends items to a topic in order.

use {
    super::{
        batches::{self, Queued},
        connection::{Connection, Session, unexpected},
        types::schema_of,
    },
    crate::{
        collections::state::{Raw, Schema},
        dynamic::Value,
        topics::{
            Error,
            state::{Draft, Operation, Outcome, Type, hash},
            wire::Request,
        },
        util::impl_debug,
    },
    bytes::Bytes,
    core::{any::Any, borrow::Borrow, marker::PhantomData},
    futures::{FutureExt, future::BoxFuture},
    mosaik_primitives::Datum,
    std::sync::Arc,
    tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc},
};

const MAX_QUEUED_BYTES: usize = 64 << 20;

struct Outgoing {
    id: Option<u128>,
    key: Vec<u8>,
    schema: u32,
    value: Bytes,
    /// A dynamic value that is encoded again once the topic's types are known.
    unfitted: Option<Box<Value>>,
    _room: OwnedSemaphorePermit,
}

type Queue = mpsc::Sender<Queued<Outgoing, u64>>;

/// Appends items to a topic. Clones share one queue, and their concurrent items share commits.
///
/// Items are stored in the order in which they were sent, and once each, although the publisher repeats them
/// through other servers. If the servers refuse an item, the items that are queued behind it fail too.
///
/// [`Topic`](super::Topic) has an example.
///
/// # Cancel safety
/// Dropping a future or the publisher does not withdraw an item that has been sent.
pub struct Publisher<T> {
    connection: Arc<Connection>,
    queue: Queue,
    room: Arc<Semaphore>,
    schema: Arc<Schema>,
    item: PhantomData<fn(T)>,
}

impl_debug! { [T] Publisher<T> { topic: .connection.target.name, .. } }

impl<T> Clone for Publisher<T> {
    fn clone(&self) -> Self {
        Self {
            connection: Arc::clone(&self.connection),
            queue: self.queue.clone(),
            room: Arc::clone(&self.room),
            schema: Arc::clone(&self.schema),
            item: PhantomData,
        }
    }
}

impl<T: Datum> Publisher<T> {
    pub(super) fn new(connection: Arc<Connection>) -> Self {
        let ((queue, queued), schema) = (
            mpsc::channel(batches::CAPACITY),
            Arc::new(schema_of::<T>(&connection.target)),
        );
        connection.target.discovery.tasks().spawn(run(
            connection.session(),
            Arc::clone(&schema),
            queued,
        ));
        Self {
            connection,
            queue,
            room: Arc::new(Semaphore::new(MAX_QUEUED_BYTES)),
            schema,
            item: PhantomData,
        }
    }

    /// Waits for the servers, creates the topic if necessary, and checks the item type. Publishing does this too.
    pub async fn online(&self) -> Result<(), Error> {
        self.connection.request(Request::Status).await?;
        self.connection.types().check_publisher(&self.schema)
    }

    /// Checks an item's size and encoding without publishing it. After [`online`](Self::online), this also
    /// checks a dynamic value against the topic's types.
    pub fn check(&self, item: &T) -> Result<(), Error> {
        Ok(Draft::check(&[], &self.encode(item)?.1)?)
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

    /// Prepares an item. Awaiting the result gives the item's offset, once a majority of the servers has synced it.
    pub fn publish(&self, item: impl Borrow<T>) -> Publish {
        let item = self.encode(item.borrow()).and_then(|(schema, value)| {
            Draft::check(&[], &value)?;
            let room = Arc::clone(&self.room)
                .try_acquire_many_owned(value.len() as u32)
                .map_err(|_| Error::Overloaded)?;
            let unfitted = (item.borrow() as &dyn Any)
                .downcast_ref::<Value>()
                .filter(|_| schema == 0)
                .cloned()
                .map(Box::new);
            Ok(Outgoing {
                id: None,
                key: Vec::new(),
                schema,
                value,
                unfitted,
                _room: room,
            })
        });
        Publish {
            queue: self.queue.clone(),
            item,
        }
    }
}

/// An item that has not been sent yet.
#[must_use = "an item is published when this is awaited or sent"]
pub struct Publish {
    queue: Queue,
    item: Result<Outgoing, Error>,
}

impl_debug! { Publish { .. } }

impl Publish {
    /// Sets an id. If one of the topic's last 100,000 ids equals it, nothing is stored, and the result is the
    /// earlier item's offset. Use ids to publish again after a restart, or after [`Error::Unknown`].
    pub fn id(mut self, id: impl AsRef<[u8]>) -> Self {
        if let Ok(item) = &mut self.item {
            item.id = Some(hash(id.as_ref()));
        }
        self
    }

    /// Sets an ordering key of up to 255 bytes. A consumer group works on one item of a key at a time, in order.
    /// An empty key is no key.
    pub fn key(mut self, key: impl AsRef<[u8]>) -> Self {
        self.item = self.item.and_then(|item| {
            Draft::check(key.as_ref(), &[])?;
            Ok(Outgoing {
                key: key.as_ref().to_vec(),
                ..item
            })
        });
        self
    }

    /// Fails now if sending would fail at once, so that a program can stop before it sends later items.
    pub fn checked(self) -> Result<Self, Error> {
        Ok(Self {
            item: Ok(self.item?),
            ..self
        })
    }

    /// Sends the item now, so that a program can send many in order before it awaits their offsets.
    pub fn send(self) -> impl Future<Output = Result<u64, Error>> + Send + 'static {
        batches::submit(&self.queue, self.item)
    }
}

impl IntoFuture for Publish {
    type IntoFuture = BoxFuture<'static, Self::Output>;
    type Output = Result<u64, Error>;

    fn into_future(self) -> Self::IntoFuture {
        self.send().boxed()
    }
}

#[mosaik_macros::precompiled]
async fn run(
    mut session: Session,
    schema: Arc<Schema>,
    mut queue: mpsc::Receiver<Queued<Outgoing, u64>>,
) {
    while let Some(mut batch) =
        batches::gather(&mut queue, |item| item.key.len() + item.value.len()).await
    {
        let (runs, refusal) = send(&mut session, &schema, &mut batch)
            .await
            .unwrap_or_else(|error| (Vec::new(), Some(error)));
        // Storing the later items would leave a hole in the publisher's order.
        let mut later = Vec::new();
        while refusal.is_some()
            && let Ok(item) = queue.try_recv()
        {
            later.push(item);
        }
        let mut offsets = runs
            .into_iter()
            .flat_map(|(first, count)| first..first.saturating_add(count.into()));
        for item in batch.into_iter().chain(later) {
            item.answer(
                offsets
                    .next()
                    .ok_or_else(|| refusal.clone().unwrap_or_else(unexpected)),
            );
        }
    }
}

/// Encodes the dynamic values that were sent before the topic had a known type. Those that do not fit fail.
fn fit(connection: &Connection, batch: &mut Vec<Queued<Outgoing, u64>>) {
    let types = connection.types();
    for mut item in core::mem::take(batch) {
        if let Some(value) = item
            .0
            .unfitted
            .take()
            .filter(|_| types.schemas.iter().len() > 0)
        {
            match types.encode(&value) {
                Ok(fitted) => (item.0.schema, item.0.value) = fitted,
                Err(error) => {
                    item.answer(Err(error));
                    continue;
                }
            }
        }
        batch.push(item);
    }
}

/// Encodes a batch, in the `nested` form of its type if there is one.
fn drafts(batch: &[Queued<Outgoing, u64>], nested: Option<&Schema>) -> Result<Bytes, Error> {
    let mut drafts = Vec::with_capacity(batch.iter().map(|item| item.0.value.len() + 16).sum());
    for item in batch.iter().map(|item| &item.0) {
        let value = nested
            .and_then(Schema::shape)
            .map(|it| it.nest(item.value.clone()));
        let value = value.transpose().map_err(Error::invalid)?;
        Draft {
            id: item.id,
            schema: nested.map_or(item.schema, |it| it.fingerprint),
            key: Raw(&item.key),
            note: Raw(&[]),
            value: Raw(value.as_ref().unwrap_or(&item.value)),
        }
        .encode(&mut drafts);
    }
    Ok(drafts.into())
}

async fn send(
    session: &mut Session,
    ours: &Schema,
    batch: &mut Vec<Queued<Outgoing, u64>>,
) -> Result<(Vec<(u64, u32)>, Option<Error>), Error> {
    if ours.is_undeclared() {
        if !session.connection.has_greeted() {
            session.connection.request(Request::Status).await?;
        }
        fit(&session.connection, batch);
    }
    loop {
        let form = session.connection.types().schemas.form_of(ours);
        let nested = (form.fingerprint != ours.fingerprint).then_some(form);
        match session
            .execute(Operation::Publish(drafts(batch, nested)?))
            .await?
        {
            Outcome::Published(runs, refusal) => return Ok((runs, refusal.map(Error::from))),
            Outcome::Undeclared if ours.is_undeclared() => {
                return Err(Error::WrongType(
                    "the topic has been created anew".to_owned(),
                ));
            }
            Outcome::Undeclared => {
                let types = session.connection.types();
                types.check_publisher(ours)?;
                let form = Type::of(types.schemas.form_of(ours));
                session
                    .execute(Operation::Declare(form, types.version))
                    .await?;
            }
            _ => return Err(unexpected()),
        }
    }
}
