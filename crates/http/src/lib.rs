//! The HTTP API behind `mosaik gateway` and `mosaik server --http` (ADR 56).
//!
//! `connections` accepts clients, and `dispatch` checks each request against the table in `routes`, from which `openapi`
//! is generated too. The handlers in `api` use dynamic handles that act for the request's `caller`. A gateway holds only
//! caches: leases and the positions of `events` travel with the client.
//!
//! This library exists for the tool. It has no stable API.

mod api;
mod body;
mod cache;
mod caller;
mod connections;
mod deadlines;
mod dispatch;
mod events;
mod http2;
mod json;
mod limits;
mod metrics;
mod objects;
mod openapi;
mod origins;
mod problem;
mod request;
mod response;
mod routes;
mod services;

pub use origins::{Origin, is_loopback};
use {
    caller::Shared,
    core::time::Duration,
    mosaik::{Network, tickets::TicketValidator},
    mosaik_relay::{TlsFiles, tls::Certificate},
    mosaik_toolkit::loopback,
    std::{io, net::SocketAddr, path::PathBuf, sync::Arc},
    tokio::net::TcpListener,
    tokio_rustls::TlsAcceptor,
};

/// The settings of a [`Gateway`].
#[derive(Clone)]
#[non_exhaustive]
pub struct Config {
    /// PEM files with the certificate chain and its key, which are reloaded when they change.
    pub tls: Option<(PathBuf, PathBuf)>,
    /// The web pages that may use the API.
    pub origins: Vec<Origin>,
    /// Lets a node that enforces no credentials serve other users and machines without a token.
    pub is_open: bool,
    /// Lets the gateway listen beyond loopback without a certificate.
    pub allows_plain: bool,
    /// The ticket rules that are part of the ids of collections and functions.
    pub validators: Vec<Arc<dyn TicketValidator>>,
    /// The services that may answer calls of functions. If there are none, any node may.
    pub services: Vec<String>,
    /// How long a connection stays open without a request. Default: 90 s.
    pub idle_timeout: Duration,
    /// How long running requests get to finish when the gateway stops. Default: 3 s.
    pub finish_timeout: Duration,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            tls: None,
            origins: Vec::new(),
            is_open: false,
            allows_plain: false,
            validators: Vec::new(),
            services: Vec::new(),
            idle_timeout: Duration::from_secs(90),
            finish_timeout: Duration::from_secs(3),
        }
    }
}

/// Why a [`Gateway`] cannot start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The node has no credentials, and the address is not on loopback.
    #[error(
        "without --credentials, the HTTP API listens only on loopback. --http-open lets everyone who reaches {0} use all data"
    )]
    Exposed(SocketAddr),
    /// The gateway has no certificate, and the address is not on loopback.
    #[error(
        "tokens and data would reach {0} unencrypted. Give --http-cert and --http-key, or --http-plain if a proxy or the network encrypts them"
    )]
    Plain(SocketAddr),
    /// The node has no credentials, and the system does not tell which user has connected.
    #[error(
        "the HTTP API cannot keep this machine's other users out: {0}. Give --credentials, or --http-open to let them use all data"
    )]
    UnknownUsers(#[source] io::Error),
    /// Services are required, but the node cannot recognize any.
    #[error("--require-service needs --credentials")]
    NoCredentials,
    /// The address cannot be used.
    #[error("cannot listen on {0}: {1}")]
    Listen(SocketAddr, #[source] io::Error),
    /// The certificate or its key cannot be used.
    #[error(transparent)]
    Tls(#[from] mosaik_relay::Error),
}

/// An HTTP server for one node.
pub struct Gateway {
    listener: TcpListener,
    address: SocketAddr,
    tls: Option<(TlsAcceptor, Arc<Certificate>)>,
    max_connections: usize,
    shared: Arc<Shared>,
}

impl Gateway {
    /// Listens on `address`. The node must be a server, or have the role of a client.
    pub fn bind(network: &Network, address: SocketAddr, config: Config) -> Result<Self, Error> {
        let mut tls = None;
        if let Some((certificates, key)) = config.tls.clone() {
            let certificate = Certificate::load(TlsFiles { certificates, key })?;
            let mut server = certificate.config()?;
            server.alpn_protocols = [http2::ALPN, b"http/1.1", b"http/1.0"]
                .map(Vec::from)
                .into();
            tls = Some((Arc::new(server).into(), certificate));
        }
        let max_connections = connections::max_connections();
        let shared = Arc::new(Shared::new(
            network,
            config,
            address.ip().is_loopback(),
            max_connections,
        ));
        if !shared.config.services.is_empty() && !shared.has_credentials {
            return Err(Error::NoCredentials);
        }
        if !address.ip().is_loopback() {
            if shared.is_local_only() {
                return Err(Error::Exposed(address));
            }
            if tls.is_none() && !shared.config.allows_plain {
                return Err(Error::Plain(address));
            }
        }
        let failed = |why| Error::Listen(address, why);
        let listener = connections::listen(address).map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        if shared.is_local_only() {
            loopback::check_support(address).map_err(Error::UnknownUsers)?;
        }
        Ok(Self {
            listener,
            address,
            tls,
            max_connections,
            shared,
        })
    }

    /// Returns the API's URL.
    pub fn url(&self) -> String {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        format!("{scheme}://{}", self.address)
    }

    /// Serves until `stop` resolves. Running requests then get [`Config::finish_timeout`].
    pub async fn serve(self, stop: impl Future<Output = ()>) {
        let (acceptor, certificate) = self.tls.unzip();
        let upkeep = async {
            let renewal = futures::future::OptionFuture::from(certificate.map(Certificate::renew));
            tokio::join!(renewal, self.shared.choose_cluster(), self.shared.sweep());
        };
        tokio::select! {
            () = connections::serve(self.listener, acceptor, &self.shared, self.max_connections, stop) => {}
            () = upkeep => {}
        }
        self.shared.clear();
    }
}
