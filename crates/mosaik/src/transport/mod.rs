//! Connections between nodes: the iroh endpoint, its relays, and the links that all protocols share.
//!
//! This layer knows peers only by id and address. Finding and admitting them is left to the layers
//! above.

pub(crate) mod address_book;
pub(crate) mod close;
pub(crate) mod closer;
mod congestion;
pub(crate) mod endpoint;
mod handshake;
pub(crate) mod identify;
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
    links::LinkError,
    path::PeerPath,
    preset::{Preset, UnknownPreset},
};

/// The ALPN protocol identifier of links.
pub(crate) const ALPN: &[u8] = b"/mosaik/3";
/// The identifier of links with `e3556a92`, whose TCP records have no secret IV.
const ZERO_IV_ALPN: &[u8] = b"/mosaik/2";
/// The identifier of links with `bc0eff1` or earlier, whose sub-streams are plain QUIC streams.
pub(crate) const PLAIN_ALPN: &[u8] = b"/mosaik/1";
/// All identifiers, the preferred one first.
const LINK_ALPNS: [&[u8]; 3] = [ALPN, ZERO_IV_ALPN, PLAIN_ALPN];
