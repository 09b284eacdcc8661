//! Discovery: which peers are in the network, what they offer, and how to reach them.
//!
//! Each peer publishes one signed [`PeerEntry`], and each node keeps the entries of all peers in
//! its [`Catalog`]. Above `Limits::crowd_above` nodes, a node keeps only a partial view: the peers
//! that share a stream, function, group or tag with it, and a few others. Changes spread by gossip.
//! Nodes find missed changes by comparing catalogs, and silent peers by probing them. The protocol
//! itself is the pure state machine `mosaik_protocol::catalog`. This module adds the keys
//! (`authority`), the storage (`state`), the I/O (`driver`, `io`, `joins`), the ways to find the
//! first peers (`bootstrap`) and the detection of processes that share a key (`duplicate`).
//!
//! Any node that knows the network's name can take part, unless a ticket is required (`gate`).
//! A ticket that the whole network requires is enforced on the links as well (`holders`). Apart from
//! that, each subsystem validates tickets itself. Two nodes are not guaranteed to see the same
//! peers at the same moment.

mod authority;
mod bootstrap;
mod catalog;
pub(crate) mod conditions;
mod config;
mod driver;
mod duplicate;
pub(crate) mod eligibility;
mod event;
mod event_queue;
#[cfg(fuzzing)]
pub(crate) mod fuzzing;
mod gate;
mod handle;
mod held;
mod holders;
mod incompatible;
mod io;
mod joins;
mod lapse;
mod local;
mod metrics;
pub(crate) mod nearness;
mod own_ticket;
mod reach;
mod state;
#[cfg(test)]
mod tests;
mod ticket_version;
pub(crate) mod waiting;

pub(crate) use bootstrap::rendezvous::StateDirectory;
#[cfg(unix)]
pub(crate) use bootstrap::rendezvous::control_directories;
#[cfg(unix)]
#[doc(hidden)]
pub use bootstrap::rendezvous::{RemovedFile, runtime_directories};

/// Only Unix has runtime directories.
#[cfg(not(unix))]
pub(crate) const fn runtime_directories(_: &str) -> Vec<std::io::Result<std::path::PathBuf>> {
    Vec::new()
}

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
pub(crate) use {
    bootstrap::{
        dht::DhtAccess,
        rendezvous::{Holdings, Presence},
    },
    config::Validators,
    duplicate::incarnations::StartOrder,
    held::Held,
    reach::Reach,
    ticket_version::TicketVersion,
};
