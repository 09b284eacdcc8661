//! [`Blocked`]: why this node cannot use a group, and how errors report the cause.

use {
    super::stall::Stall,
    crate::{discovery::TicketVersion, util::PeerId},
    core::{cell::RefCell, fmt, time::Duration},
    mosaik_primitives::ShortFmtExt,
    std::time::Instant,
};

/// How long after a failure the text of `Offline` errors mentions its cause.
const HINT_LIFETIME: Duration = Duration::from_secs(5);

/// The reasons why a group is unusable. They are copied from the group's status, so that
/// pending calls can watch for changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Blocked {
    pub(crate) stall: Option<Stall>,
    pub(crate) refused_by: Option<PeerId>,
    /// The tickets that were refused. Without them, adding a ticket does not suspend the refusal.
    pub(crate) refused_tickets: Option<TicketVersion>,
}

impl Blocked {
    /// Returns the member that refuses this node, unless it has yet to judge a new ticket.
    pub(crate) fn refuser(&self) -> Option<PeerId> {
        let tickets = self.refused_tickets.as_ref();
        let is_outdated = tickets.is_some_and(TicketVersion::is_outdated);
        self.refused_by.filter(|_| !is_outdated)
    }
}

thread_local! {
    static LATEST: RefCell<Option<(Stall, Instant)>> = const { RefCell::new(None) };
}

/// Displays the stall, if any, that caused this thread's most recent `Offline` error.
///
/// The cause is kept in a thread-local, like `errno`, because adding a field to
/// `Offline(item)` would break applications. An older error from another group may
/// therefore display this cause too, so the text names the stalled group.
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
