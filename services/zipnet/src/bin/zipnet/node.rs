//! The options for joining the network, and the reasons for which a process stops.

use {
    crate::{Failure, init::CONFIG_FILE, keys, text},
    core::time::Duration,
    mosaik::{
        Network, SecretKey,
        deployments::BindError,
        discovery::Seed,
        network::Preset,
        tickets::{Jwt, Ticket},
    },
    mosaik_toolkit::network,
    std::{net::SocketAddr, path::PathBuf},
    zipnet::{ConfigFile, Error, Role, Untyped},
};

const RETRY_DELAY: Duration = Duration::from_millis(200);

/// The options of every role.
#[derive(clap::Args)]
pub(crate) struct Node {
    /// The deployment's configuration file
    #[arg(short, long, value_name = "FILE", default_value = CONFIG_FILE)]
    pub(crate) config: PathBuf,
    /// How far the network reaches: isolated, local, lan or internet. Overrides the file
    #[arg(long)]
    preset: Option<Preset>,
    #[command(flatten)]
    access: network::Access,
    /// A node through which to join, besides those in the file. Repeatable
    #[arg(long = "peer", value_name = "[ID@]HOST:PORT")]
    peers: Vec<Seed>,
    /// The UDP address to listen on. Repeatable [default: a free port]
    #[arg(long, value_name = "IP:PORT")]
    bind: Vec<SocketAddr>,
    /// Also announce this address, such as a container's published port. Repeatable.
    #[arg(long, value_name = "IP:PORT", value_parser = network::parse_external_address)]
    external_address: Vec<SocketAddr>,
    /// Serve Prometheus metrics at this address
    #[arg(long, value_name = "IP:PORT")]
    metrics: Option<SocketAddr>,
}

impl Node {
    /// Joins in `role`, or as the operator. An attested node generates a key instead of using `key`.
    pub(crate) async fn join(
        &self,
        file: &ConfigFile,
        role: Option<Role>,
        key: Option<SecretKey>,
    ) -> Result<Network, Failure> {
        let own = key.as_ref().map(SecretKey::public);
        let builder = file.network_with(
            self.preset,
            &self.access,
            &self.peers,
            &self.bind,
            &self.external_address,
            own,
        )?;
        let mut builder = builder.with_prometheus_addr(self.metrics);
        if let Some(key) = key {
            builder = builder.with_secret_key(key);
        }
        Ok(file.join_with(builder, role).await?)
    }
}

/// The options of clients and readers.
#[derive(clap::Args)]
pub(crate) struct User {
    #[command(flatten)]
    node: Node,
    /// The file with this node's secret key, from `zipnet keygen` [default: a new key]
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    /// The file with this node's ticket, if the deployment requires one
    #[arg(long, value_name = "FILE", requires = "key")]
    ticket: Option<PathBuf>,
    /// For demos: use a configuration that pins no servers, although anybody could pose as them
    #[arg(long)]
    allow_unpinned_servers: bool,
    /// Let a client serve --metrics beyond this machine, although they show when the client talks
    #[arg(long, requires = "metrics")]
    allow_remote_metrics: bool,
}

impl User {
    pub(crate) fn file(&self) -> Result<ConfigFile, Failure> {
        Ok(ConfigFile::read(&self.node.config)?)
    }

    /// Returns the file's deployment, with the options that apply only to this process.
    pub(crate) fn deployment(&self, file: &ConfigFile) -> Untyped {
        let mut config = file.config().clone();
        if self.allow_unpinned_servers {
            config = config.allow_unpinned_servers();
        }
        Untyped::new(config, file.deployment().datum())
    }

    pub(crate) async fn join(&self, file: &ConfigFile, role: Role) -> Result<Network, Failure> {
        let is_remote = self
            .node
            .metrics
            .is_some_and(|address| !address.ip().is_loopback());
        if role == Role::Client && is_remote && !self.allow_remote_metrics {
            return Err(
                "a client's metrics show when it talks: give --metrics a loopback address, \
                 or pass --allow-remote-metrics"
                    .into(),
            );
        }
        if self.key.is_some() && file.is_attested(role) {
            return Err("an attested node makes its own key: leave out --key".into());
        }
        let key = self.key.as_deref().map(keys::read).transpose()?;
        let ticket = self.ticket(file.deployment(), role, key.as_ref())?;
        let network = self.node.join(file, Some(role), key).await?;
        if let Some(ticket) = ticket {
            network.discovery().add_ticket(ticket);
        }
        Ok(network)
    }

    /// Reads the ticket and checks it as the servers will, since they do not say why they refuse.
    fn ticket(
        &self,
        of: &Untyped,
        role: Role,
        key: Option<&SecretKey>,
    ) -> Result<Option<Ticket>, Failure> {
        let validator = role.validator(of.config().keys(role));
        let Some((path, key)) = self.ticket.as_ref().zip(key) else {
            return match validator {
                Some(_) => Err(format!(
                    "every {} needs a ticket: pass --key and --ticket",
                    role.name()
                )
                .into()),
                None => Ok(None),
            };
        };
        let token = text::read_file(path)?.trim().to_owned();
        if let Some(validator) = &validator {
            let now = std::time::SystemTime::now().into();
            let checked = validator.check(token.as_bytes(), key.public().as_bytes(), now);
            checked.map_err(|why| {
                format!(
                    "{} does not admit this key as a {}: {why}",
                    path.display(),
                    role.name()
                )
            })?;
        }
        Ok(Some(Ticket::new(Jwt::CLASS, token.into())))
    }
}

/// Repeats `open` while the deployment may still be starting.
pub(crate) async fn when_served<T>(open: impl AsyncFn() -> Result<T, Error>) -> Result<T, Failure> {
    let mut said = String::new();
    loop {
        match open().await {
            Err(
                error @ (Error::Unavailable(_)
                | Error::Bind(
                    BindError::NotServed
                    | BindError::Unreachable
                    | BindError::ServersRefused { .. },
                )),
            ) => {
                if said != error.to_string() {
                    said = error.to_string();
                    eprintln!("zipnet: waiting: {}", text::printable(&said));
                }
                tokio::time::sleep(RETRY_DELAY).await;
            }
            other => return Ok(other?),
        }
    }
}

/// Resolves on SIGTERM, SIGINT or SIGHUP. With `attended`, also when standard input closes.
pub(crate) async fn stopped(attended: bool) {
    tokio::select! {
        () = mosaik::shutdown_signal() => {}
        () = mosaik_toolkit::process::stdin_closed(), if attended => {}
    }
}
