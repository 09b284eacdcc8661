//! A replicated counter, and helpers that form groups.

use {
    super::{until, within},
    mosaik::{
        Network, UniqueId,
        groups::{
            ApplyContext, ConsensusConfig, Consistency, Event, Group, LogReplaySync, StateMachine,
        },
    },
    std::time::Duration,
};

/// The command that makes a [`Counter`] panic.
pub const POISON: i64 = i64::MIN;

/// Sums and counts its commands.
#[derive(Default)]
pub struct Counter {
    sum: i64,
    commands: u64,
}

impl StateMachine for Counter {
    type Command = i64;
    type Query = ();
    type QueryResult = (i64, u64);
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        UniqueId::from("counter")
    }

    fn apply(&mut self, command: i64, _: &dyn ApplyContext) {
        assert_ne!(command, POISON, "what no counter can count");
        self.sum += command;
        self.commands += 1;
    }

    fn start_over(&mut self) -> bool {
        *self = Self::default();
        true
    }

    fn query(&self, (): ()) -> (i64, u64) {
        (self.sum, self.commands)
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}

/// Returns a configuration with short election timeouts, for loopback.
pub fn quick() -> ConsensusConfig {
    ConsensusConfig::builder()
        .with_heartbeat_interval(Duration::from_millis(100))
        .with_heartbeat_jitter(Duration::from_millis(20))
        .with_election_timeout(Duration::from_millis(400))
        .with_election_timeout_jitter(Duration::from_millis(200))
        .with_bootstrap_delay(Duration::from_millis(500))
        .with_forward_timeout(Duration::from_secs(10))
        .with_query_timeout(Duration::from_secs(10))
        .build()
        .expect("the configuration is valid")
}

/// Like [`quick`], for voters that start together and nodes that join them later. Bootstrapping
/// requires all `voters`, so that the group cannot form twice on a slow machine.
pub fn together(voters: usize) -> ConsensusConfig {
    ConsensusConfig {
        min_voters: u32::try_from(voters).expect("a few"),
        ..quick()
    }
}

/// Like [`quick`], for a node that must join an existing group and never bootstrap its own.
pub fn late() -> ConsensusConfig {
    ConsensusConfig {
        bootstrap_delay: Duration::from_hours(1),
        ..quick()
    }
}

pub fn join(node: &Network) -> Group<Counter> {
    join_with(node, quick())
}

pub fn join_with(node: &Network, consensus: ConsensusConfig) -> Group<Counter> {
    join_machine(node, "the key", Counter::default(), consensus)
}

pub fn join_machine<M: StateMachine>(
    node: &Network,
    key: &str,
    machine: M,
    consensus: ConsensusConfig,
) -> Group<M> {
    node.groups()
        .with_key(key)
        .with_state_machine(machine)
        .with_consensus_config(consensus)
        .join()
}

pub async fn all_online<M: StateMachine>(groups: &[Group<M>]) {
    for group in groups {
        within("online", group.when().online()).await;
    }
}

/// Joins one group on all nodes, and waits until they are online.
pub async fn online_with(nodes: &[Network], consensus: &ConsensusConfig) -> Vec<Group<Counter>> {
    let join = |node: &Network| join_with(node, consensus.clone());
    let groups: Vec<_> = nodes.iter().map(join).collect();
    all_online(&groups).await;
    groups
}

/// Forms one group of all nodes, and waits until they are online and agree on the leader.
pub async fn formed(nodes: &[Network]) -> Vec<Group<Counter>> {
    let groups = online_with(nodes, &together(nodes.len())).await;
    until("one leader", || {
        let leader = groups[0].leader();
        leader.is_some() && groups.iter().all(|group| group.leader() == leader)
    })
    .await;
    groups
}

/// Returns the indices of the leader and of one follower.
pub fn roles(groups: &[Group<Counter>]) -> (usize, usize) {
    let leader = groups
        .iter()
        .position(Group::is_leader)
        .expect("one of them leads");
    (leader, (leader + 1) % groups.len())
}

pub async fn sum(group: &Group<Counter>) -> (i64, u64) {
    let answer = within("an answer", group.query((), Consistency::Strong)).await;
    answer.expect("an answer").into()
}

/// Waits for the first event for which `find` returns a value.
pub async fn event<T>(
    events: &mut tokio::sync::broadcast::Receiver<Event>,
    find: impl Fn(Event) -> Option<T>,
) -> T {
    within("the event", async {
        loop {
            if let Some(found) = find(events.recv().await.expect("an event")) {
                return found;
            }
        }
    })
    .await
}
