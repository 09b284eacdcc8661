//! [`Node`]: the options for joining the network and the auction's group.

use {
    crate::{Failure, file, machine::Machine, market},
    mosaik::{Group, GroupKey, Network, groups::ConsensusConfig, network::Preset},
    std::{net::SocketAddr, num::NonZero, path::PathBuf},
};

/// The command-line options common to all roles.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Node {
    /// The network's name. Nodes that use the same name discover each other.
    pub(crate) network: String,
    /// How far the network reaches: isolated, local, lan or internet.
    #[arg(long, default_value = "local")]
    preset: Preset,
    /// The directory for this node's identity and log. Without it, both are lost on exit.
    #[arg(long, value_name = "DIRECTORY")]
    data_dir: Option<PathBuf>,
    /// A file containing the secret of the auction's group. Without it, anybody who knows the
    /// network's name can join the group.
    #[arg(long, value_name = "FILE")]
    group_secret: Option<PathBuf>,
    /// Serve Prometheus metrics at this address.
    #[arg(long, value_name = "ADDRESS")]
    metrics: Option<SocketAddr>,
}

/// The minimum length of the group secret, to prevent guessing.
const MIN_SECRET_BYTES: usize = 16;
/// The number of commands between comparisons of the members' state digests.
const DIGEST_INTERVAL: NonZero<u64> = NonZero::new(10_000).expect("not zero");

impl Node {
    pub(crate) async fn join(&self) -> Result<Network, Failure> {
        let mut builder = Network::builder(self.network.as_str())
            .with_preset(self.preset)
            .with_prometheus_addr(self.metrics);
        if let Some(directory) = &self.data_dir {
            builder = builder.with_data_dir(directory);
        }
        // This future is large, so box it to keep the futures of all callers small.
        Ok(Box::pin(builder.build()).await?)
    }

    pub(crate) fn group(
        &self,
        network: &Network,
        machine: Machine,
    ) -> Result<Group<Machine>, Failure> {
        // Require all auctioneers for bootstrapping, so that the group cannot form twice.
        let consensus = ConsensusConfig::builder()
            .with_min_voters(market::AUCTIONEERS)
            .with_digest_interval(Some(DIGEST_INTERVAL))
            .build()?;
        let builder = network.groups().with_key(self.key()?);
        let builder = builder.with_consensus_config(consensus);
        Ok(builder.with_state_machine(machine).join())
    }

    fn key(&self) -> Result<GroupKey, Failure> {
        let Some(path) = &self.group_secret else {
            return Ok(GroupKey::from_secret(self.network.as_str()));
        };
        let secret = file::read("the group secret", path)?;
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
}
