//! `mosaik gateway`, and the options that it shares with `mosaik server --http`.

use {
    crate::{
        admission::{RoleArgs, Rule},
        args::{NetworkArgs, parse_time},
        failure::Failure,
        files::in_file,
        health::{self, Health},
        session::{self, interrupted, say},
    },
    clap::{Args, ValueHint},
    core::{convert::Infallible, time::Duration},
    mosaik::{
        CollectionConfig, Network,
        collections::dynamic::Search,
        keepers::{self, Cluster, Role},
        network::environment::check_private,
    },
    mosaik_http::{Config, Error, Gateway, Origin},
    std::{
        net::{Ipv4Addr, SocketAddr},
        path::PathBuf,
        sync::Arc,
    },
    tokio::{
        net::TcpListener,
        sync::watch,
        time::{sleep, timeout},
    },
};

pub(crate) const HELP: &str = "\
A gateway keeps no data, so run as many as you like. `mosaik server --http` has one built in.
  mosaik gateway -n shop --http 127.0.0.1:8080
  curl 127.0.0.1:8080/topics/orders/items -d '{\"item\": \"tea\", \"count\": 2}'
  curl 127.0.0.1:8080/openapi.json
With --credentials, every request needs a token from `mosaik credentials token`.
Under `report-only`, this user's requests on loopback need none, and nobody's do with --http-open.";

const HEADING: &str = "HTTP API";
const DEFAULT_DRAIN: Duration = Duration::from_secs(5);
/// The default deadline of a call.
const FINISH_TIMEOUT: Duration = Duration::from_secs(30);
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// Outlasts an election, which should not take every gateway out of service.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, Args)]
pub(crate) struct HttpArgs {
    /// Serve the HTTP API. Without --credentials, the address must be on loopback, and only this user is served.
    #[arg(long, value_name = "ADDRESS:PORT", help_heading = HEADING, value_parser = parse_address)]
    http: Option<SocketAddr>,
    /// A PEM file with the certificate chain for HTTPS. It is reloaded when it changes.
    #[arg(long, value_name = "FILE", help_heading = HEADING, value_hint = ValueHint::FilePath, requires_all = ["http", "http_key"])]
    http_cert: Option<PathBuf>,
    /// A PEM file with the certificate's private key.
    #[arg(long, value_name = "FILE", help_heading = HEADING, value_hint = ValueHint::FilePath, requires = "http_cert")]
    http_key: Option<PathBuf>,
    /// Listen beyond loopback without a certificate, because a proxy or the network encrypts the traffic.
    #[arg(long, help_heading = HEADING, requires = "http", conflicts_with = "http_cert")]
    http_plain: bool,
    /// Let the web pages from this origin, such as `https://shop.example`, use the API. Repeatable.
    #[arg(long, value_name = "ORIGIN", help_heading = HEADING, requires = "http")]
    http_origin: Vec<Origin>,
    /// Without --credentials, or under `report-only`, serve any user, address and Host without a token. Everyone who reaches the port can then use all data.
    #[arg(long, help_heading = HEADING, requires = "http")]
    http_open: bool,
    /// Close a connection that has had no request for this long. It should exceed the time for which a proxy reuses one [default: 90s]
    #[arg(long, value_name = "TIME", help_heading = HEADING, requires = "http", value_parser = parse_idle)]
    http_idle: Option<Duration>,
    /// Send HTTP calls of functions only to handlers of this service. Repeatable. Otherwise, any service with the right `work` on a function may answer.
    #[arg(long, value_name = "NAME", help_heading = HEADING, requires = "http", value_parser = parse_service)]
    require_service: Vec<String>,
}

fn parse_idle(text: &str) -> Result<Duration, &'static str> {
    let time = parse_time(text)?;
    let is_usable = (Duration::from_secs(1)..=Duration::from_hours(24)).contains(&time);
    is_usable
        .then_some(time)
        .ok_or("expected a time from 1s to 1d")
}

fn parse_service(text: &str) -> Result<String, String> {
    let name = crate::names::parse_service(text)?;
    mosaik::gateway::check_service(&name).map(|()| name)
}

pub(super) fn parse_address(text: &str) -> Result<SocketAddr, &'static str> {
    let text = text.trim().to_ascii_lowercase();
    let port = text.strip_prefix("localhost:").unwrap_or(&text).parse();
    let local = port.map(|port| (Ipv4Addr::LOCALHOST, port).into());
    local
        .or_else(|_| text.parse())
        .map_err(|_| "expected an IP address and a port, such as 127.0.0.1:8080")
}

impl HttpArgs {
    pub(crate) fn bind(
        self,
        network: &Network,
        rules: &[Rule],
        finish_timeout: Duration,
    ) -> Result<Option<Gateway>, Failure> {
        let Some(address) = self.http else {
            return Ok(None);
        };
        if let Some(key) = &self.http_key {
            check_private(key).map_err(|why| in_file(key, why))?;
        }
        let mut config = Config::default();
        config.allows_plain = self.http_plain;
        config.tls = self.http_cert.zip(self.http_key);
        (config.origins, config.is_open) = (self.http_origin, self.http_open);
        config.services = self.require_service;
        config.idle_timeout = self.http_idle.unwrap_or(config.idle_timeout);
        config.finish_timeout = finish_timeout;
        config.validators = rules
            .iter()
            .map(|it| Arc::new(it.validator()) as _)
            .collect();
        match Gateway::bind(network, address, config) {
            Ok(gateway) => Ok(Some(gateway)),
            Err(
                why @ (Error::Exposed(_)
                | Error::Plain(_)
                | Error::UnknownUsers(_)
                | Error::NoCredentials),
            ) => Err(Failure::usage(why)),
            Err(why) => Err(Failure::new(why)),
        }
    }
}

/// Waits until the gateway can serve, and says so. Returns `false` if the process is interrupted first.
async fn announce(network: &Network, gateway: &Gateway) -> bool {
    // Until the node knows its first peers, their functions would seem not to exist.
    let search = Search::new(network, "", CollectionConfig::default());
    tokio::select! {
        () = search.settled() => say!("the HTTP API is at {}", gateway.url()),
        () = interrupted() => return false,
    }
    true
}

/// Serves a server's API, if it has one, until the process is interrupted.
pub(crate) async fn serve(network: &Network, gateway: Option<Gateway>) {
    match gateway {
        Some(gateway) if announce(network, &gateway).await => gateway.serve(interrupted()).await,
        _ => interrupted().await,
    }
}

/// Asks the servers at a fixed rate, so that requests for `/readyz` cannot load them.
async fn watch_servers(network: &Network, health: &watch::Sender<Health>) -> Infallible {
    let cluster = Cluster::new(network).with_timeout(PROBE_TIMEOUT / 2);
    loop {
        // This request needs no grant, but a server that is in touch with its majority.
        let ready = match timeout(PROBE_TIMEOUT, cluster.grants()).await {
            // Servers without credentials answer that they have no grants.
            Ok(Ok(_) | Err(keepers::Error::Invalid(_))) => Ok(()),
            Ok(Err(why)) => Err(why.to_string()),
            Err(_) => Err(format!("no server has answered within {PROBE_TIMEOUT:?}")),
        };
        health.send_modify(|shown| shown.ready = ready);
        sleep(PROBE_INTERVAL).await;
    }
}

/// Serves until the process is interrupted, and then for the time to `drain`.
async fn serve_and_drain(
    network: &Network,
    gateway: Gateway,
    probes: Option<&TcpListener>,
    drain: Duration,
) {
    let health = watch::Sender::new(Health {
        alive: Ok(()),
        ready: Err("the gateway is starting".to_owned()),
    });
    let stop = async {
        tokio::select! {
            never = watch_servers(network, &health), if probes.is_some() => match never {},
            () = interrupted() => {}
        }
        health.send_modify(|shown| shown.ready = Err("the gateway is stopping".to_owned()));
        sleep(drain).await;
    };
    let serving = async {
        if announce(network, &gateway).await {
            gateway.serve(stop).await;
        }
    };
    tokio::select! {
        () = serving => {}
        never = health::serve(probes, health.subscribe()) => match never {},
    }
}

#[derive(Debug, Args)]
#[command(mut_arg("http", |it| it.required(true)))]
pub(crate) struct GatewayArgs {
    #[command(flatten)]
    network: NetworkArgs,
    #[command(flatten)]
    role: RoleArgs,
    /// Also serve the collections and functions that require tickets with this rule. Repeatable. Callers bring their own tickets.
    #[arg(long, value_name = "RULE")]
    validator: Vec<Rule>,
    /// Serve /livez and /readyz over HTTP. The gateway is ready while its servers answer.
    #[arg(long, value_name = "ADDRESS:PORT")]
    health: Option<SocketAddr>,
    /// Serve Prometheus metrics over HTTP.
    #[arg(long, value_name = "ADDRESS:PORT")]
    metrics: Option<SocketAddr>,
    /// When asked to stop, fail /readyz and keep serving for this long, so that load balancers notice [default: 5s with --health, otherwise 0]
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    drain: Option<Duration>,
    #[command(flatten)]
    http: HttpArgs,
}

pub(crate) async fn run(args: GatewayArgs) -> Result<(), Failure> {
    if args.role.role()?.is_some_and(|it| it != Role::Client) {
        return Err(Failure::usage(
            "a gateway keeps no data, so its role is `client`; a server takes --http itself",
        ));
    }
    let node = args.role.apply(args.network.builder(Vec::new())?)?;
    let probes = health::bind(args.health).await?;
    let drain = args
        .drain
        .or(args.health.map(|_| DEFAULT_DRAIN))
        .unwrap_or_default();
    let node = node.with(|it| {
        it.with_role(Role::Client)
            .with_prometheus_addr(args.metrics)
    });
    let network = session::start(node).await?;
    let outcome = match args.http.bind(&network, &args.validator, FINISH_TIMEOUT) {
        Ok(gateway) => {
            let gateway = gateway.expect("the command requires --http");
            Box::pin(serve_and_drain(&network, gateway, probes.as_ref(), drain)).await;
            Ok(())
        }
        Err(failure) => Err(failure),
    };
    network.close().await;
    outcome
}
