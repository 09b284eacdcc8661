//! `mosaik gateway`, and the options that it shares with `mosaik server --http`.

use {
    crate::{
        admission::{RoleArgs, Rule},
        args::NetworkArgs,
        failure::Failure,
        session::{self, interrupted, say},
    },
    clap::{Args, ValueHint},
    mosaik::{CollectionConfig, Network, collections::dynamic::Search, keepers::Role},
    mosaik_http::{Config, Error, Gateway, Origin},
    std::{
        net::{Ipv4Addr, SocketAddr},
        path::PathBuf,
        sync::Arc,
    },
};

pub(crate) const HELP: &str = "\
A gateway keeps no data, so run as many as you like. `mosaik server --http` has one built in.
  mosaik gateway -n shop --http 127.0.0.1:8080
  curl 127.0.0.1:8080/topics/orders/items -d '{\"item\": \"tea\", \"count\": 2}'
  curl 127.0.0.1:8080/openapi.json
With --credentials, every request needs a token from `mosaik credentials token`.
Under `report-only`, a request needs none on loopback, or with --http-open.";

const HEADING: &str = "HTTP API";

#[derive(Clone, Debug, Args)]
pub(crate) struct HttpArgs {
    /// Serve the HTTP API. Without --credentials, the address must be on loopback.
    #[arg(long, value_name = "ADDRESS:PORT", help_heading = HEADING, value_parser = parse_address)]
    http: Option<SocketAddr>,
    /// A PEM file with the certificate chain for HTTPS. It is reloaded when it changes.
    #[arg(long, value_name = "FILE", help_heading = HEADING, value_hint = ValueHint::FilePath, requires_all = ["http", "http_key"])]
    http_cert: Option<PathBuf>,
    /// A PEM file with the certificate's private key.
    #[arg(long, value_name = "FILE", help_heading = HEADING, value_hint = ValueHint::FilePath, requires = "http_cert")]
    http_key: Option<PathBuf>,
    /// Let the web pages from this origin, such as `https://shop.example`, use the API. Repeatable.
    #[arg(long, value_name = "ORIGIN", help_heading = HEADING, requires = "http")]
    http_origin: Vec<Origin>,
    /// Without --credentials, or under `report-only`, serve any address and Host without a token. Everyone who reaches the port can then use all data.
    #[arg(long, help_heading = HEADING, requires = "http")]
    http_open: bool,
    /// Send HTTP calls of functions only to handlers of this service. Repeatable. Otherwise, any service can serve any name.
    #[arg(long, value_name = "NAME", help_heading = HEADING, requires = "http", value_parser = parse_service)]
    require_service: Vec<String>,
}

fn parse_service(text: &str) -> Result<String, String> {
    let name = crate::names::parse_service(text)?;
    mosaik::gateway::check_service(&name).map(|()| name)
}

fn parse_address(text: &str) -> Result<SocketAddr, &'static str> {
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
    ) -> Result<Option<Gateway>, Failure> {
        let Some(address) = self.http else {
            return Ok(None);
        };
        let mut config = Config::default();
        config.tls = self.http_cert.zip(self.http_key);
        (config.origins, config.is_open) = (self.http_origin, self.http_open);
        config.services = self.require_service;
        config.validators = rules
            .iter()
            .map(|it| Arc::new(it.validator()) as _)
            .collect();
        match Gateway::bind(network, address, config) {
            Ok(gateway) => Ok(Some(gateway)),
            Err(why @ (Error::Exposed(_) | Error::NoCredentials)) => {
                Err(Failure::usage(why.to_string()))
            }
            Err(why) => Err(Failure::new(why.to_string())),
        }
    }
}

/// Serves the API, if there is one, until the process is interrupted.
pub(crate) async fn serve(network: &Network, gateway: Option<Gateway>) {
    let Some(gateway) = gateway else {
        return interrupted().await;
    };
    // Until the node knows its first peers, their functions would seem not to exist.
    let search = Search::new(network, "", CollectionConfig::default());
    tokio::select! {
        () = search.settled() => say!("the HTTP API is at {}", gateway.url()),
        () = interrupted() => return,
    }
    gateway.serve(interrupted()).await;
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
    let network = session::start(node.with(|it| it.with_role(Role::Client))).await?;
    let outcome = match args.http.bind(&network, &args.validator) {
        Ok(gateway) => {
            serve(&network, gateway).await;
            Ok(())
        }
        Err(failure) => Err(failure),
    };
    network.close().await;
    outcome
}
