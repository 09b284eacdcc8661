//! [`Changes`]: a stream of updates to a collection.

use {
    super::Replicated,
    crate::{
        Error, Unreadable, Version,
        reading::Reader,
        state::{Item, ItemChange, State, Step},
    },
    core::{
        cell::RefCell,
        pin::Pin,
        task::{Context, Poll, ready},
    },
    futures::{Stream, StreamExt, stream},
    mosaik_groups::Stall,
    mosaik_peers::util::impl_debug,
    std::{collections::VecDeque, sync::Arc},
    tokio::sync::watch,
};

/// An item of a [`Changes`] stream.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Update<T> {
    /// The full content, replacing all earlier state. Sent first, and again if the watcher missed
    /// changes because it lagged or this node installed a snapshot.
    Content {
        /// The version of the collection at which `entries` was read.
        version: Version,
        /// All entries.
        entries: Vec<T>,
        /// Whether changes were missed since the previous update.
        has_missed: bool,
    },
    /// The changes made by one write.
    Changed {
        /// The collection's version after the write.
        version: Version,
        /// The changes, in order. There is at least one.
        changes: Vec<Change<T>>,
    },
    /// The collection cannot commit writes, so the content may be out of date. Sent again if the
    /// cause changes. Requires [`Changes::with_stalls`].
    Stalled {
        /// The version of the previous update.
        version: Version,
        /// Which voters are missing, and what would let the collection commit again.
        stall: Stall,
    },
    /// The stall is over. Only with [`Changes::with_stalls`].
    Resumed {
        /// The version of the previous update.
        version: Version,
    },
    /// A [migration](crate::CollectionConfig::migrating_from) has sealed the
    /// collection. No changes follow, unless the migration is aborted.
    Migrated {
        /// The version of the previous update.
        version: Version,
    },
    /// The content or a change has an entry whose old or new value this program cannot decode. The
    /// rest of that update follows. A value that the watcher has for the key is out of date.
    Unreadable {
        /// The version of the previous update.
        version: Version,
        /// The entry.
        entry: Unreadable,
    },
}

impl<T> Update<T> {
    /// Returns this update's version, from which `changes_since` can resume.
    pub const fn version(&self) -> Version {
        match self {
            Self::Content { version, .. }
            | Self::Changed { version, .. }
            | Self::Stalled { version, .. }
            | Self::Migrated { version }
            | Self::Unreadable { version, .. }
            | Self::Resumed { version } => *version,
        }
    }

    /// Converts the entries, and leaves out those for which `convert` returns `None`.
    pub(crate) fn filter_map<U>(self, convert: impl Fn(T) -> Option<U>) -> Update<U> {
        match self {
            Self::Content {
                version,
                entries,
                has_missed,
            } => Update::Content {
                version,
                entries: entries.into_iter().filter_map(convert).collect(),
                has_missed,
            },
            Self::Changed { version, changes } => {
                let changes = changes
                    .into_iter()
                    .filter_map(|change| change.filter_map(&convert));
                let changes = changes.collect();
                Update::Changed { version, changes }
            }
            Self::Stalled { version, stall } => Update::Stalled { version, stall },
            Self::Migrated { version } => Update::Migrated { version },
            Self::Unreadable { version, entry } => Update::Unreadable { version, entry },
            Self::Resumed { version } => Update::Resumed { version },
        }
    }
}

/// A change to an entry. For a vector, `T` is `(index, value)`, where `index` is the element's
/// position at the time of the change.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Change<T> {
    /// The entry was added.
    Added(T),
    /// The entry was removed.
    Removed(T),
    /// The entry's value or priority changed.
    Replaced {
        /// The old entry.
        before: T,
        /// The new entry.
        after: T,
    },
    /// All entries were removed.
    Cleared,
    /// The entry's time to live expired.
    Expired(T),
}

impl<T> Change<T> {
    fn filter_map<U>(self, convert: impl Fn(T) -> Option<U>) -> Option<Change<U>> {
        Some(match self {
            Self::Added(entry) => Change::Added(convert(entry)?),
            Self::Removed(entry) => Change::Removed(convert(entry)?),
            Self::Replaced { before, after } => match (convert(before), convert(after)?) {
                (Some(before), after) => Change::Replaced { before, after },
                (None, after) => Change::Added(after),
            },
            Self::Cleared => Change::Cleared,
            Self::Expired(entry) => Change::Expired(convert(entry)?),
        })
    }
}

/// Maximum number of writes that one poll skips, because they affect no watched key, before
/// it yields to other tasks.
const MAX_SKIPPED: usize = 256;

/// A stream of everything that happens to a collection on this node, see [`Update`].
///
/// Slow watchers never block writers. A watcher that lags by more than 65,536 writes or 32 MiB
/// receives the full content again. The stream ends when the network closes.
///
/// An entry that this program cannot decode is yielded as [`Update::Unreadable`], and as
/// [`Change::Added`] when it becomes readable. [`Changes::with_unreadable`] yields it in place.
///
/// # Cancel safety
/// `next` is cancel safe: a cancelled call has taken nothing from the stream.
pub struct Changes<T> {
    next: Next<Result<T, Unreadable>>,
    reader: Arc<Reader>,
    /// Whether unreadable entries are only logged.
    is_lossy: bool,
    /// The unreadable entries of `postponed`, which are yielded first.
    unreadable: VecDeque<Unreadable>,
    postponed: Option<Box<Update<T>>>,
    when: mosaik_groups::When,
    /// Yields an item when a stall begins, changes or ends. Set by `with_stalls`.
    stalls: Option<stream::BoxStream<'static, Option<Stall>>>,
    /// Yields an item whenever the collection is sealed.
    seals: stream::BoxStream<'static, ()>,
    version: Version,
}

type Next<T> = Box<dyn FnMut(&mut Context<'_>) -> Poll<Option<Update<T>>> + Send>;

impl<T> Changes<T> {
    /// Also yields [`Update::Stalled`] and [`Update::Resumed`], so that you can tell a quiet
    /// collection from one whose writers are gone.
    #[must_use]
    pub fn with_stalls(mut self) -> Self {
        let when = self.when.clone();
        let stalls = stream::unfold(None, move |known: Option<Stall>| {
            when.blocked(move |now| {
                (now.stall != known).then(|| Some((now.stall.clone(), now.stall.clone())))
            })
        });
        self.stalls = Some(stalls.boxed());
        self
    }

    /// Yields every entry as a `Result`, so that those that this program cannot decode keep their
    /// place. Call it before you poll the stream.
    pub fn with_unreadable(self) -> Changes<Result<T, Unreadable>>
    where
        T: 'static,
    {
        let mut next = self.next;
        let keep_all = |update: Update<_>| update.filter_map(|entry| Some(Ok(entry)));
        Changes {
            next: Box::new(move |cx| next(cx).map(|update| update.map(keep_all))),
            reader: self.reader,
            is_lossy: self.is_lossy,
            unreadable: VecDeque::new(),
            postponed: None,
            when: self.when,
            stalls: self.stalls,
            seals: self.seals,
            version: self.version,
        }
    }

    /// Like [`Changes::new`], for all items.
    pub(crate) fn of_all<S: State>(
        shared: Replicated<S>,
        since: Option<Version>,
        read: impl Fn(&Replicated<S>, u64, &Item) -> Result<T, Unreadable> + Send + 'static,
    ) -> Self {
        Self::new(shared, since, move |shared, index, item| {
            Some(read(shared, index, item))
        })
    }

    /// Watches from `since`, or starts with the full content if it is `None`. `read` decodes the
    /// items that are watched, and returns `None` for the others.
    pub(crate) fn new<S: State>(
        shared: Replicated<S>,
        since: Option<Version>,
        read: impl Fn(&Replicated<S>, u64, &Item) -> Option<Result<T, Unreadable>> + Send + 'static,
    ) -> Self {
        let (when, reader) = (shared.group.when().clone(), Arc::clone(&shared.reader));
        let version = since.unwrap_or_else(|| shared.version());
        let seals = stream::unfold(
            (Arc::clone(&shared.when.content), false),
            async |(content, mut is_closed)| {
                loop {
                    if is_closed {
                        Arc::clone(&content).usable().await;
                    }
                    is_closed = true;
                    if let Error::Migrated(..) = Arc::clone(&content).unusable().await {
                        return Some(((), (content, is_closed)));
                    }
                }
            },
        );
        let is_lossy = shared.is_lossy;
        let mut watcher = Watcher::new(shared, since);
        let next = move |cx: &mut Context<'_>| {
            let raw = ready!(watcher.poll(cx));
            let read = |index: u64, item: &Item| read(&watcher.shared, index, item);
            Poll::Ready(raw.map(|raw| raw.update(read)))
        };
        Self {
            next: Box::new(next),
            reader,
            is_lossy,
            unreadable: VecDeque::new(),
            postponed: None,
            when,
            stalls: None,
            seals: seals.boxed(),
            version,
        }
    }

    /// Polls for the next update that has anything to report.
    fn poll_content(&mut self, cx: &mut Context<'_>) -> Poll<Option<Update<T>>> {
        for _ in 0..MAX_SKIPPED {
            if let Some(entry) = self.unreadable.pop_front() {
                let version = self.version;
                return Poll::Ready(Some(Update::Unreadable { version, entry }));
            }
            if let Some(update) = self.postponed.take() {
                return Poll::Ready(Some(*update));
            }
            let Some(update) = ready!((self.next)(cx)) else {
                return Poll::Ready(None);
            };
            let unreadable = RefCell::new(&mut self.unreadable);
            let update = update.filter_map(|entry| {
                if let Err(why) = &entry
                    && !self.is_lossy
                {
                    unreadable.borrow_mut().push_back(why.clone());
                }
                self.reader.hidden.hide(entry)
            });
            if matches!(&update, Update::Changed { changes, .. } if changes.is_empty()) {
                continue;
            }
            if self.unreadable.is_empty() {
                return Poll::Ready(Some(update));
            }
            self.postponed = Some(Box::new(update));
        }
        // Yield to other tasks.
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

impl<T> Stream for Changes<T> {
    type Item = Update<T>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Update<T>>> {
        if let Poll::Ready(update) = self.poll_content(cx) {
            self.version = update.as_ref().map_or(self.version, Update::version);
            return Poll::Ready(update);
        }
        let version = self.version;
        if self.seals.poll_next_unpin(cx).is_ready() {
            return Poll::Ready(Some(Update::Migrated { version }));
        }
        let Some(stalls) = &mut self.stalls else {
            return Poll::Pending;
        };
        Poll::Ready(ready!(stalls.poll_next_unpin(cx)).map(|stall| match stall {
            Some(stall) => Update::Stalled { version, stall },
            None => Update::Resumed { version },
        }))
    }
}

impl_debug! { [T] Changes<T> {} }

enum RawUpdate<S> {
    Content(S, u64, bool),
    Changed(Arc<[ItemChange]>, u64),
}

impl<S: State> RawUpdate<S> {
    fn update<T>(self, read: impl Fn(u64, &Item) -> Option<T>) -> Update<T> {
        let version = |index: u64| Version::new(index.into(), true);
        match self {
            Self::Content(state, index, has_missed) => Update::Content {
                version: version(index),
                entries: (0..)
                    .zip(state.items())
                    .filter_map(|(index, item)| read(index, item))
                    .collect(),
                has_missed,
            },
            Self::Changed(changes, index) => Update::Changed {
                version: version(index),
                changes: changes
                    .iter()
                    .filter_map(|noted| change(noted, &read))
                    .collect(),
            },
        }
    }
}

fn change<T>(noted: &ItemChange, read: impl Fn(u64, &Item) -> Option<T>) -> Option<Change<T>> {
    Some(match noted {
        ItemChange::Added(index, item) => Change::Added(read(*index, item)?),
        ItemChange::Removed(index, item) => Change::Removed(read(*index, item)?),
        ItemChange::Replaced(index, before, after) => Change::Replaced {
            before: read(*index, before)?,
            after: read(*index, after)?,
        },
        ItemChange::Cleared => Change::Cleared,
        ItemChange::Expired(index, item) => Change::Expired(read(*index, item)?),
    })
}

/// Waits for a change notification and hands back the receiver, or `None` if the collection stops.
type Waiting = Pin<Box<dyn Future<Output = Option<watch::Receiver<()>>> + Send>>;

struct Watcher<S: State> {
    shared: Replicated<S>,
    /// The version of the last update delivered, and the `History::epoch` at that time. If the
    /// epoch has changed since, the history was reset and the full content must be sent again.
    seen: Option<(u64, u64)>,
    steps: std::vec::IntoIter<Step>,
    /// Notified when commands are applied.
    applied: Option<watch::Receiver<()>>,
    waiting: Option<Waiting>,
}

impl<S: State> Watcher<S> {
    fn new(shared: Replicated<S>, since: Option<Version>) -> Self {
        let (applied, epoch) = shared.store.watch();
        Self {
            seen: since.map(|version| (version.as_u64(), epoch)),
            steps: std::vec::IntoIter::default(),
            applied: Some(applied),
            waiting: None,
            shared,
        }
    }

    fn now(&mut self) -> Option<RawUpdate<S>> {
        if self.steps.as_slice().is_empty() {
            match self.shared.store.after(self.seen) {
                Ok(steps) => self.steps = steps.into_iter(),
                Err((state, version, epoch)) => {
                    let has_missed = self.seen.replace((version, epoch)).is_some();
                    return Some(RawUpdate::Content(state, version, has_missed));
                }
            }
        }
        let (version, changes) = self.steps.next()?;
        self.seen = self.seen.map(|(_, epoch)| (version, epoch));
        Some(RawUpdate::Changed(changes, version))
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Option<RawUpdate<S>>> {
        loop {
            if let Some(waiting) = &mut self.waiting {
                let applied = ready!(waiting.as_mut().poll(cx));
                (self.applied, self.waiting) = (applied, None);
            }
            if let Some(applied) = &mut self.applied {
                applied.mark_unchanged();
            }
            if let Some(raw) = self.now() {
                return Poll::Ready(Some(raw));
            }
            let Some(mut applied) = self.applied.take() else {
                return Poll::Ready(None);
            };
            let ended = self.shared.ended();
            self.waiting = Some(Box::pin(async move {
                tokio::select! {
                    biased;
                    changed = applied.changed() => changed.is_ok().then_some(applied),
                    // Check for the end last, so that changes applied before the collection stopped
                    // are still delivered.
                    () = ended => None,
                }
            }));
        }
    }
}
