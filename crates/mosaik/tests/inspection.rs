//! Tests of a node's report. The tool's tests cover the problems that they plant.

use {
    crate::support::{
        data_dirs, ends,
        groups::{Counter, POISON, formed, join_with, roles, together},
        isolated, lossless_producer, named_consumer, named_producer, network_id, node_knowing,
        nodes_on_disk, on_disk, reading_little, start_node, succeeds, two_nodes, until, within,
    },
    futures::SinkExt,
    mosaik::{
        CollectionWriter, FunctionCaller, FunctionHandler, GroupKey, Network, StreamConsumer,
        StreamId, StreamProducer, UniqueId,
        collections::{CollectionConfig, Map},
        inspect::{InspectError, Problem, Remote, Report, Subject},
        network::RelayMode,
        tickets::{ChronoDuration, EdDsaSigningKey, Jwt, JwtTicketBuilder},
    },
};

const STORE: UniqueId = mosaik::unique_id!("a constant");

mosaik::stream!(Readings = f64, "readings");
mosaik::function!(Half = u64 -> Result<u64, String>, "half");
mosaik::function!(Unnamed = u8 -> u8);
mosaik::collection!(Stock = Map<u8, u8>, STORE);

async fn problem(node: &Network, kind: &str, subject: &str) -> Problem {
    let find = || {
        let mut problems = node.inspect().problems.into_iter();
        problems.find(|it| it.kind == kind && it.subject.name == subject)
    };
    let mut found = None;
    until(&format!("{kind}: {subject}"), || {
        found = find();
        found.is_some()
    })
    .await;
    found.unwrap()
}

fn names<'r>(subjects: impl Iterator<Item = &'r Subject>) -> Vec<&'r str> {
    let mut names: Vec<_> = subjects.map(|subject| &*subject.name).collect();
    names.sort_unstable();
    names
}

// Guarantees: I1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn everything_is_named_however_it_was_declared_but_keys_are_not() {
    let builder = Network::builder("inspected").with_preset(mosaik::network::Preset::Isolated);
    let node = start_node(builder.with_name("till")).await;
    node.discovery().add_tags("berlin");
    let earlier = StreamId::from("made earlier");
    let _streams = (
        Readings::consumer(&node),
        node.streams().consume::<u32>(),
        node.streams()
            .consumer::<u8>()
            .with_stream_id(earlier)
            .build(),
    );
    let _functions = (
        Half::caller(&node),
        Unnamed::caller(&node),
        node.functions().caller::<u8, bool, ()>().build(),
    );
    let group = |key: &str| node.groups().with_key(GroupKey::from(key));
    let _groups = (
        Map::<u8, u8>::writer(&node, "prices"),
        Stock::writer(&node),
        group("secret one").with_name("votes").join(),
        group("secret two")
            .with_state_machine(Counter::default())
            .join(),
    );
    let report = node.inspect();
    assert_eq!(
        [report.network.label(), report.node.label()],
        ["inspected", "till"]
    );
    assert_eq!(report.tags, ["berlin"]);
    assert_eq!(
        names(report.consumers.iter().map(|it| &it.stream)),
        ["made earlier", "readings", "u32"]
    );
    assert_eq!(
        names(report.callers.iter().map(|it| &it.function)),
        ["Unnamed", "half", "u8 -> bool"]
    );
    assert_eq!(
        names(report.groups.iter().map(|it| &it.group)),
        [
            "Stock",
            "integration::support::groups::Counter",
            "prices",
            "votes"
        ]
    );
    let derived = succeeds("derived", node.derive("inner").build())
        .await
        .inspect();
    assert_eq!(
        [derived.network.label(), derived.node.label()],
        ["inspected/inner", "till"]
    );
    assert!(!format!("{report:?}").contains("secret"), "{report:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn counts_match_what_happened_and_a_working_node_has_no_problems() {
    let (left, right) = two_nodes().await;
    let mut consumer = Readings::consumer(&right);
    assert_eq!(right.inspect().waits[0].wanted, "producers");
    let mut producer = within("online", Readings::online_producer(&left)).await;
    for _ in 0..10 {
        succeeds("sent", producer.send(1.5)).await;
    }
    for _ in 0..4 {
        within("an item", consumer.recv()).await;
    }
    until("all have arrived", || {
        right.inspect().consumers[0].unread == 6
    })
    .await;
    until("all are confirmed", || {
        left.inspect().producers[0].consumers[0].lag == 0
    })
    .await;
    for _ in 0..6 {
        within("an item", consumer.recv()).await;
    }
    let half = |number: u64, _| async move {
        number
            .is_multiple_of(2)
            .then_some(number / 2)
            .ok_or_else(|| "odd".to_owned())
    };
    let _handler = Half::handler(&left, half).unwrap();
    let caller = Half::caller(&right);
    for number in 0..5 {
        assert_eq!(caller.call(number).await.is_ok(), number % 2 == 0);
    }
    let (produced, consumed) = (left.inspect(), right.inspect());
    let (sent, read) = (&produced.producers[0], &consumed.consumers[0]);
    assert_eq!(
        (sent.items, sent.consumers[0].bytes, &*sent.item_type),
        (10, 80, "f64")
    );
    assert_eq!(
        (read.items, read.unread, read.delay_ms, read.lost),
        (10, 0, 0, 0)
    );
    let handler = &produced.handlers[0];
    let timed: u64 = handler.latency.iter().map(|(_, calls)| calls).sum();
    assert_eq!(
        (handler.calls, handler.errors, handler.running, timed),
        (5, 2, 0, 5)
    );
    for report in [produced, consumed] {
        assert_eq!(report.peers.len(), 1);
        assert!(
            report.problems.is_empty() && report.waits.is_empty(),
            "{report:?}"
        );
    }
    drop((consumer, caller));
    until("dropped handles are gone", || {
        let report = right.inspect();
        report.consumers.is_empty() && report.callers.is_empty()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_type_mismatch_is_an_error_only_where_it_stops_work_and_ends_with_the_peer() {
    let (server, client) = two_nodes().await;
    let _stream = (
        named_producer::<u8>(&server, "s"),
        named_consumer::<String>(&client, "s"),
    );
    let _handler = Half::handler(&server, |_, _| async { Ok(0) }).unwrap();
    let caller = client
        .functions()
        .caller::<String, u64, String>()
        .with_function_id("half")
        .build();
    assert!(caller.call(String::new()).await.is_err());
    for subject in ["s", "half"] {
        assert!(problem(&client, "type mismatch", subject).await.is_error);
        assert!(!problem(&server, "type mismatch", subject).await.is_error);
    }
    assert_eq!(client.inspect().callers[0].unserved, 1);
    assert!(server.inspect().is_healthy());
    let config = || CollectionConfig::default().with_consensus(together(1));
    let _maps = (
        Map::<u8, u8>::writer_with_config(&server, "m", config()),
        Map::<u8, String>::writer_with_config(&client, "m", config()),
    );
    let detail = problem(&server, "type mismatch", "m").await.detail;
    assert!(
        detail.contains("u8 to text") && detail.contains("u8 to u8"),
        "{detail}"
    );
    client.close().await;
    until("no problem is left", || {
        server.inspect().problems.is_empty()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_ends_of_a_lossless_stream_report_a_stalled_consumer_until_it_leaves() {
    let id = network_id();
    let left = start_node(isolated(id)).await;
    let right = reading_little(id, &left).await;
    let (mut producer, consumer) = (
        lossless_producer::<u64>(&left),
        right.streams().consume::<u64>(),
    );
    let sending = tokio::spawn(async move { while producer.send(u64::MAX).await.is_ok() {} });
    assert!(problem(&right, "slow consumer", "u64").await.is_error);
    let seen_by_producer = problem(&left, "slow consumer", "u64").await;
    assert_eq!(seen_by_producer.peers, [right.inspect().node.id]);
    sending.abort();
    drop(consumer);
    until("the problem has ended", || {
        left.inspect().problems.is_empty() && right.inspect().problems.is_empty()
    })
    .await;
}

// Guarantees: I1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn peers_inspect_only_where_it_is_allowed_and_while_their_ticket_is_valid() {
    let (id, key) = (network_id(), EdDsaSigningKey::random());
    let unused = Jwt::with_key(EdDsaSigningKey::random().verifying_key());
    let builder = isolated(id).allow_inspection(unused);
    let open = start_node(builder.allow_inspection(Jwt::with_key(key.verifying_key()))).await;
    let (closed, operator) = (node_knowing(id, &open).await, node_knowing(id, &open).await);
    let (remote, target) = (Remote::new(&operator), open.local().id());
    until("both are known", || {
        operator.discovery().catalog().peers_count() == 2 && !remote.peers().is_empty()
    })
    .await;
    assert_eq!(remote.peers(), [target]);
    assert!(remote.report(closed.local().id()).await.is_err());
    assert_eq!(remote.report(target).await, Err(InspectError::NotAllowed));
    let tickets = JwtTicketBuilder::new(key).expires_in(ChronoDuration::hours(1));
    operator
        .discovery()
        .add_ticket(tickets.build(&operator.local().id()));
    let report = within("admitted", async {
        loop {
            if let Ok(report) = remote.report(target).await {
                return report;
            }
        }
    });
    assert_eq!(report.await.node, open.inspect().node);
    operator.discovery().remove_tickets_of(Jwt::CLASS);
    within("refused again", async {
        while remote.report(target).await != Err(InspectError::NotAllowed) {}
    })
    .await;
}

// Guarantees: I1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_panic_of_the_state_machine_is_reported_with_its_message_apart() {
    let node = start_node(isolated(network_id())).await;
    let group = join_with(&node, together(1));
    within("online", group.when().online()).await;
    assert!(within("the command", group.execute(POISON)).await.is_err());
    let halted = problem(&node, "halted group", core::any::type_name::<Counter>()).await;
    assert_eq!(halted.detail, "the state machine panicked at command 1");
    assert!(halted.panic_message.contains("what no counter can count"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_cannot_report_as_another_node() {
    let (forger, operator) = two_nodes().await;
    let stolen = operator.inspect();
    let handler = forger.functions().handler::<(), Report, ()>();
    let handler = handler.with_function_id("mosaik.inspect");
    let _handler = handler.serve(move |(), _| std::future::ready(Ok(stolen.clone())));
    let remote = Remote::new(&operator);
    until("the forger is known", || !remote.peers().is_empty()).await;
    let error = remote.report(forger.local().id()).await.unwrap_err();
    assert_eq!(error.to_string(), "the report names another node");
}

/// Most of these problems take ten seconds to appear, so they share a test.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_reports_what_it_waits_for_in_vain() {
    let mut config = mosaik_relay::Config::default();
    config.access = mosaik_relay::Access::Networks(vec![network_id()]);
    let relay = succeeds("a relay", mosaik_relay::Relay::start(config)).await;
    let url = format!("http://{}", relay.address()).parse().unwrap();
    let keyed = isolated(network_id()).with_network_key(testkit::NETWORK_KEY);
    let refused = start_node(keyed.with_relay_mode(RelayMode::custom([url]))).await;
    let (node, other) = two_nodes().await;
    let _waiting = (Readings::consumer(&node), Half::caller(&node));
    let groups = (
        join_with(&node, together(2)),
        join_with(&other, together(3)),
    );
    let group = core::any::type_name::<Counter>();
    for (node, kind, subject, is_error) in [
        (&node, "settings mismatch", group, false),
        (&node, "no producers", "readings", false),
        (&node, "no handlers", "half", false),
        (&node, "no leader", group, true),
        (&refused, "no relay", "", false),
    ] {
        assert_eq!(
            problem(node, kind, subject).await.is_error,
            is_error,
            "{kind}"
        );
    }
    let half = |number: u64, _| async move { Ok(number / 2) };
    let mut open = mosaik_relay::Config::default();
    open.address = relay.address();
    relay.close().await;
    let _relay = succeeds("an open relay", mosaik_relay::Relay::start(open)).await;
    drop(groups.1);
    other.close().await;
    let other = node_knowing(*node.network_id(), &node).await;
    let _wanted = (
        Readings::producer(&other),
        Half::handler(&other, half),
        join_with(&other, together(2)),
    );
    for kind in [
        "settings mismatch",
        "no producers",
        "no handlers",
        "no leader",
    ] {
        ends(&node, kind).await;
    }
    ends(&refused, "no relay").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_leader_reports_a_missing_voter() {
    let directories = data_dirs::<3>();
    let mut nodes = nodes_on_disk(network_id(), &directories).await;
    let groups = formed(&nodes).await;
    let at = roles(&groups).1;
    let follower = nodes.remove(at);
    let gone = follower.inspect().node.id;
    follower.close().await;
    until("the voter is missed", || {
        let mut problems = nodes.iter().flat_map(|node| node.inspect().problems);
        problems.any(|it| it.kind == "missing voter" && !it.is_error && it.peers == [gone])
    })
    .await;
    let back = on_disk(
        *nodes[0].network_id(),
        directories[at].path(),
        nodes.first(),
    )
    .await;
    let _group = join_with(&back, groups[0].config().consensus().clone());
    for node in &nodes {
        ends(node, "missing voter").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failing_writes_are_reported_until_one_succeeds() {
    let node = start_node(isolated(network_id())).await;
    let group = join_with(&node, together(1));
    within("online", group.when().online()).await;
    for _ in 0..2 {
        assert!(group.execute_many(vec![1; 1 << 21]).await.is_err());
    }
    let failing = problem(&node, "failing writes", core::any::type_name::<Counter>()).await;
    assert!(failing.detail.contains("too large"), "{failing:?}");
    succeeds("a write", group.execute(1)).await;
    let report = node.inspect();
    assert_eq!(
        (report.groups[0].failed_writes, report.problems),
        (2, vec![])
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_under_other_settings_is_stranded_until_it_is_opened() {
    let (id, [directory]) = (network_id(), data_dirs());
    let node = on_disk(id, directory.path(), None).await;
    let group = join_with(&node, together(1));
    within("online", group.when().online()).await;
    succeeds("a write", group.execute(1)).await;
    node.close().await;
    let node = on_disk(id, directory.path(), None).await;
    let changed = join_with(&node, together(2));
    let stranded = problem(&node, "stranded data", core::any::type_name::<Counter>()).await;
    assert!(stranded.detail.contains("min_voters = 1"), "{stranded:?}");
    let _stored = join_with(&node, together(1));
    until("it is in use", || changed.status().problems.is_empty()).await;
}
