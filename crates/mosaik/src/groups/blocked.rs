//! [`Blocked`]: why this node cannot use a group, and how errors report the cause.

use {
    super::stall::Stall,
    crate::util::PeerId,
    core::{cell::RefCell, fmt, time::Duration},
    mosaik_primitives::ShortFmtExt,
    std::time::Instant,
};

/// How long after a failure the text of `Offline` errors mentions its cause.
const HINT_LIFETIME: Duration = Duration::from_secs(5);

/// A copy of the status fields that block use of a group, for futures to watch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Blocked {
    pub(crate) stall: Option<Stall>,
    pub(crate) refused_by: Option<PeerId>,
}

thread_local! {
    static LATEST: RefCell<Option<(Stall, Instant)>> = const { RefCell::new(None) };
}

/// Displays the stall behind this thread's latest `Offline` error, if there was one.
///
/// Applications construct and match `Offline(item)`, so no field can be added for the cause. It is
/// kept in a thread-local instead, like `errno`. The text names the stalled group, because it may
/// also be displayed with an earlier error from another group.
pub(crate) struct Hint;

impl Hint {
    /// Records the cause of the `Offline` error that is about to be returned.
    pub(crate) fn set(stall: Option<Stall>) {
        LATEST.set(stall.map(|stall| (stall, Instant::now())));
    }
}

impl fmt::Display for Hint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match LATEST.try_with(|latest| latest.borrow().clone()) {
            Ok(Some((stall, at))) if at.elapsed() < HINT_LIFETIME => {
                write!(f, " (group {}: {stall})", stall.group.short())
            }
            _ => Ok(()),
        }
    }
}
