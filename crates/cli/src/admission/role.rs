//! The options that give a node a role, and say which nodes may be keepers.

use {
    super::{HEADING, Rule},
    crate::{
        args::NetworkArgs,
        environment,
        failure::Failure,
        session::{Joining, start},
    },
    clap::Args,
    mosaik::{
        Network, PeerId,
        keepers::{ClusterId, Role},
        network::NetworkBuilder,
    },
};

#[derive(Debug, Args)]
pub(crate) struct RoleArgs {
    /// `client` to have `mosaik server` keep the data, `server:N` for a server of a cluster that keeps N copies and repairs itself,
    /// `keeper:N` for one of N servers that only an operator changes, or `adopting:N`
    /// while keepers take over an existing installation [default: `MOSAIK_ROLE` if set]
    #[arg(long, value_name = "ROLE")]
    role: Option<Role>,
    /// Use only the servers of this cluster, whose id `mosaik ls` prints. A server with an empty data directory then joins that
    /// cluster or waits [default: `MOSAIK_CLUSTER` if set, or else the first cluster that answers]
    #[arg(long, value_name = "ID")]
    cluster: Option<ClusterId>,
    /// Accept as keepers only nodes whose ticket meets the rule. Repeatable. See
    /// --require-network-ticket for the syntax.
    #[arg(long, value_name = "RULE", help_heading = HEADING)]
    require_keeper_ticket: Vec<Rule>,
    /// Accept as keepers only the nodes with these ids. Repeatable.
    #[arg(long, value_name = "ID", help_heading = HEADING, value_delimiter = ',', value_parser = parse_peer)]
    keeper_id: Vec<PeerId>,
}

fn parse_peer(text: &str) -> Result<PeerId, &'static str> {
    text.trim()
        .to_ascii_lowercase()
        .parse()
        .map_err(|_| "expected a whole peer id, as `mosaik id` prints it")
}

impl RoleArgs {
    pub(crate) fn role(&self) -> Result<Option<Role>, Failure> {
        self.role
            .map_or_else(environment::role, |role| Ok(Some(role)))
    }

    /// Starts the node of a command that needs no role, except to have a rule for keepers.
    pub(crate) async fn join_as_client(&self, network: &NetworkArgs) -> Result<Network, Failure> {
        let mut node = network.builder(Vec::new())?;
        if !self.keeper_id.is_empty() || !self.require_keeper_ticket.is_empty() {
            node = node.with(|builder| builder.with_role(Role::Client));
        }
        start(self.apply(node)?).await
    }

    pub(crate) fn apply(&self, node: Joining) -> Result<Joining, Failure> {
        let role = self.role()?;
        let cluster = self
            .cluster
            .map_or_else(environment::cluster, |id| Ok(Some(id)))?;
        Ok(node.with(|mut builder| {
            if let Some(role) = role {
                builder = builder.with_role(role);
            }
            builder = cluster
                .into_iter()
                .fold(builder, NetworkBuilder::with_cluster);
            if !self.keeper_id.is_empty() {
                builder = builder.with_keeper_ids(self.keeper_id.iter().copied());
            }
            let rules = self.require_keeper_ticket.iter().map(Rule::validator);
            rules.fold(builder, NetworkBuilder::require_keeper_ticket)
        }))
    }
}
