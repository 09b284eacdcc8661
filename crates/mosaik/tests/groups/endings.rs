//! Checks that all pending operations complete when a group stops or fails to start.

use {
    crate::support::{
        groups::{Counter, POISON, formed, join, join_machine, join_with, quick, roles, sum},
        network_id, node, nodes, on_disk, succeeds, until, within,
    },
    futures::future::join_all,
    mosaik::{
        groups::{
            ApplyContext, CommandError, ConsensusConfig, Consistency, Group, Halted, LogReplaySync,
            QueryError, StateMachine,
        },
        primitives::UniqueId,
    },
    serde::{Deserialize, Deserializer, Serialize},
    std::{cell::Cell, time::Duration},
    testkit::TempDir,
};

#[tokio::test]
async fn a_weak_query_fails_on_a_group_joined_after_close() {
    let node = node(network_id()).await;
    let groups = node.groups().clone();
    within("closed", node.close()).await;
    let late = groups
        .with_key("the key")
        .with_state_machine(Counter::default())
        .with_consensus_config(quick())
        .join();
    let answer = within("an answer", late.query((), Consistency::Weak)).await;
    assert!(
        matches!(answer, Err(QueryError::GroupTerminated)),
        "{answer:?}"
    );
    within("ended", late.ended()).await;
}

// Guarantees: N1
#[test]
fn dropping_a_network_outside_its_runtime_ends_its_groups() {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .expect("a runtime");
    let (mut nodes, groups) = runtime.block_on(async {
        let nodes = nodes(network_id(), 2).await;
        let groups = formed(&nodes).await;
        until("a bond", || groups[0].bonds().iter().next().is_some()).await;
        (nodes, groups)
    });
    let bond = groups[0].bonds().iter().next().expect("a bond");
    drop(nodes.remove(0));
    runtime.block_on(async {
        within("the bond ends", bond.terminated()).await;
        within("the group ends", groups[0].ended()).await;
        let answer = within("an answer", groups[0].query((), Consistency::Weak)).await;
        assert!(
            matches!(answer, Err(QueryError::GroupTerminated)),
            "{answer:?}"
        );
    });
}

/// A number whose decoding panics if its value is [`POISON`], unless the current thread has
/// set `PROPOSES`.
#[derive(Clone, Debug, Serialize)]
struct Touchy(i64);

thread_local! {
    /// Lets this thread decode `POISON`. A proposer test-decodes each command before submitting
    /// it, and would otherwise reject the command.
    static PROPOSES: Cell<bool> = const { Cell::new(false) };
}

impl<'de> Deserialize<'de> for Touchy {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let number = i64::deserialize(deserializer)?;
        assert!(number != POISON || PROPOSES.get(), "what cannot be read");
        Ok(Self(number))
    }
}

#[derive(Default)]
struct TouchyCounter(i64);

impl StateMachine for TouchyCounter {
    type Command = Touchy;
    type Query = ();
    type QueryResult = i64;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        UniqueId::from("touchy")
    }

    fn apply(&mut self, Touchy(number): Touchy, _: &dyn ApplyContext) {
        self.0 += number;
    }

    fn query(&self, (): ()) -> i64 {
        self.0
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}

// Guarantees: G1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_panic_while_a_command_is_decoded_stops_its_group_and_says_why() {
    let node = node(network_id()).await;
    let other = join(&node);
    let group = join_machine(&node, "touchy", TouchyCounter::default(), quick());
    within("online", group.when().online()).await;
    succeeds("a command", group.execute(Touchy(1))).await;
    // A command that the proposer itself cannot decode is rejected up front.
    let refused = within("an outcome", group.execute(Touchy(POISON))).await;
    assert!(refused.is_err_and(|error| error.is_surely_not_done()));
    PROPOSES.set(true);
    let proposed = group.execute(Touchy(POISON));
    PROPOSES.set(false);
    let failed = within("an outcome", proposed).await;
    assert!(failed.is_err(), "it was not applied");
    within("the group ends", group.ended()).await;
    let halted = group.status().halted;
    assert!(
        matches!(&halted, Some(Halted::Undecodable { index, message })
            if u64::from(*index) == 2 && message.contains("what cannot be read")),
        "{halted:?}"
    );
    within("the other goes on", other.when().online()).await;
    succeeds("a command", other.execute(1)).await;
}

// Guarantees: G1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_for_a_group_that_has_halted_are_handed_back_with_the_reason() {
    let node = node(network_id()).await;
    let group = join(&node);
    within("online", group.when().online()).await;
    // The outcome of the command that halts the group is unknown.
    drop(within("an outcome", group.execute(POISON)).await);
    within("the group ends", group.ended()).await;
    let failed = within("an outcome", group.execute(5)).await;
    assert!(
        matches!(&failed, Err(CommandError::Halted(commands, Halted::Panicked { .. }))
            if commands == &[5]),
        "{failed:?}"
    );
}

/// Uses a single-threaded runtime, so that all requests are queued before the group's
/// background task first runs.
// Guarantees: G1
#[tokio::test(flavor = "current_thread")]
async fn an_overloaded_group_can_be_left_while_starting() {
    let directory = TempDir::new("data");
    let node = on_disk(network_id(), directory.path(), None).await;
    let group = join(&node);
    let fed: Vec<_> = (0..5_000).map(|_| group.feed(1)).collect();
    let asked = group.query((), Consistency::Strong);
    within("left", group.leave()).await;
    let overloaded = |failed: &Result<_, CommandError<Counter>>| matches!(failed, Err(CommandError::Overloaded(commands)) if commands == &[1]);
    let fed = within("outcomes", join_all(fed)).await;
    assert_eq!(fed.iter().filter(|failed| overloaded(failed)).count(), 904);
    let answer = within("an answer", asked).await;
    assert!(
        matches!(answer, Err(QueryError::Overloaded(()))),
        "{answer:?}"
    );
    let again = join(&node);
    within("online", again.when().online()).await;
}

/// A different state machine type with the same signature as [`Counter`].
#[derive(Default)]
struct Impostor;

impl StateMachine for Impostor {
    type Command = i64;
    type Query = ();
    type QueryResult = ();
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        Counter::default().signature()
    }

    fn apply(&mut self, _: i64, _: &dyn ApplyContext) {}

    fn query(&self, (): ()) {}

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn joining_with_another_machine_of_the_same_name_halts() {
    let node = node(network_id()).await;
    let group = join(&node);
    let other: Group<Impostor> = join_machine(&node, "the key", Impostor, quick());
    assert_eq!(other.id(), group.id());
    within("it ends", other.ended()).await;
    let halted = other.status().halted;
    assert!(matches!(halted, Some(Halted::Other(_))), "{halted:?}");
    let failed = within("an outcome", other.execute(1)).await;
    assert!(
        matches!(&failed, Err(CommandError::Halted(commands, _)) if commands == &[1]),
        "{failed:?}"
    );
    within("the first goes on", group.when().online()).await;
    succeeds("a command", group.execute(1)).await;
    let same = join(&node);
    assert_eq!(sum(&same).await, (1, 1), "joining it again gives the same");
}

// Guarantees: G1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_transfer_to_a_non_member_is_ignored() {
    let nodes = nodes(network_id(), 3).await;
    let groups = formed(&nodes).await;
    let (leader, follower) = roles(&groups);
    let stranger = node(network_id()).await;
    let term = groups[leader].status().term;
    groups[leader].transfer_leadership(Some(stranger.local().id()));
    for _ in 0..50 {
        succeeds("a command", groups[follower].execute(1)).await;
    }
    assert!(groups[leader].is_leader());
    assert_eq!(groups[leader].status().term, term);
}

// Guarantees: N1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_joined_while_its_network_closes_ends() {
    let closing = node(network_id()).await;
    let group = join(&closing);
    within("online", group.when().online()).await;
    let groups = closing.groups().clone();
    let closed = tokio::spawn(closing.close());
    within("left", group.ended()).await;
    let late = groups
        .with_key("another key")
        .with_state_machine(Counter::default())
        .with_consensus_config(quick())
        .join();
    within("it ends", late.ended()).await;
    let failed = within("an outcome", late.execute(1)).await;
    assert!(
        matches!(failed, Err(CommandError::GroupTerminated)),
        "{failed:?}"
    );
    within("closed", closed).await.expect("closed");
}

// Guarantees: G1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lingering_commands_are_proposed_before_leaving() {
    let directory = TempDir::new("data");
    let node = on_disk(network_id(), directory.path(), None).await;
    let alone = ConsensusConfig {
        heartbeat_interval: Duration::from_millis(20),
        heartbeat_jitter: Duration::from_millis(5),
        election_timeout: Duration::from_millis(80),
        election_timeout_jitter: Duration::from_millis(40),
        bootstrap_delay: Duration::from_millis(50),
        ..quick()
    };
    let mut asked = 0;
    for _ in 0..40 {
        let group = join_with(&node, alone.clone());
        within("online", group.when().online()).await;
        assert_eq!(sum(&group).await, (asked, asked as u64));
        // Submit in quick succession, so that some commands are still queued when the group drops.
        for _ in 0..6 {
            drop(group.execute(1));
            asked += 1;
            tokio::task::yield_now().await;
        }
        let ended = group.ended();
        drop(group);
        within("left", ended).await;
    }
}
