//! Tests ordering, backpressure and other stream guarantees between nodes on loopback.

use {
    crate::support::{
        consumer_with, isolated, knowing, lossless_producer, named_consumer, named_producer,
        network_id, node, node_knowing, nodes, producer_with, start_node, succeeds, two_nodes,
        until, within,
    },
    futures::{SinkExt, StreamExt},
    mosaik::{
        Criteria, Datum, Network,
        streams::{Producer, StreamDef, consumer::ConsumerEvent, producer},
    },
    serde::{Deserialize, Serialize},
    std::time::Duration,
};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Reading {
    station: String,
    number: u64,
}

fn reading(number: u64) -> Reading {
    Reading {
        station: format!("station-{}", number % 3),
        number,
    }
}

fn lossless_producer_of<D: Datum>(node: &Network, def: StreamDef<D>) -> Producer<D> {
    let builder = node.streams().producer_of(def).disconnect_lagging(false);
    builder.build().expect("the stream has no producer yet")
}

// Guarantees: S1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn items_arrive_in_order_and_nothing_is_lost() {
    let (a, b) = two_nodes().await;
    let mut producer = lossless_producer::<Reading>(&a);
    let mut consumer = b.streams().consume::<Reading>();
    let sending = tokio::spawn(async move {
        for number in 0..50_000 {
            producer.send(reading(number)).await.unwrap();
        }
        producer
    });
    for number in 0..50_000 {
        let got = within("next item", consumer.recv()).await;
        assert_eq!(got, Some(reading(number)));
    }
    let producer = sending.await.unwrap();
    let channel = producer.consumers().next().expect("it is connected");
    let sent = || channel.stats().bytes() == consumer.stats().bytes();
    until("both sides count the same bytes", sent).await;
    drop(producer);
    assert_eq!(consumer.stats().datums(), 50_000);
    assert_eq!(consumer.stats().missed(), 0);
    b.close().await;
    a.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn producers_and_consumers_connect_in_any_order() {
    let id = network_id();
    // Create the consumer first, before its node knows any peer.
    let b = node(id).await;
    let mut early = named_consumer::<u32>(&b, "numbers");
    let a = node(id).await;
    let mut producer = named_producer::<u32>(&a, "numbers");
    a.discovery().dial(b.local().addr()).await;
    succeeds("send to the early consumer", producer.send(7)).await;
    assert_eq!(within("early", early.recv()).await, Some(7));
    let c = node_knowing(id, &b).await;
    let mut late = named_consumer::<u32>(&c, "numbers");
    within("both", producer.when().subscribed().minimum_of(2)).await;
    producer.send(8).await.unwrap();
    assert_eq!(within("late", late.recv()).await, Some(8));
    assert_eq!(within("early", early.recv()).await, Some(8));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_items_arrive_whole_and_oversized_ones_come_back() {
    let id = network_id();
    let limits = {
        let mut limits = mosaik::primitives::Limits::default();
        limits.frame_bytes = 3 << 20;
        limits
    };
    let a = start_node(isolated(id).with_limits(limits.clone())).await;
    let b = start_node(knowing(id, a.local().addr()).with_limits(limits)).await;
    let mut producer = lossless_producer::<Vec<u8>>(&a);
    let mut consumer = b.streams().consume::<Vec<u8>>();
    let big: Vec<u8> = (0..(3 << 20) - 8).map(|i| (i % 251) as u8).collect();
    for _ in 0..5 {
        succeeds("send", producer.send(big.clone())).await;
        assert!(within("big", consumer.recv()).await == Some(big.clone()));
    }
    match producer.try_send(vec![1; 4 << 20]) {
        Err(producer::Error::Encoding(back, _)) => assert_eq!(back.len(), 4 << 20),
        other => panic!("{other:?}"),
    }
    producer.send(vec![9]).await.unwrap();
    assert_eq!(within("after", consumer.recv()).await, Some(vec![9]));
}

// Guarantees: S1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn send_waits_for_a_slow_consumer_and_loses_nothing() {
    let (a, b) = two_nodes().await;
    let mut producer = producer_with::<Vec<u8>>(&a, |builder| {
        builder.disconnect_lagging(false).with_buffer_size(4)
    });
    let mut consumer = b.streams().consume::<Vec<u8>>();
    within("online", producer.when().online()).await;
    // Send far more than all intermediate buffers can hold.
    let item = |n: u32| [&n.to_le_bytes()[..], &vec![0; 200_000]].concat();
    let sending = tokio::spawn(async move {
        for n in 0..300u32 {
            producer.send(item(n)).await.unwrap();
        }
    });
    // While the consumer does not read, the producer must block without failing.
    let mut last = 0;
    until("the producer waits", || {
        let now = a
            .streams()
            .produce::<Vec<u8>>()
            .consumers()
            .next()
            .unwrap()
            .stats()
            .datums();
        let same = now == last && now > 0;
        last = now;
        same
    })
    .await;
    assert!(!sending.is_finished());
    for n in 0..300u32 {
        assert_eq!(
            within("item", consumer.recv()).await.unwrap()[..4],
            n.to_le_bytes()
        );
    }
    sending.await.unwrap();
}

// Guarantees: S1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lagging_consumer_is_disconnected_and_learns_how_much_it_missed() {
    let (a, b) = two_nodes().await;
    let mut producer = producer_with::<Vec<u8>>(&a, |builder| {
        builder.disconnect_lagging(true).with_buffer_size(8)
    });
    let mut consumer = b.streams().consume::<Vec<u8>>();
    let mut events = consumer.events();
    within("online", producer.when().online()).await;
    let item = |n: u64| [&n.to_le_bytes()[..], &vec![0; 100_000]].concat();
    let number = |item: &[u8]| u64::from_le_bytes(item[..8].try_into().unwrap());
    // Do not read until the producer has disconnected the consumer for lagging.
    let mut sent = 0u64;
    let cut = producer.when().offline();
    let send = async {
        loop {
            // Once the only consumer is disconnected, `send` never completes, so this loop stops
            // here.
            producer.send(item(sent)).await.unwrap();
            sent += 1;
        }
    };
    within("the cut", async {
        tokio::select! {
            () = cut => {}
            () = send => unreachable!(),
        }
    })
    .await;
    let mut got = 0u64;
    let reason = loop {
        tokio::select! {
            biased;
            event = events.next() => {
                if let Some(ConsumerEvent::Disconnected { reason, .. }) = event {
                    break reason;
                }
            }
            next = within("what it has", consumer.recv()) => {
                assert_eq!(number(&next.unwrap()), got, "in order");
                got += 1;
            }
        }
    };
    assert_eq!(&reason.reason[..], b"TooSlow");
    // The consumer reconnects, learns of the gap, and receives later items.
    within("back", producer.when().subscribed()).await;
    let marker = sent + 1_000_000;
    succeeds("send", producer.send(item(marker))).await;
    loop {
        let next = number(&within("next", consumer.recv()).await.unwrap());
        if next == marker {
            break;
        }
        assert_eq!(next, got, "in order, without a hole before the cut");
        got += 1;
    }
    // The producer reports missed items before it sends the next item. That item has arrived,
    // so `missed` is up to date.
    assert_eq!(consumer.stats().missed() as u64 + got, sent);
}

// Guarantees: S2
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stalled_consumer_delays_the_others_only_briefly() {
    const AHEAD: usize = 4;
    let nodes = nodes(network_id(), 3).await;
    let mut producer = producer_with::<Vec<u8>>(&nodes[0], |builder| {
        builder.disconnect_lagging(true).with_buffer_size(4 * AHEAD)
    });
    let unread = nodes[1].streams().consume::<Vec<u8>>();
    let mut read = nodes[2].streams().consume::<Vec<u8>>();
    within("both", producer.when().subscribed().minimum_of(2)).await;
    // Stay at most `AHEAD` items ahead of the active reader, so that it never lags.
    let ahead = std::sync::Arc::new(tokio::sync::Semaphore::new(AHEAD));
    let behind = std::sync::Arc::clone(&ahead);
    let reading = tokio::spawn(async move {
        for n in 0..1_000u32 {
            let item = within("item", read.recv()).await.unwrap();
            assert_eq!(
                item[..4],
                n.to_le_bytes(),
                "nothing is lost for who keeps up"
            );
            behind.add_permits(1);
        }
        read.stats().missed()
    });
    for n in 0..1_000u32 {
        succeeds("read", ahead.acquire()).await.forget();
        let item = [&n.to_le_bytes()[..], &vec![0; 20_000]].concat();
        succeeds("send", producer.send(item)).await;
    }
    assert_eq!(reading.await.unwrap(), 0);
    assert!(
        unread.stats().datums() < 1_000,
        "it was cut off, not waited for"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn trickling_items_to_a_stalled_consumer_keeps_the_link_alive() {
    let (a, b) = two_nodes().await;
    let trickle = StreamDef::<Vec<u8>>::with_stream_id("trickle".into());
    let lively = StreamDef::<u64>::with_stream_id("lively".into());
    let mut dripping = a
        .streams()
        .producer_of(trickle)
        .disconnect_lagging(false)
        .with_buffer_size(100_000)
        .build()
        .unwrap();
    let mut flowing = lossless_producer_of(&a, lively);
    let mut unread = b.streams().consumer_of(trickle).build();
    let mut read = b.streams().consumer_of(lively).build();
    within("online", dripping.when().online()).await;
    // After each item on the unread stream, wait for a delivery on the other stream. This keeps
    // QUIC from combining the unread items into one packet.
    for n in 0..6_000u64 {
        succeeds("drip", dripping.send(vec![n as u8; 200])).await;
        succeeds("send", flowing.send(n)).await;
        assert_eq!(
            within("recv", read.recv()).await,
            Some(n),
            "the link is there"
        );
    }
    for n in 0..6_000u64 {
        assert_eq!(
            within("drop", unread.recv()).await.unwrap(),
            vec![n as u8; 200]
        );
    }
    assert_eq!(unread.stats().missed() + read.stats().missed(), 0);
}

// Guarantees: S2
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stalled_subscription_slows_nothing_else_between_the_two_peers() {
    let (a, b) = two_nodes().await;
    let stalled = StreamDef::<Vec<u8>>::with_stream_id("stalled".into());
    let lively = StreamDef::<u64>::with_stream_id("lively".into());
    let mut blocked = lossless_producer_of(&a, stalled);
    let mut flowing = lossless_producer_of(&a, lively);
    let unread = b.streams().consumer_of(stalled).build();
    let mut read = b.streams().consumer_of(lively).build();
    within("online", blocked.when().online()).await;
    let blocking = tokio::spawn(async move {
        loop {
            blocked.send(vec![0; 100_000]).await.unwrap();
        }
    });
    until("it stalls", || unread.stats().datums() > 0).await;
    for n in 0..20_000 {
        succeeds("send", flowing.send(n)).await;
        if n % 64 == 63 {
            for m in n - 63..=n {
                assert_eq!(within("recv", read.recv()).await, Some(m));
            }
        }
    }
    assert!(!blocking.is_finished());
    blocking.abort();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn criteria_are_evaluated_by_the_producer() {
    let (a, b) = two_nodes().await;
    let (undelivered, mut rejected) = tokio::sync::mpsc::unbounded_channel();
    let mut producer = a
        .streams()
        .producer::<Reading>()
        .disconnect_lagging(false)
        .with_undelivered_sink(undelivered)
        .build()
        .unwrap();
    let criteria = Criteria::field("station")
        .eq("station-1")
        .and(Criteria::field("number").ge(10));
    let mut consumer = consumer_with::<Reading>(&b, |builder| builder.with_criteria(criteria));
    within("online", producer.when().online()).await;
    for number in 0..100 {
        producer.send(reading(number)).await.unwrap();
    }
    let wanted: Vec<u64> = (10..100).filter(|number| number % 3 == 1).collect();
    for number in &wanted {
        assert_eq!(
            within("item", consumer.recv()).await.unwrap().number,
            *number
        );
    }
    let channel = producer.consumers().next().unwrap();
    assert_eq!(
        channel.stats().datums(),
        wanted.len(),
        "what is not wanted is not sent"
    );
    let mut unwanted = Vec::new();
    while let Ok(item) = rejected.try_recv() {
        unwanted.push(item.number);
    }
    assert_eq!(unwanted.len(), 100 - wanted.len());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_consumer_gets_the_last_matching_items_first() {
    let (a, b) = two_nodes().await;
    let mut producer = a
        .streams()
        .producer::<Reading>()
        .with_history(100)
        .online_when(|when| when.minimum_of(0))
        .build()
        .unwrap();
    for number in 0..50 {
        producer.send(reading(number)).await.unwrap();
    }
    let criteria = Criteria::field("station").eq("station-0").last(3);
    let mut consumer = consumer_with::<Reading>(&b, |builder| builder.with_criteria(criteria));
    within("subscribed", producer.when().subscribed()).await;
    for number in 50..56 {
        producer.send(reading(number)).await.unwrap();
    }
    let mut got = Vec::new();
    while got.len() < 5 {
        got.push(within("item", consumer.recv()).await.unwrap().number);
    }
    assert_eq!(got, [42, 45, 48, 51, 54]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn several_consumers_on_one_node_and_clones_of_a_producer() {
    let (a, b) = two_nodes().await;
    let producer = lossless_producer::<u64>(&a);
    let second = a.streams().producer::<u64>().build();
    let Err(producer::BuilderError::AlreadyExists(mut again)) = second else {
        panic!("a second producer of the stream")
    };
    let mut first = b.streams().consume::<u64>();
    let mut second = b.streams().consume::<u64>();
    within("both", producer.when().subscribed().minimum_of(2)).await;
    drop(producer);
    again.send(1).await.unwrap();
    again.clone().send(2).await.unwrap();
    for consumer in [&mut first, &mut second] {
        assert_eq!(within("1", consumer.recv()).await, Some(1));
        assert_eq!(within("2", consumer.recv()).await, Some(2));
    }
}

// Guarantees: S1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn try_send_returns_rejected_items() {
    let (a, b) = two_nodes().await;
    let producer = producer_with::<u64>(&a, |builder| {
        builder.disconnect_lagging(false).with_buffer_size(2)
    });
    assert_eq!(producer.try_send(1), Err(producer::Error::Offline(1)));
    let mut consumer = b.streams().consume::<u64>();
    within("online", producer.when().online()).await;
    let mut accepted = 0;
    let mut refused = 0;
    while refused == 0 {
        match producer.try_send(accepted) {
            Ok(()) => accepted += 1,
            Err(producer::Error::Full(back)) => {
                assert_eq!(back, accepted);
                refused += 1;
            }
            Err(other) => panic!("{other:?}"),
        }
    }
    for n in 0..accepted {
        assert_eq!(within("item", consumer.recv()).await, Some(n));
    }
    a.close().await;
    assert_eq!(producer.try_send(5), Err(producer::Error::Closed(Some(5))));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requirements_and_capacity_are_enforced_and_reevaluated() {
    let id = network_id();
    let a = node(id).await;
    let mut producer = a
        .streams()
        .producer::<u64>()
        .require(|peer| peer.tags().contains(&"friend".into()))
        .with_max_consumers(1)
        .build()
        .unwrap();
    let b = node_knowing(id, &a).await;
    let mut consumer = b.streams().consume::<u64>();
    let mut events = consumer.events();
    let refused = async {
        loop {
            if let Some(ConsumerEvent::Refused { reason, .. }) = events.next().await {
                break reason;
            }
        }
    };
    assert_eq!(&within("refused", refused).await.reason[..], b"NotAllowed");
    b.discovery().add_tags("friend");
    within("let in", producer.when().online()).await;
    producer.send(1).await.unwrap();
    assert_eq!(within("item", consumer.recv()).await, Some(1));
    b.discovery().remove_tags("friend");
    within("cut", producer.when().offline()).await;
}

// Guarantees: S1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn closing_delivers_accepted_items_and_ends_the_stream() {
    let (a, b) = two_nodes().await;
    let mut producer = lossless_producer::<u64>(&a);
    let mut consumer = b.streams().consume::<u64>();
    within("online", producer.when().online()).await;
    for n in 0..500 {
        producer.send(n).await.unwrap();
    }
    within("close", a.close()).await;
    assert!(producer.send(1).await.is_err());
    for n in 0..500 {
        assert_eq!(within("item", consumer.recv()).await, Some(n));
    }
    within("close", b.close()).await;
    assert_eq!(within("end", consumer.recv()).await, None);
}

// Guarantees: S1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_producer_dropped_right_after_its_last_item_does_not_cut_its_readers() {
    let (a, b) = two_nodes().await;
    let mut producer = lossless_producer::<Vec<u8>>(&a);
    let mut consumer = b.streams().consume::<Vec<u8>>();
    let mut events = consumer.events();
    within("online", producer.when().online()).await;
    // Send more than the consumer can buffer.
    for n in 0..100u8 {
        producer.send(vec![n; 100_000]).await.unwrap();
    }
    drop(producer);
    let unadvertised = || {
        b.discovery()
            .catalog()
            .get(&a.local().id())
            .is_some_and(|entry| entry.streams().is_empty())
    };
    until("the stream is not advertised any more", unadvertised).await;
    for n in 0..100u8 {
        assert_eq!(within("item", consumer.recv()).await.unwrap()[0], n);
    }
    let ended = async {
        loop {
            if let Some(ConsumerEvent::Disconnected { reason, .. }) = events.next().await {
                break reason;
            }
        }
    };
    assert_eq!(&within("the end", ended).await.reason[..], b"Success");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dropped_network_is_noticed_within_two_seconds() {
    let (a, b) = two_nodes().await;
    let producer = a.streams().producer::<u64>().build().unwrap();
    let _consumer = b.streams().consume::<u64>();
    within("online", producer.when().online()).await;
    drop(b);
    let factor = testkit::seconds(2);
    tokio::time::timeout(
        factor.max(Duration::from_secs(2)),
        producer.when().offline(),
    )
    .await
    .expect("noticed");
}
