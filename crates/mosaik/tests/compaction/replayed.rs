//! Tests compaction in groups whose members catch up with [`LogReplaySync`].

use {
    super::{
        ledger::{Bookkeeper, Command, Ledger, MANY, Member},
        support::{
            groups::{join_machine, late, together},
            network_id, node_knowing, nodes, on_disk, within,
        },
    },
    mosaik::{
        Network, UniqueId,
        groups::{ApplyContext, ConsensusConfig, Index, LogReplaySync, StateMachine},
    },
    std::{
        io::{self, Read, Write},
        slice::from_ref,
        sync::Arc,
    },
    testkit::TempDir,
};

/// A [`Bookkeeper`] that catches up with [`LogReplaySync`].
struct Replayed(Bookkeeper);

impl StateMachine for Replayed {
    type Command = Command;
    type Query = ();
    type QueryResult = Ledger;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        UniqueId::from("replayed")
    }

    fn apply(&mut self, command: Command, ctx: &dyn ApplyContext) {
        self.0.apply(command, ctx);
    }

    fn query(&self, (): ()) -> Ledger {
        self.0.query(())
    }

    fn save(&self, out: &mut dyn Write) -> io::Result<bool> {
        self.0.save(out)
    }

    fn restore(&mut self, from: &mut dyn Read) -> io::Result<bool> {
        self.0.restore(from)
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}

fn join(node: &Network, saves: bool, consensus: ConsensusConfig) -> Member<Replayed> {
    let machine = Bookkeeper {
        saves,
        filler: 3 << 20,
        ..Bookkeeper::default()
    };
    let trace = Arc::clone(&machine.trace);
    let group = join_machine(node, "the key", Replayed(machine), consensus);
    Member { group, trace }
}

async fn online(node: &Network, saves: bool, consensus: ConsensusConfig) -> Member<Replayed> {
    let member = join(node, saves, consensus);
    within("online", member.group.when().online()).await;
    member
}

/// Bootstraps a group on all `nodes`, and waits until every member is online.
async fn formed(nodes: &[Network], saves: bool) -> Vec<Member<Replayed>> {
    let join = |node| join(node, saves, together(nodes.len()));
    let members: Vec<_> = nodes.iter().map(join).collect();
    for member in &members {
        within("online", member.group.when().online()).await;
    }
    members
}

// Guarantees: G1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn late_joiners_in_memory_and_on_disk_reach_the_same_state() {
    let network = network_id();
    let nodes = nodes(network, 2).await;
    let members = formed(&nodes, true).await;
    members[0].enter(0..3 * MANY).await;
    for member in &members {
        member.is_cut().await;
    }
    let directory = TempDir::new("data");
    // `min_voters` is part of the group's id, so members that join later must use the same
    // value as the initial members.
    let late = || ConsensusConfig {
        min_voters: 2,
        ..late()
    };
    let in_memory = node_knowing(network, &nodes[0]).await;
    let durable = on_disk(network, directory.path(), Some(&nodes[0])).await;
    let (one, two, ()) = tokio::join!(
        online(&in_memory, true, late()),
        online(&durable, true, late()),
        members[1].enter(3 * MANY..3 * MANY + 8),
    );
    let expected = Ledger::of(0..3 * MANY + 8);
    for member in members.iter().chain([&one, &two]) {
        let ledger = member.ledger().await;
        assert_eq!(
            ledger,
            expected,
            "{:?} {:?}",
            member.trace(),
            member.group.status()
        );
    }
    for joiner in [&one, &two] {
        let trace = joiner.trace();
        assert!(trace.restored >= 1 && trace.applied < MANY, "{trace:?}");
    }

    // Restart the durable joiner to check that it persisted the state that it received.
    drop(two);
    durable.close().await;
    members[0].enter([7]).await;
    let durable = on_disk(network, directory.path(), Some(&nodes[0])).await;
    let two = online(&durable, true, late()).await;
    let expected = Ledger::of((0..3 * MANY + 8).chain([7]));
    for member in members.iter().chain([&one, &two]) {
        assert_eq!(member.ledger().await, expected);
    }
}

// Guarantees: G1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_machine_that_is_not_saved_keeps_its_log_and_late_joiners_replay_it() {
    let network = network_id();
    let nodes = nodes(network, 2).await;
    let member = formed(from_ref(&nodes[0]), false).await.remove(0);
    member.enter(0..2 * MANY).await;
    let status = member.group.status();
    assert!(
        status.snapshot.is_zero() && status.log_entries >= 2 * MANY,
        "{status:?}"
    );
    let late = online(&nodes[1], false, late()).await;
    assert_eq!(late.ledger().await, Ledger::of(0..2 * MANY));
    assert_eq!(Index::from(late.trace().applied), Index::from(2 * MANY));
}
