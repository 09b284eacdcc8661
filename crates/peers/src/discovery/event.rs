//! The events that discovery reports.

use {
    crate::{
        peer::{PeerEntry, PeerEntryVersion, SignedPeerEntry},
        util::{PeerId, show_short},
    },
    mosaik_primitives::Short,
};

/// A change to the local catalog, including changes that the program made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A peer has been added to the catalog.
    PeerDiscovered(PeerEntry),
    /// A peer's entry was replaced by a newer one.
    PeerUpdated(PeerEntry),
    /// A peer has been removed from the catalog: it left, fell silent, or was removed by the
    /// program. In a network larger than `Limits::crowd_above`, it may also just have dropped out
    /// of this node's partial view.
    PeerDeparted(PeerId),
}

/// An announcement that a peer made about itself: a new or updated entry, or its departure.
#[derive(Clone, Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "most events carry an entry, and the variants are public API"
)]
pub enum AnnounceEvent {
    /// A peer's entry arrived, and is new or newer than the known one.
    PeerEntryReceived(SignedPeerEntry),
    /// A peer announced that it is leaving. Contains the last version of its entry.
    PeerDeparted(PeerId, PeerEntryVersion),
}

show_short! {
    Event: |event, f| match event {
        Event::PeerDiscovered(entry) => write!(f, "PeerDiscovered({})", Short(entry)),
        Event::PeerUpdated(entry) => write!(f, "PeerUpdated({})", Short(entry)),
        Event::PeerDeparted(peer) => write!(f, "PeerDeparted({})", Short(peer)),
    };
}
