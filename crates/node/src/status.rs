//! [`NetworkStatus`]: a node's addresses, relay and peer connections.

use {
    crate::subsystems::Subsystems,
    core::{fmt, time::Duration},
    iroh::{RelayUrl, Watcher},
    mosaik_peers::{transport::PeerPath, util::PeerId},
    std::net::SocketAddr,
};

/// How a node reaches its peers, and how others reach it. See
/// [`Network::status`](super::Network::status).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct NetworkStatus {
    /// The node's known direct addresses.
    pub addresses: Vec<SocketAddr>,
    /// The node's home relay. `None` if relays are disabled or none has responded yet.
    pub relay: Option<RelayHealth>,
    /// The relays that the node has failed to use, each with its [problem](RelayHealth::problem).
    /// Empty while the node is connected to a relay. Finding a problem can take a few seconds.
    pub failed_relays: Vec<RelayHealth>,
    /// The connected peers, sorted by id.
    pub peers: Vec<PeerStatus>,
}

/// The state of a node's connection to its relay.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RelayHealth {
    /// The URL of the relay server.
    pub url: RelayUrl,
    /// Whether the node is connected to the relay.
    pub is_connected: bool,
    /// Why the node is not connected, if known.
    pub problem: Option<String>,
}

/// How one peer is reached.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PeerStatus {
    /// The id of the connected peer.
    pub id: PeerId,
    /// The current path to the peer.
    pub path: PeerPath,
    /// The round-trip time of the current path.
    pub rtt: Duration,
    /// Why the path leads through a relay; `None` if it does not.
    pub not_direct: Option<NotDirect>,
}

/// Why a peer is reached through a relay.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum NotDirect {
    /// The peer has advertised no direct address.
    NoAddress,
    /// The peer has not responded at these addresses, usually because of a firewall that blocks UDP
    /// or a symmetric NAT. On a new connection, they may not have been tried yet.
    Unanswered(Vec<SocketAddr>),
}

impl NetworkStatus {
    pub(super) fn of(node: &Subsystems) -> Self {
        let (links, relays) = (node.discovery.links(), &node.relays);
        let endpoint = links.endpoint();
        let home = endpoint.as_ref().and_then(|endpoint| {
            let home = endpoint.home_relay_status().get();
            home.into_iter().next()
        });
        let catalog = node.discovery.catalog();
        let mut peers = Vec::new();
        for id in links.connected() {
            let Some((path, rtt)) = links.path(&id) else {
                continue;
            };
            let not_direct = matches!(path, PeerPath::Relay(_)).then(|| {
                let entry = catalog.get(&id);
                let advertised = entry.map(|entry| entry.address().ip_addrs().copied().collect());
                match advertised {
                    Some(addresses) if !Vec::is_empty(&addresses) => {
                        NotDirect::Unanswered(addresses)
                    }
                    _ => NotDirect::NoAddress,
                }
            });
            peers.push(PeerStatus {
                id,
                path,
                rtt,
                not_direct,
            });
        }
        peers.sort_by_key(|peer| peer.id);
        let failed = relays.problems().map(|(url, problem)| RelayHealth {
            url: url.clone(),
            is_connected: false,
            problem: Some(problem.to_string()),
        });
        let mut failed_relays: Vec<_> = failed.collect();
        let relay = home.map(|home| {
            let url = home.url().clone();
            let is_connected = home.is_connected() && !relays.is_dead(&url);
            if is_connected {
                failed_relays.clear();
            }
            let failed = failed_relays.iter().find(|failed| failed.url == url);
            failed.cloned().unwrap_or_else(|| RelayHealth {
                url,
                is_connected,
                problem: home.last_error().map(ToString::to_string),
            })
        });
        Self {
            addresses: endpoint
                .map_or_default(|endpoint| endpoint.addr().ip_addrs().copied().collect()),
            relay,
            failed_relays,
            peers,
        }
    }

    /// Returns a peer's status, or `None` if it is not connected.
    pub fn peer(&self, id: &PeerId) -> Option<&PeerStatus> {
        self.peers.iter().find(|peer| peer.id == *id)
    }
}

impl fmt::Display for NotDirect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoAddress => f.write_str("it advertises no direct address"),
            Self::Unanswered(addresses) => {
                f.write_str("nothing came back from")?;
                addresses
                    .iter()
                    .try_for_each(|address| write!(f, " {address}"))
            }
        }
    }
}

impl fmt::Display for PeerStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rtt = self.rtt.as_secs_f64() * 1e3;
        write!(f, "{} is reached {}, {rtt:.1} ms", self.id, self.path)?;
        match &self.not_direct {
            Some(why) => write!(f, ", because {why}"),
            None => Ok(()),
        }
    }
}
