//! Headers, filters and atomic batches, and the items that outlast the log.

use {
    super::{
        super::{problem, three},
        Running, Site, job, one_server, publish, read, until_status,
    },
    crate::support::succeeds,
    core::time::Duration,
    futures::{TryStreamExt, future::try_join_all},
    mosaik::{
        Bytes,
        keepers::{Cluster, Server},
        topics::{Config, Error, Item, MAX_BATCH_ITEMS, MAX_HEADER_BYTES, Reader, Start, Topic},
    },
};

async fn values(reader: Reader<u32>) -> Vec<u32> {
    let (mut reader, mut values) = (reader.until_end(), Vec::new());
    while let Some(item) = succeeds("reading", reader.next()).await {
        values.push(item.into_value());
    }
    values
}

// Guarantees: L1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_is_stored_whole_or_not_at_all() {
    let (_site, _server, client) = one_server().await;
    let topic =
        Topic::<u32>::with_config(&client, "ledger", Config::default().with_max_bytes(4_096));
    topic.worker("holds everything").online().await.unwrap();
    let publisher = topic.publisher();
    let batch = |count: usize| publisher.batch((0..count as u32).map(|it| publisher.publish(it)));
    let racing = futures::future::join_all((0..8).map(|_| batch(3).expect_end(0).send())).await;
    let conflicts = racing
        .iter()
        .filter(|it| matches!(it, Err(Error::Conflict { next: 3, .. })));
    assert_eq!(
        (conflicts.count(), racing[0].clone().unwrap()),
        (7, vec![0, 1, 2])
    );

    let repeated = || {
        publisher
            .batch([7, 8].map(|it| publisher.publish(it).id(it.to_string())))
            .expect_end(3)
    };
    for _ in 0..2 {
        assert_eq!(repeated().await.unwrap(), [3, 4]);
    }
    let large = publisher
        .publish(1)
        .header("h", &"x".repeat(MAX_HEADER_BYTES));
    let refused = publisher.batch([publisher.publish(0), large]).await;
    assert!(matches!(refused, Err(Error::HeadersTooLarge { .. })));
    assert!(matches!(
        batch(MAX_BATCH_ITEMS + 1).await,
        Err(Error::BatchTooLarge)
    ));
    assert!(matches!(batch(200).await, Err(Error::TooLarge { .. })));
    assert!(matches!(batch(126).await, Err(Error::Full { .. })));
    assert_eq!(read(&topic, Start::First).await, [0, 1, 2, 7, 8]);
}

// Guarantees: L1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reused_id_fails_only_its_own_item_or_batch() {
    let (_site, _server, client) = one_server().await;
    let topic = Topic::<u32>::new(&client, "payments");
    let publisher = topic.publisher();
    let item = |value: u32, id: &str| publisher.publish(value).id(id);
    let (first, other_value, other_key, batch, repeat, next) = tokio::join!(
        item(1, "a").send(),
        item(2, "a").send(),
        item(1, "a").key("key").send(),
        publisher.batch([item(3, "b"), item(2, "a")]).send(),
        item(1, "a").header("attempt", "2").send(),
        item(4, "b").send(),
    );
    assert_eq!([first, repeat, next], [Ok(0), Ok(0), Ok(1)]);
    for error in [other_value.err(), other_key.err(), batch.err()] {
        assert!(
            matches!(error, Some(Error::IdReused { offset: 0, .. })),
            "{error:?}"
        );
    }
    assert_eq!(read(&topic, Start::First).await, [1, 4]);
}

// Guarantees: L3
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_topic_and_its_dead_letters_keep_their_items_for_a_first_group() {
    let (_site, server, client) = one_server().await;
    let orders = Topic::<u32>::new(&client, "orders");
    for topic in [orders.clone(), orders.dead_letters()] {
        let small = Config::default().with_max_bytes(1 << 10);
        succeeds("a limit", topic.configure(small)).await;
        let (publisher, mut count) = (topic.publisher(), 0);
        let refusal = loop {
            match publisher.publish(count).await {
                Ok(_) if count < 100 => count += 1,
                other => break other.unwrap_err(),
            }
        };
        assert!(refusal.to_string().contains("`DropOldest`"), "{refusal}");
        let problem = problem(&server.node, "no consumer group").await;
        assert_eq!(problem.kind, "full topic");
        let mut worker = topic.worker("late");
        for expected in 0..count {
            let job = job(&mut worker).await;
            assert_eq!(*job.value(), expected);
            job.done().await.unwrap();
        }
        assert_eq!(publisher.publish(count).await, Ok(count.into()));
    }
}

// Guarantees: L2, L3
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_filter_selects_at_the_server_and_holds_no_other_item_back() {
    let (_site, _server, client) = one_server().await;
    let topic =
        Topic::<u32>::with_config(&client, "tenants", Config::default().with_max_bytes(16_384));
    let publisher = topic.publisher();
    for (value, key) in (0..).zip(["a/1", "ab", "a/2", "", "a/1"]) {
        publisher.publish(value).key(key).await.unwrap();
    }
    let reader = || topic.reader(Start::First);
    assert_eq!(values(reader().with_key("a/1")).await, [0, 4]);
    assert_eq!(values(reader().with_key_prefix("a/")).await, [0, 2, 4]);
    assert!(values(reader().with_key("a")).await.is_empty());
    assert!(matches!(
        reader().with_key_prefix("").next().await,
        Err(Error::Invalid(_))
    ));

    topic
        .worker("a")
        .with_key_prefix("a/")
        .online()
        .await
        .unwrap();
    for mut other in [
        topic.worker("a").with_key("a/"),
        topic.worker("a").with_key_prefix("b"),
    ] {
        assert!(matches!(other.next().await, Err(Error::OtherFilter(_))));
    }
    let mut worker = topic.worker("a");
    for expected in [0, 2, 4] {
        let job = job(&mut worker).await;
        assert_eq!(*job.value(), expected);
        job.done().await.unwrap();
    }
    let mut live = topic.reader(Start::Now).with_key("a/3");
    live.online().await.unwrap();
    publisher.publish(4).key("b").await.unwrap();
    publisher
        .publish(5)
        .key("a/3")
        .after(Duration::from_millis(50))
        .await
        .unwrap();
    assert_eq!(*succeeds("an item", live.next()).await.unwrap().value(), 5);
    job(&mut worker).await.done().await.unwrap();
    worker.close().await.unwrap();

    let others = (0..5_000).map(|it| publisher.publish(it).key("b").send());
    succeeds("the items of others", try_join_all(others)).await;
    let status = topic.status().await.unwrap();
    assert!(status.first > 4_000 && (status.groups[0].lag, status.groups[0].missed) == (0, 0));
    assert_eq!(
        topic.reset_group("a", Start::First).await.unwrap(),
        status.first
    );
    until_status(&topic, |it| {
        it.groups[0].has_filter && it.groups[0].lag == 0
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retried_letter_that_a_reset_has_brought_back_too_is_pending_once() {
    let (_site, _server, client) = one_server().await;
    let topic = Topic::<u32>::new(&client, "mail");
    publish(&topic, [0, 1]).await;
    job(&mut topic.worker("g"))
        .await
        .reject("no")
        .await
        .unwrap();
    succeeds("a letter", topic.dead_letters().reader(Start::First).next()).await;
    topic.reset_group("g", Start::First).await.unwrap();
    assert!(topic.retry("g", 0).await.unwrap());
    let pending = topic.pending("g").map_ok(|it| it.offset);
    assert_eq!(pending.try_collect::<Vec<_>>().await.unwrap(), [0, 1]);
}

// Guarantees: L2, L4
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn delayed_and_retried_items_outlast_retention_restarts_and_exports_with_their_headers() {
    let site = Site::new().await;
    let (mut servers, client) = (three(&site).await, site.client().await);
    let topic =
        Topic::<Bytes>::with_config(&client, "mail", Config::default().with_max_bytes(64 << 10));
    let [mut sender, mut other] = ["send", "other"].map(|it| topic.worker(it).with_key("ada"));
    for worker in [&mut sender, &mut other] {
        succeeds("a group", worker.online()).await;
    }
    let publisher = topic.publisher();
    let mail = |id: &'static str| {
        publisher
            .publish(Bytes::from(id))
            .key("ada")
            .id(id)
            .header("Trace", id)
    };
    mail("later").after(Duration::from_hours(1)).await.unwrap();
    mail("failing").await.unwrap();
    job(&mut sender).await.reject("bounced").await.unwrap();
    job(&mut other).await.done().await.unwrap();
    let letter = succeeds("a letter", topic.dead_letters().reader(Start::First).next())
        .await
        .unwrap();
    assert_eq!(Item::header(&letter, "TRACE"), Some("failing"));
    sender.close().await.unwrap();
    other.close().await.unwrap();

    servers.pop().unwrap().stop().await;
    publish(&topic, vec![Bytes::from(vec![0; 1_000]); 500]).await;
    assert!(topic.status().await.unwrap().first > 2);
    let retried = tokio::try_join!(
        topic.retry_dead_letters("send"),
        topic.retry_dead_letters("send")
    )
    .unwrap();
    assert_eq!(retried.0 + retried.1, 1);
    let lower = Config::default().with_max_bytes(16 << 10);
    let (first, removed) = (
        topic.status().await.unwrap().first,
        topic.would_remove(&lower).await.unwrap(),
    );
    topic.configure(lower).await.unwrap();
    assert!(removed > 0 && topic.status().await.unwrap().first == first + removed);
    servers.push(Running::start(site.keeper("c", 3), Server::new()).await);
    until_status(&topic, |it| it.incomplete.is_empty()).await;
    servers.remove(0).stop().await;

    let file = site.directory.file("export");
    succeeds("an export", Cluster::new(&client).export("mail", &file)).await;
    let (_site, _server, elsewhere) = one_server().await;
    succeeds("an import", Cluster::new(&elsewhere).import("mail", &file)).await;
    for topic in [topic, Topic::new(&elsewhere, "mail")] {
        let again = job(&mut topic.worker("send")).await;
        assert_eq!(
            (again.offset(), again.attempt(), again.key()),
            (1, 1, &b"ada"[..])
        );
        assert_eq!(
            Item::headers(&again).collect::<Vec<_>>(),
            [("trace", "failing")]
        );
        again.done().await.unwrap();
        for group in ["send", "other"] {
            let pending: Vec<_> = topic
                .pending(group)
                .map_ok(|it| (it.offset, it.key))
                .try_collect()
                .await
                .unwrap();
            assert_eq!(pending, [(0, b"ada".to_vec())], "{group}");
        }
        assert!(topic.publisher().cancel("later").await.unwrap());
    }
}
