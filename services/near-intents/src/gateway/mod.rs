//! The gateway role: serves the central relay's API to existing wallets and solvers.
//!
//! | module | responsibility |
//! |---|---|
//! | `guard` | API keys, rate limits, and allowed origins and hosts |
//! | `connections` | sharing the connections among clients |
//! | `http` | HTTP routes for JSON-RPC, settlements and the status page |
//! | `socket` | WebSocket connections of solvers |
//! | `desk` | turning client calls into auction commands and queries |
//! | `page` | the status page |
//!
//! The message formats are defined in `near_intents_core::relay`.
//!
//! A gateway is a non-voting member of the auction's group, or of every shard's. It verifies signatures, so the
//! auctioneers need not. It has no state of its own apart from WebSocket sessions, so any number
//! of gateways can serve one auction, and HTTP clients can switch between them at any time.

mod connections;
mod desk;
mod guard;
mod http;
mod page;
mod socket;

use {
    crate::{Failure, node::Node, shards::Councils},
    desk::Desk,
    guard::Guard,
    mosaik_toolkit::loopback,
    std::{net::SocketAddr, path::PathBuf, sync::Arc},
    tokio::net::TcpListener,
};

/// The gateway's command-line options.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Settings {
    /// The address to listen on. Port 0 picks a free port
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:8645")]
    listen: SocketAddr,
    /// A file of accepted API keys, one per line. Required unless listening on loopback
    #[arg(long, value_name = "FILE")]
    api_keys: Option<PathBuf>,
    /// Listen beyond loopback although the gateway has no TLS, so that API keys cross the network in clear
    #[arg(long)]
    http_plain: bool,
    /// Without API keys, serve every user of this machine instead of only the gateway's own
    #[arg(long, conflicts_with = "api_keys")]
    http_open: bool,
    /// Let web pages of this origin use the gateway, such as `https://wallet.example`
    #[arg(long, value_name = "ORIGIN")]
    allow_origin: Vec<String>,
    /// Answer to this host name too. Without API keys, the default is loopback only. Can be repeated
    #[arg(long, value_name = "HOST", value_parser = guard::host_name)]
    allow_host: Vec<String>,
    /// The maximum number of requests per second for each client
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    rate: u32,
    /// A file with the ticket that gives this gateway its own quotas, in a market with a `charter`
    #[arg(long, value_name = "FILE", requires_all = ["config", "data_dir"])]
    ticket: Option<PathBuf>,
}

/// Serves until the network closes.
pub(crate) async fn run(node: &Node, settings: &Settings) -> Result<(), Failure> {
    let keys = settings.api_keys.as_deref().map(guard::read_keys);
    let guard = Guard::new(
        keys.transpose()?,
        settings.allow_origin.clone(),
        settings.rate,
    )
    .with_hosts(settings.allow_host.clone());
    if !settings.listen.ip().is_loopback() && !guard.has_keys() {
        let why = format!(
            "{} is not a loopback address, so --api-keys is required",
            settings.listen
        );
        return Err(why.into());
    }
    if !settings.listen.ip().is_loopback() && !settings.http_plain {
        let why = format!(
            "API keys would reach {} in clear; listen on loopback behind a proxy with TLS, or pass --http-plain",
            settings.listen
        );
        return Err(why.into());
    }
    let market = node.market()?;
    let listener = TcpListener::bind(settings.listen)
        .await
        .map_err(|why| format!("{}: {why}", settings.listen))?;
    let is_for_own_user = !guard.has_keys() && !settings.http_open;
    if is_for_own_user {
        loopback::check_support(listener.local_addr()?).map_err(|why| {
            format!("cannot tell this machine's users apart: {why}; pass --api-keys or --http-open")
        })?;
    }
    let ticket = settings.ticket.as_deref();
    let network = node.join_with(&market, "gateway", ticket).await?;
    let (councils, notices) = Councils::join(node, &network, &market).await?;
    let desk = Desk::new(councils.clone(), notices, &guard.clients(), settings.rate);
    councils.online().await?;
    println!("serves http://{}", listener.local_addr()?);
    let page = page::Page::new(network.discovery().clone(), councils.clone());
    let server = Arc::new(http::Server { desk, guard, page });
    tokio::select! {
        () = server.serve(listener, is_for_own_user) => Ok(()),
        why = councils.ended() => Err(why),
    }
}
