//! Why a discovery operation failed.

use {
    crate::{
        transport::LinkError,
        util::{NetworkId, PeerId},
    },
    iroh_gossip::api::ApiError,
};

/// Why an operation of [`Discovery`](crate::discovery::Discovery) failed. A failed operation has changed
/// nothing.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// An entry was signed with another peer's key. Contains the entry's peer id, then the key's.
    #[error("PeerId does not match the secret key, expected {0}, got {1}")]
    InvalidSecretKey(PeerId, PeerId),
    /// The other side belongs to another network.
    #[error("Peer is on a different network: our={local_network}, remote={remote_network}")]
    DifferentNetwork {
        /// This node's network.
        local_network: NetworkId,
        /// The other side's network.
        remote_network: NetworkId,
    },
    /// The entry is not signed by the peer it describes.
    #[error("Signature is invalid")]
    InvalidSignature,
    /// The gossip layer refused the network's topic.
    #[error("Failed to join gossip topic: {0}")]
    GossipJoin(#[from] ApiError),
    /// An update tried to change the entry's peer id. Contains the current id, then the new one.
    #[error("Invalid local PeerEntry update attempted: was {0}, attempted {1}")]
    PeerIdChanged(PeerId, PeerId),
    /// The other side could not be reached, or closed the connection.
    #[error("Link error: {0}")]
    Link(#[source] LinkError),
    /// Any other error.
    #[error("Other error: {0}")]
    Other(#[from] Box<dyn std::error::Error + Send + Sync>),
    /// The network was closed in the meantime.
    #[error("Operation Cancelled")]
    Cancelled,
}
