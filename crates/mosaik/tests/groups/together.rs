//! Tests ordinary use of groups, with several nodes in one process.

use {
    crate::support::{
        data_dirs,
        groups::{POISON, formed, join, join_with, late, online_with, quick, roles, sum, together},
        network_id, node, node_knowing, nodes, on_disk, succeeds, until, within,
    },
    mosaik::{
        Digest, Network,
        groups::{
            CommandError, ConsensusConfig, Consistency, Event, Halted, Index, PanicPolicy,
            QueryError,
        },
    },
    std::time::Duration,
    testkit::TempDir,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_form_a_group_and_count() {
    let nodes = nodes(network_id(), 3).await;
    let groups = formed(&nodes).await;
    let (leader, follower) = roles(&groups);

    let first = within("a command at the leader", groups[leader].execute(5)).await;
    assert_eq!(u64::from(first.expect("executed")), 1);
    assert_eq!(u64::from(groups[leader].committed()), 1);
    let second = within("one at a follower", groups[follower].execute(-2)).await;
    assert_eq!(u64::from(second.expect("executed")), 2);
    for group in &groups {
        assert_eq!(sum(group).await, (3, 2), "strong reads see everything");
    }

    let many = succeeds("many", groups[follower].execute_many(1..=100)).await;
    assert_eq!((u64::from(*many.start()), u64::from(*many.end())), (3, 102));
    let weak = groups[follower].query((), Consistency::Weak).await;
    let weak = weak.expect("an answer");
    assert_eq!(weak.result, (5_053, 102), "own commands are applied here");
    assert_eq!(u64::from(weak.at_position), 102);

    let fed = within("fed", groups[follower].feed(1))
        .await
        .expect("accepted");
    within(
        "committed",
        groups[follower].when().committed().reaches(fed),
    )
    .await;
    assert_eq!(sum(&groups[leader]).await, (5_054, 103));
}

// Guarantees: G4
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_others_go_on_when_the_leader_leaves() {
    let nodes = nodes(network_id(), 3).await;
    let mut groups = formed(&nodes).await;
    let (leader, _) = roles(&groups);
    succeeds("a command", groups[leader].execute(1)).await;
    drop(groups.remove(leader));
    for group in &groups {
        succeeds("the next command", group.execute(1)).await;
    }
    assert_eq!(sum(&groups[0]).await, (3, 3));
    until("two members", || {
        groups
            .iter()
            .all(|group| group.status().voters().count() == 2)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_joiner_catches_up() {
    let network: Digest = network_id();
    let first = node(network).await;
    let one = join(&first);
    within("online", one.when().online()).await;
    succeeds("commands", one.execute_many(1..=1_000)).await;
    let second = node_knowing(network, &first).await;
    let two = join_with(&second, late());
    within("online", two.when().online()).await;
    assert_eq!(sum(&two).await, (500_500, 1_000));
    succeeds("a command", two.execute(1)).await;
    assert_eq!(sum(&one).await.1, 1_001);
}

// Guarantees: G1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_durable_group_survives_a_full_restart() {
    let network = network_id();
    let directories = data_dirs::<3>();
    let mut members = Vec::new();
    for round in 0..3 {
        let mut nodes: Vec<Network> = Vec::new();
        for directory in &directories {
            let next = on_disk(network, directory.path(), nodes.first()).await;
            nodes.push(next);
        }
        let groups = formed(&nodes).await;
        assert_eq!(sum(&groups[0]).await, (round * 10, round as u64 * 10));
        for turn in 0..10 {
            let group = &groups[turn % 3];
            succeeds("a command", group.execute(1)).await;
        }
        let incarnations: Vec<_> = groups
            .iter()
            .map(|group| group.status().incarnation)
            .collect();
        if round == 0 {
            members = incarnations;
        } else {
            assert_eq!(members, incarnations, "they are the members they were");
        }
        assert_eq!(groups[0].status().voters().count(), 3);
        drop(groups);
        within(
            "closed",
            futures::future::join_all(nodes.into_iter().map(Network::close)),
        )
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leaving_permanently_deletes_stored_state() {
    let network = network_id();
    let directory = TempDir::new("data");
    let first = on_disk(network, directory.path(), None).await;
    let group = join(&first);
    within("online", group.when().online()).await;
    succeeds("a command", group.execute(7)).await;
    let before = group.status().incarnation;
    within("left", group.leave()).await;
    let refused = within("a late command", group.execute(1)).await;
    assert!(refused.is_err_and(|error| error.to_string() == "Group is terminated"));
    drop(group);
    let again = join(&first);
    within("online", again.when().online()).await;
    assert_eq!(sum(&again).await, (0, 0));
    assert_ne!(again.status().incarnation, before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn joining_twice_gives_the_same_group_and_the_last_handle_leaves() {
    let node = node(network_id()).await;
    let one = join(&node);
    let two = join(&node);
    within("online", one.when().online()).await;
    succeeds("a command", one.execute(4)).await;
    let seen: (i64, u64) = two
        .query((), Consistency::Weak)
        .await
        .expect("an answer")
        .into();
    assert_eq!(seen, (4, 1));
    let ended = one.ended();
    drop(one);
    succeeds("a command", two.execute(1)).await;
    drop(two);
    // Join again while the previous member is still leaving. This starts a new, empty group.
    let three = join(&node);
    within("the old one has ended", ended).await;
    within("online", three.when().online()).await;
    assert_eq!(sum(&three).await, (0, 0));
    drop(three);
    drop(join(&node));
    within("close", node.close()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_panic_stops_the_group_on_the_node_and_nothing_else() {
    let node = node(network_id()).await;
    let group = join(&node);
    let other = node.groups().with_key("another key").join();
    within("online", group.when().online()).await;
    within("online", other.when().online()).await;
    let mut events = group.events();
    succeeds("a command", group.execute(1)).await;
    let refused = within("the end of the command", group.execute(POISON)).await;
    assert!(
        matches!(&refused, Err(CommandError::Unknown { commands, .. }) if commands == &[POISON]),
        "committed, but not applied here: {refused:?}"
    );
    within("the end of the group", group.ended()).await;
    let Some(Halted::Panicked { index, message }) = group.status().halted else {
        panic!("it says why: {:?}", group.status());
    };
    assert_eq!(index, Index::from(2_u64));
    assert!(message.contains("what no counter can count"), "{message}");
    let told = within("the event", async {
        loop {
            if let Event::Halted(why) = events.recv().await.expect("an event") {
                return why;
            }
        }
    });
    assert!(matches!(told.await, Halted::Panicked { .. }));
    let late = within("a late query", group.query((), Consistency::Strong)).await;
    assert!(matches!(late, Err(QueryError::GroupTerminated)), "{late:?}");
    succeeds("another group", other.execute(())).await;
}

// Guarantees: G1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_skip_policy_skips_a_poisoned_command_on_every_member() {
    let nodes = nodes(network_id(), 3).await;
    let policy = ConsensusConfig {
        panic_policy: PanicPolicy::Skip,
        ..together(3)
    };
    let groups = online_with(&nodes, &policy).await;
    let mut events = groups[0].events();
    succeeds("commands", groups[0].execute_many([1, POISON, 2])).await;
    for group in &groups {
        assert_eq!(sum(group).await, (3, 2));
        assert_eq!(group.committed(), Index::from(3_u64));
    }
    let skipped = within("the event", async {
        loop {
            if let Event::Quarantined { index, .. } = events.recv().await.expect("an event") {
                return index;
            }
        }
    });
    assert_eq!(skipped.await, Index::from(2_u64));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unexecuted_commands_are_returned() {
    let node = node(network_id()).await;
    let alone = ConsensusConfig {
        min_voters: 2,
        forward_timeout: Duration::from_millis(200),
        query_timeout: Duration::from_millis(200),
        ..quick()
    };
    let group = join_with(&node, alone);
    let offline = within("offline", group.execute_many([1, 2])).await;
    assert!(
        matches!(&offline, Err(CommandError::Offline(commands)) if commands == &[1, 2]),
        "{offline:?}"
    );
    let unread = within("unanswered", group.query((), Consistency::Strong)).await;
    assert!(matches!(unread, Err(QueryError::Offline(()))), "{unread:?}");
    let nothing = within("nothing", group.execute_many([])).await;
    assert!(matches!(nothing, Err(CommandError::NoCommands)));
    let too_many = within("too many", group.execute_many(0..70_000)).await;
    assert!(
        matches!(&too_many, Err(CommandError::TooMany { commands, .. }) if commands.len() == 70_000)
    );
    within("close", node.close()).await;
    let closed = within("closed", group.execute(1)).await;
    assert!(
        matches!(closed, Err(CommandError::GroupTerminated)),
        "{closed:?}"
    );
}

// Guarantees: G1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_majority_nothing_is_acknowledged() {
    let mut nodes = nodes(network_id(), 3).await;
    let consensus = ConsensusConfig {
        forward_timeout: Duration::from_secs(1),
        query_timeout: Duration::from_secs(1),
        // Keep the leader from removing dead voters during the test.
        max_missed_heartbeats: 10_000,
        ..together(3)
    };
    let mut groups = online_with(&nodes, &consensus).await;
    until("three voters", || {
        groups
            .iter()
            .all(|group| group.status().voters().count() == 3)
    })
    .await;
    succeeds("a command", groups[0].execute(1)).await;
    let (leader, _) = roles(&groups);
    nodes.swap(0, leader);
    groups.swap(0, leader);
    // Simulate a crash of both followers: close their endpoints without leaving the group.
    for node in nodes.drain(1..) {
        node.local().endpoint().close().await;
        std::mem::forget(node);
    }
    let unknown = within("the end of a command", groups[0].execute(2)).await;
    assert!(
        matches!(
            &unknown,
            Err(CommandError::Unknown { .. } | CommandError::Offline(_))
        ),
        "{unknown:?}"
    );
    let unread = within(
        "the end of a query",
        groups[0].query((), Consistency::Strong),
    )
    .await;
    assert!(matches!(unread, Err(QueryError::Offline(()))), "{unread:?}");
    let weak = groups[0].query((), Consistency::Weak).await;
    assert_eq!(
        weak.expect("an answer").result,
        (1, 1),
        "weak ones are still answered"
    );
    within("offline", groups[0].when().offline()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_lost_its_data_rejoins_and_catches_up() {
    let network = network_id();
    let nodes = nodes(network, 2).await;
    let consensus = together(2);
    let groups = online_with(&nodes, &consensus).await;
    let third = node_knowing(network, &nodes[0]).await;
    let first_life = join_with(&third, consensus.clone());
    within("online", first_life.when().online()).await;
    succeeds("commands", groups[0].execute_many(1..=100)).await;
    drop(first_life);
    within("close", third.close()).await;
    let third = node_knowing(network, &nodes[0]).await;
    let second_life = join_with(&third, consensus);
    within("online", second_life.when().online()).await;
    let answer = within("an answer", second_life.query((), Consistency::Strong)).await;
    assert_eq!(answer.expect("an answer").result, (5_050, 100));
}
