//! Tests groups under heavy traffic, and members that dial each other simultaneously.

use {
    crate::support::{
        groups::{join_machine, join_with, sum, together},
        network_id, nodes, succeeds, until, within,
    },
    futures::future::join_all,
    mosaik::{
        Network, UniqueId,
        groups::{ApplyContext, ConsensusConfig, Consistency, Group, LogReplaySync, StateMachine},
    },
    std::sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    testkit::seconds,
    tokio::sync::Barrier,
};

/// A state machine that counts the bytes of its commands.
#[derive(Default)]
struct Scale(u64);

impl StateMachine for Scale {
    type Command = Vec<u8>;
    type Query = ();
    type QueryResult = u64;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        UniqueId::from("scale")
    }

    fn apply(&mut self, command: Vec<u8>, _: &dyn ApplyContext) {
        self.0 += command.len() as u64;
    }

    fn start_over(&mut self) -> bool {
        self.0 = 0;
        true
    }

    fn query(&self, (): ()) -> u64 {
        self.0
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}

/// Returns a configuration for `members` initial voters, with timeouts that tolerate heavy load.
fn long_timeouts(members: usize) -> ConsensusConfig {
    ConsensusConfig {
        // A large command must cross the link well within this time, also under emulation.
        election_timeout: seconds(0.4),
        forward_timeout: seconds(60),
        query_timeout: seconds(60),
        ..together(members)
    }
}

fn scale(node: &Network, key: &str, members: usize) -> Group<Scale> {
    join_machine(node, key, Scale::default(), long_timeouts(members))
}

/// The size of a large command in bytes.
const COMMAND_BYTES: usize = 3 << 20;
const COUNT: usize = 5;

// Guarantees: G1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_commands_in_both_directions_block_no_group() {
    let nodes = nodes(network_id(), 2).await;
    let heavy: Vec<_> = nodes
        .iter()
        .map(|node| scale(node, "heavy", nodes.len()))
        .collect();
    let light: Vec<_> = nodes
        .iter()
        .map(|node| join_with(node, long_timeouts(nodes.len())))
        .collect();
    for node in 0..2 {
        within("online", heavy[node].when().online()).await;
        within("online", light[node].when().online()).await;
    }
    let is_over = Arc::new(AtomicBool::new(false));
    // Meanwhile, both nodes keep committing small commands in a second group.
    let beside = light.iter().map(|group| {
        let (group, is_over) = (group.clone(), Arc::clone(&is_over));
        tokio::spawn(async move {
            let mut count = 0_u64;
            while !is_over.load(Ordering::Relaxed) {
                succeeds("a small command", group.execute(1)).await;
                count += 1;
            }
            count
        })
    });
    let beside: Vec<_> = beside.collect();
    // Submit on both nodes, so that large commands flow in both directions.
    let sides = heavy.iter().map(|group| {
        let commands = (0..COUNT).map(|_| group.execute(vec![7; COMMAND_BYTES]));
        within("large commands", join_all(commands))
    });
    for outcome in join_all(sides).await.into_iter().flatten() {
        outcome.expect("executed");
    }
    is_over.store(true, Ordering::Relaxed);
    let mut small = 0;
    for task in beside {
        small += within("the small group", task).await.expect("it goes on");
    }
    assert!(small > 2, "only {small} small commands went through");
    assert_eq!(
        sum(&light[0]).await,
        (i64::try_from(small).expect("not so many"), small)
    );
    for group in &heavy {
        let held = group
            .query((), Consistency::Strong)
            .await
            .expect("answered");
        assert_eq!(held.result, 2 * (COUNT * COMMAND_BYTES) as u64);
    }
    for node in nodes {
        within("close", node.close()).await;
    }
}

// Guarantees: G1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_that_dial_each_other_at_the_same_moment_are_bonded_once() {
    const GROUPS: usize = 20;
    let nodes = nodes(network_id(), 3).await;
    let members = nodes.len();
    let start = Arc::new(Barrier::new(members));
    let joining = nodes.into_iter().map(|node| {
        let start = Arc::clone(&start);
        tokio::spawn(async move {
            start.wait().await;
            let keys = (0..GROUPS).map(|key| scale(&node, &format!("key {key}"), members));
            (keys.collect::<Vec<_>>(), node)
        })
    });
    let mut joined = Vec::new();
    for node in join_all(joining).await {
        joined.push(node.expect("joined"));
    }
    for (groups, _) in &joined {
        for group in groups {
            within("online", group.when().online()).await;
            until("a bond with each of the others", || {
                group.bonds().len() == 2
            })
            .await;
        }
    }
    for key in 0..GROUPS {
        let executed = join_all(
            joined
                .iter()
                .map(|(groups, _)| groups[key].execute(vec![1])),
        );
        for outcome in within("commands", executed).await {
            outcome.expect("executed");
        }
        let leaders = joined.iter().filter(|(groups, _)| groups[key].is_leader());
        assert_eq!(leaders.count(), 1);
        let held = joined[0].0[key].query((), Consistency::Strong).await;
        assert_eq!(held.expect("answered").result, 3);
    }
    for (groups, node) in joined {
        drop(groups);
        within("close", node.close()).await;
    }
}
