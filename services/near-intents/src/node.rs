//! [`Node`]: the options for joining the network and the auction's group.

use {
    crate::{
        Failure,
        auctioneer_key::AuctioneerKey,
        config,
        council::{Backend, Council},
        deployment, file,
        machine::{Machine, Notice, Seat},
        market::{self, Market},
        waiters::Waiters,
    },
    clap::error::ErrorKind,
    mosaik::{
        GroupId, GroupKey, Network,
        discovery::Seed,
        groups::{ConsensusConfig, GroupConfig},
        iroh::RelayUrl,
        network::{Preset, control},
    },
    mosaik_toolkit::network,
    std::{
        net::SocketAddr,
        num::NonZero,
        path::{Path, PathBuf},
        sync::Arc,
        time::Duration,
    },
    tokio::sync::broadcast::Receiver,
};

/// The command-line options common to all roles.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Node {
    /// The network's name. Nodes that use the same name discover each other.
    pub(crate) network: String,
    /// The market's configuration file. Without it, the built-in market runs on a simulated chain.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// How far the network reaches: isolated, local, lan or internet [default: `MOSAIK_PRESET` if
    /// set; otherwise local, or internet with a network key]
    #[arg(long)]
    preset: Option<Preset>,
    #[command(flatten)]
    access: network::Access,
    /// A node through which to join. Repeatable.
    #[arg(long = "peer", value_name = "[ID@]HOST:PORT")]
    peers: Vec<Seed>,
    /// The UDP address to listen on, for the --peer option of other nodes. Repeatable.
    #[arg(long, value_name = "IP:PORT")]
    bind: Vec<SocketAddr>,
    /// Also announce this address, such as a container's published port. Repeatable.
    #[arg(long, value_name = "IP:PORT", value_parser = network::parse_external_address)]
    external_address: Vec<SocketAddr>,
    /// A mosaik relay for peers that cannot be reached directly. Replaces the preset's. Repeatable.
    #[arg(long = "relay", value_name = "URL", value_parser = network::parse_relay)]
    relays: Vec<RelayUrl>,
    /// The directory for this node's identity and log. Without it, both are lost on exit.
    #[arg(long, value_name = "DIRECTORY")]
    pub(crate) data_dir: Option<PathBuf>,
    /// A file containing the secret of the auction's group. Without it, which only a simulated
    /// chain allows, every node of the network can join the group. A market with a `charter` has none.
    #[arg(long, value_name = "FILE")]
    group_secret: Option<PathBuf>,
    /// Serve Prometheus metrics at this address.
    #[arg(long, value_name = "ADDRESS")]
    metrics: Option<SocketAddr>,
}

/// How long a node waits for its group before it says what may be wrong.
const WAITING_HINT_DELAY: Duration = Duration::from_secs(6);
/// The minimum length of the group secret, to prevent guessing.
const MIN_SECRET_BYTES: usize = 16;
/// The number of commands between comparisons of the members' state digests.
const DIGEST_INTERVAL: NonZero<u64> = NonZero::new(10_000).expect("not zero");

impl Node {
    pub(crate) fn market(&self) -> Result<Arc<Market>, Failure> {
        let configured = self.config.as_deref().map(config::read).transpose()?;
        let market = configured.unwrap_or_else(Market::built_in);
        if market.charter.is_some() && !cfg!(feature = "byzantine") {
            return Err(
                "a market with a `charter` needs a build with `--features byzantine`".into(),
            );
        }
        if market.charter.is_some() && self.group_secret.is_some() {
            return Err(
                "a market with a `charter` has no group secret: anybody may observe it".into(),
            );
        }
        Ok(Arc::new(market))
    }

    /// Returns the market for a role whose key anybody can derive from the network's name.
    pub(crate) fn demo_market(&self) -> Result<Arc<Market>, Failure> {
        let market = self.market()?;
        if !market.is_simulated {
            return Err(
                "anybody can derive this demo role's secret key, so it runs only on a simulated chain".into(),
            );
        }
        Ok(market)
    }

    /// Joins the network, and advertises the node's `role`.
    pub(crate) async fn join(&self, market: &Market, role: &str) -> Result<Network, Failure> {
        self.join_with(market, role, None).await
    }

    /// Like [`Node::join`], and presents the ticket in a file.
    pub(crate) async fn join_with(
        &self,
        market: &Market,
        role: &str,
        ticket: Option<&Path>,
    ) -> Result<Network, Failure> {
        let preset = network::preset(self.preset)
            .unwrap_or_else(|why| clap::Error::raw(ErrorKind::InvalidValue, why + "\n").exit());
        let peers = self.peers.clone();
        let id = self.network.as_str().into();
        let mut builder = network::builder(
            id,
            preset,
            &self.access,
            peers,
            &self.bind,
            &self.external_address,
            self.relays.clone(),
        )
        .with_prometheus_addr(self.metrics);
        if let Some(directory) = &self.data_dir {
            builder = builder.with_data_dir(directory);
        }
        if let Some(path) = ticket {
            builder = builder.with_ticket_file(path)?;
        }
        // This future is large, so box it to keep the futures of all callers small.
        let network = Box::pin(builder.build()).await?;
        if !self.bind.is_empty() {
            for address in network.local().addr().ip_addrs() {
                eprintln!("join with --peer {}@{address}", network.local().id());
            }
        }
        network.discovery().add_tags([role]);
        network.discovery().add_tags(market.tag());
        Ok(network)
    }

    /// Joins the auction's group. Also returns the notices about its commands.
    pub(crate) async fn council(
        &self,
        network: &Network,
        market: &Arc<Market>,
        seat: Seat,
    ) -> Result<(Council, Receiver<Notice>), Failure> {
        #[cfg(feature = "byzantine")]
        if market.charter.is_some() {
            return Box::pin(crate::byzantine::join(
                network,
                market,
                crate::byzantine::Host::Role,
            ))
            .await;
        }
        let key = self.enter(network, market, seat).await?;
        let (council, notices) = join_auction(network, market, key, seat);
        let group = council.raft()?;
        tokio::spawn(explain_waiting(group.when().online()));
        if let Some(directory) = &self.data_dir {
            tokio::spawn(warn_of_other_markets(directory.clone(), vec![*group.id()]));
        }
        Ok((council, notices))
    }

    /// Returns the key of the market's groups. An auctioneer proves that it holds the key, and
    /// any other member waits for an auctioneer.
    pub(crate) async fn enter(
        &self,
        network: &Network,
        market: &Market,
        seat: Seat,
    ) -> Result<GroupKey, Failure> {
        let key = self.key(market)?;
        if market
            .auctioneer_key
            .is_some_and(|it| it != AuctioneerKey::of(&key))
        {
            return Err(
                "`auctioneer_key` in the configuration does not belong to --group-secret".into(),
            );
        }
        if seat == Seat::Auctioneer {
            AuctioneerKey::prove(&key, network);
        } else {
            // Binding names the settings that differ. The group would only wait in silence.
            deployment::when_served(async || Ok(deployment::bind(network, market).await?)).await?;
        }
        Ok(key)
    }

    fn key(&self, market: &Market) -> Result<GroupKey, Failure> {
        let Some(path) = &self.group_secret else {
            // Any member could forge readings and statuses, and make relayers burn gas.
            if !market.is_simulated {
                return Err("a market on a real chain needs --group-secret".into());
            }
            return Ok(GroupKey::from_secret(self.network.as_str()));
        };
        read_secret(path)
    }
}

pub(crate) fn consensus() -> ConsensusConfig {
    ConsensusConfig {
        // Require all auctioneers for bootstrapping, so that the group cannot form twice.
        min_voters: market::AUCTIONEERS,
        digest_interval: Some(DIGEST_INTERVAL),
        ..ConsensusConfig::default()
    }
}

/// Joins the group of a market without shards, or of one shard.
pub(crate) fn join_auction(
    network: &Network,
    market: &Arc<Market>,
    key: GroupKey,
    seat: Seat,
) -> (Council, Receiver<Notice>) {
    let waiters = Waiters::default();
    let (machine, notices) = Machine::new(Arc::clone(market), seat, waiters.clone());
    let part = market
        .shard_name()
        .map_or_else(|| "auction".to_owned(), |name| format!("shard {name}"));
    let builder = network
        .groups()
        .with_key(key)
        .with_name(&market.group_name(&part));
    let builder = builder.with_consensus_config(consensus());
    let council = Council {
        backend: Backend::Raft(builder.with_state_machine(machine).join()),
        market: Arc::clone(market),
        discovery: network.discovery().clone(),
        waiters,
    };
    (council, notices)
}

/// Returns the id of the group that [`join_auction`] joins.
pub(crate) fn auction_id(market: &Arc<Market>, key: GroupKey) -> GroupId {
    let (machine, _) = Machine::new(Arc::clone(market), Seat::Relayer, Waiters::default());
    *GroupConfig::new(key, consensus(), &machine, Vec::new()).group_id()
}

pub(crate) fn read_secret(path: &Path) -> Result<GroupKey, Failure> {
    let secret = file::read_secret("the group secret", path)?;
    let secret = secret.trim();
    if secret.len() < MIN_SECRET_BYTES {
        let why = format!(
            "the group secret in {} is shorter than {MIN_SECRET_BYTES} characters",
            path.display()
        );
        return Err(why.into());
    }
    Ok(GroupKey::from_secret(secret))
}

/// Nodes with another secret or configuration are in another group, and cannot tell each other so.
pub(crate) async fn explain_waiting(online: impl Future<Output = ()>) {
    let online = tokio::time::timeout(WAITING_HINT_DELAY, online);
    if online.await.is_err() {
        eprintln!(
            "waiting for the auction's group: it needs {} auctioneers to form and a majority of \
             them to continue, with the same network, --config and --group-secret as this node",
            market::AUCTIONEERS
        );
    }
}

/// A changed shared setting or secret stands for another market than the stored one.
pub(crate) async fn warn_of_other_markets(directory: PathBuf, own: Vec<GroupId>) {
    let shown = directory.display();
    match control::status(&directory).await {
        Ok(node) if node.groups.iter().all(|group| own.contains(&group.id)) => {}
        Ok(_) => eprintln!(
            "warning: {shown} holds a market with other shared settings or another group secret. \
             This node does not serve its pending intents and statuses; restore the settings to do so"
        ),
        Err(why) => eprintln!("cannot check {shown} for other markets: {why}"),
    }
}
