//! Problems end with their cause, even on an idle node. The kinds that are not here end in the tests that raise them.

use {
    super::{Running, Site, topics::one_server},
    crate::support::{begins, ends, start_node, succeeds, until},
    core::time::Duration,
    futures::{FutureExt, future::join_all},
    mosaik::{
        FunctionCaller, FunctionHandler, SecretKey,
        collections::{CollectionConfig, Map},
        keepers::Server,
        tickets::{ChronoDuration, EdDsaSigningKey, JwtTicketBuilder},
        topics::Topic,
    },
    std::fs,
    tokio::time::timeout,
};

async fn duplicate_identity(is_first_left: bool) {
    let (site, key) = (Site::new().await, SecretKey::generate());
    let start = || start_node(site.builder().with_secret_key(key.clone()));
    let mut twins = vec![start().await, start().await];
    join_all(twins.iter().map(|it| begins(it, "duplicate identity"))).await;
    twins.remove(is_first_left.into()).close().await;
    ends(&twins[0], "duplicate identity").await;
}

async fn tickets() {
    let (node, key) = (Site::new().await.beacon, EdDsaSigningKey::random());
    let add = |seconds| {
        let tickets =
            JwtTicketBuilder::new(key.clone()).expires_in(ChronoDuration::seconds(seconds));
        node.discovery()
            .add_ticket(tickets.build(&node.local().id()));
    };
    add(1);
    begins(&node, "expired ticket").await;
    add(60);
    ends(&node, "expired ticket").await;
    begins(&node, "expiring ticket").await;
    add(3_600);
    ends(&node, "expiring ticket").await;
}

async fn hung_handler() {
    mosaik::function!(Hang = u8 -> u8, "hang");
    let site = Site::new().await;
    let _handler = Hang::handler(&site.beacon, |_, _| core::future::pending());
    let other = start_node(site.builder()).await;
    let caller = Hang::online_caller(&other).await;
    assert!(
        timeout(Duration::from_secs(6), caller.call(0))
            .await
            .is_err()
    );
    begins(&site.beacon, "hung handler").await;
    ends(&site.beacon, "hung handler").await;
}

async fn no_server() {
    let site = Site::new().await;
    let client = site.client().await;
    let publisher = Topic::new(&client, "t")
        .with_timeout(Duration::from_secs(8))
        .publisher();
    assert!(publisher.publish(0u8).await.is_err());
    begins(&client, "no server").await;
    let _maps = (
        Map::<u8, u8>::client(&client, "m"),
        Map::<u8, u8>::writer(&client, "m"),
    );
    begins(&client, "waiting for keepers").await;
    let _server = Running::start(site.keeper("a", 1), Server::new()).await;
    tokio::join!(
        ends(&client, "no server"),
        ends(&client, "waiting for keepers")
    );
}

async fn keepers() {
    let site = Site::new().await;
    let mut servers = super::three(&site).await;
    let is_missed = |servers: &[Running]| {
        servers
            .iter()
            .flat_map(|it| it.node.inspect().problems)
            .any(|it| it.kind == "missing keeper")
    };
    servers.pop().unwrap().stop().await;
    until("a keeper is missed", || is_missed(&servers)).await;
    servers.pop().unwrap().stop().await;
    begins(&servers[0].node, "lost majority").await;
    servers.push(Running::start(site.keeper("b", 3), Server::new()).await);
    ends(&servers[0].node, "lost majority").await;
    until("a keeper is still missed", || is_missed(&servers)).await;
    servers.push(Running::start(site.keeper("c", 3), Server::new()).await);
    join_all(servers.iter().map(|it| ends(&it.node, "missing keeper"))).await;
}

async fn topics() {
    let (site, server, client) = one_server().await;
    let topic = Topic::new(&client, "t");
    let (mut idle, mut rejecting) = (topic.worker("idle"), topic.worker("rejecting"));
    succeeds("online", idle.online()).await;
    succeeds("an item", topic.publisher().publish(0u8).send()).await;
    let dead = topic.dead_letters();
    let limit = |bytes| dead.configure(mosaik::topics::Config::default().with_max_bytes(bytes));
    succeeds("a limit", limit(1_024)).await;
    succeeds("a group", dead.worker("idle").online()).await;
    while dead.publisher().publish(0).await.is_ok() {}
    succeeds("a job", rejecting.next())
        .await
        .unwrap()
        .reject("a test")
        .await
        .unwrap();
    begins(&server.node, "stuck dead letters").await;
    // A directory cannot be removed like a segment.
    let folder = fs::read_dir(site.directory.file("a/topics"))
        .unwrap()
        .next();
    let stray = folder
        .unwrap()
        .unwrap()
        .path()
        .join(format!("{:020}", 99_999));
    fs::create_dir(&stray).unwrap();
    let kinds = [
        "stalled consumer group",
        "stuck dead letters",
        "full topic",
        "failing disk",
    ];
    join_all(kinds.map(|kind| begins(&server.node, kind))).await;
    fs::remove_dir(stray).unwrap();
    // Without a group, a full topic makes room only if it may drop items.
    let dropping =
        mosaik::topics::Config::default().when_full(mosaik::topics::WhenFull::DropOldest);
    succeeds("dropping", dead.configure(dropping)).await;
    for topic in [topic, dead] {
        topic.delete_group("idle").await.unwrap();
    }
    join_all(kinds.map(|kind| ends(&server.node, kind))).await;
}

async fn different_secret() {
    let site = Site::new().await;
    let other = start_node(site.builder()).await;
    let [_own, wrong] = [(&site.beacon, [1; 32]), (&other, [2; 32])].map(|(node, secret)| {
        Map::<u8, u8>::writer_with_config(
            node,
            "m",
            CollectionConfig::default().with_secret(secret),
        )
    });
    begins(&site.beacon, "different secret").await;
    drop(wrong);
    ends(&site.beacon, "different secret").await;
}

/// The cases mostly wait, so they share one test.
// Guarantees: I2
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_problem_ends_within_90_seconds_of_its_cause() {
    join_all([
        duplicate_identity(true).boxed_local(),
        duplicate_identity(false).boxed_local(),
        tickets().boxed_local(),
        hung_handler().boxed_local(),
        no_server().boxed_local(),
        keepers().boxed_local(),
        topics().boxed_local(),
        different_secret().boxed_local(),
    ])
    .await;
}
