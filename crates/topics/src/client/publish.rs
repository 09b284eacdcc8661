//! [`Publish`] and [`Batch`]: items that have not been sent yet.

use {
    super::{
        batches,
        connection::unexpected,
        outbox::{Author, Delivery, Outgoing, Queue, Submission},
        receipt::Receipt,
    },
    crate::{
        Error, MAX_BATCH_BYTES, MAX_BATCH_ITEMS, MAX_HEADER_BYTES,
        state::{Draft, Link, Span, Whole, decode_headers, encode_headers, hash},
    },
    core::time::Duration,
    futures::{FutureExt, TryFutureExt, future::BoxFuture},
    mosaik_peers::util::{
        impl_debug,
        progress::{due_after, due_at},
    },
    mosaik_state::work::Due,
    std::time::SystemTime,
};

/// An item that has not been sent yet.
#[must_use = "an item is published when this is awaited or sent"]
pub struct Publish {
    pub(super) queue: Queue,
    pub(super) item: Result<Outgoing, Error>,
}

impl_debug! { Publish { .. } }

/// Adds a header to the encoded `headers`, replacing any with the same name.
fn with_header(headers: &[u8], name: &str, value: &str) -> Result<Vec<u8>, Error> {
    let bytes = name.len() + value.len();
    let too_large = |bytes| Error::HeadersTooLarge {
        bytes: bytes as u64,
        max: MAX_HEADER_BYTES as u64,
    };
    if bytes > MAX_HEADER_BYTES {
        return Err(too_large(bytes));
    }
    if name.is_empty()
        || !name
            .bytes()
            .all(|byte| byte.is_ascii_graphic() && !b":=".contains(&byte))
    {
        return Err(Error::Invalid(format!(
            "the name of a header must be ASCII without spaces, `:` or `=`, but is {name:?}"
        )));
    }
    let name = name.to_ascii_lowercase();
    let others = decode_headers(headers).filter(|header| header.0 != name);
    match encode_headers(others.chain([(&*name, value)])) {
        all if all.len() > MAX_HEADER_BYTES => Err(too_large(all.len())),
        all => Ok(all),
    }
}

impl Publish {
    fn edit(mut self, change: impl FnOnce(&mut Outgoing) -> Result<(), Error>) -> Self {
        self.item = self
            .item
            .and_then(|mut item| change(&mut item).map(|()| item));
        self
    }

    /// Sets an id, with which the item can be published again after a restart, or after
    /// [`Error::Unknown`]. A repeat stores nothing, and returns the first item's offset, as its
    /// [receipt](Self::send_with_receipt) tells. Another key or value under the same id fails with
    /// [`Error::IdReused`]. Headers and delays may differ.
    ///
    /// The topic knows an id until two minutes after its item is due, and after that while the id
    /// is among the last 100,000.
    pub fn id(mut self, id: impl AsRef<[u8]>) -> Self {
        if let Ok(item) = &mut self.item {
            item.id = Some(hash(id.as_ref()));
        }
        self
    }

    /// Sets an ordering key of up to 255 bytes. A consumer group works on one item of a key at a
    /// time, in order. An empty key is no key.
    pub fn key(self, key: impl AsRef<[u8]>) -> Self {
        self.edit(|item| {
            Draft::check(key.as_ref(), &[])?;
            item.key = key.as_ref().to_vec();
            Ok(())
        })
    }

    /// Sets a header, in place of any with this name. Names are ASCII, and are stored in lower
    /// case. All headers of an item can have [`MAX_HEADER_BYTES`].
    pub fn header(self, name: &str, value: &str) -> Self {
        self.edit(|item| {
            item.headers = with_header(&item.headers, name, value)?;
            Ok(())
        })
    }

    fn due(self, due: Option<Due>) -> Self {
        self.edit(|item| {
            item.due = Some(due.ok_or(Error::DelayTooLong)?);
            Ok(())
        })
    }

    /// Makes the item due this long after the servers accept it, at most
    /// [`MAX_DELAY`](crate::MAX_DELAY).
    ///
    /// Readers see the item at once. Consumer groups get it as if it were published when it is due.
    /// Until then, an item with an [`id`](Self::id) can be
    /// [cancelled](super::publisher::Publisher::cancel).
    pub fn after(self, delay: Duration) -> Self {
        self.due(due_after(delay))
    }

    /// Like [`after`](Self::after), with a time by the servers' clocks. An item whose time has
    /// passed is due at once.
    pub fn at(self, time: SystemTime) -> Self {
        self.due(due_at(time))
    }

    /// Fails now if sending would fail at once, so that a program can stop before it sends later
    /// items.
    pub fn checked(self) -> Result<Self, Error> {
        Ok(Self {
            item: Ok(self.item?),
            ..self
        })
    }

    /// Sends the item now, so that a program can send many in order before it awaits their offsets.
    pub fn send(self) -> impl Future<Output = Result<u64, Error>> + Send + 'static {
        self.send_with_receipt().map_ok(|receipt| receipt.offset)
    }

    /// Like [`send`](Self::send), and also tells whether the item has repeated an [`id`](Self::id).
    pub fn send_with_receipt(
        self,
    ) -> impl Future<Output = Result<Receipt, Error>> + Send + 'static {
        batches::submit(&self.queue, self.item.map(Submission::Item)).map(|sent| match sent? {
            Delivery::Item(receipt) => Ok(receipt),
            _ => Err(unexpected()),
        })
    }
}

impl IntoFuture for Publish {
    type IntoFuture = BoxFuture<'static, Self::Output>;
    type Output = Result<u64, Error>;

    fn into_future(self) -> Self::IntoFuture {
        self.send().boxed()
    }
}

/// Items that are stored together or not at all. Awaiting the batch gives their offsets.
#[must_use = "a batch is published when this is awaited or sent"]
pub struct Batch {
    queue: Queue,
    items: Result<Vec<Outgoing>, Error>,
    expected_end: Option<u64>,
    author: Author,
}

impl_debug! { Batch { expected_end, .. } }

impl Batch {
    pub(super) fn new(queue: &Queue, items: &mut dyn Iterator<Item = Publish>) -> Self {
        let mut bytes = 0;
        let items = items.enumerate().map(|(nth, publish)| {
            if !publish.queue.same_channel(queue) {
                return Err(Error::invalid(
                    "an item of the batch is from another publisher",
                ));
            }
            let item = publish.item?;
            bytes += item.size();
            let fits = nth < MAX_BATCH_ITEMS && bytes <= MAX_BATCH_BYTES;
            fits.then_some(item).ok_or(Error::BatchTooLarge)
        });
        Self {
            queue: queue.clone(),
            items: items.collect(),
            expected_end: None,
            author: Author::Program,
        }
    }

    /// Stores the batch only if its first item would get this offset. It fails with
    /// [`Error::Conflict`] otherwise, unless the topic already has the ids of all of its items.
    pub const fn expect_end(mut self, offset: u64) -> Self {
        self.expected_end = Some(offset);
        self
    }

    /// Marks the items as a machine's outputs.
    #[doc(hidden)]
    pub const fn of_machine(mut self) -> Self {
        self.author = Author::Machine;
        self
    }

    /// Sends the items as the named outputs of a machine's shard. If the batch does not follow that
    /// shard's last link, nothing is stored, and the result is that link.
    #[doc(hidden)]
    pub fn feed(
        self,
        span: Span,
    ) -> impl Future<Output = Result<Option<Link>, Error>> + Send + 'static {
        let whole = Whole { expected_end: None };
        let submission = self
            .items
            .map(|items| Submission::Batch(items, whole, Author::Shard(span)));
        batches::submit(&self.queue, submission).map(|sent| match sent? {
            Delivery::Batch(_) => Ok(None),
            Delivery::OtherLink(link) => Ok(Some(link)),
            _ => Err(unexpected()),
        })
    }

    /// Sends the batch now, in order with the publisher's other items.
    pub fn send(self) -> impl Future<Output = Result<Vec<u64>, Error>> + Send + 'static {
        self.send_with_receipts()
            .map_ok(|receipts| receipts.iter().map(|receipt| receipt.offset).collect())
    }

    /// Like [`send`](Self::send), and also tells which items have repeated an [`id`](Publish::id).
    pub fn send_with_receipts(
        self,
    ) -> impl Future<Output = Result<Vec<Receipt>, Error>> + Send + 'static {
        let whole = Whole {
            expected_end: self.expected_end,
        };
        let submission = self
            .items
            .map(|items| Submission::Batch(items, whole, self.author));
        batches::submit(&self.queue, submission).map(|sent| match sent? {
            Delivery::Batch(receipts) => Ok(receipts),
            _ => Err(unexpected()),
        })
    }
}

impl IntoFuture for Batch {
    type IntoFuture = BoxFuture<'static, Self::Output>;
    type Output = Result<Vec<u64>, Error>;

    fn into_future(self) -> Self::IntoFuture {
        self.send().boxed()
    }
}
