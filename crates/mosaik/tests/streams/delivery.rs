//! Checks that accepted items are delivered at startup, at shutdown, to slow consumers, and across
//! reconnections.

use {
    crate::support::{
        isolated, knowing, network_id, node, node_knowing, nodes, start_node, succeeds, until,
        within,
    },
    futures::{FutureExt, SinkExt, StreamExt, future::join_all},
    mosaik::{
        Criteria, Digest, Network,
        primitives::Limits,
        streams::{
            Consumer, Producer, StreamDef,
            consumer::{ConsumerEvent, SourceState},
        },
    },
    std::{
        sync::{Arc, Mutex},
        thread,
        time::Duration,
    },
};

async fn read_to_end(mut consumer: Consumer<u64>) -> (Vec<u64>, Consumer<u64>) {
    let mut got = Vec::new();
    while let Some(item) = within("an item or the end", consumer.recv_until_end()).await {
        got.push(item);
    }
    (got, consumer)
}

/// Regression test: sending began once one consumer had subscribed, so the others missed items.
// Guarantees: S1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn early_consumers_get_every_item() {
    send_to_early_consumers(async |publisher, subscribers, stream| {
        // The entry with this tag is newer than the consumers, so it also lists them.
        for subscriber in subscribers {
            subscriber.discovery().add_tags(stream);
        }
        until("the consumers are announced", || {
            let catalog = publisher.discovery().catalog();
            subscribers.iter().all(|subscriber| {
                let entry = catalog.get(&subscriber.local().id());
                entry.is_some_and(|entry| entry.tags().contains(&stream))
            })
        })
        .await;
    })
    .await;
}

/// A new producer allows 200 ms for the announcement of a consumer to arrive.
// Guarantees: S1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn timed_consumers_built_just_before_the_producer_get_every_item() {
    send_to_early_consumers(async |_, _, _| ()).await;
}

/// Builds consumers, awaits `prepare`, and then builds a producer that sends at once.
async fn send_to_early_consumers(prepare: impl AsyncFn(&Network, &[Network], Digest)) {
    const ITEMS: u64 = 3_000;
    let nodes = nodes(network_id(), 5).await;
    for (round, lossy) in [(0, false), (1, true), (2, false)] {
        let id = Digest::from(format!("first-{round}").as_str());
        let stream = StreamDef::<u64>::with_stream_id(id);
        let half = || Criteria::default().sample(1, 2);
        let mut all = Vec::new();
        for subscriber in &nodes[1..] {
            let streams = subscriber.streams();
            all.push((streams.consumer_of(stream).build(), 1));
            let selecting = streams.consumer_of(stream).with_criteria(half());
            all.push((selecting.build(), 2));
        }
        prepare(&nodes[0], &nodes[1..], id).await;
        let publisher = nodes[0].streams().producer_of(stream);
        let publisher = publisher.disconnect_lagging(lossy).build().unwrap();
        let sending = async {
            let mut publisher = publisher;
            // In lossy mode, send few enough items that no consumer is disconnected for lagging.
            let turn = if lossy { 500 } else { ITEMS };
            for number in 0..turn {
                succeeds("send", publisher.send(number)).await;
            }
            (within("finish", publisher.finish()).await, turn)
        };
        let reading = all.into_iter().map(|(consumer, every)| async move {
            let (got, consumer) = read_to_end(consumer).await;
            (got, every, consumer)
        });
        let ((finished, sent), read) = tokio::join!(sending, join_all(reading));
        for (got, every, consumer) in read {
            let expected: Vec<u64> = (0..sent).filter(|number| number % every == 0).collect();
            assert_eq!(got.len(), expected.len(), "{:?}", consumer.sources());
            assert!(got == expected, "in order");
            let sources = consumer.sources();
            assert!(sources.len() == 1 && sources[0].is_whole(), "{sources:?}");
        }
        assert_eq!(finished.expect("all have everything").consumers, 8);
    }
}

/// The producer and its network shut down while an existing consumer is still connecting.
/// A new node allows 3 s for discovering its consumers.
// Guarantees: S1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn timed_items_sent_before_close_reach_all_existing_consumers() {
    let id = network_id();
    let subscribers = nodes(id, 3).await;
    let consumers: Vec<_> = subscribers
        .iter()
        .map(|node| node.streams().consume::<u64>())
        .collect();
    let publisher = node_knowing(id, &subscribers[0]).await;
    let mut producer = publisher.streams().produce::<u64>();
    for number in 0..3 {
        succeeds("send", producer.send(number)).await;
    }
    drop(producer);
    let closing = tokio::spawn(publisher.close());
    for (got, _) in join_all(consumers.into_iter().map(read_to_end)).await {
        assert_eq!(got, [0, 1, 2]);
    }
    within("closed", closing).await.unwrap();
}

/// Regression test: a consumer that was working through a large batch was treated as stalled.
// Guarantees: S2
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_consumer_that_keeps_taking_is_served_to_the_end() {
    const ITEMS: u64 = 120;
    let id = network_id();
    let a = node(id).await;
    let mut limits = Limits::default();
    limits.consumer_items = 40;
    let b = start_node(knowing(id, a.local().addr()).with_limits(limits)).await;
    let producer = a.streams().producer::<Vec<u8>>().with_buffer_size(4);
    let mut producer = producer.disconnect_lagging(true).build().unwrap();
    let mut consumer = b.streams().consume::<Vec<u8>>();
    let mut events = consumer.events();
    let sending = tokio::spawn(async move {
        for number in 0..ITEMS {
            let item = [&number.to_le_bytes()[..], &vec![0; 32 << 10]].concat();
            producer.send(item).await.unwrap();
        }
        producer.finish().await
    });
    for number in 0..ITEMS {
        let item = within("an item", consumer.recv()).await.unwrap();
        assert_eq!(item[..8], number.to_le_bytes());
        // Spend longer on the first batch than the stall timeout.
        if number < 20 {
            tokio::time::sleep(Duration::from_millis(300)).await;
        }
    }
    let delivered = within("finished", sending).await.unwrap();
    assert_eq!(delivered.expect("all arrived").consumers, 1);
    let connected = events.next().await;
    assert!(matches!(connected, Some(ConsumerEvent::Connected { .. })));
    let ended = events.next().await;
    let Some(ConsumerEvent::Disconnected { reason, .. }) = ended else {
        panic!("{ended:?}");
    };
    assert_eq!(&reason.reason[..], b"Success");
}

/// Runs a future in its own runtime, so that a node can freeze or crash like a separate process.
fn apart<T: Send + 'static>(
    run: impl Future<Output = T> + Send + 'static,
) -> tokio::sync::oneshot::Receiver<T> {
    let (done, ended) = tokio::sync::oneshot::channel();
    thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        // The receiver is gone if the test has failed.
        let _ = done.send(runtime.block_on(run));
        // Abort the remaining tasks, so that no leave message is sent.
        runtime.shutdown_background();
    });
    ended
}

async fn introduced(id: Digest, to: mosaik::iroh::EndpointAddr) -> Network {
    start_node(knowing(id, to)).await
}

/// Regression test: items in flight were silently lost when the connection broke.
// Guarantees: S1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_paused_consumer_resumes_after_losing_its_connection() {
    const ITEMS: u64 = 60_000;
    let id = network_id();
    let a = node(id).await;
    let addr = a.local().addr();
    // The consumers whose connections the producer has given up.
    let lost = Arc::new(Mutex::new(Vec::new()));
    let frozen = [1, 3].map(|every: u64| {
        let (addr, lost) = (addr.clone(), Arc::clone(&lost));
        apart(async move {
            let node = introduced(id, addr).await;
            let criteria = Criteria::default().sample(1, every as u32);
            let builder = node.streams().consumer::<u64>().with_criteria(criteria);
            let mut consumer = builder.build();
            let mut got = Vec::new();
            while let Some(item) = within("an item or the end", consumer.recv_until_end()).await {
                got.push(item);
                // Blocking the runtime's only thread freezes the whole node.
                while got.len() == 5_000 && !lost.lock().unwrap().contains(&node.local().id()) {
                    thread::sleep(Duration::from_millis(10));
                }
            }
            let sources = consumer.sources();
            assert!(sources[0].is_whole(), "{sources:?}");
            node.close().await;
            (every, got)
        })
    });
    let producer = a.streams().producer::<u64>().disconnect_lagging(false);
    let mut producer = producer.build().unwrap();
    within("both", producer.when().subscribed().minimum_of(2)).await;
    let breaks = join_all(producer.consumers().map(|channel| {
        let (consumer, disconnected) = (*channel.consumer_id(), channel.disconnected());
        let lost = Arc::clone(&lost);
        disconnected.map(move |()| lost.lock().unwrap().push(consumer))
    }));
    let sending = async {
        for number in 0..ITEMS {
            succeeds("send", producer.send(number)).await;
        }
    };
    tokio::join!(sending, within("both connections are lost", breaks));
    let delivered = within("finished", producer.finish()).await;
    assert_eq!(delivered.expect("all arrived").consumers, 2);
    for ended in frozen {
        let (every, got) = within("its end", ended).await.unwrap();
        assert_eq!(got.len() as u64, ITEMS.div_ceil(every));
        assert!(got.into_iter().eq((0..ITEMS).step_by(every as usize)));
    }
}

/// Regression test: a crashed producer was indistinguishable from one that had finished.
// Guarantees: S1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_finished_producer_is_distinguished_from_a_dead_one() {
    let id = network_id();
    let b = node(id).await;
    let mut consumer = b.streams().consume::<u64>();
    let mut events = consumer.events();
    let addr = b.local().addr();
    let publishers = [false, true].map(|dies| {
        let addr = addr.clone();
        apart(async move {
            let node = introduced(id, addr).await;
            let mut producer = node.streams().produce::<u64>();
            for number in 0..100 {
                succeeds("send", producer.send(number)).await;
            }
            let publisher = node.local().id();
            if dies {
                // Wait until all items are delivered before crashing, so that the consumer misses
                // only the end-of-stream marker.
                within("confirmed", producer.close()).await.unwrap();
                std::mem::forget((producer, node));
            } else {
                within("finish", producer.finish()).await.unwrap();
                node.close().await;
            }
            (dies, publisher)
        })
    });
    let mut got = 0;
    while within("an item or the end", consumer.recv_until_end())
        .await
        .is_some()
    {
        got += 1;
    }
    assert_eq!(got, 200);
    let mut ends = Vec::new();
    while let Some(Some(event)) = events.next().now_or_never() {
        ends.push(event);
    }
    let sources = consumer.sources();
    for publisher in publishers {
        let (dies, publisher) = within("it ends", publisher).await.unwrap();
        let source = sources.iter().find(|one| one.producer == publisher);
        let source = source.expect("it was there");
        let state = if dies {
            SourceState::Lost
        } else {
            SourceState::Ended
        };
        assert_eq!((source.state, source.received), (state, 100));
        assert_eq!(source.is_whole(), !dies);
        let of_it = |event: &ConsumerEvent| match event {
            ConsumerEvent::Disconnected { producer, reason } if *producer == publisher => {
                Some(String::from_utf8_lossy(&reason.reason).into_owned())
            }
            _ => None,
        };
        let reason = ends.iter().find_map(of_it).expect("its end was told");
        assert_eq!(reason, if dies { "UnexpectedClose" } else { "Success" });
    }
}

// Guarantees: S1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn undelivered_items_are_counted() {
    let id = network_id();
    let a = node(id).await;
    let b = crate::support::reading_little(id, &a).await;
    let producer = a.streams().producer().disconnect_lagging(true);
    let mut producer: Producer<Vec<u8>> = producer.build().unwrap();
    let mut unread = b.streams().consume::<Vec<u8>>();
    let mut events = unread.events();
    for _ in 0..64 {
        succeeds("send", producer.send(vec![0; 64 << 10])).await;
    }
    let undelivered = within("given up", producer.finish()).await;
    let undelivered = undelivered.expect_err("nobody read");
    assert_eq!(undelivered.consumers, 1);
    // The consumer gets its buffered items and is then told how many it missed. The producer may
    // count some buffered items as undelivered, because they were never acknowledged.
    let (mut got, mut missed) = (0, 0);
    let told = async {
        loop {
            tokio::select! {
                biased;
                Some(_) = unread.recv() => got += 1,
                Some(event) = events.next() => match event {
                    ConsumerEvent::Missed { count, .. } => missed += count,
                    ConsumerEvent::Disconnected { reason, .. } => break reason,
                    _ => {}
                }
            }
        }
    };
    assert_eq!(&within("told", told).await.reason[..], b"TooSlow");
    assert!((1..64).contains(&undelivered.items) && undelivered.items + got >= 64);
    assert_eq!(
        got + missed,
        64,
        "the consumer is told how many it will never get"
    );
}

/// Regression test: subscriptions over the limit hung while reporting that they were online.
// Guarantees: S1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn subscriptions_beyond_the_limit_are_refused_with_the_limits_name() {
    const LIMIT: usize = 32;
    let id = network_id();
    let mut limits = Limits::default();
    limits.substreams_per_peer = LIMIT as u32;
    let a = start_node(isolated(id).with_limits(limits)).await;
    let b = node_knowing(id, &a).await;
    let producers: Vec<_> = (0..LIMIT + 8)
        .map(|n| {
            let builder = a.streams().producer::<u64>();
            builder
                .with_stream_id(format!("{n}").as_str())
                .build()
                .unwrap()
        })
        .collect();
    let consumers: Vec<_> = (0..LIMIT + 8)
        .map(|n| {
            let builder = b.streams().consumer::<u64>();
            let consumer = builder.with_stream_id(format!("{n}").as_str()).build();
            let events = consumer.events();
            (consumer, events)
        })
        .collect();
    let served = || producers.iter().filter(|one| one.is_online()).count();
    let refused = || consumers.iter().filter(|(one, _)| !one.is_online()).count();
    until("all are answered", || served() + refused() == LIMIT + 8).await;
    assert!(((LIMIT / 2)..LIMIT).contains(&served()));
    for (consumer, mut events) in consumers {
        if consumer.is_online() {
            continue;
        }
        let event = within("why", events.next()).await;
        let Some(ConsumerEvent::Refused { reason, .. }) = event else {
            panic!("{event:?}");
        };
        let reason = String::from_utf8_lossy(&reason.reason).into_owned();
        assert!(reason.contains("substreams_per_peer"), "{reason}");
    }
}
