//! A client stays with one cluster, and learns when its data has gone back.
#![cfg(unix)]

use {
    super::{
        Running, Site,
        kinds::{Action, Kinds, Texts, fails},
        launch, problem, ready, three,
        topics::one_server,
    },
    crate::support::{begins, ends, start_node, succeeds, within},
    core::time::Duration,
    mosaik::{
        collections,
        keepers::{Cluster, ClusterId, Role, Selection, Server},
        network::control,
        topics::{Error, Start, Topic},
    },
    testkit::seconds,
    tokio::time::timeout,
};

impl Site {
    pub(super) async fn back_up(&self, from: &str, to: &str) {
        let [from, to] = [from, to].map(|name| self.directory.file(name));
        succeeds("a backup", control::back_up(&from, &to, || true)).await;
    }

    pub(super) async fn restore(&self, from: &str, to: &str) {
        let [from, to] = [from, to].map(|name| self.directory.file(name));
        succeeds("a restore", control::restore(&from, &to, || true)).await;
    }
}

// Guarantees: R1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn running_clients_refuse_a_server_that_has_restarted_blank() {
    let (site, server, client) = one_server().await;
    let kinds = Kinds::all(&client);
    kinds.write("tea").await;
    server.stop().await;
    let blank = Running::start(site.keeper("blank", 1), Server::new()).await;
    tokio::join!(
        kinds.refuse(Action::Read, "wrong cluster"),
        kinds.refuse(Action::Write("tea"), "wrong cluster")
    );
    let listing = succeeds(
        "a listing",
        Cluster::new(&site.beacon).list(Selection::all()),
    )
    .await;
    assert!(listing.objects.is_empty(), "{listing:?}");
    blank.stop().await;
    let _server = Running::start(site.keeper("a", 1), Server::new()).await;
    kinds.have(Some("tea")).await;
}

// Guarantees: R1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pinned_nodes_neither_use_nor_found_another_cluster() {
    let (site, server, client) = one_server().await;
    let right = succeeds("a listing", Cluster::new(&client).list(Selection::all()))
        .await
        .cluster;
    let wrong: ClusterId = "0123456789abcdef".parse().unwrap();
    let pinned = |id| site.builder().with_role(Role::Client).with_cluster(id);
    let (ours, theirs) = (
        start_node(pinned(right)).await,
        start_node(pinned(wrong)).await,
    );
    Kinds::all(&ours).write("tea").await;
    Kinds::all(&theirs)
        .refuse(Action::Write("milk"), "wrong cluster")
        .await;
    fails("wrong cluster", Cluster::new(&theirs).drop("map")).await;
    let unbounded = Topic::<String>::new(&theirs, "topic").with_timeout(Duration::MAX);
    fails("wrong cluster", unbounded.status()).await;
    server.stop().await;

    let mistaken = start_node(site.keeper("a", 1).with_cluster(wrong)).await;
    fails("wrong cluster", Server::new().run(&mistaken)).await;
    mistaken.close().await;
    let blank = launch(site.keeper("blank", 1).with_cluster(right)).await;
    assert!(timeout(seconds(4), ready(&blank.node)).await.is_err());
    let target = control::Target::Directory(site.directory.file("blank"));
    assert_eq!(
        succeeds("its view", target.keepers(None, None))
            .await
            .cluster,
        None
    );
    blank.stop().await;
    let _server = Running::start(site.keeper("a", 1).with_cluster(right), Server::new()).await;
    Kinds::all(&ours).have(Some("tea")).await;
}

// Guarantees: R1, R4
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_younger_of_two_clusters_refuses_new_clients() {
    let (site, server, client) = one_server().await;
    Kinds::all(&client).write("tea").await;
    server.stop().await;
    let younger = Running::start(site.keeper("b", 1), Server::new()).await;
    let loyal = site.client().await;
    Kinds::all(&loyal).write("milk").await;
    let older = Running::start(site.keeper("a", 1), Server::new()).await;
    for server in [&older, &younger] {
        begins(&server.node, "second cluster").await;
    }
    assert!(Server::check_ready(&younger.node).is_err());
    ready(&older.node).await;
    let newcomer = site.client().await;
    Kinds::all(&newcomer).have(Some("tea")).await;
    Kinds::all(&loyal).have(Some("milk")).await;
    younger.stop().await;
    ends(&older.node, "second cluster").await;
}

// Guarantees: R1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn servers_that_return_after_a_recovery_are_superseded_until_they_resume() {
    let site = Site::new().await;
    let (servers, client) = (three(&site).await, site.client().await);
    let kinds = Kinds::all(&client).only(|name| ["remote-map", "topic"].contains(&name));
    kinds.write("before").await;
    for server in &servers {
        ready(&server.node).await;
    }
    site.back_up("c", "backup").await;
    for server in servers {
        server.stop().await;
    }
    site.restore("backup", "later").await;
    control::order_recovery(&site.directory.file("later")).unwrap();
    let later = Running::start(site.keeper("later", 3), Server::new()).await;
    kinds.write("after").await;
    later.stop().await;

    let earlier = [
        launch(site.keeper("a", 3)).await,
        launch(site.keeper("b", 3)).await,
    ];
    for server in &earlier {
        ready(&server.node).await;
    }
    tokio::join!(
        kinds.refuse(Action::Read, ""),
        problem(&client, "outdated servers")
    );
    let later = launch(site.keeper("later", 3)).await;
    for server in earlier.iter().chain([&later]) {
        problem(&server.node, "the cluster runs twice").await;
        assert!(Server::check_ready(&server.node).is_err());
    }
    let target = control::Target::Directory(site.directory.file("a"));
    fails("runs twice", target.resume()).await;
    later.stop().await;
    problem(&earlier[0].node, "is superseded").await;
    assert!(!succeeds("resuming", target.resume()).await.is_superseded);
    kinds.have(Some("before")).await;
    kinds.write("resumed").await;
}

// Guarantees: R1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn servers_that_return_to_a_running_recovery_never_serve_their_old_copies() {
    let site = Site::new().await;
    let (servers, client) = (three(&site).await, site.client().await);
    let kinds =
        Kinds::all(&client).only(|name| ["remote-map", "remote-cell", "topic"].contains(&name));
    kinds.write("before").await;
    for server in &servers {
        ready(&server.node).await;
    }
    for server in servers {
        server.stop().await;
    }
    control::order_recovery(&site.directory.file("c")).unwrap();
    let later = Running::start(site.keeper("c", 3), Server::new()).await;
    kinds.write("after").await;
    let _earlier = [
        launch(site.keeper("a", 3)).await,
        launch(site.keeper("b", 3)).await,
    ];
    // The race decides whether they rejoin or refuse clients, so only a wrong result fails.
    let _ = timeout(seconds(3), async {
        loop {
            kinds.have(Some("after")).await;
        }
    })
    .await;
    later.stop().await;
    let _ = timeout(seconds(6), kinds.have(Some("after"))).await;
}

// Guarantees: R1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_resets_readers_jobs_and_remembered_types() {
    let (site, server, client) = one_server().await;
    let kinds = Kinds::all(&client).only(|name| name.starts_with("remote") || name == "topic");
    let topic = Topic::<String>::new(&client, "topic");
    let (mut reader, mut worker) = (topic.reader(Start::First), topic.worker("g"));
    succeeds("a group", worker.online()).await;
    kinds.have(None).await;
    site.back_up("a", "backup").await;
    kinds.write("lost").await;
    succeeds("an item", reader.next()).await;
    let job = succeeds("a job", worker.next()).await.unwrap();
    server.stop().await;
    site.restore("backup", "restored").await;
    control::order_recovery(&site.directory.file("restored")).unwrap();
    let _server = Running::start(site.keeper("restored", 1), Server::new()).await;

    kinds.have(None).await;
    kinds.write("new").await;
    kinds.have(Some("new")).await;
    let gap = within("a gap", reader.next()).await.err();
    assert!(
        matches!(
            gap,
            Some(Error::Gap {
                missed: 0,
                first: 0,
                ..
            })
        ),
        "{gap:?}"
    );
    assert_eq!(
        succeeds("an item", reader.next()).await.unwrap().value(),
        "new"
    );
    let done = within("a refusal", job.done()).await;
    assert!(matches!(done, Err(Error::Stale)), "{done:?}");
}

#[tokio::test]
async fn a_client_gives_up_after_its_own_timeout() {
    let site = Site::new().await;
    let client = site.client().await;
    let map = Texts::client(&client, "x").with_timeout(Duration::from_millis(50));
    let both = Box::pin(async { [map.get(&0).await.err(), map.clear().await.err()] });
    for error in timeout(seconds(5), both).await.unwrap() {
        assert!(
            matches!(error, Some(collections::Error::Offline(()))),
            "{error:?}"
        );
    }
}
