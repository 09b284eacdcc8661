//! Discovery: which peers are in the network, what they offer, and how to reach them.
//!
//! The protocol is the pure state machine `mosaik_protocol::catalog`. This module adds the keys
//! (`authority`), the storage (`state`), the I/O (`driver`, `io`, `joins`), the ways to find the
//! first peers (`bootstrap`) and the detection of processes that share a key (`duplicate`). `gate`
//! checks the tickets that discovery requires, and `holders` enforces the network's on the links.

mod authority;
mod bootstrap;
mod catalog;
pub mod conditions;
mod config;
mod driver;
mod duplicate;
#[doc(hidden)]
pub mod eligibility;
mod event;
mod event_queue;
#[cfg(fuzzing)]
#[doc(hidden)]
pub mod fuzzing;
mod gate;
mod handle;
#[doc(hidden)]
mod held;
mod holders;
mod incompatible;
mod io;
mod joins;
mod lapse;
mod local;
mod metrics;
#[doc(hidden)]
pub mod nearness;
mod own_ticket;
#[doc(hidden)]
mod reach;
#[doc(hidden)]
mod state;
#[cfg(test)]
mod tests;
#[doc(hidden)]
mod ticket_version;
#[doc(hidden)]
pub mod waiting;

pub use bootstrap::rendezvous::StateDirectory;
#[cfg(unix)]
pub use bootstrap::rendezvous::control_directories;
#[cfg(unix)]
#[doc(hidden)]
pub use bootstrap::rendezvous::{RemovedFile, runtime_directories};

/// Only Unix has runtime directories.
#[cfg(not(unix))]
#[doc(hidden)]
pub const fn runtime_directories(_: &str) -> Vec<std::io::Result<std::path::PathBuf>> {
    Vec::new()
}

pub(crate) use bootstrap::dht::DhtAccess;
pub use {
    crate::peer::{
        Error, InvalidLocation, Location, PeerEntry, PeerEntryVersion, PeerInfo, SignedPeerEntry,
    },
    bootstrap::{
        attempts::{Attempt, FoundBy, Obstacle},
        dht::{DhtPeer, DhtStatus},
        seeds::{InvalidSeed, Seed, SeedStatus},
    },
    catalog::Catalog,
    config::{Config, ConfigBuilder, ConfigBuilderError, IntoConfig},
    duplicate::incarnations::SharedKey,
    event::{AnnounceEvent, Event},
    handle::Discovery,
};
pub use {
    bootstrap::rendezvous::{Holdings, Presence},
    config::Validators,
    duplicate::incarnations::StartOrder,
    held::Held,
    reach::Reach,
    ticket_version::TicketVersion,
};
