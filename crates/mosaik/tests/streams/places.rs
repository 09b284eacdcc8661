//! Tests refused subscriptions and when consumers retry them.

use {
    crate::support::{
        consumer_with, knowing, named_consumer, network_id, node, node_knowing, nodes,
        producer_with, start_node, until, within,
    },
    futures::StreamExt,
    mosaik::{
        Digest, Network,
        discovery::PeerEntry,
        streams::{
            Consumer, Producer,
            backoff::Backoff,
            consumer::{ConsumerEvent, Events},
            status::ChannelConditions,
        },
    },
    std::{
        sync::{
            Arc,
            atomic::{AtomicBool, AtomicUsize, Ordering},
        },
        time::{Duration, Instant},
    },
    testkit::seconds,
};

/// A backoff that returns `short` brief delays and from then on always returns `after`. `reached`
/// counts how often it has returned `after`.
#[derive(Clone)]
struct ScriptedBackoff {
    after: Option<Duration>,
    short: u32,
    reached: Arc<AtomicUsize>,
}

/// The number of short delays. Together they last long enough for a peer's discovery entry
/// to propagate.
const SHORT_DELAYS: u32 = 20;
const HOUR: Duration = Duration::from_hours(1);

impl ScriptedBackoff {
    fn new(after: Option<Duration>) -> Self {
        Self {
            after,
            short: SHORT_DELAYS,
            reached: Arc::default(),
        }
    }

    /// Waits until the short delays are used up.
    async fn reached(&self) {
        until("the short waits are over", || {
            self.reached.load(Ordering::Acquire) > 0
        })
        .await;
    }
}

impl Backoff for ScriptedBackoff {
    fn reset(&mut self) {
        self.short = SHORT_DELAYS;
    }

    fn next_backoff(&mut self) -> Option<Duration> {
        if self.short == 0 {
            self.reached.fetch_add(1, Ordering::AcqRel);
            return self.after;
        }
        self.short -= 1;
        Some(Duration::from_millis(50))
    }
}

async fn refused(events: &mut Events) -> String {
    within("a refusal", async {
        loop {
            match events.next().await {
                Some(ConsumerEvent::Refused { reason, .. }) => {
                    break String::from_utf8_lossy(&reason.reason).into_owned();
                }
                Some(_) => {}
                None => panic!("the events ended"),
            }
        }
    })
    .await
}

/// A node in a runtime of its own. Ending the runtime ends all of the node's tasks at once,
/// like killing its process.
struct Doomed {
    runtime: tokio::runtime::Runtime,
    held: Vec<(Network, Vec<Consumer<u32>>)>,
}

impl Doomed {
    async fn consuming(id: Digest, peer: &Network, streams: &'static [&'static str]) -> Self {
        let addr = peer.local().addr();
        let start = move || {
            let runtime = tokio::runtime::Builder::new_multi_thread()
                .worker_threads(1)
                .enable_all()
                .build()
                .unwrap();
            let held = runtime.block_on(async {
                let network = start_node(knowing(id, addr)).await;
                let consume = |stream: &&str| {
                    let builder = network.streams().consumer::<u32>();
                    builder.with_stream_id(*stream).build()
                };
                let consumers = streams.iter().map(consume).collect();
                (network, consumers)
            });
            Self {
                runtime,
                held: vec![held],
            }
        };
        tokio::task::spawn_blocking(start).await.unwrap()
    }

    fn kill(self) {
        self.runtime.shutdown_background();
        // Leak the networks, because dropping them would send leave messages.
        std::mem::forget(self.held);
    }
}

fn producer(at: &Network, stream: &str) -> Producer<u32> {
    let builder = at.streams().producer().with_stream_id(stream);
    builder.with_max_consumers(1).build().unwrap()
}

// Guarantees: S1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_consumer_whose_backoff_gave_up_is_still_admitted_later() {
    let id = network_id();
    let a = node(id).await;
    let open = Arc::new(AtomicBool::new(false));
    let is_open = Arc::clone(&open);
    let producer = producer_with::<u32>(&a, |builder| {
        builder.require(move |_| is_open.load(Ordering::Acquire))
    });
    let b = node_knowing(id, &a).await;
    let gives_up = ScriptedBackoff::new(None);
    let _consumer = consumer_with::<u32>(&b, |builder| builder.with_backoff(gives_up.clone()));
    gives_up.reached().await;
    // Make the predicate accept the consumer. This changes no discovery entry, so the consumer
    // is not notified and can only find out by retrying.
    open.store(true, Ordering::Release);
    within("admitted", producer.when().online()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_consumer_asks_again_when_its_own_entry_changes() {
    let id = network_id();
    let a = node(id).await;
    let producer = producer_with::<u32>(&a, |builder| {
        builder.require(|peer| peer.tags().contains(&"reader".into()))
    });
    let b = node_knowing(id, &a).await;
    let waits = ScriptedBackoff::new(Some(HOUR));
    let _consumer = consumer_with::<u32>(&b, |builder| builder.with_backoff(waits.clone()));
    waits.reached().await;
    b.discovery().add_tags("reader");
    within("admitted", producer.when().online()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_freed_slot_is_taken_regardless_of_backoff() {
    let id = network_id();
    let a = node(id).await;
    let producer = producer(&a, "place");
    let b = node_knowing(id, &a).await;
    let consume = |at: &Network| {
        let builder = at.streams().consumer::<u32>().with_stream_id("place");
        let mut waits = ScriptedBackoff::new(Some(HOUR));
        waits.short = 0;
        builder.with_backoff(waits).build()
    };
    let first = consume(&b);
    within("the first", producer.when().online()).await;
    let c = node_knowing(id, &a).await;
    let second = consume(&c);
    assert_eq!(refused(&mut second.events()).await, "NoCapacity");
    drop(first);
    let freed = Instant::now();
    let next = next(&producer, &c);
    within("the next", next).await;
    assert!(freed.elapsed() < seconds(10), "{:?}", freed.elapsed());
}

/// Returns a condition that resolves when the node `at` has subscribed.
fn next(producer: &Producer<u32>, at: &Network) -> ChannelConditions {
    let id = at.local().id();
    let is_it = move |peer: &PeerEntry| *peer.id() == id;
    producer.when().subscribed().with_predicate(is_it)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_consumers_slot_goes_to_the_next() {
    let id = network_id();
    let a = node(id).await;
    let (alone, wanted) = (producer(&a, "alone"), producer(&a, "wanted"));
    let doomed = Doomed::consuming(id, &a, &["alone", "wanted"]).await;
    within("online", async {
        tokio::join!(alone.when().online(), wanted.when().online())
    })
    .await;
    let c = node_knowing(id, &a).await;
    let second = named_consumer::<u32>(&c, "wanted");
    assert_eq!(refused(&mut second.events()).await, "NoCapacity");

    let killed = Instant::now();
    doomed.kill();
    let offline = tokio::time::timeout(seconds(3), alone.when().offline());
    offline.await.expect("the producer is offline soon");
    println!("offline after {:?}", killed.elapsed());
    let admitted = tokio::time::timeout(seconds(3), next(&wanted, &c));
    admitted.await.expect("the next is admitted soon");
    println!("the next is admitted after {:?}", killed.elapsed());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_requirements_must_be_met_whichever_way_they_are_given() {
    let id = network_id();
    let a = node(id).await;
    let producer = a
        .streams()
        .producer::<u32>()
        .require(|peer| peer.tags().contains(&"one".into()))
        .require(|peer| peer.tags().contains(&"two".into()))
        .build()
        .unwrap();
    let b = node_knowing(id, &a).await;
    let consumer = b
        .streams()
        .consumer::<u32>()
        .subscribe_if(|peer| peer.tags().contains(&"open".into()))
        .require(|peer| peer.tags().contains(&"fast".into()))
        .subscribe_if(|peer| !peer.tags().contains(&"closed".into()))
        .build();
    let tagged_at_b = |tag: &'static str| {
        let (a, catalog) = (a.local().id(), b.discovery().catalog_watch());
        move || {
            let catalog = catalog.borrow();
            let entry = catalog.get(&a);
            entry.is_some_and(|entry| entry.tags().contains(&tag.into()))
        }
    };
    // The producer meets only one of the consumer's two requirements, so it is not contacted.
    a.discovery().add_tags("open");
    until("the tag is known", tagged_at_b("open")).await;
    assert_eq!(consumer.producers().count(), 0);
    let mut events = consumer.events();
    a.discovery().add_tags("fast");
    // Now the consumer subscribes, but it meets none of the producer's requirements.
    assert_eq!(refused(&mut events).await, "NotAllowed");
    b.discovery().add_tags("one");
    assert_eq!(refused(&mut events).await, "NotAllowed");
    assert!(!producer.is_online());
    b.discovery().add_tags("two");
    within("admitted", producer.when().online()).await;
    a.discovery().add_tags("closed");
    within("cut off by the third", producer.when().offline()).await;
    a.discovery().remove_tags("closed");
    within("admitted again", producer.when().online()).await;
    b.discovery().remove_tags("one");
    within("cut off by the first", producer.when().offline()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_consumer_falls_back_while_its_preferred_producer_is_unavailable() {
    let id = network_id();
    let mut nodes = nodes(id, 4).await;
    let producers: Vec<_> = nodes[1..]
        .iter()
        .zip(["first", "second", "third"])
        .map(|(node, tag)| {
            node.discovery().add_tags(tag);
            let producer = node.streams().producer::<u32>();
            let producer = producer
                .require(move |peer| tag != "first" || peer.tags().contains(&"member".into()));
            producer.build().unwrap()
        })
        .collect();
    let consumer = nodes[0]
        .streams()
        .consumer::<u32>()
        .require(|peer| !peer.tags().is_empty())
        .prefer(1, |peer| {
            let ranks = ["first", "second", "third"].map(|tag| peer.tags().contains(&tag.into()));
            ranks.iter().position(|is_it| *is_it).unwrap_or(9) as u64
        })
        .build();
    let online = || {
        producers
            .iter()
            .map(Producer::is_online)
            .collect::<Vec<_>>()
    };
    until("the first refuses", || online() == [false, true, false]).await;
    nodes[0].discovery().add_tags("member");
    until("it serves now", || online() == [true, false, false]).await;
    let best = nodes.remove(1);
    within("closed", best.close()).await;
    until("it is gone", || online()[1..] == [true, false]).await;
    assert_eq!(consumer.producers().count(), 1);
}
