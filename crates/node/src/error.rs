//! Why a network could not start, and the reasons for which connections end.

use {
    iroh::endpoint::{BindError, InvalidSocketAddr},
    mosaik_messaging::{functions, streams},
    mosaik_peers::{discovery, transport::UnknownPreset},
};

pub use mosaik_peers::transport::close::CloseReason;

/// Why a network could not start. No part of it is left running.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// No network id was given.
    #[error("Missing network ID")]
    MissingNetworkId,
    /// A socket could not be bound.
    #[error("Bind error: {0}")]
    Bind(#[from] BindError),
    /// An address cannot be bound.
    #[error("Invalid address: {0}")]
    InvalidAddress(#[from] InvalidSocketAddr),
    /// The limits are invalid.
    #[error("Limits error: {0}")]
    Limits(#[from] mosaik_primitives::LimitsError),
    /// The discovery configuration is invalid.
    #[error("Discovery config error: {0}")]
    DiscoveryConfig(#[from] discovery::ConfigBuilderError),
    /// The streams configuration is invalid.
    #[error("Streams config error: {0}")]
    StreamsConfig(#[from] streams::ConfigBuilderError),
    /// The functions configuration is invalid.
    #[error("Functions config error: {0}")]
    FunctionsConfig(#[from] functions::ConfigBuilderError),
    /// The groups configuration is invalid.
    #[error("Groups config error: {0}")]
    GroupsConfig(#[from] mosaik_groups::ConfigBuilderError),
    /// The data directory cannot be used: another process is using it, its disk fails, a newer
    /// version of mosaik has written it, or the identity in it is damaged or missing.
    #[error("Data directory error: {0}")]
    DataDir(#[source] std::io::Error),
    /// The store in the data directory is damaged. The stored data was left unchanged.
    ///
    /// Restore the files from a copy, or let the node start without them as a new member of its
    /// groups, see [`DamagedData::SetAside`](crate::DamagedData::SetAside). Starting again
    /// without doing either gives the same error.
    #[error(
        "Data directory {} is damaged, and nothing in it was changed: {damage}. Put back a copy of it, or \
         start with DamagedData::SetAside or an empty directory while the other members keep their \
         data",
        directory.display()
    )]
    DamagedData {
        /// The data directory.
        directory: std::path::PathBuf,
        /// Which file is damaged, at which position, and what is wrong there.
        damage: String,
    },
    /// The metrics exporter could not start.
    #[cfg(feature = "prometheus")]
    #[error("Prometheus exporter error: {0}")]
    Prometheus(String),
    /// The value of `MOSAIK_PRESET` is not the name of a preset.
    #[error("Invalid preset: {0}")]
    Preset(#[from] UnknownPreset),
    /// The relay token or root certificates are invalid.
    #[error("Relay config error: {0}")]
    RelayConfig(String),
    /// A [derived network](crate::Network::derive) could not start.
    #[error("Derived network error: {0}")]
    Derive(#[from] super::DeriveError),
    /// Discovery could not start.
    #[error("Discovery error: {0}")]
    Discovery(#[from] discovery::Error),
    /// The node's role does not fit its other settings.
    #[error("Role error: {0}")]
    Role(#[from] super::cluster::RoleError),
    /// The credentials file cannot be used, or a secured server lacks one.
    #[error("Credentials error: {0}")]
    Credentials(#[from] mosaik_peers::credentials::Error),
    /// A network key is empty, short or an unexpanded variable, or its file is unreadable or not
    /// private.
    #[error("Network key error: {0}")]
    NetworkKey(String),
    /// The node would reach other machines, but nothing says [whom it
    /// admits](crate::Audience) there. Contains the setting that leads to other machines.
    #[error(
        "{0} leads to other machines, but without a network key this node admits only this user's processes on this \
         machine. {how} Credentials or a ticket rule work too. To admit everybody who knows the network's name, use \
         MOSAIK_OPEN=1, --open or `open()`",
        how = super::keys::HOW_TO_SHARE
    )]
    Exposed(String),
    /// A variable that [`from_env`](super::NetworkBuilder::from_env) reads is invalid.
    #[error("{variable}: {problem}")]
    #[non_exhaustive]
    Environment {
        /// The variable's name.
        variable: &'static str,
        /// What is wrong with its value.
        problem: String,
    },
}
