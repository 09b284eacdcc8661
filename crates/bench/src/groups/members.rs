//! Benchmark fixture: a group that replicates a counter.

use {
    crate::{
        load::until,
        nodes::{self, nodes_that_know_each_other},
    },
    core::time::Duration,
    mosaik::{
        Network, UniqueId,
        groups::{ApplyContext, ConsensusConfig, Group, LogReplaySync, StateMachine},
    },
    std::path::Path,
};

/// Timeout for any single operation.
pub(super) const TIMEOUT: Duration = Duration::from_mins(2);

/// A state machine that adds the first `u64` of each command to a running total.
#[derive(Default)]
pub(super) struct Count(u64);

impl StateMachine for Count {
    type Command = [u64; 8];
    type Query = ();
    type QueryResult = u64;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        UniqueId::from("mosaik-bench/count")
    }

    fn apply(&mut self, command: [u64; 8], _: &dyn ApplyContext) {
        self.0 = self.0.wrapping_add(command[0]);
    }

    fn query(&self, (): ()) -> u64 {
        self.0
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}

/// The command that the benchmarks submit. It encodes to 64 bytes.
pub(super) const COMMAND: [u64; 8] = [u64::MAX >> 8; 8];

pub(super) struct Members {
    pub(super) nodes: Vec<Network>,
    pub(super) groups: Vec<Group<Count>>,
}

pub(super) fn join(node: &Network, key: &str) -> Group<Count> {
    let consensus = ConsensusConfig::builder()
        .with_forward_timeout(TIMEOUT)
        .with_query_timeout(TIMEOUT)
        .build()
        .expect("the configuration is valid");
    node.groups()
        .with_key(key)
        .with_state_machine(Count::default())
        .with_consensus_config(consensus)
        .join()
}

pub(super) async fn online(group: &Group<Count>) {
    tokio::time::timeout(TIMEOUT, group.when().online())
        .await
        .expect("a group is online in time");
}

/// Joins the group on each of the `nodes`, and waits until all these members are online.
pub(super) async fn all_join(nodes: &[Network], key: &str) -> Vec<Group<Count>> {
    let groups: Vec<_> = nodes.iter().map(|node| join(node, key)).collect();
    for group in &groups {
        online(group).await;
    }
    groups
}

impl Members {
    /// Forms a group of `count` members. With a `directory`, they are durable.
    pub(super) async fn form(count: usize, directory: Option<&Path>) -> Self {
        let nodes = nodes_that_know_each_other(count, directory).await;
        Self::of(nodes, count).await
    }

    /// Makes all `nodes` members, and waits until each sees a leader and that many `voters`.
    pub(super) async fn of(nodes: Vec<Network>, voters: usize) -> Self {
        let groups = all_join(&nodes, "bench").await;
        let is_settled = |group: &Group<Count>| {
            group.leader().is_some() && group.status().voters().count() == voters
        };
        until(Duration::from_millis(5), || groups.iter().all(is_settled)).await;
        Self { nodes, groups }
    }

    pub(super) fn leader(&self) -> &Group<Count> {
        self.at(true)
    }

    pub(super) fn at(&self, leads: bool) -> &Group<Count> {
        self.groups
            .iter()
            .find(|group| group.is_leader() == leads)
            .expect("there are leaders and followers")
    }

    pub(super) async fn close(self) {
        drop(self.groups);
        nodes::close(self.nodes).await;
    }
}
