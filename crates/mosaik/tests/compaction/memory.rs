//! Members that keep their logs in memory.

use {
    super::{
        ledger::{Bookkeeper, Command, Ledger, MANY, Member, formed, join_group_of},
        support::{
            groups::{event, quick},
            machines::SharedStore,
            network_id, node, node_knowing, nodes, succeeds, until, within,
        },
    },
    mosaik::groups::{Event, Index, Storage},
    std::{slice::from_ref, sync::Arc},
};

// Guarantees: G1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_joiner_syncs_state_while_the_others_keep_writing() {
    let network = network_id();
    let nodes = nodes(network, 3).await;
    let members = formed(&nodes, false).await;
    members[0].enter(0..MANY).await;
    for member in &members {
        member.is_cut().await;
        assert_eq!(member.trace().sessions, 0, "nobody lags");
    }
    let late_node = node_knowing(network, &nodes[0]).await;
    let late = join_group_of(3, &late_node, false);
    let online = within("online", late.group.when().online());
    tokio::join!(online, members[1].enter(MANY..MANY + 8));
    let expected = Ledger::of(0..MANY + 8);
    for member in members.iter().chain([&late]) {
        assert_eq!(member.ledger().await, expected);
    }
    let trace = late.trace();
    assert!(trace.sessions >= 1 && trace.applied < MANY, "{trace:?}");
    late.enter([100]).await;
    assert_eq!(members[2].ledger().await.sum, expected.sum + 100);
}

// Guarantees: G1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_is_bounded_however_much_is_written() {
    let nodes = nodes(network_id(), 2).await;
    let members = formed(&nodes, false).await;
    for round in 0..5 {
        members[0].enter(round * MANY..(round + 1) * MANY).await;
        for member in &members {
            let status = member.group.status();
            assert!(status.log_entries < 3 * MANY, "{status:?}");
        }
    }
    for member in &members {
        assert_eq!(member.ledger().await, Ledger::of(0..5 * MANY));
        assert!(member.group.status().snapshot > Index::from(2 * MANY));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_command_store_is_compacted_with_the_log() {
    let node = node(network_id()).await;
    let store = SharedStore::<Command>::default();
    let group = node
        .groups()
        .with_key("the key")
        .with_state_machine(Bookkeeper::default())
        .with_log_storage(store.clone())
        .with_consensus_config(quick())
        .join();
    within("online", group.when().online()).await;
    let member = Member {
        group,
        trace: Arc::default(),
    };
    member.enter(0..MANY).await;
    member.is_cut().await;
    until("the commands are cut", || *store.available().start() > 1).await;
    let held = store.available();
    assert_eq!(*held.end(), Index::from(MANY), "a tail stays");
    let (value, _) = store.get(*held.start()).expect("held").0;
    assert_eq!(value + 1, u64::from(*held.start()));
}

// Guarantees: G5
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_compacted_side_wins_a_merge() {
    let network = network_id();
    let (first, second) = (node(network).await, node(network).await);
    let (one, two) = (
        formed(from_ref(&first), true).await.remove(0),
        formed(from_ref(&second), true).await.remove(0),
    );
    one.enter(0..MANY).await;
    one.is_cut().await;
    // `two` commits more commands than `one`. Even so, `one` must win when the two groups
    // merge, because it has compacted its log.
    let values = 1_000..1_000 + 2 * MANY;
    let small = values.clone().map(|value| (value, Vec::new()));
    succeeds("commands", two.group.execute_many(small)).await;
    let mut events = two.group.events();
    second.discovery().dial(first.local().addr()).await;
    let merged = |event| match event {
        Event::Merged {
            commands, dropped, ..
        } => Some((commands, dropped)),
        _ => None,
    };
    let all = (Index::from(2 * MANY), 0);
    assert_eq!(event(&mut events, merged).await, all);
    within("online", two.group.when().online()).await;
    let expected = Ledger::of((0..MANY).chain(values));
    assert_eq!(one.ledger().await, expected);
    assert_eq!(two.ledger().await, expected);
    let trace = two.trace();
    assert!(trace.restored == 1 && trace.sessions >= 1, "{trace:?}");
}

// Guarantees: G5
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_compacted_sides_stay_apart_and_report_it() {
    let network = network_id();
    let (first, second) = (node(network).await, node(network).await);
    let (one, two) = (
        formed(from_ref(&first), true).await.remove(0),
        formed(from_ref(&second), true).await.remove(0),
    );
    one.enter(0..MANY).await;
    two.enter(1_000..1_000 + MANY).await;
    one.is_cut().await;
    two.is_cut().await;
    let (mut of_one, mut of_two) = (one.group.events(), two.group.events());
    let apart = |event| matches!(event, Event::Apart(_)).then_some(());
    second.discovery().dial(first.local().addr()).await;
    within("either says so", async {
        tokio::select! {
            () = event(&mut of_one, apart) => {}
            () = event(&mut of_two, apart) => {}
        }
    })
    .await;
    one.enter([7]).await;
    two.enter([8]).await;
    assert_eq!(one.ledger().await, Ledger::of((0..MANY).chain([7])));
    assert_eq!(
        two.ledger().await,
        Ledger::of((1_000..1_000 + MANY).chain([8]))
    );
}
