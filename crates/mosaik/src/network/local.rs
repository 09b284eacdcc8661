//! [`LocalNode`]: this node as others see it.

use {
    crate::util::{NetworkId, PeerId},
    core::fmt,
    iroh::{Endpoint, EndpointAddr, SecretKey, Watcher},
};

/// This node: its identity and its socket.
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

    /// The transport's endpoint.
    pub const fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// The addresses at which this node can be dialled, as far as it knows them now.
    pub fn addr(&self) -> EndpointAddr {
        self.endpoint.addr()
    }

    /// This node's id.
    pub fn id(&self) -> PeerId {
        self.endpoint.id()
    }

    /// The secret key that belongs to this node's id, which is the public key.
    pub fn secret_key(&self) -> &SecretKey {
        self.endpoint.secret_key()
    }

    /// Resolves when the node can be used, that is, when its socket is bound and its protocols are
    /// served. Both are the case as soon as the network has started.
    #[expect(clippy::unused_async, reason = "programs await it")]
    pub async fn online(&self) {}

    /// Resolves when the node knows a relay or an address outside loopback at which it can be
    /// reached.
    ///
    /// This may never happen: with the presets Isolated and Local, a node has neither.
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
