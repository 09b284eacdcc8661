//! The short forms of entries and tickets, for logs.

use {
    super::{PeerEntry, PeerEntryVersion, PeerInfo, SignedPeerEntry, Ticket},
    crate::util::show_short,
    mosaik_primitives::Short,
};

show_short! {
    PeerEntry: |entry, f| write!(f, "{}", Short(entry.id()));
    SignedPeerEntry: |entry, f| write!(f, "{}", Short(entry.id()));
    PeerInfo: |peer, f| write!(f, "{}", Short(peer.id()));
    Ticket: |ticket, f| write!(f, "{}", Short(ticket.id()));
    // The update time is enough to distinguish one peer's versions.
    PeerEntryVersion: |version, f| write!(f, "{}", version.updated_at().format("%FT%T%.6fZ"));
}
