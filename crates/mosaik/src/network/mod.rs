//! One node in a network: its identity, its socket and its links.
//!
//! Starting a network binds a socket and returns, without waiting for anything outside the process.
//! The subsystems belong to one [`Network`] handle and reach peers over its links.

mod admission;
mod builder;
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
pub(crate) mod keepers;
#[doc(hidden)]
pub mod keys;
mod local;
#[cfg(feature = "prometheus")]
pub(crate) mod prometheus;
mod refused;
mod relay;
pub(crate) mod renewal;
mod shutdown;
mod status;
mod store;
mod subsystems;
#[cfg(test)]
mod tests;
mod ticket_file;

#[cfg(feature = "zones")]
pub(crate) use {builder::Guard, store::open_strictly};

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
