//! Publishers, readers and workers.

use {
    super::{super::problem, Running, job, one_server, publish, read, until_status},
    crate::support::{succeeds, within},
    core::time::Duration,
    mosaik::{
        Bytes, Criteria,
        dynamic::Value,
        keepers::Server,
        topics::{self, Config, Error, MAX_ITEM_BYTES, Start, Topic, WhenFull},
    },
    serde::{Deserialize, Serialize},
};

mosaik::topic!(Numbers = u64, "numbers", max_bytes: 1 << 20, max_age: Duration::from_hours(1));

// Guarantees: L1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readers_start_anywhere_and_follow_across_a_restart() {
    let (site, server, client) = one_server().await;
    let (topic, publisher) = (Numbers::topic(&client), Numbers::publisher(&client));
    assert_eq!(
        topic.reader(Start::First).until_end().online().await,
        Err(Error::NotFound)
    );
    assert_eq!(
        topics::list(&client).await,
        Ok(Vec::new()),
        "a read creates nothing"
    );
    assert_eq!(
        publish(&topic, 0..5_000).await,
        (0..5_000).collect::<Vec<_>>()
    );
    let mut live =
        Numbers::reader(&client, Start::Now).with_criteria(Criteria::field("").ne(5_000));
    succeeds("the start", live.online()).await;
    assert_eq!(publisher.publish(5_000).id("once").await, Ok(5_000));
    succeeds(
        "an acknowledgement",
        job(&mut Numbers::worker(&client, "sum")).await.done(),
    )
    .await;

    server.stop().await;
    let hasty = topic
        .clone()
        .with_timeout(Duration::from_secs(5))
        .publisher();
    assert!(matches!(hasty.publish(1).await, Err(Error::Unavailable(_))));
    assert!(problem(&client, "the topic is unavailable").await.is_error);
    let server = Running::start(site.keeper("a", 1), Server::new()).await;
    assert_eq!(
        Numbers::publisher(&server.node)
            .publish(5_000)
            .id("once")
            .await,
        Ok(5_000)
    );
    assert_eq!(publisher.publish(5_001).key("key").await, Ok(5_001));
    let last = succeeds("a live item", live.next()).await.unwrap();
    assert_eq!(
        (*last, last.offset(), last.key()),
        (5_001, 5_001, &b"key"[..])
    );
    assert_eq!(**job(&mut topic.worker("sum").start(Start::Now)).await, 1);
    for (start, first) in [
        (Start::First, 0),
        (Start::Offset(3_333), 3_333),
        (Start::Time(last.time()), 5_001),
        (Start::Now, 5_002),
    ] {
        assert_eq!(
            read(&topic, start).await,
            (first..5_002).collect::<Vec<_>>()
        );
    }
    assert!(matches!(
        topic.reader(Start::Offset(5_003)).next().await,
        Err(Error::Ahead { next: 5_002, .. })
    ));

    succeeds("deleting", topic.delete()).await;
    assert_eq!(publisher.publish(1).await, Err(Error::NotFound));
    assert_eq!(
        within("the end", live.next()).await.unwrap_err(),
        Error::NotFound
    );
    assert_eq!(
        publish(&Topic::new(&client, "numbers"), ["another type".to_owned()]).await,
        [5_002]
    );
    assert!(matches!(
        publisher.publish(1).await,
        Err(Error::WrongType(_))
    ));
}

// Guarantees: L2
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_items_return_in_order_of_their_keys_and_end_as_dead_letters() {
    let (_site, _server, client) = one_server().await;
    let topic = Numbers::topic(&client);
    for (number, key) in (0..).zip(["a", "a", "b"]) {
        succeeds(
            "publishing",
            topic.publisher().publish(number).key(key).send(),
        )
        .await;
    }
    let mut worker = topic
        .worker("g")
        .with_max_attempts(3)
        .backoff(Duration::ZERO, Duration::ZERO)
        .until_empty();
    let (first, other) = (job(&mut worker).await, job(&mut worker).await);
    assert_eq!((**first, **other), (0, 2));
    other.reject("no such customer").await.unwrap();
    first.renew().await.unwrap();
    first.release().await.unwrap();
    let late = job(&mut topic.worker("g").with_lease(Duration::from_secs(1))).await;
    let second = job(&mut worker).await;
    assert_eq!(
        (**second, second.attempt(), late.done().await),
        (0, 2, Err(Error::Stale))
    );
    drop(second);
    job(&mut worker).await.retry().await.unwrap();
    job(&mut worker).await.done().await.unwrap();
    assert!(succeeds("the end", worker.next()).await.is_none());

    let (mut dead, mut letters) = (
        topic.dead_letters().reader(Start::First).until_end(),
        Vec::new(),
    );
    while let Some(item) = dead.next().await.unwrap() {
        let origin = item.dead_letter().unwrap();
        letters.push(format!(
            "{} {} {} {}",
            *item, origin.group, origin.deliveries, origin.reason
        ));
    }
    letters.sort();
    assert_eq!(
        letters,
        ["0 g 3 the last delivery failed", "2 g 1 no such customer"]
    );

    assert_eq!(topic.reset_group("g", Start::Offset(1)).await, Ok(1));
    let mut eager = topic.worker("g").with_prefetch(9).with_lease(Duration::MAX);
    let running = job(&mut eager).await;
    eager.close().await.unwrap();
    let returned = job(&mut worker).await;
    assert_eq!((**running, **returned, returned.attempt()), (1, 2, 1));
    assert_eq!(
        (
            topic.reset_group("g", Start::Now).await,
            running.done().await
        ),
        (Ok(3), Err(Error::Stale))
    );
    topic.delete_group("g").await.unwrap();
    assert_eq!(worker.next().await.unwrap_err(), Error::NoGroup("g".into()));
}

// Guarantees: L3
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retention_spares_unacknowledged_items_or_counts_them() {
    let (_site, server, client) = one_server().await;
    let limited =
        |max| Topic::<Bytes>::with_config(&client, "blobs", Config::default().with_max_bytes(max));
    let (topic, blob) = (limited(10_500), |len| Bytes::from(vec![0; len]));
    let (mut worker, publisher) = (
        Topic::<Bytes>::new(&client, "blobs").worker("slow"),
        topic.publisher(),
    );
    succeeds("the group", worker.online()).await;
    publish(&topic, vec![blob(1_000); 10]).await;
    assert!(
        matches!(publisher.publish(blob(1_000)).await, Err(Error::Full { slowest, .. }) if slowest == "slow")
    );
    assert_eq!(problem(&server.node, "\"slow\"").await.kind, "full topic");
    Server::check_ready(&server.node).unwrap();
    for len in [11_000, MAX_ITEM_BYTES] {
        assert!(matches!(
            publisher.publish(blob(len)).await,
            Err(Error::TooLarge { .. })
        ));
    }
    for invalid in [
        publisher.publish(blob(1)).key([0; 256]),
        limited(0).publisher().publish(blob(1)),
        Topic::<u8>::new(&client, "a\n").publisher().publish(1),
    ] {
        assert!(matches!(invalid.await, Err(Error::Invalid(_))));
    }
    job(&mut worker).await.done().await.unwrap();
    assert_eq!(
        publish(&limited(2_000), [blob(1_000)]).await,
        [10],
        "a later declaration changes nothing"
    );

    topic
        .configure(
            Config::default()
                .with_max_bytes(5_500)
                .when_full(WhenFull::DropOldest),
        )
        .await
        .unwrap();
    let mut reader = topic.reader(Start::Offset(1));
    for error in [
        reader.next().await.err(),
        worker.next().await.err(),
        topic.reset_group("slow", Start::Offset(1)).await.err(),
    ] {
        assert!(
            matches!(
                error,
                Some(Error::Gap {
                    missed: 5,
                    first: 6,
                    ..
                })
            ),
            "{error:?}"
        );
    }
    assert_eq!(
        (
            reader.next().await.unwrap().unwrap().offset(),
            job(&mut worker).await.offset()
        ),
        (6, 6)
    );
    topic
        .configure(Config::default().with_max_age(Duration::from_secs(2)))
        .await
        .unwrap();
    until_status(&topic, |it| it.bytes == 0 && it.groups[0].missed == 10).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn types_may_evolve_and_an_unreadable_item_blocks_nothing() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Size {
        Small,
        Litres(u8),
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Old {
        size: Size,
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct New {
        #[serde(default)]
        note: Option<String>,
        size: Size,
    }

    let (_site, _server, client) = one_server().await;
    let (old, new, any) = (
        Topic::<Old>::new(&client, "t"),
        Topic::<New>::new(&client, "t"),
        Topic::<Value>::new(&client, "t"),
    );
    let (json, noted) = (
        |text| Value::from_json(text).unwrap(),
        |note: Option<&str>, size| New {
            note: note.map(Into::into),
            size,
        },
    );
    publish(
        &any,
        ["[]", r#"{"size":{"Litres":1},"note":"untyped"}"#].map(json),
    )
    .await;
    publish(&old, [Old { size: Size::Small }]).await;
    publish(&new, [noted(Some("typed"), Size::Litres(3))]).await;
    publish(&any, [json(r#"{"size":"Small","note":"fitted"}"#)]).await;
    let expected = [
        noted(Some("untyped"), Size::Litres(1)),
        noted(None, Size::Small),
        noted(Some("typed"), Size::Litres(3)),
        noted(Some("fitted"), Size::Small),
    ];
    assert_eq!(read(&new, Start::Offset(1)).await, expected);
    assert_eq!(
        read(&old, Start::Offset(1)).await,
        expected.map(|it| Old { size: it.size })
    );
    assert_eq!(
        read(&any, Start::First).await[3].to_json(),
        r#"{"note":"typed","size":{"Litres":3}}"#
    );

    let wrong = Topic::<u64>::new(&client, "t");
    for error in [
        any.publisher().publish(json("[]")).await.err(),
        wrong.publisher().publish(1).await.err(),
        wrong.reader(Start::First).next().await.err(),
        wrong.worker("g").next().await.err(),
    ] {
        assert!(matches!(error, Some(Error::WrongType(_))), "{error:?}");
    }
    assert_eq!(any.status().await.unwrap().groups, []);
    let mut reader = old.reader(Start::First);
    assert!(matches!(
        reader.next().await,
        Err(Error::Unreadable { offset: 0, .. })
    ));
    assert_eq!(
        (
            reader.next().await.unwrap().unwrap().offset(),
            job(&mut old.worker("g")).await.offset()
        ),
        (1, 1)
    );
    let letter = succeeds(
        "a dead letter",
        any.dead_letters().reader(Start::First).next(),
    )
    .await
    .unwrap();
    assert!(
        letter.to_json() == "[]"
            && letter
                .dead_letter()
                .unwrap()
                .reason
                .contains("cannot be decoded")
    );
}
