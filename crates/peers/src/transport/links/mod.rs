//! Links: one QUIC connection per pair of peers, multiplexed into typed sub-streams.
//!
//! Links are dialled on demand and closed when idle. Clients call [`Links::open`], or
//! [`Links::ask`] for at-most-once requests. Servers register a [`Protocol`] with [`Links::serve`],
//! and decide on admission from the authenticated peer and its greeting. The `proof` of a key
//! comes first, and then any restriction for the whole node: see `admission`.
//!
//! If both sides dial at once, two connections exist for a while. New sub-streams use the
//! connection dialled by the lower peer id. The other closes once its sub-streams have ended.
//!
//! A link in use is closed if its peer ignores pings for `liveness::SILENCE_TIMEOUT`.
//!
//! Unread data is limited to 4 MiB per connection, plus [`Limits::substream_window_bytes`] times
//! the peak number of sub-streams that this side has accepted or opened. A peer may open
//! [`Limits::substreams_per_peer`] across all its connections. Unaccepted sub-streams share the 4
//! MiB and are subject to the handshake timeout. On a long path, the accepted ones also share
//! `Limits::bulk_window_bytes`: see `substream`.
//!
//! [`Limits::bulk_window_bytes`]: mosaik_primitives::Limits::bulk_window_bytes
//! [`Limits::substream_window_bytes`]: mosaik_primitives::Limits::substream_window_bytes
//! [`Limits::substreams_per_peer`]: mosaik_primitives::Limits::substreams_per_peer
//!
//! Gossip uses its own connections, which count towards the same limits: see `guests`.
//!
//! A node has no link to itself. [`Links::ask_self`] carries its own requests through memory.
//!
//! Discovery and retries are left to the callers.

#[doc(hidden)]
mod accept;
mod addressee;
mod admission;
#[doc(hidden)]
mod ask;
#[doc(hidden)]
mod conn;
mod dial;
#[doc(hidden)]
mod each;
mod error;
#[doc(hidden)]
mod guests;
#[doc(hidden)]
pub mod header;
mod incompatible;
mod liveness;
mod meter;
#[doc(hidden)]
mod pipe;
#[doc(hidden)]
mod proof;
#[doc(hidden)]
mod reader;
mod share;
#[doc(hidden)]
mod substream;
#[doc(hidden)]
mod table;
#[cfg(test)]
mod tests;
mod window;

pub use each::{Hold, Watcher};
#[cfg(fuzzing)]
pub use substream::decode_directives;
pub use {
    accept::{Begun, Incoming, accepted},
    ask::{Answering, Request, RequestStream, Unanswered},
    conn::LinkUse,
    guests::Others,
    header::Protocol,
    incompatible::Mismatch,
    proof::Prover,
    reader::Reader,
    substream::{RecvStream, SendStream},
    table::{Links, Opened},
};
pub use {error::LinkError, incompatible::IncompatiblePeer};
pub(crate) use {
    guests::AlpnServer,
    table::{DatagramKind, LinkEvent},
};
