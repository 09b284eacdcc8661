//! The commands that run a server, an aggregator or a reader, and the operator's command.

use {
    crate::{
        Failure,
        init::SECRET_FILE,
        keys,
        node::{Node, User, stopped, when_served},
        text::Format,
    },
    futures::StreamExt,
    mosaik::{Digest, Network, SecretKey},
    std::{
        io::{ErrorKind, Write},
        net::SocketAddr,
        path::{Path, PathBuf},
    },
    zipnet::{ConfigFile, Entry, Role, ServerSettings, Untyped},
};

#[derive(clap::Args)]
pub(crate) struct Server {
    #[command(flatten)]
    node: Node,
    /// The file with this server's secret key
    #[arg(long, value_name = "FILE")]
    key: PathBuf,
    /// The file with the secret that all servers share [default: committee.secret, beside the key]
    #[arg(long, value_name = "FILE")]
    committee_secret: Option<PathBuf>,
    /// The directory for the committee's log [default: beside the key, as server-1.data]
    #[arg(long, value_name = "DIRECTORY")]
    data_dir: Option<PathBuf>,
    /// The UDP address on which the other servers reach this one. Repeatable [default: a free port]
    #[arg(long, value_name = "IP:PORT")]
    committee_bind: Vec<SocketAddr>,
}

/// Names the key file if the configuration does not list its key.
fn naming(key: Option<&Path>, error: zipnet::Error) -> Failure {
    match (&error, key) {
        (zipnet::Error::NotPinned(_), Some(path)) => format!("{}: {error}", path.display()).into(),
        (zipnet::Error::NotPinned(_), None) => {
            "the configuration pins aggregators: pass --key".into()
        }
        _ => error.into(),
    }
}

fn announce(role: Role, deployment: &Untyped, network: &Network) {
    let (name, id) = (deployment.config().name(), deployment.deployment_id());
    eprintln!(
        "{} of {name} ({})",
        role.name(),
        hex::encode(&id.as_bytes()[..5])
    );
    let node = network.local().addr();
    for address in node.ip_addrs() {
        eprintln!("listening as {}@{address}", node.id);
    }
}

impl Server {
    pub(crate) async fn run(self, attended: bool) -> Result<(), Failure> {
        let stop = stopped(attended);
        let file = ConfigFile::read(&self.node.config)?;
        let key = keys::read(&self.key)?;
        let secret = self
            .committee_secret
            .unwrap_or_else(|| self.key.with_file_name(SECRET_FILE));
        let secret = keys::read(&secret)?.to_bytes();
        let data_dir = self
            .data_dir
            .unwrap_or_else(|| self.key.with_extension("data"));
        // The node's id survives restarts, so that others can list it as a peer. It differs between
        // deployments, so that one key can serve a deployment and its successor at once.
        let node_key = Digest::from_bytes(key.to_bytes()).derive(file.deployment().deployment_id());
        let node_key = SecretKey::from_bytes(node_key.as_bytes());
        let network = self
            .node
            .join(&file, Some(Role::Server), Some(node_key))
            .await?;
        let settings =
            ServerSettings::new(key, secret, data_dir).with_addresses(self.committee_bind);
        let server = file.deployment().serve(&network, settings).await;
        let server = server.map_err(|error| naming(Some(&self.key), error))?;
        announce(Role::Server, file.deployment(), &network);
        let report = async {
            server.ready().await;
            eprintln!("ready");
            core::future::pending().await
        };
        let ended = tokio::select! {
            () = stop => Ok(()),
            error = server.failed() => Err(error.into()),
            never = report => never,
        };
        server.close().await;
        network.close().await;
        ended
    }
}

#[derive(clap::Args)]
pub(crate) struct Aggregator {
    #[command(flatten)]
    node: Node,
    /// The file with the aggregators' secret key
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
}

impl Aggregator {
    pub(crate) async fn run(self, attended: bool) -> Result<(), Failure> {
        let file = ConfigFile::read(&self.node.config)?;
        let key = self.key.as_deref().map(keys::read).transpose()?;
        let network = self.node.join(&file, Some(Role::Aggregator), None).await?;
        let aggregator = file.deployment().aggregate(&network, key.as_ref());
        let aggregator = aggregator.map_err(|error| naming(self.key.as_deref(), error))?;
        announce(Role::Aggregator, file.deployment(), &network);
        stopped(attended).await;
        drop(aggregator);
        network.close().await;
        Ok(())
    }
}

#[derive(clap::Args)]
pub(crate) struct Read {
    #[command(flatten)]
    user: User,
    /// Start at this round. With 0, start at the oldest retained record [default: the next round]
    #[arg(long, value_name = "ROUND")]
    from: Option<u64>,
    /// Exit after this many messages
    #[arg(long)]
    count: Option<u64>,
    /// Put the epoch, the round and the slot before each message, separated by tabs
    #[arg(long)]
    meta: bool,
}

impl Read {
    pub(crate) async fn run(self, attended: bool) -> Result<(), Failure> {
        let file = self.user.file()?;
        let network = self.user.join(&file, Role::Reader).await?;
        let deployment = self.user.deployment(&file);
        let ended = tokio::select! {
            () = stopped(attended) => Ok(()),
            ended = self.print(&deployment, &network) => ended,
        };
        network.close().await;
        ended
    }

    async fn print(&self, deployment: &Untyped, network: &Network) -> Result<(), Failure> {
        let reader = when_served(async || match self.from {
            Some(round) => deployment.read_from(network, round).await,
            None => deployment.read(network).await,
        });
        let mut entries = reader.await?.with_meta();
        eprintln!("reading {}", deployment.config().name());
        let mut printed = 0;
        while self.count != Some(printed) {
            match entries.next().await.ok_or("the history has ended")? {
                Entry::Message {
                    datum,
                    epoch,
                    slot,
                    record,
                } => {
                    let position = format!("{epoch}\t{}\t{slot}\t", record.body.round);
                    let position = if self.meta { &position } else { "" };
                    let message = Format::of(deployment).show(&datum?);
                    match writeln!(std::io::stdout(), "{position}{message}") {
                        Err(error) if error.kind() == ErrorKind::BrokenPipe => break,
                        written => written?,
                    }
                    printed += 1;
                }
                Entry::Gap { epoch, rounds } => {
                    let (first, last) = rounds.into_inner();
                    eprintln!(
                        "zipnet: rounds {first} to {last} of epoch {epoch} are no longer available"
                    );
                }
                _ => {}
            }
        }
        Ok(())
    }
}

#[derive(clap::Args)]
pub(crate) struct Succeed {
    #[command(flatten)]
    node: Node,
    /// The configuration file of the next version, whose servers must be running
    #[arg(value_name = "NEW_FILE")]
    successor: PathBuf,
    /// The file with the operator's secret key
    #[arg(long, value_name = "FILE", default_value = "operator.key")]
    key: PathBuf,
}

impl Succeed {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let (old, new) = (
            ConfigFile::read(&self.node.config)?,
            ConfigFile::read(&self.successor)?,
        );
        let key = keys::read(&self.key)?;
        let network = self.node.join(&old, None, None).await?;
        let record = old
            .deployment()
            .succeed(&network, new.deployment(), &key)
            .await;
        network.close().await;
        eprintln!(
            "epoch {} has taken over. Keep the old servers running while readers need their records.",
            record?.epoch()
        );
        Ok(())
    }
}
