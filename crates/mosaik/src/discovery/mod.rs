//! Discovery: which peers are in the network, what they offer, and how to reach them.
//!
//! Each peer publishes one signed [`PeerEntry`], and each node keeps the entries of all peers in
//! its [`Catalog`]; in a network of more than `Limits::crowd_above` nodes, those of the peers that share
//! a stream, function, group or tag with it, and of a few others. Changes spread by gossip. Nodes find missed changes by comparing catalogs, and
//! silent peers by probing them. The protocol itself is the pure state machine
//! `mosaik_protocol::catalog`. This module adds the keys (`authority`), the storage (`state`), the
//! I/O (`driver`, `transport`, `gossip`) and the ways to find the first peers (`introduce`,
//! `rendezvous`, `mdns`, `dht`).
//!
//! Everybody who knows the network's name takes part, unless that takes a ticket (`gate`). Discovery does
//! not decide what a peer may do besides: whoever admits a peer checks its tickets. It does not guarantee that two nodes see the same peers at the same moment either.

mod attempts;
mod authority;
mod catalog;
mod config;
mod consumed;
mod dht;
mod driver;
mod entry;
mod error;
mod event;
#[cfg(fuzzing)]
pub(crate) mod fuzzing;
mod gate;
mod gossip;
mod handle;
mod info;
mod introduce;
mod life;
mod local;
mod lookup;
mod mdns;
mod membership;
mod metrics;
mod names;
pub(crate) mod nearness;
mod news;
mod rendezvous;
mod room;
mod settling;
mod signature;
mod signed;
mod state;
#[cfg(test)]
mod tests;
mod transport;
mod twin;
mod version;
mod wire;

#[cfg(unix)]
pub(crate) use rendezvous::control_directories;

pub use {
    attempts::{Attempt, FoundBy, Obstacle},
    catalog::Catalog,
    config::{Config, ConfigBuilder, ConfigBuilderError, IntoConfig},
    dht::{DhtPeer, DhtStatus},
    entry::PeerEntry,
    error::Error,
    event::{AnnounceEvent, Event},
    handle::Discovery,
    info::PeerInfo,
    life::SharedKey,
    signed::SignedPeerEntry,
    version::PeerEntryVersion,
};
pub(crate) use {
    dht::Access as DhtAccess,
    life::Place,
    membership::{Difference, Membership},
    rendezvous::Presence,
};
