//! [`LocalNode`]: this node as others see it.

use {
    core::fmt,
    iroh::{Endpoint, EndpointAddr, SecretKey, Watcher},
    mosaik_peers::util::{NetworkId, PeerId},
};

/// This node: its identity and its socket.
///
/// # Cancel safety
/// `online` and `reachable` are cancel safe.
#[derive(Clone, Debug)]
pub struct LocalNode {
    endpoint: Endpoint,
    network_id: NetworkId,
}

impl LocalNode {
    pub(super) const fn new(endpoint: Endpoint, network_id: NetworkId) -> Self {
        Self {
            endpoint,
            network_id,
        }
    }

    /// The network this node is part of.
    pub const fn network_id(&self) -> &NetworkId {
        &self.network_id
    }

    /// Returns the iroh endpoint.
    pub const fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// Returns this node's currently known addresses.
    pub fn addr(&self) -> EndpointAddr {
        self.endpoint.addr()
    }

    /// This node's id.
    pub fn id(&self) -> PeerId {
        self.endpoint.id()
    }

    /// Returns this node's secret key. Its public key is the node's id.
    pub fn secret_key(&self) -> &SecretKey {
        self.endpoint.secret_key()
    }

    /// Resolves immediately, because a started node has bound its socket and serves its protocols.
    #[expect(clippy::unused_async, reason = "the public API is async")]
    pub async fn online(&self) {}

    /// Resolves when the node has a relay or a non-loopback address.
    ///
    /// This may never happen: with the presets Isolated and Local, a node has neither.
    #[mosaik_macros::precompiled]
    pub async fn reachable(&self) {
        let mut addresses = self.endpoint.watch_addr();
        let mut addr = addresses.get();
        loop {
            let outside = addr.ip_addrs().any(|ip| !ip.ip().is_loopback());
            if outside || addr.relay_urls().next().is_some() {
                return;
            }
            match addresses.updated().await {
                Ok(next) => addr = next,
                // The endpoint is closed: it will not become reachable.
                Err(_) => std::future::pending().await,
            }
        }
    }
}

impl fmt::Display for LocalNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} on {}", self.id(), self.network_id)
    }
}
