//! [`PeerPath`]: the route that packets take to a peer.

use {
    core::{fmt, net::SocketAddr},
    iroh::{RelayUrl, TransportAddr},
};

/// The network path to a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PeerPath {
    /// Directly to an address of the peer or its NAT router.
    Direct(SocketAddr),
    /// Through a relay.
    Relay(RelayUrl),
    /// No path has been confirmed yet.
    Unknown,
}

impl From<&TransportAddr> for PeerPath {
    fn from(address: &TransportAddr) -> Self {
        match address {
            TransportAddr::Ip(address) => Self::Direct(*address),
            TransportAddr::Relay(relay) => Self::Relay(relay.clone()),
            _ => Self::Unknown,
        }
    }
}

impl PeerPath {
    /// Whether packets go to the peer without a relay.
    pub const fn is_direct(&self) -> bool {
        matches!(self, Self::Direct(_))
    }
}

impl fmt::Display for PeerPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Direct(address) => write!(f, "directly at {address}"),
            Self::Relay(relay) => write!(f, "through the relay {relay}"),
            Self::Unknown => f.write_str("not yet"),
        }
    }
}
