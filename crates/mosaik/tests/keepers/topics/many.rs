//! Servers with more objects than their duties look at in one round, and a client that bundles its requests.

use {
    super::{job, read, until_status},
    crate::{
        keepers::{Running, Site, three},
        support::{succeeds, until, within},
    },
    core::time::Duration,
    mosaik::{
        collections::Map,
        futures::future::join_all,
        keepers::{Cluster, Selection, Server},
        topics::{Config, Error, Start, Topic},
    },
    tokio::sync::watch,
};

const TOPICS: usize = 12;
const MAPS: usize = 8;
const ITEMS: u64 = 30;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_requests_to_many_topics_keep_their_order_and_their_own_outcomes() {
    let site = Site::new().await;
    let (mut servers, client) = (three(&site).await, site.client().await);
    let topics: Vec<_> = (0..TOPICS)
        .map(|it| Topic::<u64>::new(&client, &format!("topic-{it}")))
        .collect();
    // A request that the stopping server leaves unanswered is `Unknown` if its repetition is refused.
    let is_refused = watch::Sender::new(false);
    let publishing = join_all(topics.iter().enumerate().map(async |(number, topic)| {
        let publisher = topic.publisher();
        for item in 0..ITEMS {
            if number == 0 && item == ITEMS / 3 {
                succeeds("deleting", topic.delete()).await;
                let refused = within("a refusal", publisher.publish(item).send()).await;
                assert!(matches!(refused, Err(Error::NotFound)), "{refused:?}");
                is_refused.send_replace(true);
                return;
            }
            if item == ITEMS / 2 {
                is_refused.subscribe().wait_for(|seen| *seen).await.unwrap();
            }
            assert_eq!(
                succeeds("publishing", publisher.publish(item).send()).await,
                item
            );
        }
    }));
    let working = join_all(topics[1..].iter().map(async |topic| {
        let mut worker = topic.worker("workers");
        for item in 0..ITEMS {
            let job = job(&mut worker).await;
            assert_eq!((job.offset(), job.attempt()), (item, 1));
            succeeds("acknowledging", job.done()).await;
        }
    }));
    let stopping = async {
        let mut reader = topics[1].reader(Start::Offset(ITEMS / 2));
        while within("the first half", reader.next()).await.is_err() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        servers.remove(0).stop().await;
    };
    tokio::join!(publishing, working, stopping);
    for topic in &topics[1..] {
        assert_eq!(
            read(topic, Start::First).await,
            (0..ITEMS).collect::<Vec<_>>()
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_objects_among_many_expire_are_dropped_and_follow_a_returning_server() {
    let site = Site::new().await;
    let (mut servers, client) = (three(&site).await, site.client().await);
    let topic = |name: &str| Topic::<u64>::new(&client, name);
    let map = |name: &str| Map::<u64, u64>::client(&client, name);
    let create = async |name: String| {
        if name.starts_with("topic") {
            succeeds("publishing", topic(&name).publisher().publish(7).send()).await;
        } else {
            succeeds("opening", map(&name).online()).await;
            succeeds("inserting", map(&name).insert(7, 7)).await;
        }
    };
    let names = (0..TOPICS).map(|it| format!("topic-{it}"));
    join_all(
        names
            .chain((0..MAPS).map(|it| format!("map-{it}")))
            .map(create),
    )
    .await;

    // No command follows, so only the leader's own timer ends the lease and removes the item.
    let mut worker = topic("topic-0")
        .worker("workers")
        .with_lease(Duration::from_secs(1));
    let _forgotten = job(&mut worker).await;
    until_status(&topic("topic-0"), |it| it.groups[0].leased == 0).await;
    let config = Config::default().with_max_age(Duration::from_secs(2));
    succeeds("configuring", topic("topic-1").configure(config)).await;
    until_status(&topic("topic-1"), |it| it.bytes == 0).await;

    servers.remove(0).stop().await;
    let cluster = Cluster::new(&client);
    for name in ["topic-2", "map-2"] {
        succeeds("dropping", cluster.drop(name)).await;
    }
    join_all(["topic-new", "map-new"].map(String::from).map(create)).await;
    servers.push(Running::start(site.keeper("a", 3), Server::new()).await);
    // The registry and the shared log have reports too.
    let (returned, expected) = (&servers[2].node, 2 + TOPICS + MAPS);
    until("the server has the listed objects", || {
        returned.inspect().groups.len() == expected && Server::check_ready(returned).is_ok()
    })
    .await;

    servers.remove(0).stop().await;
    let listing = succeeds("listing", cluster.list(Selection::all())).await;
    assert_eq!(listing.objects.len(), TOPICS + MAPS);
    for name in ["topic-3", "topic-new"] {
        assert_eq!(read(&topic(name), Start::First).await, [7]);
    }
    assert_eq!(succeeds("reading", map("map-new").get(&7)).await, Some(7));

    servers.remove(0).stop().await;
    until("the last server is not ready", || {
        Server::check_ready(&servers[0].node).is_err()
    })
    .await;
}
