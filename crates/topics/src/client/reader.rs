//! [`Reader`]: replays and follows a topic.

use {
    super::{
        connection::{Connection, unexpected},
        item::Item,
        trail::Trail,
        types::{Decoder, Types},
    },
    crate::{
        Error, Start,
        state::{Filter, Place},
        wire::{Answer, Request},
    },
    bytes::{Buf, Bytes},
    core::{marker::PhantomData, time::Duration},
    mosaik_peers::{
        dynamic::Shape,
        util::{impl_debug, progress::system_time},
    },
    mosaik_primitives::Datum,
    mosaik_protocol::subscription::{Criteria, Selector},
    mosaik_storage::segments::Record,
    std::{sync::Arc, time::SystemTime},
    tokio::{sync::mpsc, time::sleep},
    tokio_util::task::AbortOnDropHandle,
};

/// How often a reader looks for a topic that does not exist yet.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

type Page = Result<(Bytes, Arc<Types>), Error>;

/// The result of [`Reader::locate`].
#[derive(Clone, Copy, Debug)]
pub struct Location {
    /// See [`Reader::history`].
    pub history: u64,
    /// The offset that was found.
    pub offset: u64,
    /// The offset that the next item will get.
    pub end: u64,
}

/// Reads a topic's items in order, and then waits for new ones. A reader holds no items back from
/// retention, and the servers do not remember its position.
///
/// [`Topic`](super::Topic) has an example.
///
/// # Cancel safety
/// `next` and `online` are cancel safe.
pub struct Reader<T> {
    connection: Arc<Connection>,
    start: Start,
    until_end: bool,
    selector: Option<Selector>,
    filter: Option<Filter>,
    decoder: Decoder,
    /// The task that reads ahead, once the start has been found.
    pages: Option<(mpsc::Receiver<Page>, AbortOnDropHandle<()>)>,
    records: Bytes,
    /// The types of `records`, until the decoder has accepted them.
    types: Option<Arc<Types>>,
    item: PhantomData<fn() -> T>,
}

impl_debug! { [T] Reader<T> { topic: .connection.target.name, start, .. } }

impl<T: Datum> Reader<T> {
    pub(super) fn new(connection: Arc<Connection>, start: Start) -> Self {
        Self {
            decoder: Decoder::new::<T>(&connection.target),
            connection,
            start,
            until_end: false,
            selector: None,
            filter: None,
            pages: None,
            records: Bytes::new(),
            types: None,
            item: PhantomData,
        }
    }

    /// Returns only the items that `criteria` select. The reader evaluates them, so all items are
    /// transferred. `Criteria::last` is refused, because the [`Start`] selects the history.
    #[must_use]
    pub fn with_criteria(mut self, criteria: Criteria) -> Self {
        self.selector = Some(Selector::new(criteria));
        self
    }

    /// Returns only the items with this key. The servers select them, so no others are transferred.
    /// A gap then counts the removed items of all keys. Call this before reading begins.
    #[must_use]
    pub fn with_key(mut self, key: impl AsRef<[u8]>) -> Self {
        self.filter = Some(Filter::Key(key.as_ref().to_vec()));
        self
    }

    /// Like [`with_key`](Self::with_key), for the items whose keys begin with `prefix`.
    #[must_use]
    pub fn with_key_prefix(mut self, prefix: impl AsRef<[u8]>) -> Self {
        self.filter = Some(Filter::Prefix(prefix.as_ref().to_vec()));
        self
    }

    /// Ends after the items that the topic has when reading begins, and fails if the topic does not
    /// exist.
    #[must_use]
    pub const fn until_end(mut self) -> Self {
        self.until_end = true;
        self
    }

    /// Waits until the topic exists, and finds the start. [`Start::Now`] refers to this moment,
    /// which otherwise is the first call of `next`.
    pub async fn online(&mut self) -> Result<(), Error> {
        let discovery = &self.connection.target.discovery;
        if let Some(criteria) = self.selector.as_ref().map(Selector::criteria) {
            criteria
                .check(discovery.links().limits())
                .map_err(Error::invalid)?;
            if criteria.history() > 0 {
                return Err(Error::invalid(
                    "a topic's criteria cannot have `last`; start from an offset or a time",
                ));
            }
        }
        self.filter.iter().try_for_each(Filter::check)?;
        while self.pages.is_none() {
            match self.connection.seek(self.start).await {
                Err(Error::NotFound) if !self.until_end => {
                    // Every item of the future topic is new.
                    if self.start == Start::Now {
                        self.start = Start::First;
                    }
                    sleep(RETRY_INTERVAL).await;
                }
                found => {
                    let ((at, end), (sender, pages)) = (found?, mpsc::channel(2));
                    self.decoder.update(self.connection.types())?;
                    let fetching = fetch(
                        Arc::clone(&self.connection),
                        at,
                        if self.until_end { end } else { u64::MAX },
                        self.filter.clone(),
                        sender,
                    );
                    self.pages = Some((pages, discovery.tasks().spawn_owned(fetching)));
                }
            }
        }
        Ok(())
    }

    /// Returns the next item, or `None` at the end that [`until_end`](Self::until_end) has set.
    ///
    /// Removed items give one [`Error::Gap`], and an item that cannot be decoded gives
    /// [`Error::Unreadable`]. The next call continues after them. After any other error, it
    /// continues where this call was.
    pub async fn next(&mut self) -> Result<Option<Item<T>>, Error> {
        loop {
            if let Some(types) = &self.types {
                self.decoder.update(Arc::clone(types))?;
                self.types = None;
            }
            while let Some(record) = Record::decode(&self.records) {
                let (item, offset, size) = (
                    self.decoder.decode::<T>(&record),
                    record.offset,
                    record.size(),
                );
                self.records.advance(size);
                let item = item.map_err(|reason| Error::Unreadable { offset, reason })?;
                if self
                    .selector
                    .as_mut()
                    .is_none_or(|selector| selector.wants(item.value()))
                {
                    return Ok(Some(item));
                }
            }
            let Some((pages, _)) = &mut self.pages else {
                Box::pin(self.online()).await?;
                continue;
            };
            match pages.recv().await.transpose()? {
                Some((records, types)) => (self.records, self.types) = (records, Some(types)),
                None if self.connection.target.discovery.tasks().is_cancelled() => {
                    return Err(Error::Closed);
                }
                None => return Ok(None),
            }
        }
    }
}

// The methods for the project's other crates.
#[doc(hidden)]
impl<T: Datum> Reader<T> {
    /// Finds an offset, without moving this reader. Fails if the topic does not exist.
    pub async fn locate(&self, start: Start) -> Result<Location, Error> {
        let (at, end) = self.connection.seek(start).await?;
        Ok(Location {
            history: self.history(),
            offset: at.offset,
            end,
        })
    }

    /// Returns a number that changes when the topic is restored or replaced, as of the latest
    /// reply.
    pub fn history(&self) -> u64 {
        self.connection.history().0
    }

    /// Returns the shapes of the topic's types as of the latest reply, the newest first.
    pub fn shapes(&self) -> Vec<Arc<Shape>> {
        self.connection.types().shapes()
    }
}

#[mosaik_macros::precompiled]
async fn fetch(
    connection: Arc<Connection>,
    mut next: Place,
    mut end: u64,
    filter: Option<Filter>,
    pages: mpsc::Sender<Page>,
) {
    let (mut resets, mut read_until) = (connection.resets(), SystemTime::now());
    let mut trail = Trail::new(next.offset);
    while next.offset < end
        && let Ok(slot) = pages.reserve().await
    {
        let request = filter
            .clone()
            .map_or(Request::Read(next), |filter| Request::Select {
                at: next,
                end,
                filter,
            });
        match connection.request_unless_reset(Some(resets), request).await {
            Ok(Answer::Selected {
                records,
                next: after,
                last_time,
            }) if after.offset >= next.offset => {
                if let Some(time) = last_time.filter(|_| after.offset > next.offset) {
                    trail.note(after.offset - 1, time);
                    read_until = system_time(time.saturating_add(1));
                }
                next = after;
                slot.send(Ok((records, connection.types())));
            }
            Ok(Answer::Records { at, records }) if at.offset == next.offset => {
                let mut last = None;
                next = Record::all(&records)
                    .take_while(|record| record.offset < end)
                    .inspect(|record| last = Some((record.offset, record.time)))
                    .fold(at, |at, record| at.after(record.size()));
                if let Some((offset, time)) = last {
                    trail.note(offset, time);
                    read_until = system_time(time.saturating_add(1));
                }
                slot.send(Ok((
                    records.slice(..(next.position - at.position) as usize),
                    connection.types(),
                )));
            }
            Err(Error::Stale) => {
                let now = connection.resets();
                let found = async {
                    let (at, last) = connection.seek(Start::Time(read_until)).await?;
                    let time_of = |offset| time_of(&connection, now, Place { offset, ..at });
                    Ok((
                        trail.rewind(next.offset.min(at.offset), time_of).await?,
                        last,
                    ))
                };
                slot.send(Box::pin(found).await.and_then(|(first, last)| {
                    (resets, next.offset) = (now, first);
                    if end < u64::MAX {
                        end = end.min(last);
                    }
                    Err(Error::Gap {
                        missed: 0,
                        first: next.offset,
                    })
                }));
            }
            Err(gap @ Error::Gap { first, .. }) => {
                next.offset = first;
                slot.send(Err(gap));
            }
            failed => {
                slot.send(Err(failed.err().unwrap_or_else(unexpected)));
                // Wait until the program has seen the error, so that errors do not pile up.
                drop(pages.reserve_many(pages.max_capacity()).await);
                sleep(RETRY_INTERVAL).await;
            }
        }
    }
}

async fn time_of(connection: &Connection, resets: u64, place: Place) -> Result<Option<u64>, Error> {
    match connection
        .request_unless_reset(Some(resets), Request::Read(place))
        .await
    {
        Ok(Answer::Records { records, .. }) => Record::decode(&records)
            .map(|record| Some(record.time))
            .ok_or_else(unexpected),
        Err(Error::Gap { .. }) => Ok(None),
        failed => Err(failed.err().unwrap_or_else(unexpected)),
    }
}
