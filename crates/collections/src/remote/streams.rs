//! [`Listing`] and [`Watch`]: the content and the changes of a collection, as a server sends them.

use {
    super::{Remote, route::timeouts},
    crate::{
        Change, Error, Unreadable, Update, Version,
        replicated::service::Pages,
        state::Item,
        wire::{Fault, Page, Part, Refusal, Scan, Selection, unpack},
    },
    bytes::Bytes,
    core::{cell::RefCell, time::Duration},
    futures::{
        StreamExt,
        stream::{self, BoxStream},
    },
    mosaik_node::cluster::client::{self, Route},
    mosaik_peers::util::PeerId,
    mosaik_state::{cluster::Stamp, request::Repeat},
    tokio::time::Instant,
};

/// The entries of one snapshot of a collection. They arrive in pages, as fast as they are taken.
///
/// [`Error::Unreadable`] stands for one entry. Any other error ends the stream, and the listing is
/// then incomplete. That includes `Overloaded`, after the stream was not polled for a minute.
pub type Listing<T> = BoxStream<'static, Result<T, Error<()>>>;

/// The content of a collection, followed by every change. After a change of server, or if the
/// watcher lags, the stream continues with [`Update::Content`].
///
/// The stream yields [`Error::Offline`] about every 10 s while there is no server, and
/// [`Error::Unreadable`] for each entry that the next update leaves out. Any other error ends it.
pub type Watch<T> = BoxStream<'static, Result<Update<T>, Error<()>>>;

pub(super) struct Reading {
    remote: Remote,
    scan: Scan,
    source: Option<(PeerId, Pages)>,
    /// Whether a listing has yielded entries, and so cannot start again.
    has_begun: bool,
    /// The pages of a watch's content so far.
    content: Vec<Bytes>,
    /// Whether the reading ends, instead of starting again, if a server fails after sending a page.
    is_single_server: bool,
    /// The stamp of the latest page.
    pub(super) history: Option<Stamp>,
}

/// The request for the next page. The scan starts again if its server fails.
struct PageRoute<'a> {
    reading: &'a mut Reading,
    deadline: Instant,
}

impl Route for PageRoute<'_> {
    type Answer = Page;
    type Error = Fault;

    async fn connect(&mut self, _: Duration) -> Result<(PeerId, Repeat), Refusal> {
        if let Some((server, _)) = &self.reading.source {
            return Ok((*server, Repeat::Freely));
        }
        let connection = &self.reading.remote.batcher.connection;
        Ok((connection.chosen(self.deadline).await?, Repeat::Freely))
    }

    async fn send(&mut self, server: PeerId, _: bool) -> Result<Page, Refusal> {
        let Reading {
            remote,
            scan,
            source,
            has_begun,
            content,
            is_single_server,
            history,
        } = &mut *self.reading;
        let connection = &remote.batcher.connection;
        let can_restart =
            (scan.is_watch || !*has_begun) && (source.is_none() || !*is_single_server);
        let next = async {
            let (mut pages, stamp) = match source.take() {
                Some((_, pages)) => (pages, *history),
                None => connection.scan(server, scan.clone()).await?,
            };
            Ok((pages.next().await.ok_or(Fault::Offline)??, pages, stamp))
        };
        let outcome = tokio::select! {
            biased;
            outcome = next => outcome,
            () = connection.replaced(server) => Err(Fault::Offline),
        };
        match outcome {
            Ok((mut page, pages, stamp)) => {
                connection.learn(page.types.take());
                *history = stamp;
                *source = Some((server, pages));
                return Ok(page);
            }
            Err(Fault::Offline | Fault::Unknown) => connection.suspect(server),
            Err(Fault::Overloaded) if scan.is_watch => {}
            Err(fault) => return Err(fault.into()),
        }
        content.clear();
        Err(if can_restart {
            Fault::Offline.into()
        } else {
            Refusal::object(Fault::Offline)
        })
    }

    /// Does nothing, because `send` has already given up a server that failed.
    fn disconnect(&mut self, _: PeerId) {}
}

impl Reading {
    fn new(remote: &Remote, scan: Scan) -> Self {
        Self {
            remote: remote.clone(),
            scan,
            source: None,
            has_begun: false,
            content: Vec::new(),
            is_single_server: false,
            history: None,
        }
    }

    pub(super) async fn page(&mut self) -> Result<Page, Error<()>> {
        let (remote, deadline) = (self.remote.clone(), self.remote.batcher.deadline());
        let mut route = PageRoute {
            reading: self,
            deadline,
        };
        let page = client::request(&mut route, timeouts(deadline, false));
        remote.unless_closed(Box::pin(page)).await
    }

    async fn update(&mut self) -> Result<Update<Bytes>, Error<()>> {
        loop {
            let page = self.page().await?;
            let version = Version::new(page.version.into(), true);
            match page.part {
                Part::Heartbeat => {}
                Part::Changed(edits) => {
                    return Ok(Update::Changed {
                        version,
                        changes: edits
                            .into_iter()
                            .map(|edit| change(edit.before, edit.after, edit.is_expiry))
                            .collect(),
                    });
                }
                Part::Content { items, is_last } => {
                    self.content.extend(items);
                    if is_last {
                        let has_missed = core::mem::replace(&mut self.has_begun, true);
                        return Ok(Update::Content {
                            version,
                            entries: core::mem::take(&mut self.content),
                            has_missed,
                        });
                    }
                }
            }
        }
    }
}

pub(super) fn change<T>(before: Option<T>, after: Option<T>, is_expiry: bool) -> Change<T> {
    match (before, after) {
        (Some(before), Some(after)) => Change::Replaced { before, after },
        (None, Some(added)) => Change::Added(added),
        (Some(expired), None) if is_expiry => Change::Expired(expired),
        (Some(removed), None) => Change::Removed(removed),
        (None, None) => Change::Cleared,
    }
}

impl Remote {
    pub(super) fn single_server_reading(&self, scan: Scan) -> Reading {
        Reading {
            is_single_server: true,
            ..Reading::new(self, scan)
        }
    }

    pub(super) fn decoder<T, F: Fn(&Self, &Item) -> Result<T, Unreadable>>(
        &self,
        read: F,
    ) -> impl Fn(Bytes) -> Result<T, Error<()>> + use<T, F> {
        let remote = self.clone();
        move |bytes| read(&remote, &unpack(&bytes)?).map_err(super::unreadable)
    }

    pub(crate) fn list<T: Send + 'static>(
        &self,
        selection: Selection,
        read: impl Fn(&Self, &Item) -> Result<T, Unreadable> + Send + 'static,
    ) -> Listing<T> {
        self.scan(Scan::new(selection, false), read)
    }

    /// Like [`Self::list`], for any scan that is no watch.
    pub(crate) fn scan<T: Send + 'static>(
        &self,
        scan: Scan,
        read: impl Fn(&Self, &Item) -> Result<T, Unreadable> + Send + 'static,
    ) -> Listing<T> {
        let pages = stream::unfold(Some(Reading::new(self, scan)), |reading| async {
            let mut reading = reading?;
            if !reading.has_begun
                && let Err(error) = reading.remote.clone().check_displaced().await
            {
                return Some((vec![Err(error)], None));
            }
            Some(match reading.page().await.map(|page| page.part) {
                Ok(Part::Content { items, is_last }) => {
                    reading.has_begun = true;
                    (
                        items.into_iter().map(Ok).collect(),
                        (!is_last).then_some(reading),
                    )
                }
                Ok(_) => (Vec::new(), Some(reading)),
                Err(error) => (vec![Err(error)], None),
            })
        });
        let decode = self.decoder(read);
        pages
            .flat_map(stream::iter)
            .map(move |item| decode(item?))
            .fuse()
            .boxed()
    }

    pub(crate) fn watch<T: Send + 'static>(
        &self,
        selection: Selection,
        read: impl Fn(&Self, &Item) -> Result<T, Unreadable> + Send + 'static,
    ) -> Watch<T> {
        let reading = Reading::new(self, Scan::new(selection, true));
        let updates = stream::unfold(Some(reading), |reading| async {
            let mut reading = reading?;
            let update = reading.update().await;
            let goes_on = matches!(update, Ok(_) | Err(Error::Offline(())));
            Some((update, goes_on.then_some(reading)))
        });
        let decode = self.decoder(read);
        let decoded = updates.flat_map(move |update| {
            let all = RefCell::new(Vec::new());
            let update = update.map(|update| {
                update.filter_map(|bytes| {
                    decode(bytes)
                        .map_err(|error| all.borrow_mut().push(Err(error)))
                        .ok()
                })
            });
            if !matches!(&update, Ok(Update::Changed { changes, .. }) if changes.is_empty()) {
                all.borrow_mut().push(update);
            }
            stream::iter(all.into_inner())
        });
        decoded.fuse().boxed()
    }
}
