//! The options for joining a network.

use {
    core::str::FromStr,
    mosaik::{
        Network, NetworkId, PeerId, discovery,
        iroh::{EndpointAddr, RelayUrl},
        network::{NetworkBuilder, Preset, RelayMode},
    },
    std::{collections::BTreeSet, net::SocketAddr},
};

/// Returns the `chosen` preset, or else the one in `MOSAIK_PRESET`, or else `default`.
pub fn preset(chosen: Option<Preset>, default: Preset) -> Result<Preset, String> {
    match chosen {
        Some(preset) => Ok(preset),
        None if std::env::var_os(Preset::ENV).is_none_or(|name| name.is_empty()) => Ok(default),
        None => Preset::from_env().map_err(|error| format!("{}: {error}", Preset::ENV)),
    }
}

/// Returns a builder for a service's node. Empty lists leave the preset's settings.
pub fn builder(
    network: NetworkId,
    preset: Preset,
    peers: Vec<EndpointAddr>,
    bind: &[SocketAddr],
    relays: Vec<RelayUrl>,
) -> NetworkBuilder {
    let mut addresses: BTreeSet<_> = bind.iter().copied().collect();
    if addresses.is_empty() && preset == Preset::Isolated {
        // This preset binds loopback, from which peers on other machines cannot be reached.
        let remote = peers.iter().flat_map(EndpointAddr::ip_addrs);
        addresses.extend(
            remote
                .filter(|to| !to.ip().is_loopback())
                .map(|to| match to {
                    SocketAddr::V4(_) => SocketAddr::from(([0; 4], 0)),
                    SocketAddr::V6(_) => SocketAddr::from(([0u16; 8], 0)),
                }),
        );
    }

    let builder = Network::builder(network)
        .with_preset(preset)
        .with_addresses(addresses)
        .with_discovery(discovery::Config::builder().with_bootstrap(peers));
    if relays.is_empty() {
        builder
    } else {
        builder.with_relay_mode(RelayMode::custom(relays))
    }
}

/// A `--peer` argument: a node's id and, optionally, its address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The node's public key.
    pub id: PeerId,
    /// `host:port`; the host is a name or an address.
    pub address: Option<String>,
}

impl FromStr for Peer {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (id, address) = text.split_once('@').unzip();
        let id = id.unwrap_or(text).trim();
        let parsed = id.to_lowercase().trim_start_matches("0x").parse();
        Ok(Self {
            id: parsed.map_err(|error| {
                format!("`{id}` is not a valid peer id: {error}; expected ID or ID@HOST:PORT")
            })?,
            address: address.map(parse_host).transpose()?,
        })
    }
}

impl Peer {
    /// Resolves the peer's host name, if one was given.
    pub async fn resolve(&self) -> Result<EndpointAddr, String> {
        let peer = EndpointAddr::new(self.id);
        let Some(address) = &self.address else {
            return Ok(peer);
        };
        let found = tokio::net::lookup_host(address).await;
        let found = found.map_err(|error| format!("{address}: {error}"))?;
        Ok(found.fold(peer, EndpointAddr::with_ip_addr))
    }
}

/// Validates a `host:port` address for [`tokio::net::lookup_host`].
pub fn parse_host(text: &str) -> Result<String, String> {
    match text.trim().rsplit_once(':') {
        Some((host, port)) if !host.is_empty() && port.parse::<u16>().is_ok() => {
            Ok(text.trim().to_owned())
        }
        _ => Err(format!(
            "`{text}` is not an address like 10.0.0.7:4433 or example.org:4433"
        )),
    }
}

/// Parses a `--relay` argument.
pub fn parse_relay(text: &str) -> Result<RelayUrl, &'static str> {
    let url: Option<RelayUrl> = text.trim().parse().ok();
    let url = url.filter(|url| matches!(url.scheme(), "http" | "https") && url.host().is_some());
    url.ok_or("expected a relay URL such as https://relay.example.com")
}
