//! The options for joining a network.

use {
    clap::{Args, ValueHint},
    mosaik::{
        Network, NetworkId, PeerId,
        discovery::Seed,
        iroh::RelayUrl,
        network::{
            Audience, Error, NetworkBuilder, Preset, RelayMode,
            environment::{NETWORK_KEY, NETWORK_KEY_FILE, OPEN, anchored},
        },
    },
    std::{
        collections::BTreeSet,
        ffi::OsString,
        net::{SocketAddr, UdpSocket},
        path::{Path, PathBuf},
    },
};

pub use mosaik::network::environment::parse_external_address;

/// The options that say whom a node admits.
#[derive(Clone, Debug, Default, Args)]
pub struct Access {
    /// Admit the holders of a key in this file, which `mosaik key create` makes. It is reloaded when it changes
    /// [default: `MOSAIK_NETWORK_KEY_FILE` or `MOSAIK_NETWORK_KEY` if set, otherwise only this user on this machine]
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub network_key_file: Option<PathBuf>,
    /// Admit everybody who knows the network's name. A key, credentials or a ticket rule still applies [default: on if
    /// `MOSAIK_OPEN` is 1]
    #[arg(long)]
    pub open: bool,
}

impl Access {
    /// Passes the options on. The builder reads their variables itself.
    pub fn apply(&self, mut builder: NetworkBuilder) -> NetworkBuilder {
        if let Some(file) = &self.network_key_file {
            builder = builder.with_network_key_file(file);
        }
        if self.open {
            builder = builder.open_by_option();
        }
        builder
    }

    /// Returns the variables through which a child process inherits the options. `None` removes one. `preset` is the one
    /// that the user has chosen, and `audience` that of this process's node.
    pub fn variables(
        &self,
        preset: Option<Preset>,
        audience: Audience,
    ) -> Vec<(&'static str, Option<OsString>)> {
        let mut variables = Vec::new();
        if let Some(file) = &self.network_key_file {
            let file = anchored(file).into();
            variables.extend([(NETWORK_KEY_FILE, Some(file)), (NETWORK_KEY, None)]);
        }
        // A child does not inherit the options with which this node stays closed in spite of `--open`.
        if audience != Audience::Everybody {
            variables.push((OPEN, None));
        } else if self.open {
            variables.push((OPEN, Some("1".into())));
        }
        // The child would otherwise default to `internet`, and reach further than this node.
        let preset = match audience {
            Audience::Everybody if self.open => preset.or(Some(Preset::Local)),
            Audience::Everybody | Audience::KeyHolders => preset,
            _ => None,
        };
        variables.extend(preset.map(|preset| (Preset::ENV, Some(preset.to_string().into()))));
        variables
    }
}

/// Returns the `chosen` preset, or else the one in `MOSAIK_PRESET`. [`with_preset`] has the default.
pub fn preset(chosen: Option<Preset>) -> Result<Option<Preset>, String> {
    match chosen {
        Some(preset) => Ok(Some(preset)),
        None if mosaik::network::environment::text(Preset::ENV).is_none() => Ok(None),
        None => Preset::from_env()
            .map(Some)
            .map_err(|error| format!("{}: {error}", Preset::ENV)),
    }
}

/// Sets the `chosen` preset. Unlike in the library, the default is `local` unless the builder has a network key, so that
/// `--open`, credentials or a rule alone never take a node beyond this machine.
pub fn with_preset(builder: NetworkBuilder, chosen: Option<Preset>) -> NetworkBuilder {
    // Building reports an invalid variable.
    let default = match builder.audience() {
        Ok(Audience::KeyHolders) => Preset::Internet,
        _ => Preset::Local,
    };
    builder.with_preset(chosen.unwrap_or(default))
}

/// Returns whether a node has failed to start because of an option or a variable, which calls for exit code 2.
pub const fn is_usage(error: &Error) -> bool {
    matches!(
        error,
        Error::Exposed(_) | Error::NetworkKey(_) | Error::Environment { .. }
    )
}

/// Returns a builder for a service's node. Empty lists leave the preset's settings.
pub fn builder(
    network: NetworkId,
    preset: Option<Preset>,
    access: &Access,
    peers: Vec<Seed>,
    bind: &[SocketAddr],
    external: &[SocketAddr],
    relays: Vec<RelayUrl>,
) -> NetworkBuilder {
    let mut addresses: BTreeSet<_> = bind.iter().copied().collect();
    if addresses.is_empty() && preset == Some(Preset::Isolated) {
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

    let builder = access.apply(Network::builder(network).with_addresses(addresses));
    let builder = with_preset(builder, preset);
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

/// Returns the id of the node with this data directory, and creates the directory if necessary.
pub async fn id_in(data_dir: &Path, network: &str) -> Result<PeerId, Error> {
    let builder = Network::builder(network).with_preset(Preset::Isolated);
    let network = Box::pin(builder.with_data_dir(data_dir).build()).await?;
    let id = network.local().id();
    network.close().await;
    Ok(id)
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
    let id = mosaik::primitives::text::strip_bom(text)
        .trim()
        .to_lowercase();
    id.parse()
        .or(Err("expected a node's id of 64 hexadecimal digits"))
}

/// Parses a `--relay` argument.
pub fn parse_relay(text: &str) -> Result<RelayUrl, &'static str> {
    let url: Option<RelayUrl> = text.trim().parse().ok();
    let url = url.filter(|url| matches!(url.scheme(), "http" | "https") && url.host().is_some());
    url.ok_or("expected a relay URL such as https://relay.example.com")
}
