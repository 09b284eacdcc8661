//! One node in a network: its identity, its socket and its links.
//!
//! Starting a network binds a socket and returns, without waiting for anything outside the process.
//! The subsystems belong to one [`Network`] handle and reach peers over its links.

mod address_book;
mod builder;
pub(crate) mod close;
#[doc(hidden)]
pub mod control;
pub mod error;
mod handle;
pub(crate) mod handshake;
pub(crate) mod identity;
pub(crate) mod links;
mod local;
mod preset;
mod relay;
mod shutdown;
mod status;
mod store;
pub(crate) mod tasks;
mod transport;
mod waking;

pub use {
    builder::{NetworkBuilder, NetworkConfig},
    close::CloseReason,
    error::{Error, Error as NetworkError},
    handle::Network,
    iroh::RelayMode,
    links::LinkError,
    local::LocalNode,
    preset::{Preset, UnknownPreset},
    relay::RelayTokenError,
    shutdown::shutdown_signal,
    status::{NetworkStatus, NotDirect, PeerPath, PeerStatus, RelayHealth},
    store::DamagedData,
};

/// Identifies a network. Text is turned into an id by hashing (see
/// [`Digest`](mosaik_primitives::Digest)).
pub type NetworkId = mosaik_primitives::Digest;
/// Identifies a node: its ed25519 public key.
pub type PeerId = iroh::EndpointId;

/// The one application protocol of the shared connection of two nodes.
pub(crate) const ALPN: &[u8] = b"/mosaik/1";
