//! `mosaik relay`: forwards traffic between nodes that cannot connect directly.

use {
    crate::{
        admission::{Trust, parse_claim},
        failure::Failure,
        files::in_file,
        io::output,
        session::interrupted,
    },
    clap::{Args, ValueHint},
    core::num::{NonZeroU32, NonZeroUsize},
    mosaik::{
        NetworkId,
        network::environment::check_private,
        tickets::{Jwt, Refusal},
    },
    mosaik_relay::{Access, Config, Error, Limits, Relay, TlsFiles},
    serde_json::Value,
    std::{
        net::{Ipv4Addr, Ipv6Addr, SocketAddr},
        path::PathBuf,
    },
};

const PLAIN_PORT: u16 = 3340;
/// The default UDP port on which nodes discover their public address.
const ADDRESS_PORT: u16 = 7842;

pub(crate) const HELP: &str = "\
On this machine, to try it:
  mosaik relay
On a server, for the members of two networks:
  mosaik relay --cert chain.pem --key key.pem --url https://relay.example.com -n weather -n shop
Only for nodes with a ticket (`mosaik ticket`), until it expires:
  mosaik relay --cert chain.pem --key key.pem --url https://relay.example.com --tickets office.jwks -n weather
  mosaik ticket issue --key office.key --peer ID --audience weather

Programs use it with `with_relay_mode(RelayMode::custom([\"https://relay.example.com\".parse()?]))`, and show
a ticket with `with_relay_token`. Members of different networks never reach each other through the relay.";

#[derive(Debug, Args)]
pub(crate) struct RelayArgs {
    /// Where to listen [default: 127.0.0.1:3340, or port 443 of all addresses with a certificate]
    #[arg(short, long, value_name = "ADDRESS")]
    listen: Option<SocketAddr>,
    /// A PEM file with the certificate chain. It is reloaded when it changes.
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, requires = "key")]
    cert: Option<PathBuf>,
    /// A file with the certificate's private key, in PEM.
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, requires = "cert")]
    key: Option<PathBuf>,
    /// Listen beyond loopback without a certificate, because a proxy or the network encrypts the traffic.
    #[arg(long, conflicts_with = "cert")]
    plain: bool,
    /// A public URL of this relay. If set, the relay rejects handshakes that were signed for
    /// another relay's URL, so they cannot be replayed here. Repeatable.
    #[arg(long = "url", value_name = "URL")]
    urls: Vec<String>,
    /// Listen beyond loopback without --url. Another relay that a client uses can then pose as that client here.
    #[arg(long, conflicts_with = "urls")]
    any_url: bool,
    /// Listen beyond loopback without --network or --tickets, and relay for everybody.
    #[arg(long, conflicts_with_all = ["networks", "tickets"])]
    open: bool,
    /// A network to serve: its name, or its id as 64 hex digits. Repeatable [default: all]
    #[arg(short, long = "network", value_name = "NAME", value_parser = crate::names::parse)]
    networks: Vec<String>,
    /// Require a ticket signed by a key in this file: a key set (JWKS), a JWK, or keys or
    /// certificates in PEM. With --network, the ticket's audience must be the network.
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    tickets: Option<PathBuf>,
    /// A file that lists revoked tickets, as for `mosaik ticket verify`.
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, requires = "tickets")]
    revocations: Option<PathBuf>,
    /// The claim of a ticket that holds the client's id. It needs --claim, or --network unless it is
    /// `aud`, or --allow-any-account [default: `cnf`, or else `sub`]
    #[arg(long, value_name = "NAME", requires = "tickets")]
    peer_claim: Option<String>,
    /// A claim that every ticket must have. The value is JSON or plain text. Repeatable.
    #[arg(long = "claim", value_name = "NAME=VALUE", value_parser = parse_claim, requires = "tickets")]
    claims: Vec<(String, Value)>,
    /// With --peer-claim, relay for every user and application of the identity provider.
    #[arg(long, requires = "peer_claim")]
    allow_any_account: bool,
    /// Maximum number of concurrent connections.
    #[arg(long, value_name = "N", default_value_t = Limits::default().connections, value_parser = at_least_one)]
    connections: usize,
    /// Maximum number of concurrent connections from one IP address.
    #[arg(long, value_name = "N", default_value_t = Limits::default().connections_per_address, value_parser = at_least_one)]
    connections_per_address: usize,
    /// Bytes per second that one client may send, such as 5MB [default: unlimited]
    #[arg(long, value_name = "SIZE", value_parser = rate)]
    rate: Option<NonZeroU32>,
    /// Maximum number of concurrent clients of one network [default: no separate limit]
    #[arg(long, value_name = "N", value_parser = at_least_one)]
    connections_per_network: Option<usize>,
    /// Bytes per second that the clients of one network may send together [default: unlimited]
    #[arg(long, value_name = "SIZE", value_parser = rate)]
    rate_per_network: Option<NonZeroU32>,
    /// The UDP port on which nodes discover their public address for NAT traversal. Used only with
    /// --cert.
    #[arg(long, value_name = "PORT", default_value_t = ADDRESS_PORT)]
    address_port: u16,
    /// Serve metrics in Prometheus' format at this address, at /metrics.
    #[arg(long, value_name = "ADDRESS")]
    metrics: Option<SocketAddr>,
}

fn rate(text: &str) -> Result<NonZeroU32, &'static str> {
    let bytes = u32::try_from(super::topic::parse::size(text)?).ok();
    bytes
        .and_then(NonZeroU32::new)
        .ok_or("at least 1 byte, and less than 4GiB")
}

fn at_least_one(text: &str) -> Result<usize, String> {
    let number: NonZeroUsize = text.trim().parse().map_err(|why| format!("{why}"))?;
    Ok(number.get())
}

/// Refuses to serve other machines without a protection that no option has waived.
fn check_exposure(args: &RelayArgs, address: SocketAddr) -> Result<(), Failure> {
    let protections = [
        (
            args.open || args.tickets.is_some() || !args.networks.is_empty(),
            "--network NAME or --tickets FILE, or --open to relay for everybody",
        ),
        (
            args.plain || args.cert.is_some(),
            "--cert and --key, or --plain to receive access tokens unencrypted",
        ),
        (
            args.any_url || !args.urls.is_empty(),
            "--url with its public URL, or --any-url to accept handshakes that were signed for other relays",
        ),
    ];
    let missing = protections.into_iter().filter(|(is_given, _)| !is_given);
    let missing: Vec<_> = missing.map(|(_, options)| options).collect();
    if address.ip().is_loopback() || missing.is_empty() {
        return Ok(());
    }
    Err(Failure::usage(format!(
        "other machines can reach {address}, so the relay needs:\n  {}",
        missing.join("\n  ")
    )))
}

pub(crate) async fn run(args: RelayArgs) -> Result<(), Failure> {
    if let Some(key) = &args.key {
        check_private(key).map_err(|why| in_file(key, why))?;
    }
    let tickets = read_trust(&args)?;
    let mut config = Config::default();
    let files = args.cert.clone().zip(args.key.clone());
    config.tls = files.map(|(certificates, key)| TlsFiles { certificates, key });
    config.address = match (args.listen, &config.tls) {
        (Some(address), _) => address,
        (None, None) => (Ipv4Addr::LOCALHOST, PLAIN_PORT).into(),
        (None, Some(_)) => (Ipv6Addr::UNSPECIFIED, 443).into(),
    };
    check_exposure(&args, config.address)?;
    if config.tls.is_some() {
        config.address_discovery = Some((config.address.ip(), args.address_port).into());
    }
    config.metrics = args.metrics;
    config.urls.clone_from(&args.urls);
    config.limits.connections = args.connections;
    config.limits.connections_per_address = args.connections_per_address;
    config.limits.bytes_per_second = args.rate;
    config.limits.connections_per_network = args.connections_per_network;
    config.limits.bytes_per_second_per_network = args.rate_per_network;
    let networks: Vec<NetworkId> = args
        .networks
        .iter()
        .map(|name| name.as_str().into())
        .collect();
    config.access = match &tickets {
        Some(tickets) => {
            let policy = Box::new(policy(tickets, &args)?);
            Access::Tickets { policy, networks }
        }
        None if networks.is_empty() => Access::Everyone,
        None => Access::Networks(networks),
    };
    let scheme = if config.tls.is_some() {
        "https"
    } else {
        "http"
    };
    let relay = Relay::start(config).await;
    let relay = relay.map_err(|error| match error {
        Error::Policy(Refusal::NoAccountRule) => Failure::usage(
            "--peer-claim would admit every account of the identity provider; add --claim, or \
             --network unless the peer claim is `aud`, or pass --allow-any-account",
        ),
        other => Failure::new(other),
    })?;
    let address = relay.address();
    output::announce(format!("listening at {scheme}://{address}\n"));
    tokio::select! {
        () = renew(tickets.as_ref()) => {}
        () = interrupted() => {}
    }
    relay.close().await;
    Ok(())
}

fn policy(trust: &Trust, args: &RelayArgs) -> Result<Jwt, Failure> {
    let mut policy = trust.policy(Vec::new())?;
    policy = args.peer_claim.iter().fold(policy, Jwt::with_peer_claim);
    for (name, value) in &args.claims {
        policy = policy.require_claim(name, value.clone());
    }
    if args.allow_any_account {
        policy = policy.allow_any_account();
    }
    Ok(policy)
}

/// Reloads the key and revocation files when they change. Never returns.
async fn renew(trust: Option<&Trust>) {
    match trust {
        Some(trust) => trust.follow().await,
        None => std::future::pending().await,
    }
}

fn read_trust(args: &RelayArgs) -> Result<Option<Trust>, Failure> {
    let Some(keys) = &args.tickets else {
        return Ok(None);
    };
    let trust = Trust::read(Some(keys), None, args.revocations.as_deref())?;
    trust.report_skipped();
    Ok(Some(trust))
}
