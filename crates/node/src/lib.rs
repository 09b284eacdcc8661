//! One node in a network: its identity, its socket and its links.
//!
//! This crate is a part of `mosaik`, which programs depend on instead. `mosaik` re-exports the public
//! items, and has the introduction to each module. The other items may change in any release.

#![cfg_attr(not(unix), allow(dead_code, reason = "only Unix has control sockets"))]

// For `warn!` and the other macros of `util::logging`.
#[macro_use]
extern crate mosaik_peers;

mod admission;
mod builder;
pub mod cluster;
#[doc(hidden)]
pub mod control;
mod credentials;
mod derived;
#[doc(hidden)]
pub mod environment;
pub mod error;
mod exposure;
mod format;
mod handle;
#[cfg(feature = "http-server")]
#[doc(hidden)]
pub mod http;
pub(crate) mod identity;
pub mod inspect;
#[doc(hidden)]
pub mod keys;
mod local;
#[cfg(feature = "prometheus")]
#[doc(hidden)]
pub mod prometheus;
mod refused;
mod relay;
pub mod renewal;
mod shutdown;
mod status;
mod store;
mod subsystems;
#[cfg(test)]
mod tests;
mod ticket_file;

pub use {builder::Guard, store::open_strictly};

pub use {
    builder::{NetworkBuilder, NetworkConfig},
    derived::{DeriveError, DerivedBuilder, Secret},
    error::{Error, Error as NetworkError},
    handle::Network,
    iroh::RelayMode,
    local::LocalNode,
    mosaik_peers::{
        transport::{
            Audience, CloseReason, IncompatiblePeer, LinkError, PeerPath, Preset, UnknownPreset,
        },
        util::{NetworkId, PeerId},
    },
    relay::RelayTokenError,
    shutdown::shutdown_signal,
    status::{NetworkStatus, NotDirect, PeerStatus, RelayHealth},
    store::DamagedData,
};
