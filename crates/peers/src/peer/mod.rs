//! The data that a peer publishes about itself: its signed entry and the tickets in it.
//!
//! Validating tickets is left to `tickets`, and distributing entries to `discovery`.

pub(crate) mod consumed;
mod entry;
mod error;
mod info;
mod life;
mod location;
#[doc(hidden)]
pub mod membership;
pub(crate) mod names;
mod short;
pub(crate) mod signature;
mod signed;
mod ticket;
pub mod version;

pub(crate) use life::Life;
pub use membership::{Difference, Membership};
pub use {
    entry::PeerEntry,
    error::Error,
    info::PeerInfo,
    location::{InvalidLocation, Location},
    signed::SignedPeerEntry,
    ticket::{Ticket, TicketClass},
    version::PeerEntryVersion,
};
