//! Discovery: which peers are in the network, what they offer, and how to reach them.
//!
//! Each peer publishes one signed [`PeerEntry`], and each node keeps the entries of all peers in
//! its [`Catalog`]. Above `Limits::crowd_above` nodes, a node keeps only a partial view: the peers
//! that share a stream, function, group or tag with it, and a few others. Changes spread by gossip.
//! Nodes find missed changes by comparing catalogs, and silent peers by probing them.
//!
//! Any node that knows the network's name can take part, unless a ticket is required.
//! A ticket that the whole network requires is enforced on the links as well. Apart from
//! that, each subsystem validates tickets itself. Two nodes are not guaranteed to see the same
//! peers at the same moment.

pub use mosaik_peers::discovery::{
    AnnounceEvent, Attempt, Catalog, Config, ConfigBuilder, ConfigBuilderError, DhtPeer, DhtStatus,
    Discovery, Error, Event, FoundBy, IntoConfig, InvalidLocation, InvalidSeed, Location, Obstacle,
    PeerEntry, PeerEntryVersion, PeerInfo, Seed, SeedStatus, SharedKey, SignedPeerEntry,
};
#[cfg(unix)]
#[doc(hidden)]
pub use mosaik_peers::discovery::{RemovedFile, runtime_directories};
