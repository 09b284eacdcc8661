//! Tests how subscriptions end, and the events that report it.

use {
    crate::support::{
        named_consumer, named_producer, network_id, node, node_knowing, reading_little, succeeds,
        two_nodes, until, within,
    },
    futures::{FutureExt, SinkExt, StreamExt},
    mosaik::{
        Criteria,
        streams::{
            Producer,
            consumer::{ConsumerEvent, Events, SourceState},
            status::ChannelInfo,
        },
    },
};

async fn turn(events: &mut Events) -> ConsumerEvent {
    within("an event", async {
        loop {
            let event = events.next().await.expect("the consumer is there");
            let turns = matches!(
                event,
                ConsumerEvent::Connected { .. } | ConsumerEvent::Disconnected { .. }
            );
            if turns {
                return event;
            }
        }
    })
    .await
}

/// Sends more than the only consumer can buffer, and then drops the producer.
async fn drop_with_a_backlog(mut producer: Producer<Vec<u8>>) -> ChannelInfo {
    for _ in 0..64 {
        succeeds("send", producer.send(vec![0; 64 << 10])).await;
    }
    producer.consumers().next().expect("it is connected")
}

// Guarantees: S1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn consumer_state_is_current_when_an_event_arrives() {
    let (a, b) = two_nodes().await;
    let _producer = a.streams().produce::<u64>();
    let consumer = b
        .streams()
        .consumer::<u64>()
        .subscribe_if(|peer| peer.tags().contains(&"good".into()))
        .online_when(|when| when.minimum_of(1))
        .build();
    let mut events = consumer.events();
    for _ in 0..10 {
        a.discovery().add_tags("good");
        let event = turn(&mut events).await;
        assert!(
            matches!(event, ConsumerEvent::Connected { .. }),
            "{event:?}"
        );
        assert!(consumer.is_online() && consumer.stats().uptime().is_some());
        a.discovery().remove_tags("good");
        match turn(&mut events).await {
            ConsumerEvent::Disconnected { reason, .. } => {
                assert_eq!(&reason.reason[..], b"NotAllowed");
            }
            event => panic!("{event:?}"),
        }
        assert!(!consumer.is_online() && consumer.stats().uptime().is_none());
        assert_eq!(consumer.producers().count(), 0);
    }
}

// Guarantees: S1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ending_early_delivers_sent_items_and_marks_the_stream_incomplete() {
    let (a, b) = two_nodes().await;
    for is_whole in [true, false] {
        let stream = format!("whole {is_whole}");
        let mut producer = named_producer::<u64>(&a, &stream);
        let mut consumer = named_consumer::<u64>(&b, &stream);
        for item in 0..1_000 {
            succeeds("send", producer.feed(item)).await;
        }
        if is_whole {
            drop(producer);
        } else {
            producer.end_early();
        }
        for item in 0..1_000 {
            let next = within("an item", consumer.recv_until_end()).await;
            assert_eq!(next, Some(item));
        }
        let end = within("the end", consumer.recv_until_end()).await;
        assert_eq!(end, None);
        let [source] = &consumer.sources()[..] else {
            panic!("one producer")
        };
        assert_eq!((source.is_whole(), source.missed), (is_whole, 0));
    }
}

// Guarantees: S1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_that_has_ended_stays_whole_unless_a_new_producer_objects_to_the_consumer() {
    let (a, b) = two_nodes().await;
    for (refusal, state) in [
        ("NoCapacity", SourceState::Ended),
        ("NotAllowed", SourceState::Refused),
    ] {
        let mut producer = named_producer::<u64>(&a, refusal);
        let mut consumer = named_consumer::<u64>(&b, refusal);
        let mut events = consumer.events();
        succeeds("send", producer.send(7)).await;
        succeeds("finish", producer.finish()).await;
        let next = a.streams().producer::<u64>().with_stream_id(refusal);
        let next = next.require(move |_| refusal != "NotAllowed");
        let _next = next.with_max_consumers(0).build().unwrap();
        within("a refusal", async {
            while !matches!(
                events.next().await,
                Some(ConsumerEvent::Refused { reason, .. }) if reason.reason == refusal
            ) {}
        })
        .await;
        let states = || consumer.sources().into_iter().map(|it| it.state);
        until("the state is current", || states().eq([state])).await;
        assert_eq!(within("an item", consumer.recv_until_end()).await, Some(7));
        if state == SourceState::Ended {
            assert_eq!(within("the end", consumer.recv_until_end()).await, None);
        }
    }
}

// Guarantees: S2
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dropped_producer_is_not_kept_by_a_consumer_that_does_not_read() {
    let id = network_id();
    let a = node(id).await;
    let b = reading_little(id, &a).await;
    let producer = a
        .streams()
        .producer::<Vec<u8>>()
        .disconnect_lagging(true)
        .build()
        .unwrap();
    let _unread = b.streams().consume::<Vec<u8>>();
    within("online", producer.when().online()).await;
    let channel = drop_with_a_backlog(producer).await;
    within("given up", channel.disconnected()).await;
    within("nothing is left to wait for", a.close()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dropped_lossless_producer_disconnects_a_consumer_no_longer_admitted() {
    let id = network_id();
    let a = node(id).await;
    let b = reading_little(id, &a).await;
    b.discovery().add_tags("reader");
    let producer = a
        .streams()
        .producer::<Vec<u8>>()
        .disconnect_lagging(false)
        .require(|peer| peer.tags().contains(&"reader".into()))
        .build()
        .unwrap();
    let _unread = b.streams().consume::<Vec<u8>>();
    within("online", producer.when().online()).await;
    let channel = drop_with_a_backlog(producer).await;
    assert!(channel.disconnected().now_or_never().is_none());
    b.discovery().remove_tags("reader");
    within("cut off", channel.disconnected()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_consumer_starts_afresh_with_a_replacement_producer() {
    let (a, b) = two_nodes().await;
    let build = || {
        let builder = a.streams().producer::<u64>().with_history(3);
        builder.online_when(|when| when.minimum_of(0)).build()
    };
    let first = build().unwrap();
    let criteria = Criteria::default().last(3);
    let consumer = b.streams().consumer::<u64>().with_criteria(criteria);
    let mut consumer = consumer.build();
    within("subscribed", first.when().subscribed()).await;
    first.try_send(1).unwrap();
    assert_eq!(within("item", consumer.recv()).await, Some(1));
    // Replace the producer immediately, so that the consumer tries to resume its subscription.
    drop(first);
    let second = build().unwrap();
    for number in 10..13 {
        second.try_send(number).unwrap();
    }
    for number in 10..13 {
        assert_eq!(within("history", consumer.recv()).await, Some(number));
    }
    assert_eq!(consumer.stats().missed(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn building_and_dropping_closed_producers_concurrently_does_not_deadlock() {
    let network = node(network_id()).await;
    let streams = network.streams().clone();
    network.close().await;
    let building: Vec<_> = (0..2)
        .map(|_| {
            let streams = streams.clone();
            let runtime = tokio::runtime::Handle::current();
            let (done, ended) = tokio::sync::oneshot::channel();
            // Use a plain thread: a deadlocked task would block the runtime's shutdown.
            std::thread::spawn(move || {
                let _runtime = runtime.enter();
                for _ in 0..20_000 {
                    drop(streams.producer::<u64>().build());
                }
                // The receiver is gone if the test has timed out.
                let _ = done.send(());
            });
            ended
        })
        .collect();
    for ended in building {
        within("built and dropped", ended).await.unwrap();
    }
}

#[tokio::test]
#[should_panic(expected = "a producer's buffer holds at least one item")]
async fn a_zero_buffer_size_panics() {
    let network = node(network_id()).await;
    let builder = network.streams().producer::<u64>().with_buffer_size(0);
    drop(builder.build());
}

/// Regression test: a consumer forgot its position on unsubscribing, so it reported no gap later.
// Guarantees: S1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn items_missed_while_a_producer_is_filtered_out_are_counted() {
    let id = network_id();
    let a = node(id).await;
    a.discovery().add_tags("wanted");
    let b = node_knowing(id, &a).await;
    let builder = a.streams().producer::<u64>().with_history(8);
    let producer = builder.online_when(|when| when.minimum_of(0)).build();
    let producer = producer.unwrap();
    let builder = b.streams().consumer::<u64>();
    let builder = builder.with_criteria(Criteria::default().last(8));
    let wanted = |peer: &mosaik::discovery::PeerInfo| peer.tags().contains(&"wanted".into());
    let mut consumer = builder.require(wanted).build();
    let mut events = consumer.events();
    within("subscribed", producer.when().subscribed()).await;
    producer.try_send(1).unwrap();
    assert_eq!(within("item", consumer.recv()).await, Some(1));
    assert!(matches!(
        turn(&mut events).await,
        ConsumerEvent::Connected { .. }
    ));

    a.discovery().remove_tags("wanted");
    assert!(matches!(
        turn(&mut events).await,
        ConsumerEvent::Disconnected { .. }
    ));
    within("cut off", producer.when().unsubscribed()).await;
    for number in 2..5 {
        producer.try_send(number).unwrap();
    }
    a.discovery().add_tags("wanted");
    assert!(matches!(
        turn(&mut events).await,
        ConsumerEvent::Connected { .. }
    ));
    within("subscribed again", producer.when().subscribed()).await;
    producer.try_send(5).unwrap();
    assert_eq!(within("the gap", consumer.recv()).await, None);
    assert_eq!(consumer.take_gap().unwrap().missed, Some(3));
    assert_eq!(within("item", consumer.recv()).await, Some(5));
    assert_eq!(consumer.stats().missed(), 3);
}
