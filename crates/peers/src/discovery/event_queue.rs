//! [`EventQueue`]: buffers catalog events until the snapshot reflects them.
//!
//! Applications subscribe to events and then read the catalog snapshot. If an event were
//! sent before the snapshot is updated, an application that starts in between would miss
//! the event and also read a snapshot without the change.

use {
    super::{AnnounceEvent, Event},
    crate::{
        peer::{PeerEntry, PeerEntryVersion, SignedPeerEntry},
        util::PeerId,
    },
    std::sync::Arc,
    tokio::sync::broadcast,
};

/// Capacity of the announcement channel. Small, because announcements are large and infrequent.
const ANNOUNCES_BACKLOG: usize = 64;

/// A change that has not been emitted yet.
#[derive(Debug)]
pub(super) enum Change {
    Discovered(Arc<SignedPeerEntry>),
    Updated(Arc<SignedPeerEntry>),
    /// Inserted by the application. `is_new` is false if it replaced an entry.
    Inserted {
        entry: Arc<PeerEntry>,
        is_new: bool,
    },
    Departed(PeerId),
    Left(PeerId, PeerEntryVersion),
}

/// Pending events and their channels, guarded by the same lock as the snapshot.
#[derive(Debug)]
pub(super) struct EventQueue {
    pending: Vec<Change>,
    events: broadcast::Sender<Event>,
    announces: broadcast::Sender<AnnounceEvent>,
}

impl EventQueue {
    pub(super) fn new(events_backlog: usize) -> Self {
        Self {
            pending: Vec::new(),
            events: broadcast::Sender::new(events_backlog),
            announces: broadcast::Sender::new(ANNOUNCES_BACKLOG),
        }
    }

    /// Clones the senders, so that subscribing does not need the state lock.
    pub(super) fn senders(&self) -> (broadcast::Sender<Event>, broadcast::Sender<AnnounceEvent>) {
        (self.events.clone(), self.announces.clone())
    }

    pub(super) fn push(&mut self, change: Change) {
        self.pending.push(change);
    }

    /// Emits all pending events. Call only after publishing the snapshot.
    pub(super) fn emit(&mut self) {
        for change in self.pending.drain(..) {
            emit(&self.events, || change.event());
            emit(&self.announces, || change.announcement());
        }
    }
}

fn emit<T>(receivers: &broadcast::Sender<T>, event: impl FnOnce() -> Option<T>) {
    if receivers.receiver_count() > 0
        && let Some(event) = event()
    {
        // The last receiver may have just been dropped.
        let _ = receivers.send(event);
    }
}

impl Change {
    fn event(&self) -> Option<Event> {
        Some(match self {
            Self::Discovered(entry) => Event::PeerDiscovered(PeerEntry::clone(entry)),
            Self::Updated(entry) => Event::PeerUpdated(PeerEntry::clone(entry)),
            Self::Inserted { entry, is_new } => {
                let entry = PeerEntry::clone(entry);
                if *is_new {
                    Event::PeerDiscovered(entry)
                } else {
                    Event::PeerUpdated(entry)
                }
            }
            Self::Departed(peer) => Event::PeerDeparted(*peer),
            Self::Left(..) => return None,
        })
    }

    fn announcement(&self) -> Option<AnnounceEvent> {
        match self {
            Self::Discovered(entry) | Self::Updated(entry) => Some(
                AnnounceEvent::PeerEntryReceived(SignedPeerEntry::clone(entry)),
            ),
            Self::Left(peer, version) => Some(AnnounceEvent::PeerDeparted(*peer, *version)),
            Self::Inserted { .. } | Self::Departed(_) => None,
        }
    }
}
