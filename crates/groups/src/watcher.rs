//! [`CursorWatcher`]: waits for a group's log to reach a position.

use {
    super::{
        index::{Index, IndexRange},
        when::Progress,
    },
    core::{fmt, future::Future, marker::PhantomData},
    mosaik_peers::util::impl_debug,
    tokio::sync::watch,
};

/// A position to wait for: an index, a cursor, a number, or the last index of a range.
pub trait IndexOrRange {
    #[doc(hidden)]
    fn last_index(self) -> Index;
}

impl<T: Into<Index>> IndexOrRange for T {
    fn last_index(self) -> Index {
        self.into()
    }
}

impl IndexOrRange for IndexRange {
    fn last_index(self) -> Index {
        *self.end()
    }
}

impl IndexOrRange for &IndexRange {
    fn last_index(self) -> Index {
        *self.end()
    }
}

/// A log position that a [`CursorWatcher`] can watch.
#[doc(hidden)]
pub trait Place: Copy + Ord + Into<Index> + Send + Sync + fmt::Debug + 'static {
    fn of(progress: &Progress) -> Self;
}

/// Waits for a position in the group's log to change.
///
/// Futures compare with the position at the time of the call. They see only the latest position, so
/// in a busy group they may miss intermediate ones. Once the group has ended on this node, its
/// positions no longer change, and futures that wait for a change stay pending.
///
/// # Cancel safety
/// `reaches` is cancel safe. The other futures compare with the position at the time of the call,
/// so a new call misses earlier changes.
#[derive(Clone)]
pub struct CursorWatcher<T> {
    progress: watch::Receiver<Progress>,
    place: PhantomData<fn() -> T>,
}

impl_debug! { [T] CursorWatcher<T> { .. } }

impl<T: Place> CursorWatcher<T> {
    pub(super) const fn new(progress: watch::Receiver<Progress>) -> Self {
        Self {
            progress,
            place: PhantomData,
        }
    }

    /// Resolves with the new position when it differs from the one at the time of the call.
    pub fn changed(&self) -> impl Future<Output = T> + Send + Sync + 'static + use<T> {
        let before = self.now();
        self.until(move |place| place != before)
    }

    /// Resolves with the new position once it is ahead of the position at the time of the call.
    pub fn advanced(&self) -> impl Future<Output = T> + Send + Sync + 'static + use<T> {
        let before = self.now();
        self.until(move |place| place > before)
    }

    /// Waits until the watched position falls below its current value, and returns the new one.
    /// This happens when uncommitted entries are replaced, or on the losing side of a merge.
    pub fn reverted(&self) -> impl Future<Output = T> + Send + Sync + 'static + use<T> {
        let before = self.now();
        self.until(move |place| place < before)
    }

    /// Waits until the watched position is at or past `place`, and returns it. If `place` is a
    /// range, waits for its last index.
    pub fn reaches<P: IndexOrRange>(
        &self,
        place: P,
    ) -> impl Future<Output = T> + Send + Sync + 'static + use<T, P> {
        let wanted = place.last_index();
        self.until(move |place| place.into() >= wanted)
    }

    fn now(&self) -> T {
        T::of(&self.progress.borrow())
    }

    fn until<F>(&self, holds: F) -> impl Future<Output = T> + Send + Sync + 'static + use<T, F>
    where
        F: Fn(T) -> bool + Send + Sync + 'static,
    {
        wait_until(self.progress.clone(), move |progress| {
            Some(T::of(progress)).filter(|place| holds(*place))
        })
    }
}

/// Resolves with the first result that `find` gives for the watched value. Stays pending if the
/// group ends before that.
pub(super) async fn wait_until<S, T>(
    mut watched: watch::Receiver<S>,
    find: impl Fn(&S) -> Option<T>,
) -> T {
    let mut found = None;
    let is_found = |value: &S| {
        found = find(value);
        found.is_some()
    };
    drop(watched.wait_for(is_found).await);
    match found {
        Some(found) => found,
        None => core::future::pending().await,
    }
}
