//! Benchmark fixture: a group that replicates a counter.

use {
    crate::nodes,
    core::time::Duration,
    iroh::EndpointAddr,
    mosaik::{
        Network, UniqueId,
        groups::{ApplyContext, ConsensusConfig, Group, LogReplaySync, StateMachine},
    },
    std::path::{Path, PathBuf},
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

pub(super) async fn node(peer: Option<EndpointAddr>, data: Option<PathBuf>) -> Network {
    let mut builder = nodes::seeded(peer);
    if let Some(data) = data {
        builder = builder.with_data_dir(data);
    }
    builder.build().await.expect("loopback can be bound")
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

/// Starts `count` nodes and waits until they have all discovered each other.
pub(crate) async fn nodes_that_know_each_other(
    count: usize,
    directory: Option<&Path>,
) -> Vec<Network> {
    let mut nodes: Vec<Network> = Vec::new();
    while nodes.len() < count {
        let data = directory.map(|directory| directory.join(nodes.len().to_string()));
        let first = nodes.first().map(|node| node.local().addr());
        let next = node(first, data).await;
        nodes.push(next);
    }
    for node in &nodes {
        let mut catalog = node.discovery().catalog_watch();
        let all = catalog.wait_for(|catalog| catalog.peers_count() >= count - 1);
        tokio::time::timeout(TIMEOUT, all)
            .await
            .expect("nodes know each other in time")
            .expect("the node is open");
    }
    nodes
}

impl Members {
    pub(super) async fn form(count: usize) -> Self {
        Self::form_in(count, None).await
    }

    pub(super) async fn form_in(count: usize, directory: Option<&Path>) -> Self {
        let nodes = nodes_that_know_each_other(count, directory).await;
        Self::of(nodes, count).await
    }

    pub(super) async fn of(nodes: Vec<Network>, count: usize) -> Self {
        let members = nodes.iter().take(count);
        let groups: Vec<_> = members.map(|node| join(node, "bench")).collect();
        for group in &groups {
            online(group).await;
        }
        let this = Self { nodes, groups };
        this.settle(count).await;
        this
    }

    /// Waits until every member in this process sees a leader and `count` voters.
    pub(super) async fn settle(&self, count: usize) {
        let voters = |group: &Group<Count>| group.status().voters().count();
        let is_settled = |group: &Group<Count>| group.leader().is_some() && voters(group) == count;
        while !self.groups.iter().all(is_settled) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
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
