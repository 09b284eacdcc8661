//! Relay configuration, limits and start-up errors.

use {
    crate::Access,
    core::num::NonZeroU32,
    std::{
        net::{Ipv4Addr, SocketAddr},
        path::PathBuf,
    },
};

/// The configuration of a relay.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Config {
    /// The address to listen on. Port 0 selects a free port.
    pub address: SocketAddr,
    /// The TLS certificate and key. Without them, the relay serves plain HTTP and eavesdroppers can
    /// read tokens.
    pub tls: Option<TlsFiles>,
    /// The address for QUIC address discovery, from which nodes learn their public address for NAT
    /// traversal. Requires [`Config::tls`].
    pub address_discovery: Option<SocketAddr>,
    /// The address on which to serve `GET /metrics`.
    pub metrics: Option<SocketAddr>,
    /// The relay's public URLs. If any are set, a client's handshake signature must cover one
    /// of them. Without this, a malicious relay that a node also uses could pass our challenge
    /// on to the node, and use the signature to impersonate the node on this relay.
    pub urls: Vec<String>,
    /// The access policy.
    pub access: Access,
    /// Connection and bandwidth limits.
    pub limits: Limits,
}

impl Default for Config {
    /// Serves plain HTTP on a free loopback port and admits every client.
    fn default() -> Self {
        Self {
            address: (Ipv4Addr::LOCALHOST, 0).into(),
            tls: None,
            address_discovery: None,
            metrics: None,
            urls: Vec::new(),
            access: Access::Everyone,
            limits: Limits::default(),
        }
    }
}

/// PEM files with a certificate chain and its private key. The relay reloads them when they change.
#[derive(Clone, Debug)]
pub struct TlsFiles {
    /// The certificate chain, leaf first.
    pub certificates: PathBuf,
    /// The private key.
    pub key: PathBuf,
}

/// Limits on the resources that clients can use.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Limits {
    /// Maximum number of concurrent connections.
    pub connections: usize,
    /// Maximum number of concurrent connections per IPv4 address or IPv6 /64 prefix.
    pub connections_per_address: usize,
    /// Maximum number of connections accepted per second. Excess connections wait.
    pub accepts_per_second: NonZeroU32,
    /// Maximum send rate per client, enforced by delaying reads. Unlimited if `None`.
    pub bytes_per_second: Option<NonZeroU32>,
    /// Maximum number of concurrent clients per network. If `None`, only the other limits apply.
    pub connections_per_network: Option<usize>,
    /// Maximum combined send rate of a network's clients, or `None` for no limit. The relay
    /// enforces it by delaying reads. If the network exceeds it by one second's worth of bytes,
    /// the relay also drops messages.
    pub bytes_per_second_per_network: Option<NonZeroU32>,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections: 10_000,
            connections_per_address: 1_000,
            accepts_per_second: NonZeroU32::new(500).expect("is not zero"),
            bytes_per_second: None,
            connections_per_network: None,
            bytes_per_second_per_network: None,
        }
    }
}

/// Why a relay could not start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// An address could not be bound.
    #[error("cannot listen at {address}: {source}")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The underlying I/O error.
        source: std::io::Error,
    },
    /// The certificate or its key cannot be used.
    #[error("{}: {why}", file.display())]
    Certificate {
        /// The file.
        file: PathBuf,
        /// The reason why the file is unusable.
        why: String,
    },
    /// Address discovery uses QUIC and therefore needs a TLS certificate.
    #[error("address discovery needs a certificate")]
    AddressDiscovery,
    /// An entry of [`Config::urls`] is not a valid relay URL.
    #[error("{0:?} is not a relay URL; expected a URL like https://relay.example.com")]
    Url(String),
    /// The policy for tickets would reject every client.
    #[error(transparent)]
    Policy(mosaik_jwt::Refusal),
}
