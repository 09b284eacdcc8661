//! Tests the guarantees for state machines about commands, queries and log positions.

use {
    crate::support::{
        groups::{all_online, join_machine, late, quick, together},
        network_id, node, node_knowing, nodes, succeeds,
        tickets::Clerks,
        until, within,
    },
    core::{num::NonZero, time::Duration},
    mosaik::{
        Network, PeerId, Strong, UniqueId, Weak,
        groups::{
            ApplyContext, CommandError, ConsensusConfig, Cursor, Event, Group, Index,
            LeadershipPreference, LogReplaySync, StateMachine,
        },
    },
    std::time::SystemTime,
    testkit::seconds,
};

/// An applied command, with its log position and commit time.
type Seen = (Vec<u8>, Cursor, SystemTime);

/// A state machine that records every command that it applies.
#[derive(Default)]
struct Witness {
    seen: Vec<Seen>,
    preference: LeadershipPreference,
}

impl StateMachine for Witness {
    type Command = Vec<u8>;
    type Query = ();
    type QueryResult = Vec<Seen>;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        UniqueId::from("witness")
    }

    fn apply(&mut self, command: Vec<u8>, ctx: &dyn ApplyContext) {
        self.seen
            .push((command, ctx.committed(), ctx.committed_time()));
    }

    fn query(&self, (): ()) -> Vec<Seen> {
        self.seen.clone()
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }

    fn leadership_preference(&self) -> LeadershipPreference {
        self.preference
    }
}

fn join_as(
    node: &Network,
    preference: LeadershipPreference,
    consensus: ConsensusConfig,
) -> Group<Witness> {
    let machine = Witness {
        preference,
        ..Witness::default()
    };
    join_machine(node, "the key", machine, consensus)
}

async fn formed(nodes: &[Network]) -> Vec<Group<Witness>> {
    let join = |node| join_as(node, LeadershipPreference::Normal, together(nodes.len()));
    let groups: Vec<_> = nodes.iter().map(join).collect();
    all_online(&groups).await;
    groups
}

async fn seen(group: &Group<Witness>) -> Vec<Seen> {
    let answer = within("an answer", group.query((), Strong)).await;
    answer.expect("an answer").into()
}

fn numbered(numbers: impl IntoIterator<Item = u32>) -> Vec<Vec<u8>> {
    let numbers = numbers.into_iter();
    numbers.map(|n| n.to_le_bytes().to_vec()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_of_one_handle_are_applied_in_the_order_of_the_calls() {
    let nodes = nodes(network_id(), 3).await;
    let groups = formed(&nodes).await;
    for group in &groups {
        let before = seen(group).await.len();
        let calls: Vec<_> = numbered(0..500)
            .into_iter()
            .map(|command| group.execute(command))
            .collect();
        let mut last = Index::zero();
        for call in calls {
            let index = within("executed", call).await.expect("executed");
            assert!(index > last, "indices rise with the calls");
            last = index;
        }
        let all = seen(group).await;
        let own: Vec<_> = all[before..].iter().map(|seen| seen.0.clone()).collect();
        assert!(own == numbered(0..500), "not in the order of the calls");
    }
}

/// Delays and leases count from a command's time.
#[tokio::test]
async fn a_command_gets_no_time_from_before_its_call_while_the_leader_is_busy() {
    const PAUSE: Duration = Duration::from_millis(100);
    let nodes = nodes(network_id(), 1).await;
    let group = formed(&nodes).await.remove(0);
    let mut called_at = Vec::new();
    // Blocks the only thread at each of the points where the driver can be after a burst.
    for turns in 1..6 {
        let mut calls = Vec::new();
        for is_late in [false, false, true] {
            if is_late {
                std::thread::sleep(PAUSE);
            }
            for _ in 0..16 {
                called_at.push(SystemTime::now());
                calls.push(group.execute(Vec::new()));
            }
            for _ in 0..turns {
                tokio::task::yield_now().await;
            }
        }
        for call in calls {
            within("executed", call).await.expect("executed");
        }
    }
    let seen = seen(&group).await;
    assert_eq!(seen.len(), called_at.len());
    for ((_, _, time), called_at) in seen.iter().zip(called_at) {
        assert!(*time + PAUSE / 2 > called_at, "{time:?} < {called_at:?}");
    }
}

// Guarantees: G1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_members_see_the_same_position_and_time_for_each_command() {
    let nodes = nodes(network_id(), 3).await;
    let groups = formed(&nodes).await;
    let started = SystemTime::now();
    for (group, n) in groups.iter().cycle().zip(0..30u32) {
        let many = numbered(10 * n..10 * n + 10);
        succeeds("executed", group.execute_many(many)).await;
    }
    let first = seen(&groups[0]).await;
    for group in &groups {
        assert_eq!(seen(group).await, first);
    }
    assert_eq!(first.len(), 300);
    for (seen, index) in first.iter().zip(1u64..) {
        assert_eq!(seen.1.index(), index, "a command knows its own index");
    }
    assert!(first.is_sorted_by_key(|seen| (seen.1, seen.2)));
    // Allow some slack, because the driver samples the system clock only periodically.
    let slack = Duration::from_mins(1);
    let range = started - slack..SystemTime::now() + slack;
    assert!(first.iter().all(|seen| range.contains(&seen.2)));
}

// Guarantees: G1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn executed_commands_are_visible_to_the_caller_and_strong_queries() {
    let nodes = nodes(network_id(), 3).await;
    let groups = formed(&nodes).await;
    for (n, group) in groups.iter().cycle().take(15).enumerate() {
        let index = succeeds("executed", group.execute(vec![n as u8])).await;
        assert!(group.committed() >= index);
        let own = succeeds("answer", group.query((), Weak)).await;
        assert!(own.state_position() >= index && own.len() == n + 1);
        for other in &groups {
            assert_eq!(seen(other).await.len(), n + 1);
        }
        for other in &groups {
            let reached = within("reached", other.when().committed().reaches(index)).await;
            assert!(reached >= index);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_observer_follows_and_never_leads() {
    let network = network_id();
    let reader = node(network).await;
    let observer = join_as(&reader, LeadershipPreference::Observer, quick());
    let writer = node_knowing(network, &reader).await;
    let group = join_as(&writer, LeadershipPreference::Normal, quick());
    within("online", group.when().online()).await;
    within("the observer is online", observer.when().online()).await;
    assert_eq!(observer.leader(), Some(writer.local().id()));
    let index = within("a command at the observer", observer.execute(vec![1])).await;
    assert_eq!(index.expect("executed"), 1);
    assert_eq!(seen(&observer).await.len(), 1);

    let offline = observer.when().offline();
    drop(group);
    writer.close().await;
    within("the observer is alone", offline).await;
    assert!(!observer.is_leader());
    let answer = observer.query((), Weak).await.expect("an answer");
    assert_eq!(answer.len(), 1, "what it had applied it still tells");
}

// Guarantees: G1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn oversized_commands_and_batches_are_returned_unexecuted() {
    let nodes = nodes(network_id(), 1).await;
    let groups = formed(&nodes).await;
    let group = &groups[0];
    let large = within("refused", group.execute(vec![7; 17 << 20])).await;
    let Err(error @ CommandError::TooLarge { .. }) = large else {
        panic!("not refused: {large:?}");
    };
    assert!(error.is_surely_not_done());
    assert_eq!(error.into_commands()[0].len(), 17 << 20);
    let many = within("refused", group.execute_many(numbered(0..65_537))).await;
    let Err(error @ CommandError::TooMany { .. }) = many else {
        panic!("not refused: {many:?}");
    };
    assert_eq!(error.into_commands(), numbered(0..65_537));
    let most = within("taken", group.execute_many(numbered(0..65_536))).await;
    assert_eq!(most.expect("executed"), Index::one()..=Index::from(65_536));
    let large = within("taken", group.execute(vec![7; 15 << 20])).await;
    assert_eq!(large.expect("executed"), 65_537);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_time_out_and_are_returned_without_a_leader() {
    let network = network_id();
    let reader = node(network).await;
    let machine = Witness {
        preference: LeadershipPreference::Observer,
        ..Witness::default()
    };
    let short = ConsensusConfig {
        forward_timeout: Duration::from_millis(200),
        query_timeout: Duration::from_millis(200),
        ..quick()
    };
    let builder = reader.groups().with_key("the key");
    let builder = builder.with_consensus_config(short);
    let alone = builder.with_state_machine(machine).join();
    let refused = within("refused", alone.execute(vec![1])).await;
    let Err(CommandError::Offline(commands)) = refused else {
        panic!("not refused: {refused:?}");
    };
    assert_eq!(commands, [[1]]);
    let refused = within("refused", alone.query((), Strong)).await;
    assert!(refused.is_err());
    assert!(alone.query((), Weak).await.is_ok());
}

// Guarantees: T1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_members_with_a_ticket_bond() {
    let nodes = nodes(network_id(), 3).await;
    for (node, text) in nodes.iter().zip([&b"clerk"[..], b"clerk", b"forged"]) {
        node.discovery().add_ticket(Clerks::ticket(text));
    }
    let join = |node: &Network, consensus| {
        let builder = node.groups().with_key("the key");
        let builder = builder.require_ticket(Clerks::only());
        let builder = builder.with_consensus_config(consensus);
        builder.with_state_machine(Witness::default()).join()
    };
    let first = join(&nodes[0], quick());
    within("online", first.when().online()).await;
    let groups = [first, join(&nodes[1], late()), join(&nodes[2], quick())];
    let ids: Vec<PeerId> = nodes.iter().map(|node| node.local().id()).collect();
    until("the two meet", || {
        groups[0].bonds().contains_peer(&ids[1]) && groups[1].bonds().contains_peer(&ids[0])
    })
    .await;
    succeeds("executed", groups[0].execute(vec![1])).await;
    within("there too", groups[1].when().committed().reaches(1)).await;
    // The third node is not admitted, and learns of the refusal.
    let by = within("refused", groups[2].when().refused()).await;
    assert!(ids[..2].contains(&by));
    let refused = within("an answer", groups[2].execute(vec![2])).await;
    assert!(matches!(
        refused,
        Err(mosaik::groups::CommandError::NotAllowed(_))
    ));
    assert!(groups[2].bonds().is_empty() && groups[2].committed().is_zero());
    assert!(!groups[0].bonds().contains_peer(&ids[2]));
}

// Guarantees: T1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bond_ends_when_the_ticket_that_admitted_it_is_withdrawn() {
    let nodes = nodes(network_id(), 2).await;
    let join = |node: &Network| {
        node.discovery().add_ticket(Clerks::ticket(b"clerk"));
        let builder = node.groups().with_key("the key");
        let builder = builder.require_ticket(Clerks::only());
        let builder = builder.with_consensus_config(quick());
        builder.with_state_machine(Witness::default()).join()
    };
    let groups: Vec<_> = nodes.iter().map(join).collect();
    let peer = nodes[1].local().id();
    until("bonded", || groups[0].bonds().contains_peer(&peer)).await;
    let bond = groups[0].bonds().get(&peer).expect("it is there");
    nodes[1].discovery().remove_tickets_of(Clerks::CLASS.into());
    let ended = tokio::time::timeout(seconds(5), bond.terminated()).await;
    let reason = ended.expect("within the time that is promised");
    assert!(reason.to_string().contains("NotAllowed"), "{reason}");
    // Restoring the ticket restores the bond.
    nodes[1].discovery().add_ticket(Clerks::ticket(b"clerk"));
    until("bonded again", || groups[0].bonds().contains_peer(&peer)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn different_keys_machines_and_timing_are_different_groups() {
    let nodes = nodes(network_id(), 2).await;
    let base = |n: usize| nodes[n].groups().with_key("the key");
    let one = base(0)
        .with_consensus_config(quick())
        .with_state_machine(Witness::default())
        .join();
    let other_timing = ConsensusConfig {
        heartbeat_interval: Duration::from_millis(110),
        ..quick()
    };
    let others = [
        base(1)
            .with_consensus_config(other_timing)
            .with_state_machine(Witness::default())
            .join(),
        join_machine(&nodes[1], "another key", Witness::default(), quick()),
    ];
    let noop = base(1).with_consensus_config(quick()).join();
    assert_ne!(one.id(), noop.id());
    for other in &others {
        assert_ne!(one.id(), other.id());
        within("online", other.when().online()).await;
        assert!(other.is_leader() && other.bonds().is_empty());
    }
    within("online", one.when().online()).await;
    assert!(one.is_leader() && one.bonds().is_empty());
}

/// A counter that diverges from the tenth command on if `is_faulty` is set.
struct Faulty {
    count: u64,
    is_faulty: bool,
}

impl StateMachine for Faulty {
    type Command = ();
    type Query = ();
    type QueryResult = u64;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        UniqueId::from("faulty")
    }

    fn apply(&mut self, (): (), ctx: &dyn ApplyContext) {
        let wrong = self.is_faulty && ctx.committed().index() >= 10;
        self.count += 1 + u64::from(wrong);
    }

    fn query(&self, (): ()) -> u64 {
        self.count
    }

    fn digest(&self) -> Option<UniqueId> {
        Some(UniqueId::from_u64(self.count))
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn state_digests_detect_a_diverged_member() {
    let nodes = nodes(network_id(), 3).await;
    let consensus = ConsensusConfig {
        digest_interval: NonZero::new(5),
        ..together(3)
    };
    let groups: Vec<_> = nodes
        .iter()
        .enumerate()
        .map(|(at, node)| {
            let machine = Faulty {
                count: 0,
                is_faulty: at == 2,
            };
            let builder = node.groups().with_key("the key");
            let builder = builder.with_consensus_config(consensus.clone());
            builder.with_state_machine(machine).join()
        })
        .collect();
    for (group, node) in groups.iter().zip(&nodes) {
        within("online", group.when().online()).await;
        let others = nodes.len() - 1;
        until("all are bonded", || group.bonds().len() == others).await;
        assert!(!group.bonds().contains_peer(&node.local().id()));
    }
    let mut events = groups[0].events();
    for _ in 0..20 {
        succeeds("executed", groups[0].execute(())).await;
    }
    let faulty = nodes[2].local().id();
    let found = within("the difference is told", async {
        loop {
            let event = events.recv().await.expect("events");
            if let Event::Diverged { peer, index } = event {
                return (peer, index);
            }
        }
    });
    let (peer, index) = found.await;
    assert_eq!(peer, faulty);
    assert!(index >= 10 && index.as_u64().is_multiple_of(5), "{index}");
}
