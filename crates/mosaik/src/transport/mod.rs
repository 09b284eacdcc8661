//! Connections between nodes: the iroh endpoint, its relays, and the links that all protocols share.
//!
//! This layer knows peers only by id and address. It checks their keys, and leaves finding them, and their
//! tickets, to the layers above.

pub(crate) mod address_book;
pub(crate) mod close;
pub(crate) mod closer;
mod congestion;
pub(crate) mod endpoint;
pub(crate) mod group_link;
mod handshake;
pub(crate) mod identify;
pub(crate) mod keys;
pub(crate) mod links;
pub(crate) mod outbound;
mod path;
mod preset;
pub(crate) mod proxy;
pub(crate) mod relay;
pub(crate) mod tasks;
pub(crate) mod waking;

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
