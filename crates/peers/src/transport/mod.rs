//! Connections between nodes: the iroh endpoint, its relays, and the links that all protocols share.
//!
//! This layer knows peers only by id and address. It checks their keys, and leaves finding them, and their
//! tickets, to the layers above.

#[doc(hidden)]
pub mod address_book;
pub mod close;
#[doc(hidden)]
pub mod closer;
mod congestion;
#[doc(hidden)]
pub mod endpoint;
pub mod group_link;
mod handshake;
pub(crate) mod identify;
pub mod keys;
pub mod links;
pub mod outbound;
mod path;
mod preset;
pub(crate) mod proxy;
#[doc(hidden)]
pub mod relay;
#[doc(hidden)]
pub mod tasks;
pub mod waking;

pub use {
    close::CloseReason,
    keys::Audience,
    links::{IncompatiblePeer, LinkError},
    path::PeerPath,
    preset::{Preset, UnknownPreset},
};

/// The ALPN protocol identifier of links. It does not change with the wire version, because a
/// failed TLS handshake would not identify the peer.
pub(crate) const ALPN: &[u8] = b"/mosaik/3";
