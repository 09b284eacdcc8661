//! Listings and watches for gateways, which keep no state: each starts from a position, and ends
//! when its server fails.

use {
    super::{Listing, Remote, streams::change},
    crate::{
        Change, Error, Unreadable,
        state::Item,
        wire::{self, Fault, Part, Scan, Selection, Since, Window},
    },
    bytes::Bytes,
    futures::{StreamExt, stream},
    mosaik_peers::util::leases::history_mark,
};

/// Some entries, in the order of their keys.
#[derive(Debug)]
pub struct Page<T> {
    /// The entries.
    pub entries: Vec<T>,
    /// Whether no entry follows them.
    pub is_last: bool,
}

/// A part of a watch.
#[derive(Debug)]
pub enum Piece<T> {
    /// A part of the content, which replaces all earlier state.
    Content(Page<T>),
    /// The changes that one write has made.
    Changed(Vec<Change<T>>),
    /// The server has a majority, and nothing has changed.
    Quiet,
}

/// Yields each piece with the mark of the collection's history and its version.
pub type Pieces<T> = Listing<(u64, u64, Piece<T>)>;

fn piece<T>(
    part: Part,
    decode: impl Fn(Bytes) -> Result<T, Error<()>>,
) -> Result<Piece<T>, Error<()>> {
    Ok(match part {
        Part::Heartbeat => Piece::Quiet,
        Part::Content { items, is_last } => Piece::Content(Page {
            entries: items.into_iter().map(decode).collect::<Result<_, _>>()?,
            is_last,
        }),
        Part::Changed(edits) => {
            let changes = edits.into_iter().map(|edit| {
                // Only the new value matters, and the old one may have a type that is gone.
                let before = edit.before.filter(|_| edit.after.is_none());
                let [before, after] =
                    [before, edit.after].map(|item| item.map(&decode).transpose());
                Ok(change(before?, after?, edit.is_expiry))
            });
            Piece::Changed(changes.collect::<Result<_, Error<()>>>()?)
        }
    })
}

impl Remote {
    fn pieces<T: Send + 'static>(
        &self,
        scan: Scan,
        read: impl Fn(&Self, &Item) -> Result<T, Unreadable> + Send + 'static,
    ) -> Pieces<T> {
        let decode = self.decoder(read);
        let pages = stream::unfold(Some(self.single_server_reading(scan)), |reading| async {
            let mut reading = reading?;
            let page = reading.page().await.map(|page| (reading.history, page));
            let goes_on = page.is_ok();
            Some((page, goes_on.then_some(reading)))
        });
        let decoded = pages.map(move |page| {
            let (history, wire::Page { version, part, .. }) = page?;

            Ok((history_mark(history), version, piece(part, &decode)?))
        });
        decoded.boxed()
    }

    pub(crate) fn follow<T: Send + 'static>(
        &self,
        selection: Selection,
        since: Option<(u64, u64)>,
        read: impl Fn(&Self, &Item) -> Result<T, Unreadable> + Send + 'static,
    ) -> Pieces<T> {
        let scan = Scan {
            since: since.map(|(history, version)| Since { history, version }),
            ..Scan::new(selection, true)
        };
        self.pieces(scan, read)
    }

    pub(crate) async fn page<T: Send + 'static>(
        &self,
        selection: Selection,
        window: Window,
        read: impl Fn(&Self, &Item) -> Result<T, Unreadable> + Send + 'static,
    ) -> Result<Page<T>, Error<()>> {
        let scan = Scan {
            window: Some(window),
            ..Scan::new(selection, false)
        };
        let mut pieces = self.pieces(scan, read);
        loop {
            if let (.., Piece::Content(page)) = pieces.next().await.ok_or(Fault::Offline)?? {
                return Ok(page);
            }
        }
    }
}
