//! Tests how long a lossless producer waits for a consumer that is away, and the gap after that.

use {
    crate::support::{
        knowing, network_id, node, node_knowing, producer_with, reading_little, start_node,
        succeeds, until, within,
    },
    futures::{FutureExt, SinkExt},
    mosaik::{
        Criteria, Network,
        streams::{Consumer, Producer, producer::Error},
    },
    std::{sync::mpsc, time::Duration},
    tokio::{
        runtime::{Builder, Runtime},
        sync::mpsc::error::TryRecvError,
    },
};

const BUFFER: usize = 8;

/// A consumer whose node runs on one thread of its own, which can be blocked.
struct Sleeper {
    consumer: Consumer<u32>,
    node: Network,
    runtime: Option<Runtime>,
}

impl Sleeper {
    async fn start(peer: &Network, criteria: Criteria) -> Self {
        let mut runtime = Builder::new_multi_thread();
        let runtime = runtime.worker_threads(1).enable_all().build().unwrap();
        let builder = knowing(*peer.network_id(), peer.local().addr());
        let starting = runtime.spawn(async move {
            let node = start_node(builder).await;
            let consumer = node.streams().consumer().with_criteria(criteria).build();
            (node, consumer)
        });
        let (node, consumer) = starting.await.unwrap();
        Self {
            consumer,
            node,
            runtime: Some(runtime),
        }
    }

    /// Stops the node, like a suspended process, until the returned sender is dropped.
    async fn suspend(&self) -> mpsc::Sender<()> {
        let (wake, woken) = mpsc::channel();
        let (stop, stopped) = tokio::sync::oneshot::channel();
        self.runtime.as_ref().unwrap().spawn(async move {
            stop.send(()).unwrap();
            woken.recv().unwrap_err();
        });
        stopped.await.unwrap();
        wake
    }

    async fn close(mut self) {
        within("closed", self.node.close()).await;
        self.runtime.take().unwrap().shutdown_background();
    }
}

fn lossless(node: &Network, window: Duration) -> Producer<u32> {
    producer_with::<u32>(node, |builder| {
        let builder = builder.disconnect_lagging(false).with_buffer_size(BUFFER);
        builder.with_resume_window(window)
    })
}

// Guarantees: S1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_only_consumer_loses_nothing_however_long_it_is_away() {
    let case = async |criteria: Criteria| {
        let a = node(network_id()).await;
        let mut producer = lossless(&a, Duration::ZERO);
        let mut sleeper = Sleeper::start(&a, criteria).await;
        within("online", producer.when().online()).await;
        let suspended = sleeper.suspend().await;
        let mut sent = 0;
        within("the consumer is missed", async {
            loop {
                match producer.try_send(sent) {
                    Ok(()) => sent += 1,
                    Err(Error::Offline(_)) => break,
                    Err(error) => assert_eq!(error, Error::Full(sent)),
                }
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        })
        .await;
        // Stay away until discovery has given up on the consumer too.
        let id = sleeper.node.local().id();
        let mut catalog = a.discovery().catalog_watch();
        let unlisted = catalog.wait_for(|catalog| catalog.get(&id).is_none());
        drop(succeeds("unlisted", unlisted).await);
        assert!(producer.send(sent).now_or_never().is_none());
        drop(suspended);
        let receiving = async {
            for item in 0..=sent {
                assert_eq!(sleeper.consumer.recv().await, Some(item));
            }
        };
        let sending = succeeds("send", producer.send(sent));
        tokio::join!(sending, within("every item", receiving));
        succeeds("nothing is lost", producer.close()).await;
        let delivered = succeeds("delivered", producer.finish()).await;
        assert_eq!(delivered.consumers, 1);
        sleeper.close().await;
    };
    let filtered = ". >= 0".parse().unwrap();
    tokio::join!(case(Criteria::default()), case(filtered));
}

// Guarantees: S1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_the_window_the_others_go_on_and_the_loss_is_announced() {
    const ITEMS: u32 = 1_000;
    let a = node(network_id()).await;
    let b = node_knowing(*a.network_id(), &a).await;
    let mut producer = lossless(&a, Duration::from_millis(300));
    let mut awake = b.streams().consume::<u32>();
    let mut sleeper = Sleeper::start(&a, Criteria::default()).await;
    let both = || producer.when().subscribed().minimum_of(2);
    let (at_first, again) = (both(), both());
    within("both", at_first).await;
    let suspended = sleeper.suspend().await;
    for item in 0..ITEMS {
        succeeds("send", producer.send(item)).await;
        assert_eq!(within("item", awake.recv()).await, Some(item));
    }
    drop(suspended);
    within("both again", again).await;
    succeeds("send", producer.send(ITEMS)).await;
    let mut received = 0;
    let consumer = &mut sleeper.consumer;
    while let Some(item) = within("item", consumer.recv()).await {
        assert_eq!(item, received);
        received += 1;
    }
    // Every way of receiving ends at the gap, however often it is tried.
    assert_eq!(consumer.recv().now_or_never(), Some(None));
    assert_eq!(consumer.recv_until_end().now_or_never(), Some(None));
    assert_eq!(consumer.try_recv(), Err(TryRecvError::Disconnected));
    let gap = consumer.take_gap().unwrap();
    assert_eq!(gap.producer, a.local().id());
    assert_eq!(gap.missed, Some((ITEMS - received).into()));
    assert_eq!(consumer.stats().missed(), (ITEMS - received) as usize);
    assert_eq!(consumer.take_gap(), None);
    assert_eq!(within("item", consumer.recv()).await, Some(ITEMS));
    let closed = within("closed", producer.close()).await;
    assert_eq!(closed, Err(Error::Closed(None)));
    sleeper.close().await;
}

// Guarantees: S1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_way_of_ending_waits_forever_for_an_only_consumer_that_may_be_dead() {
    let case = async |way: &str| {
        let a = node(network_id()).await;
        let window = match way {
            "network" => Duration::MAX,
            _ => Duration::from_millis(300),
        };
        let mut producer = lossless(&a, window);
        let sleeper = Sleeper::start(&a, Criteria::default()).await;
        within("online", producer.when().online()).await;
        let suspended = sleeper.suspend().await;
        succeeds("send", producer.send(1)).await;
        within("offline", producer.when().offline()).await;
        match way {
            "finish" => {
                let undelivered = within(way, producer.finish()).await.unwrap_err();
                assert_eq!((undelivered.consumers, undelivered.items), (1, 1));
            }
            "sink" => assert_eq!(
                within(way, producer.close()).await,
                Err(Error::Closed(None))
            ),
            _ => within(way, a.close()).await,
        }
        drop(suspended);
        sleeper.close().await;
    };
    tokio::join!(case("finish"), case("sink"), case("network"));
}

/// The end of a short stream waits in the consumer's socket, while the connection that should carry
/// the confirmation is closed.
// Guarantees: S1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_that_ends_while_its_consumer_is_away_is_confirmed_on_its_return() {
    let a = node(network_id()).await;
    let mut producer = lossless(&a, Duration::MAX);
    let mut sleeper = Sleeper::start(&a, Criteria::default()).await;
    succeeds("send", producer.send(1)).await;
    assert_eq!(within("item", sleeper.consumer.recv()).await, Some(1));
    let channel = producer.consumers().next().unwrap();
    let suspended = sleeper.suspend().await;
    succeeds("send", producer.send(2)).await;
    let finishing = tokio::spawn(producer.finish());
    within("the consumer is missed", channel.disconnected()).await;
    drop(suspended);
    for item in [Some(2), None] {
        assert_eq!(
            within("item", sleeper.consumer.recv_until_end()).await,
            item
        );
    }
    assert!(sleeper.consumer.sources()[0].is_whole());
    let delivered = succeeds("finished", finishing).await;
    assert_eq!(delivered.map(|delivered| delivered.consumers), Ok(1));
    sleeper.close().await;
}

// Guarantees: S1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_consumer_that_sleeps_through_the_end_of_its_producer_stops_at_a_gap() {
    let case = async |fate: &str| {
        let a = node(network_id()).await;
        let mut producer = lossless(&a, Duration::ZERO);
        let mut sleeper = Sleeper::start(&a, Criteria::default()).await;
        succeeds("send", producer.send(1)).await;
        assert_eq!(within("item", sleeper.consumer.recv()).await, Some(1));
        let suspended = sleeper.suspend().await;
        // The consumer recognises its absence by its length.
        let absence = tokio::time::sleep(Duration::from_secs(3));
        until("no item is accepted", || producer.try_send(1).is_err()).await;
        within("offline", producer.when().offline()).await;
        assert!(within("given up", producer.finish()).await.is_err());
        let successor = (fate == "replaced").then(|| lossless(&a, Duration::ZERO));
        if fate == "closed" {
            within("closed", a.close()).await;
        }
        absence.await;
        drop(suspended);
        while within(fate, sleeper.consumer.recv()).await.is_some() {}
        assert_eq!(sleeper.consumer.take_gap().expect(fate).missed, None);
        if let Some(mut successor) = successor {
            succeeds("send", successor.send(2)).await;
            assert_eq!(within("item", sleeper.consumer.recv()).await, Some(2));
        }
        sleeper.close().await;
    };
    tokio::join!(case("finished"), case("replaced"), case("closed"));
}

// Guarantees: S1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stalled_consumer_is_named_and_gets_every_item_or_stops_at_the_gap() {
    const ITEMS: u8 = 64;
    let case = async |way: &str| {
        let a = node(network_id()).await;
        let b = reading_little(*a.network_id(), &a).await;
        let buffer = if way == "send" { BUFFER } else { 1_024 };
        let mut producer = producer_with(&a, |builder| builder.with_buffer_size(buffer));
        let mut consumer = b.streams().consume::<mosaik::Bytes>();
        let sending = tokio::spawn(async move {
            for number in 0..ITEMS {
                producer
                    .send(mosaik::Bytes::from(vec![number; 64 << 10]))
                    .await
                    .unwrap();
            }
            producer.finish().await
        });
        is_named(&a, &b).await;
        if way == "network" {
            within("closed", a.close()).await;
        }
        let mut received = 0;
        while let Some(item) = within(way, consumer.recv_until_end()).await {
            assert_eq!(item[0], received);
            received += 1;
        }
        let is_whole = succeeds("the producer's end", sending).await.is_ok();
        assert_eq!(is_whole, way != "network");
        assert_eq!(
            (received == ITEMS, consumer.take_gap().is_none()),
            (is_whole, is_whole)
        );
    };
    tokio::join!(case("send"), case("finish"), case("network"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_suspended_consumer_is_named_although_it_is_disconnected() {
    let a = node(network_id()).await;
    let producer = a.streams().produce::<u32>();
    let sleeper = Sleeper::start(&a, Criteria::default()).await;
    within("online", producer.when().online()).await;
    let suspended = sleeper.suspend().await;
    until("no item is accepted", || producer.try_send(1).is_err()).await;
    within("offline", producer.when().offline()).await;
    is_named(&a, &sleeper.node).await;
    drop(suspended);
    until("the problem has ended", || producer.try_send(1).is_ok()).await;
    sleeper.close().await;
}

/// Waits until the producer's node reports the other node as a slow consumer.
async fn is_named(producing: &Network, consuming: &Network) {
    let consumer = mosaik::Digest::from_bytes(*consuming.local().id().as_bytes());
    until("the consumer is named", || {
        let mut problems = producing.inspect().problems.into_iter();
        problems.any(|problem| problem.kind == "slow consumer" && problem.peers == [consumer])
    })
    .await;
}
