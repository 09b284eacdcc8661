//! Finds the setting by which a node would reach other machines, or be reached from them.

use {
    core::net::{IpAddr, SocketAddr},
    iroh::RelayMode,
    mosaik_peers::{
        discovery::{ConfigBuilder, Seed},
        transport::Preset,
    },
    std::collections::BTreeSet,
};

/// Returns the setting through which nodes on other machines may reach this one.
pub(super) fn inbound_setting(
    preset: Preset,
    relay_mode: Option<&RelayMode>,
    addresses: &BTreeSet<SocketAddr>,
    external: &BTreeSet<SocketAddr>,
) -> Option<String> {
    let mut all = addresses.iter().chain(external);
    if let Some(address) = all.find(|address| !address.ip().is_loopback()) {
        Some(format!("the address {address}"))
    } else if addresses.is_empty() && !preset.is_loopback()
        || relay_mode.is_none() && preset == Preset::Internet
    {
        Some(format!("the preset `{preset}`"))
    } else {
        let uses_relays = relay_mode.is_some_and(|mode| !matches!(mode, RelayMode::Disabled));
        uses_relays.then(|| "a relay".to_owned())
    }
}

/// Returns the setting through which this node would send packets to other machines, even from
/// loopback addresses.
pub(super) fn outbound_setting(
    preset: Preset,
    seeds: &[Seed],
    discovery: &ConfigBuilder,
) -> Option<String> {
    let mut hosts = seeds.iter().filter_map(Seed::host);
    let is_remote = |peer: &&iroh::EndpointAddr| {
        peer.ip_addrs().next().is_some()
            && !peer.ip_addrs().any(|address| address.ip().is_loopback())
    };
    if !preset.is_loopback() {
        // Multicast DNS and the DHT have sockets of their own.
        Some(format!("the preset `{preset}`"))
    } else if let Some(host) = hosts.find(|host| !is_loopback(host)) {
        Some(format!("the seed {host}"))
    } else if let Some(peer) = discovery.bootstrap_peers().iter().find(is_remote) {
        Some(format!("the bootstrap peer {}", peer.id.fmt_short()))
    } else {
        let mut nodes = discovery.private_dht().iter();
        let node = nodes.find(|node| !is_loopback(node))?;
        Some(format!("the DHT node {node}"))
    }
}

/// Returns whether `HOST:PORT` is a loopback address. Does not resolve the name, because that could
/// send a query. RFC 6761 reserves `localhost` for loopback.
fn is_loopback(address: &str) -> bool {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let host = host.trim_matches(['[', ']']).trim_end_matches('.');
    match host.parse::<IpAddr>() {
        Ok(ip) => ip.to_canonical().is_loopback(),
        Err(_) => host.eq_ignore_ascii_case("localhost"),
    }
}
