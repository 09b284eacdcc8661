//! Services that share servers, and grants that change under open handles.

use {
    super::{
        super::{
            Running,
            kinds::{Action, Jobs, Kinds, Texts, fails},
            problem, ready,
        },
        DAY, LACKS, Secured, comes_to,
    },
    crate::support::{start_node, succeeds, until, within},
    core::time::Duration,
    futures::{TryStreamExt, future::join_all},
    mosaik::{
        CollectionConfig, Datum, SecretKey,
        collections::{Guard, Lock, Locks},
        keepers::{Cluster, Grant, Right, Role, Selection, Server},
        topics::{Config, Start, Topic, WhenFull},
    },
};

// Guarantees: R4, R5
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_tenants_can_neither_read_change_list_nor_starve_each_other() {
    let (secured, servers) = Secured::with_servers(3).await;
    secured.grant("a", Right::Manage, "a/*").await;
    let (a, b) = (secured.service("a").await, secured.service("b").await);
    let theirs = Kinds::all(&b);
    theirs.refuse(Action::Write("early"), LACKS).await;
    for handle in &theirs.0 {
        secured.grant("b", Right::Manage, handle.name).await;
    }
    theirs.write("private").await;
    let intruding = Kinds::all(&a);
    intruding.refuse(Action::Read, LACKS).await;
    intruding.refuse(Action::Write("changed"), LACKS).await;

    // No write exceeds a limit threefold, so the limit on bytes follows each large write.
    let limit = async |bytes| {
        secured
            .cluster()
            .limit("a/*", Some(4), bytes)
            .await
            .unwrap();
    };
    limit(None).await;
    let (map, replica, topic) = (
        Texts::client(&a, "a/map"),
        Texts::writer(&a, "a/replica"),
        Topic::<String>::new(&a, "a/topic"),
    );
    let (publisher, locks, large) = (topic.publisher(), Locks::client(&a, "a/locks"), || {
        "x".repeat(200 << 10)
    });
    let (late, late_replica) = (
        Texts::client(&a, "a/late"),
        Texts::writer(&a, "a/late-replica"),
    );
    succeeds("reads take no slot", async {
        late.online().await.and(late_replica.refreshed().await)
    })
    .await;
    succeeds("room", async {
        locks
            .try_acquire("x")
            .await
            .and(map.clear().await)
            .and(replica.clear().await)
    })
    .await;
    succeeds("an item", publisher.publish(large()).send()).await;
    fails(
        "limit of 4 objects",
        Texts::client(&a, "a/more").insert(0, large()),
    )
    .await;
    fails(
        "limit of 4 objects",
        Topic::<u8>::new(&a, "a/more").publisher().online(),
    )
    .await;
    fails("limit of 4 objects", late.clear()).await;
    assert!(late_replica.clear().await.is_err());
    problem(&a, "limit of 4 objects").await;
    for is_topic_full in [true, false] {
        limit(Some(64 << 10)).await;
        comes_to(Some("mosaik limit"), async || {
            publisher.publish(String::new()).await
        })
        .await;
        comes_to(Some("mosaik limit"), async || {
            map.insert(1, String::new()).await
        })
        .await;
        comes_to(Some("mosaik limit"), async || {
            replica.insert(1, String::new()).await
        })
        .await;
        comes_to(Some("mosaik limit"), async || {
            locks.try_acquire("more").await
        })
        .await;
        problem(&servers[0].node, "writes that add data to \"a/*\"").await;
        theirs.write("private").await;
        for server in &servers {
            ready(&server.node).await;
        }
        if is_topic_full {
            topic
                .configure(
                    Config::default()
                        .with_max_bytes(1 << 10)
                        .when_full(WhenFull::DropOldest),
                )
                .await
                .unwrap();
            comes_to(None, async || map.insert(0, String::new()).await).await;
            limit(None).await;
            comes_to(None, async || map.insert(0, large()).await).await;
        }
    }
    map.clear().await.unwrap();
    comes_to(None, async || publisher.publish(String::new()).await).await;

    theirs.have(Some("private")).await;
    for (node, count) in [(&a, 6), (&b, theirs.0.len())] {
        assert_eq!(
            Cluster::new(node)
                .list(Selection::all())
                .await
                .unwrap()
                .objects
                .len(),
            count
        );
    }
    let catalog = a.discovery().catalog();
    assert!(
        catalog
            .peers()
            .all(|it| !String::from_utf8_lossy(&it.encode().unwrap()).contains("remote-map"))
    );
}

// Guarantees: R4
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_objects_take_no_data_while_their_prefix_or_the_server_is_full() {
    const MAX_BYTES: u64 = 64 << 10;
    let check = async |is_of_prefix: bool| {
        let secured = Secured::new(false).await;
        let (keeper, server) = (secured.site.keeper("s0", 1), Server::new());
        let _server = Running::start(
            keeper.with_credentials_file(secured.file("server")),
            server.with_max_bytes(if is_of_prefix { u64::MAX } else { MAX_BYTES }),
        )
        .await;
        secured.grant("a", Right::Manage, "*").await;
        let (cluster, node) = (secured.cluster(), secured.service("a").await);
        let limit = is_of_prefix.then_some(MAX_BYTES);
        let filler = Texts::client(&node, "filler");
        succeeds("room", filler.insert(0, "x".repeat(100 << 10))).await;
        cluster.limit("*", None, limit).await.unwrap();
        comes_to(Some("mosaik limit"), async || {
            filler.insert(1, String::new()).await
        })
        .await;
        // Topics' items are on disk, and do not count towards the server's limit.
        let new = if is_of_prefix {
            Kinds::all(&node)
        } else {
            Kinds::collections(&node, &CollectionConfig::default())
        };
        new.refuse(Action::Write("refused"), "mosaik limit").await;
        let _guard = succeeds("a lock", Lock::client(&node, "lock").acquire()).await;
        filler.clear().await.unwrap();
        new.write("stored").await;
        new.have(Some("stored")).await;
    };
    join_all([true, false].map(&check)).await;
}

// Guarantees: R4
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_that_alone_exceeds_the_room_of_its_prefix_is_refused() {
    let (secured, servers) = Secured::with_servers(1).await;
    secured.grant("a", Right::Manage, "*").await;
    secured
        .cluster()
        .limit("*", None, Some(100_000))
        .await
        .unwrap();
    let node = secured.service("a").await;
    // A set's elements are keys, which have a lower limit of their own.
    let kinds = Kinds::all(&node).only(|name| !name.ends_with("set"));
    kinds
        .refuse(Action::Write("x".repeat(101_000).leak()), "mosaik limit")
        .await;
    let batch = |count| (0..count).map(|key| (key, "x".repeat(10_000)));
    let map = Texts::client(&node, "batch");
    fails("mosaik limit", map.extend(batch(11))).await;
    succeeds("room", map.extend(batch(6))).await;
    // The same keys take no more room, but the servers know that only afterwards.
    comes_to(Some("mosaik limit"), async || map.extend(batch(6)).await).await;
    fails(
        "mosaik limit",
        Texts::writer(&servers[0].node, "batch").extend(batch(6)),
    )
    .await;
    kinds.have(None).await;
    kinds.write("small").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repeat_with_an_id_needs_no_room() {
    let (secured, _servers) = Secured::with_servers(1).await;
    secured.grant("a", Right::Manage, "*").await;
    let node = secured.service("a").await;
    let text = "x".repeat(50_000);
    let map = Texts::client(&node, "map");
    let publisher = Topic::<String>::new(&node, "topic").publisher();
    let insert = async |id| map.with_write_id(id).insert(1, text.clone()).await;
    let publish = async |id| publisher.publish(&text).id(id).await;
    let inserted = succeeds("a write", insert("first")).await;
    let offset = succeeds("an item", publish("first")).await;
    // The first limit leaves too little room for either write, and the second is used up.
    for bytes in [130_000, 80_000] {
        let cluster = secured.cluster();
        cluster.limit("*", None, Some(bytes)).await.unwrap();
        // Usage is measured once a second. Replacing the value does not change it.
        comes_to(Some("mosaik limit"), async || {
            map.insert(1, text.clone()).await
        })
        .await;
        fails("mosaik limit", insert("second")).await;
        fails("mosaik limit", publish("second")).await;
        assert_eq!(succeeds("a repeat", insert("first")).await, inserted);
        assert_eq!(succeeds("a repeat", publish("first")).await, offset);
    }
}

/// An import that is interrupted before its first command leaves the same state as this refused write.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_collection_that_has_only_taken_its_name_can_be_imported() {
    let (secured, _servers) = Secured::with_servers(1).await;
    let (cluster, file) = (secured.cluster(), secured.file("export"));
    let open =
        || Kinds::all(secured.admin()).only(|name| ["remote-map", "remote-queue"].contains(&name));
    let written = open();
    written.write("kept").await;
    succeeds("an export", cluster.export(Selection::all(), &file)).await;
    for handle in written.0 {
        succeeds("a drop", cluster.drop(handle.name)).await;
    }
    cluster.limit("*", None, Some(5_000)).await.unwrap();
    let kinds = open();
    kinds
        .refuse(Action::Write("x".repeat(6_000).leak()), "mosaik limit")
        .await;
    succeeds("an import", cluster.import(Selection::all(), &file)).await;
    kinds.have(Some("kept")).await;
}

// Guarantees: R4
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_letters_wait_until_their_prefix_has_room() {
    let (secured, servers) = Secured::with_servers(1).await;
    secured.grant("a", Right::Manage, "a/*").await;
    let (cluster, node) = (secured.cluster(), secured.service("a").await);
    let topic = Topic::<String>::new(&node, "a/topic");
    let (publisher, mut worker) = (topic.publisher(), topic.worker("g").start(Start::First));
    succeeds("an item", publisher.publish("x".repeat(300 << 10)).send()).await;
    let job = succeeds("a job", worker.next()).await.unwrap();
    cluster.limit("a/*", None, Some(100 << 10)).await.unwrap();
    problem(&servers[0].node, "writes that add data to").await;
    job.reject("bad").await.unwrap();
    let stuck = problem(&servers[0].node, "dead letters cannot be moved").await;
    assert!(stuck.detail.contains("mosaik limit"), "{stuck:?}");

    cluster.limit("a/*", None, None).await.unwrap();
    let mut letters = topic.dead_letters().reader(Start::First);
    assert!(succeeds("the dead letter", letters.next()).await.is_some());
}

// Guarantees: R5
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_readers_replica_passes_nothing_on() {
    let (secured, _servers) = Secured::with_servers(1).await;
    secured.grant("reader", Right::Read, "payroll").await;
    succeeds(
        "a write",
        Texts::client(secured.admin(), "payroll").insert(0, "private".into()),
    )
    .await;
    let (reader, exempt) = (secured.service("reader").await, || {
        CollectionConfig::default()
            .without_keepers()
            .without_grants()
    });
    // A collection of its own makes the reader serve handles without a replica.
    let (granted, _own) = (
        Texts::writer(&reader, "payroll"),
        Texts::writer_with_config(&reader, "own", exempt()),
    );
    succeeds("a copy", granted.refreshed()).await;
    // A node with a mere ticket checks no grants, so its replica would bond with any other.
    let key = SecretKey::generate();
    let ticket = secured.read("reader").ticket(&key.public(), DAY).unwrap();
    let ticketed = start_node(
        secured
            .site
            .builder()
            .with_secret_key(key)
            .with_ticket(ticket)
            .with_role(Role::Client),
    )
    .await;
    assert!(
        succeeds("a read", Texts::client(&ticketed, "payroll").get(&0))
            .await
            .is_some()
    );
    let refused = Texts::reader(&ticketed, "payroll");
    assert!(
        within("a refusal", refused.when().not_kept())
            .await
            .contains("gets no replica")
    );
    drop(refused);

    let (other, caller, stranger) = (
        secured.service("other").await,
        secured.service("other").await,
        start_node(secured.site.builder()).await,
    );
    let copies =
        [&other, &stranger].map(|node| Texts::reader_with_config(node, "payroll", exempt()));
    let (direct, read) = (
        Texts::client_with_config(&caller, "payroll", exempt()),
        join_all(copies.iter().map(mosaik::collections::Map::refreshed)),
    );
    let (direct, read) = tokio::join!(direct.get(&0), read);
    assert!(
        direct.is_err()
            && read.iter().all(Result::is_err)
            && copies.iter().all(|it| it.get(&0).is_none())
    );
    assert!(
        stranger
            .discovery()
            .catalog()
            .peers()
            .all(|it| it.id() == &secured.admin().local().id())
    );
}

// Guarantees: R5
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn losing_a_grant_or_the_credentials_ends_watches_readers_and_leases() {
    // Longer than the test, so that no renewal is due.
    const LEASE: Duration = Duration::from_hours(1);
    let (secured, servers) = Secured::with_servers(1).await;
    for (service, text) in [("one", LACKS), ("two", "have been revoked")] {
        let grant = [Grant::new(service, Right::Manage, "*")];
        secured.cluster().grant(&grant).await.unwrap();
        let (node, local) = (
            secured.service(service).await,
            &*format!("{service}-replica"),
        );
        let (all, map, queue, topic) = (
            Kinds::all(&node),
            Texts::client(&node, service),
            Jobs::client(&node, service),
            Topic::<u8>::new(&node, service),
        );
        all.write("before").await;
        succeeds("a job", queue.insert(0, 0, String::new())).await;
        succeeds("an item", topic.publisher().publish(1).send()).await;
        let (mut watch, mut reader, mut worker) = (
            map.changes(),
            topic.reader(Start::Now),
            topic.worker("g").start(Start::First),
        );
        succeeds("the content", watch.try_next()).await;
        succeeds("a reader", reader.online()).await;
        let (claim, job) = (
            succeeds("a claim", queue.claim_next(LEASE)).await,
            succeeds("a job", worker.next()).await.unwrap(),
        );
        let guards = [
            succeeds(
                "a lock",
                Lock::client(&node, service).with_lease(LEASE).acquire(),
            )
            .await,
            succeeds(
                "a lock",
                Lock::new(&node, local).with_lease(LEASE).acquire(),
            )
            .await,
        ];
        let replica = Texts::reader(&node, "map");

        let cluster = secured.cluster();
        if text == LACKS {
            cluster.revoke(&grant).await
        } else {
            cluster
                .revoke_credentials(&secured.read(service).id())
                .await
        }
        .unwrap();
        tokio::join!(
            fails(text, watch.try_next()),
            fails(text, reader.next()),
            within(
                "the locks are lost",
                join_all(guards.iter().map(Guard::lost))
            )
        );
        tokio::join!(fails(text, claim.done()), fails(text, job.done()));
        within("the replica is refused", replica.when().unusable()).await;
        all.refuse(Action::Write("after"), text).await;
        all.refuse(Action::Read, text).await;
        succeeds(
            "a write",
            Texts::client(secured.admin(), "map").insert(1, service.into()),
        )
        .await;
        let late = secured.service(service).await;
        late.discovery().dial(servers[0].node.local().addr()).await;
        fails(text, Texts::client(&late, "map").get(&1)).await;
        assert_ne!(replica.get(&1).as_deref(), Some(service));

        if text != LACKS {
            let id = node.local().id();
            until("other clients shut the node out", || {
                secured.admin().discovery().catalog().get(&id).is_none()
            })
            .await;
        }
        secured.issue(service);
        cluster.grant(&grant).await.unwrap();
        all.have(Some("before")).await;
    }
}

// Guarantees: R5
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_of_concurrent_requests_takes_its_own_grant() {
    const NAMES: [&str; 6] = ["a", "b", "c", "d", "e", "f"];
    let (secured, _servers) = Secured::with_servers(1).await;
    let grants = NAMES.map(|name| Grant::new("one", Right::Write, name));
    secured.cluster().grant(&grants).await.unwrap();
    let node = secured.service("one").await;
    let publishers = NAMES.map(|name| Topic::<u8>::new(&node, name).publisher());
    // Only requests that follow a successful one share a call.
    let publish = || join_all(publishers.iter().map(|it| it.publish(7).send()));
    for offset in 0..3 {
        for outcome in within("publishing", publish()).await {
            assert_eq!(outcome.unwrap(), offset);
        }
    }
    secured.cluster().revoke(&grants[3..]).await.unwrap();
    let outcomes = within("publishing", publish()).await;
    for (at, outcome) in outcomes.into_iter().enumerate() {
        match outcome {
            Ok(offset) => assert!(at < 3 && offset == 3, "{at}: {offset}"),
            Err(why) => assert!(at >= 3 && why.to_string().contains(LACKS), "{at}: {why}"),
        }
    }
}

// Guarantees: R5
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_workers_learn_that_they_may_only_read() {
    const LEASE: Duration = Duration::from_hours(1);
    let (secured, _servers) = Secured::with_servers(1).await;
    let grants = [Right::Read, Right::Work].map(|right| Grant::new("a", right, "*"));
    secured.cluster().grant(&grants).await.unwrap();
    let node = secured.service("a").await;
    let (replica, remote) = (Jobs::writer(&node, "local"), Jobs::client(&node, "remote"));
    let mut worker = Topic::<u8>::new(&node, "topic").worker("a");
    succeeds("a worker", worker.online()).await;
    assert!(succeeds("no job", replica.claim(LEASE)).await.is_none());
    assert!(succeeds("no job", remote.claim(LEASE)).await.is_none());
    tokio::join!(
        fails(LACKS, replica.claim_next(LEASE)),
        fails(LACKS, remote.claim_next(LEASE)),
        fails(LACKS, worker.next()),
        async { secured.cluster().revoke(&grants[1..]).await.unwrap() }
    );
    fails(LACKS, replica.claim(LEASE)).await;
    fails(LACKS, remote.claim(LEASE)).await;
}
