//! The options for joining a network.

use {
    mosaik::{
        Network, NetworkId, PeerId,
        discovery::Seed,
        iroh::RelayUrl,
        network::{NetworkBuilder, Preset, RelayMode},
    },
    std::{
        collections::BTreeSet,
        net::{SocketAddr, UdpSocket},
    },
};

pub use mosaik::network::environment::parse_external_address;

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
    peers: Vec<Seed>,
    bind: &[SocketAddr],
    external: &[SocketAddr],
    relays: Vec<RelayUrl>,
) -> NetworkBuilder {
    let mut addresses: BTreeSet<_> = bind.iter().copied().collect();
    if addresses.is_empty() && preset == Preset::Isolated {
        // This preset binds loopback, from which peers on other machines cannot be reached.
        for host in peers.iter().filter_map(Seed::host) {
            let (v4, v6) = (
                SocketAddr::from(([0; 4], 0)),
                SocketAddr::from(([0u16; 8], 0)),
            );
            match host.parse::<SocketAddr>() {
                Ok(to) if to.ip().is_loopback() => {}
                Ok(to) => addresses.extend([if to.is_ipv4() { v4 } else { v6 }]),
                Err(_) if host.to_ascii_lowercase().starts_with("localhost:") => {}
                // A name may come to have addresses of either family.
                Err(_) => addresses.extend(
                    [v4, v6]
                        .into_iter()
                        .filter(|it| UdpSocket::bind(it).is_ok()),
                ),
            }
        }
    }

    let builder = Network::builder(network)
        .with_preset(preset)
        .with_addresses(addresses);
    let builder = peers.into_iter().fold(builder, NetworkBuilder::with_seed);
    let builder = external
        .iter()
        .copied()
        .fold(builder, NetworkBuilder::with_external_address);
    if relays.is_empty() {
        builder
    } else {
        builder.with_relay_mode(RelayMode::custom(relays))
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

/// Parses a node's id. `$(cat ids.txt)` keeps a byte-order mark and carriage returns.
pub fn parse_peer_id(text: &str) -> Result<PeerId, &'static str> {
    let id = text.trim_start_matches('\u{feff}').trim().to_lowercase();
    id.parse()
        .or(Err("expected a node's id of 64 hexadecimal digits"))
}

/// Parses a `--relay` argument.
pub fn parse_relay(text: &str) -> Result<RelayUrl, &'static str> {
    let url: Option<RelayUrl> = text.trim().parse().ok();
    let url = url.filter(|url| matches!(url.scheme(), "http" | "https") && url.host().is_some());
    url.ok_or("expected a relay URL such as https://relay.example.com")
}
