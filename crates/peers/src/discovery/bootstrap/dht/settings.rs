//! [`Settings`]: the application's DHT configuration.

use {
    crate::{transport::Preset, util::impl_debug},
    mosaik_primitives::Digest,
    std::path::PathBuf,
};

#[derive(Clone, Default)]
pub(in crate::discovery) struct Settings {
    /// An optional shared secret that hides the network's DHT keys.
    pub(in crate::discovery) secret: Option<Digest>,
    /// The nodes of a private DHT, as `host:port`. If empty, BitTorrent's DHT is used.
    pub(in crate::discovery) private_nodes: Vec<String>,
    /// Whether this node only looks up peers, without publishing its own record.
    pub(in crate::discovery) is_silent: bool,
}

impl Settings {
    pub(in crate::discovery) fn validate(&self) -> Result<(), String> {
        let is_address = |node: &&String| {
            let parts = node.rsplit_once(':');
            parts.is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
        };
        match self.private_nodes.iter().find(|node| !is_address(node)) {
            Some(node) => Err(format!(
                "`{node}` is not a DHT node like 10.0.0.7:6881 or dht.example.org:6881"
            )),
            None => Ok(()),
        }
    }
}

impl_debug! { Settings { has_secret: .secret.is_some(), private_nodes, is_silent } }

/// How a node uses the DHT.
#[derive(Clone, Debug, Default)]
pub struct DhtAccess {
    pub(super) settings: Settings,
    pub(super) data_dir: Option<PathBuf>,
}

impl DhtAccess {
    pub(in crate::discovery) fn new(settings: Settings, data_dir: Option<PathBuf>) -> Self {
        Self { settings, data_dir }
    }

    /// Returns whether to use a DHT. A private DHT is used with any preset.
    pub(in crate::discovery) const fn is_used(&self, preset: Preset) -> bool {
        preset.has_dht() || self.is_private()
    }

    pub(super) const fn is_private(&self) -> bool {
        !self.settings.private_nodes.is_empty()
    }
}
