//! Topics that share a log: what they cost, and what one can do to the others.

use {
    super::{one_server, publish, read},
    crate::{
        keepers::{Running, Site, problem, ready, three},
        support::{succeeds, until},
    },
    mosaik::{
        Bytes, Network,
        futures::future::join_all,
        inspect::GroupReport,
        keepers::Server,
        topics::{Config, Error, Start, Topic},
    },
    mosaik_storage::{DiskStore, LogStore, WriteBatch},
    std::fs,
};

fn group(node: &Network, name: &str) -> GroupReport {
    let mut groups = node.inspect().groups.into_iter();
    groups.find(|it| it.group.name == name).expect(name)
}

#[cfg(unix)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sixty_four_topics_share_one_group_and_its_entries() {
    use mosaik::network::control;
    const ROUNDS: u64 = 20;
    let site = Site::new().await;
    let (servers, client) = (three(&site).await, site.client().await);
    let topics = (0..64).map(|it| Topic::<u64>::new(&client, &format!("topic-{it}")));
    let publishers: Vec<_> = topics.map(|topic| topic.publisher()).collect();
    let round = async |item: u64| {
        let sent = publishers
            .iter()
            .map(|it| succeeds("an item", it.publish(item).send()));
        assert_eq!(join_all(sent).await, [item; 64]);
    };
    let status = async || control::status(&site.directory.file("a")).await.unwrap();
    let entries = async || -> u64 { status().await.groups.iter().map(|it| it.log_entries).sum() };
    round(0).await;
    let before = entries().await;
    for item in 1..=ROUNDS {
        round(item).await;
    }
    // Groups of their own would take 64 entries a round.
    let taken = entries().await - before;
    assert!(taken < 32 * ROUNDS, "{taken}");

    let groups = status().await.groups;
    let mut held: Vec<_> = groups.iter().map(|it| it.topics.len()).collect();
    held.sort_unstable();
    assert_eq!(held, [0, 64], "the registry and the log");
    for server in &servers {
        ready(&server.node).await;
        until("the report has each topic", || {
            let topic = group(&server.node, "topic-63");
            topic.topic.is_some_and(|it| it.next == ROUNDS + 1) && topic.members.len() == 3
        })
        .await;
    }
}

#[cfg(unix)]
#[tokio::test]
async fn a_verdict_and_the_claim_of_a_waiting_program_share_an_entry() {
    const ITEMS: u64 = 100;
    let (site, _server, client) = one_server().await;
    let topic = Topic::<u64>::new(&client, "jobs");
    publish(&topic, 0..=ITEMS).await;
    let entries = async || -> u64 {
        let status = mosaik::network::control::status(&site.directory.file("a")).await;
        status.unwrap().groups.iter().map(|it| it.log_entries).sum()
    };
    let mut worker = topic.worker("workers");
    let mut job = succeeds("a job", worker.next()).await.unwrap();
    let before = entries().await;
    for item in 1..=ITEMS {
        let (done, next) = tokio::join!(job.done(), succeeds("a job", worker.next()));
        job = done.and(Ok(next)).unwrap().unwrap();
        assert_eq!(**job, item);
    }
    // A verdict and a claim that follow each other take two.
    let taken = entries().await - before;
    assert!(taken < ITEMS * 3 / 2, "{taken}");
}

#[cfg(unix)]
#[tokio::test]
async fn a_new_topic_and_its_first_item_take_few_entries() {
    const TOPICS: u64 = 20;
    let (site, _server, client) = one_server().await;
    publish(&Topic::<u64>::new(&client, "first"), [0]).await;
    let entries = async || -> u64 {
        let status = mosaik::network::control::status(&site.directory.file("a")).await;
        let groups = status.unwrap().groups;
        let log = groups.iter().find(|it| !it.topics.is_empty());
        log.unwrap().log_entries
    };
    let before = entries().await;
    for number in 0..TOPICS {
        publish(&Topic::<u64>::new(&client, &format!("topic-{number}")), [0]).await;
    }
    // The topic, its type, its item, and at most one that says that the server holds it.
    let taken = entries().await - before;
    assert!((3 * TOPICS..=4 * TOPICS + 1).contains(&taken), "{taken}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_that_create_a_topic_together_get_one_with_one_of_their_limits() {
    let site = Site::new().await;
    let _servers = three(&site).await;
    let clients = [
        site.client().await,
        site.client().await,
        site.client().await,
    ];
    let limit = |client: u64| (client + 1) << 24;
    for number in 0..10 {
        let topics = clients.iter().zip(0..).map(|(client, nth)| {
            let config = Config::default().with_max_bytes(limit(nth));
            Topic::<u64>::with_config(client, &format!("topic-{number}"), config)
        });
        let topics: Vec<_> = topics.collect();
        let sent = topics.iter().zip(0..);
        join_all(sent.map(|(topic, nth)| publish(topic, [nth]))).await;
        let mut items = read(&topics[0], Start::First).await;
        items.sort_unstable();
        assert_eq!(items, [0, 1, 2]);
        let status = succeeds("the status", topics[0].status()).await;
        assert!([0, 1, 2].map(limit).contains(&status.max_bytes));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn creating_a_topic_without_a_majority_names_the_cause() {
    let site = Site::new().await;
    let (mut servers, client) = (three(&site).await, site.client().await);
    publish(&Topic::<u64>::new(&client, "first"), [0]).await;
    ready(&servers[0].node).await;
    join_all(servers.drain(1..).map(Running::stop)).await;
    let publisher = Topic::<u64>::new(&client, "second").publisher();
    tokio::select! {
        sent = publisher.publish(0).send() => panic!("{sent:?}"),
        found = problem(&client, "registry has no leader") => assert_eq!(found.subject.name, "second"),
    }
}

// Guarantees: L1, L4
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_whose_files_cannot_be_written_keeps_its_items_and_stops_no_other() {
    let (site, server, client) = one_server().await;
    let [broken, busy] = ["broken", "busy"].map(|name| Topic::<Bytes>::new(&client, name));
    let (item, blob) = (Bytes::from("item"), Bytes::from(vec![7; 1 << 19]));
    publish(&broken, [item.clone()]).await;
    let directories = || {
        site.directory
            .file("a/topics")
            .read_dir()
            .into_iter()
            .flatten()
    };
    until("the item is written", || directories().count() == 1).await;
    // A purge syncs the first segment. The second's file is in the way.
    succeeds("a purge", mosaik::keepers::Cluster::new(&client).purge()).await;
    let large = vec![blob.clone(); 7];
    publish(&broken, large.clone()).await;
    let position = broken.status().await.unwrap().bytes;
    let obstacle = directories().next().unwrap().unwrap().path();
    let obstacle = obstacle.join(format!("{position:020}"));
    fs::create_dir(&obstacle).unwrap();
    publish(&broken, [blob.clone()]).await;
    let found = problem(&server.node, "writing items fails").await;
    assert_eq!(found.subject.name, "broken");
    let refused = broken.publisher().publish(item.clone()).send().await;
    assert!(matches!(refused, Err(Error::DiskFull(_))), "{refused:?}");

    // The log is compacted past the item that only it has.
    let stored = group(&server.node, "mosaik.topics").committed;
    publish(&busy, vec![blob.clone(); 24]).await;
    #[cfg(unix)]
    crate::support::within("a snapshot", async {
        let (directory, is_compacted) = (
            site.directory.file("a"),
            |it: &mosaik::network::control::GroupOverview| {
                !it.topics.is_empty() && it.snapshot >= stored
            },
        );
        while !mosaik::network::control::status(&directory)
            .await
            .unwrap()
            .groups
            .iter()
            .any(is_compacted)
        {
            publish(&busy, [blob.clone()]).await;
        }
    })
    .await;
    server.stop().await;
    fs::remove_dir(obstacle).unwrap();
    let _server = Running::start(site.keeper("a", 1), Server::new()).await;
    assert!(read(&broken, Start::First).await == [vec![item], large, vec![blob]].concat());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_registry_that_has_lost_its_topics_lists_them_again_and_can_drop_them() {
    use mosaik::keepers::{Cluster, Selection};
    let (site, server, client) = one_server().await;
    for name in ["asked", "idle"] {
        publish(&Topic::<u64>::new(&client, name), [1, 2]).await;
    }
    let registry = group(&server.node, "mosaik.keepers").group.id;
    server.stop().await;
    client.close().await;
    let mut store = DiskStore::open(site.directory.file("a")).unwrap();
    store.write(WriteBatch::new(registry).remove()).unwrap();
    drop(store);

    let server = Running::start(site.keeper("a", 1), Server::new()).await;
    let client = site.client().await;
    let (topic, cluster) = (
        |name| Topic::<u64>::new(&client, name),
        Cluster::new(&client),
    );
    assert_eq!(publish(&topic("asked"), [3]).await, [2]);
    crate::support::within("both are listed", async {
        while cluster.list(Selection::all()).await.unwrap().objects.len() < 2 {
            tokio::time::sleep(core::time::Duration::from_millis(50)).await;
        }
    })
    .await;
    assert_eq!(read(&topic("idle"), Start::First).await, [1, 2]);
    for name in ["asked", "idle"] {
        succeeds("a drop", cluster.drop(name)).await;
    }
    let files = site.directory.file("a/topics").read_dir();
    assert_eq!(files.into_iter().flatten().count(), 0);
    server.stop().await;
    let _server = Running::start(site.keeper("a", 1), Server::new()).await;
    assert_eq!(publish(&topic("idle"), [9]).await, [0]);
}
