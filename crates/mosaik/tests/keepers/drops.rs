//! Dropped and purged values leave the servers' files, and no copy brings them back.
#![cfg(unix)]

use {
    super::{
        Running, Site,
        kinds::{Action, Jobs, Kinds, Texts, fails},
        launch, ready, three,
        topics::one_server,
    },
    crate::support::{start_node, succeeds, until, within},
    core::time::Duration,
    futures::future::join_all,
    mosaik::{
        Network,
        collections::{Lock, Locks},
        keepers::{Cluster, Erasure, Role, Selection, Server},
        topics::{Start, Topic},
    },
    std::{fs, path::Path},
    testkit::seconds,
    tokio::time::{Instant, timeout},
};

pub(super) const PRIVATE: &str = "a-private-value";

/// Returns whether a file under the directory `name` contains [`PRIVATE`].
pub(super) fn has_traces(site: &Site, name: &str) -> bool {
    fn search(path: &Path) -> bool {
        match fs::read_dir(path) {
            Ok(entries) => entries.flatten().any(|it| search(&it.path())),
            Err(_) => {
                !path.ends_with("reserve")
                    && fs::read(path).is_ok_and(|it| String::from_utf8_lossy(&it).contains(PRIVATE))
            }
        }
    }
    search(&site.directory.file(name))
}

async fn drop_all(node: &Network, kinds: &Kinds) -> Vec<Erasure> {
    let cluster = Cluster::new(node);
    join_all(
        kinds
            .0
            .iter()
            .map(|it| succeeds(it.name, cluster.drop(it.name))),
    )
    .await
}

// Guarantees: R3
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drop_erases_every_kind_and_no_client_brings_it_back() {
    let (site, server, client) = one_server().await;
    let kinds = Kinds::all(&client);
    kinds.write(PRIVATE).await;
    let durable = || site.durable("client").with_role(Role::Client);
    let away = start_node(durable()).await;
    let copies = Kinds::all(&away);
    copies.have(Some(PRIVATE)).await;
    away.close().await;
    drop(copies);
    assert!(has_traces(&site, "a"));
    for erasure in drop_all(&client, &kinds).await {
        assert_eq!(erasure, Erasure::default());
    }
    assert!(!has_traces(&site, "a"));
    kinds.refuse(Action::Write("late"), "").await;
    let listing = succeeds("a listing", Cluster::new(&client).list(Selection::all())).await;
    assert!(listing.objects.is_empty(), "{listing:?}");

    let back = start_node(durable()).await;
    let copies = Kinds::all(&back);
    copies.have(None).await;
    copies.write("new").await;
    kinds.have(Some("new")).await;
    assert!(!has_traces(&site, "a"));
    ready(&server.node).await;
}

// Guarantees: R3
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_keeper_that_was_down_or_is_restored_erases_what_was_dropped() {
    let site = Site::new().await;
    let (mut servers, client) = (three(&site).await, site.client().await);
    let open = || Kinds::all(&client).only(|name| ["remote-map", "topic"].contains(&name));
    let kinds = open();
    kinds.write(PRIVATE).await;
    until("a copy", || has_traces(&site, "c/topics")).await;
    site.back_up("c", "backup").await;
    servers.pop().unwrap().stop().await;
    for erasure in drop_all(&client, &kinds).await {
        assert_eq!(erasure.pending.len(), 1, "{erasure:?}");
    }
    assert!(!has_traces(&site, "a") && !has_traces(&site, "b"));
    site.restore("backup", "restored").await;
    for name in ["c", "restored"] {
        assert!(has_traces(&site, name));
        let server = Running::start(site.keeper(name, 3), Server::new()).await;
        until(name, || !has_traces(&site, name)).await;
        open().have(None).await;
        server.stop().await;
    }
}

/// The objects get three of five servers as voters. Two of those are a majority of each object, and
/// the other three servers are a majority of the registry. The two sides run one after the other.
// Guarantees: R3
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_kind_serves_apart_from_the_registry_and_a_drop_outlasts_such_servers() {
    let site = Site::new().await;
    let mut servers = super::three(&site).await;
    let client = site.client().await;
    let kinds = Kinds::all(&client);
    kinds.write("first").await;
    // Keepers that run no server open no object, and so vote only in the registry.
    let further = join_all(["d", "e"].map(|name| start_node(site.keeper(name, 5)))).await;
    for keeper in &further {
        super::problem(keeper, "so it gains no vote").await;
        let cluster = Cluster::new(&client);
        succeeds(
            "a further keeper",
            cluster.add_server(keeper.inspect().node.id),
        )
        .await;
    }
    for node in servers.iter().map(|server| &*server.node).chain(&further) {
        until("the registry has five voters", || {
            let mut groups = node.inspect().groups.into_iter();
            groups.any(|group| group.can_lose == Some(2))
        })
        .await;
    }
    join_all(further.into_iter().map(async |keeper| keeper.close().await)).await;

    servers.pop().unwrap().stop().await;
    for server in &servers {
        until("every group is suspended", || {
            let problems = server.node.inspect().problems;
            let suspended = problems
                .iter()
                .filter(|problem| problem.detail.contains("different voters"));
            suspended.count() == kinds.0.len()
        })
        .await;
    }
    kinds.refuse(Action::Write("late"), "").await;

    join_all(servers.into_iter().map(Running::stop)).await;
    client.close().await;
    let others = ["c", "d", "e"].map(|name| launch(site.keeper(name, 5)));
    let _others = join_all(others).await;
    let client = site.client().await;
    // The shared log cannot erase a topic without its majority, so do not wait for that.
    let (cluster, hasty) = (
        Cluster::new(&client),
        Cluster::new(&client).with_timeout(seconds(1)),
    );
    join_all(kinds.0.iter().map(async |kind| {
        let objects = succeeds(kind.name, cluster.to_drop(kind.name.into())).await;
        let asked = Instant::now();
        let erasure = succeeds(kind.name, hasty.drop_listed(&objects)).await;
        assert!(erasure.pending.len() >= 2, "{erasure:?}");
        assert!(asked.elapsed() >= seconds(6), "{}", kind.name);
    }))
    .await;
}

// Guarantees: R3
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_stale_replica_of_a_node_without_a_role_stays_apart() {
    let (site, server, client) = one_server().await;
    succeeds(
        "a write",
        Texts::client(&client, "x").insert(0, PRIVATE.to_owned()),
    )
    .await;
    let node = start_node(site.durable("old")).await;
    let copy = Texts::reader(&node, "x");
    until("a copy", || copy.get(&0).is_some()).await;
    node.close().await;
    succeeds("a drop", Cluster::new(&client).drop("x")).await;
    let map = Texts::client(&client, "x");
    succeeds("a write", map.insert(1, String::new())).await;

    let node = start_node(site.durable("old")).await;
    let copy = Texts::writer(&node, "x");
    assert!(timeout(seconds(4), copy.when().online()).await.is_err());
    assert_eq!(succeeds("a read", map.get(&0)).await, None);
    assert!(!has_traces(&site, "a"));
    ready(&server.node).await;
}

// Guarantees: R3
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drop_needs_one_kind_and_a_free_lock_and_tokens_keep_rising() {
    let (_site, _server, client) = one_server().await;
    let (cluster, mut before) = (Cluster::new(&client), [0; 3]);
    let of = |kind: &str| Selection::from("x").with_kind(kind);
    for _ in 0..2 {
        fails("has no object", cluster.drop("x")).await;
        let (lock, locks, jobs) = (
            Lock::client(&client, "x"),
            Locks::client(&client, "x"),
            Jobs::client(&client, "x"),
        );
        let guards = [
            succeeds("lock", lock.acquire()).await,
            succeeds("locks", locks.acquire("a")).await,
        ];
        succeeds("a job", jobs.insert(0, 0, String::new())).await;
        let job = succeeds("a claim", jobs.claim_next(Duration::from_hours(1))).await;
        let tokens = [
            guards[0].token().number(),
            guards[1].token().number(),
            job.token().number(),
        ];
        assert!(
            tokens.iter().zip(&before).all(|(new, old)| new > old),
            "{before:?}, then {tokens:?}"
        );
        before = tokens;
        succeeds("done", job.done()).await;
        fails("choose its kind", cluster.drop("x")).await;
        for (kind, guard) in ["lock", "locks"].into_iter().zip(guards) {
            fails("is held", cluster.drop(of(kind))).await;
            succeeds("release", guard.release()).await;
            succeeds(kind, cluster.drop(of(kind))).await;
        }
        succeeds("the queue", cluster.drop("x")).await;
    }
}

// Guarantees: R3
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dropped_topic_takes_its_dead_letters_and_tells_its_readers() {
    let (site, _server, client) = one_server().await;
    let (topic, cluster) = (Topic::<String>::new(&client, "t"), Cluster::new(&client));
    succeeds(
        "an item",
        topic.publisher().publish(PRIVATE.to_owned()).send(),
    )
    .await;
    let (mut reader, mut worker) = (topic.reader(Start::First), topic.worker("g"));
    succeeds("an item", reader.next()).await;
    let job = succeeds("a job", worker.next()).await.unwrap();
    succeeds("rejected", job.reject("a test")).await;
    succeeds(
        "a dead letter",
        topic.dead_letters().reader(Start::First).next(),
    )
    .await;
    succeeds("a drop", cluster.drop("t")).await;
    fails("has no object", cluster.list("t")).await;
    assert!(!has_traces(&site, "a"));
    for offset in 0..2 {
        assert_eq!(
            succeeds("an item", topic.publisher().publish(String::new()).send()).await,
            offset
        );
    }
    assert!(within("an error", reader.next()).await.is_err());
}

// Guarantees: R3
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleted_and_expired_values_are_in_no_new_backup_and_in_no_file_after_a_purge() {
    let (site, server, client) = one_server().await;
    let kinds = Kinds::all(&client).only(|name| name != "once");
    kinds.write(PRIVATE).await;
    let kinds = kinds.only(|name| name != "topic");
    kinds.clear().await;
    kinds.write("stays").await;
    succeeds("deleted", Topic::<String>::new(&client, "topic").delete()).await;
    let map = Texts::client(&client, "expiring");
    succeeds(
        "a write",
        map.insert_with_ttl(0, PRIVATE.to_owned(), Duration::from_secs(1)),
    )
    .await;
    within("the expiry", async {
        while !map.is_empty().await.unwrap() {}
    })
    .await;
    assert!(has_traces(&site, "a"));
    site.back_up("a", "backup").await;
    assert!(!has_traces(&site, "backup"));
    assert_eq!(
        succeeds("a purge", Cluster::new(&client).purge()).await,
        Erasure::default()
    );
    assert!(!has_traces(&site, "a"));
    server.stop().await;
    let _server = Running::start(site.keeper("a", 1), Server::new()).await;
    kinds.have(Some("stays")).await;
}
