//! Tests the `Consumer` API and its buffer limits.

use {
    crate::support::{bounded, network_id, node, node_knowing, succeeds, two_nodes, until, within},
    core::cell::Cell,
    futures::{FutureExt, SinkExt},
    mosaik::{Network, StreamConsumer, StreamProducer, stream, streams::Consumer},
    serde::{Deserialize, Deserializer, Serialize},
    std::sync::atomic::{AtomicUsize, Ordering},
    testkit::seconds,
    tokio::sync::mpsc::error::TryRecvError,
};

/// A datum that is `Send` but not `Sync`.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Unshared(Cell<u32>);

stream!(Unshareds = Unshared, "consumer.unshared");

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_consumer_is_sync_even_if_its_items_are_not() {
    fn shared<T: Send + Sync>(value: T) -> T {
        value
    }
    fn types<D: mosaik::Datum>() -> fn(Consumer<D>) -> Consumer<D> {
        shared
    }

    let id = network_id();
    let a = node(id).await;
    let b: Network = node_knowing(id, &a).await;
    let producing = shared(Unshareds::online_producer(&a));
    let consumer = shared(Unshareds::online_consumer(&b)).await;
    let mut consumer = types::<Unshared>()(consumer);
    let mut producer = within("online", producing).await;
    succeeds("send", producer.send(Unshared(Cell::new(7)))).await;
    let item = within("recv", shared(consumer.recv())).await;
    assert_eq!(item, Some(Unshared(Cell::new(7))));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_caller_that_keeps_cancelling_sees_the_end() {
    let (a, b) = two_nodes().await;
    let mut producer = a.streams().produce::<u32>();
    let mut consumer = b.streams().consume::<u32>();
    succeeds("send", producer.send(7)).await;
    succeeds("finish", producer.finish()).await;
    let mut taken = Vec::new();
    until("the stream has ended", || {
        taken.extend(consumer.recv_until_end().now_or_never());
        taken.contains(&None)
    })
    .await;
    assert_eq!(taken, [Some(7), None]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn try_recv_distinguishes_empty_from_disconnected() {
    let (a, b) = two_nodes().await;
    let mut producer = a.streams().produce::<u32>();
    let mut consumer = b.streams().consume::<u32>();
    assert_eq!(consumer.try_recv(), Err(TryRecvError::Empty));
    for number in 0..3 {
        succeeds("send", producer.send(number)).await;
    }
    until("all have arrived", || consumer.stats().datums() == 3).await;
    let mut taken = Vec::new();
    until("the first can be taken", || {
        taken.extend(consumer.try_recv());
        !taken.is_empty()
    })
    .await;
    // Buffered items remain readable after `close`. `Disconnected` follows the last one.
    within("close", b.close()).await;
    loop {
        match consumer.try_recv() {
            Ok(number) => taken.push(number),
            Err(error) => {
                assert_eq!(error, TryRecvError::Disconnected);
                break;
            }
        }
    }
    assert_eq!(taken, [0, 1, 2]);
    assert_eq!(consumer.try_recv(), Err(TryRecvError::Disconnected));
    assert_eq!(within("recv", consumer.recv()).await, None);
}

/// The current and peak numbers of decoded items in memory.
static DECODED: AtomicUsize = AtomicUsize::new(0);
static DECODED_MAX: AtomicUsize = AtomicUsize::new(0);

/// A one-byte datum whose decoded instances are counted in [`DECODED`].
#[derive(Serialize)]
struct Tiny(u8, #[serde(skip)] bool);

impl<'de> Deserialize<'de> for Tiny {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let value = u8::deserialize(deserializer)?;
        let now = DECODED.fetch_add(1, Ordering::Relaxed) + 1;
        DECODED_MAX.fetch_max(now, Ordering::Relaxed);
        Ok(Self(value, true))
    }
}

impl Drop for Tiny {
    fn drop(&mut self) {
        DECODED.fetch_sub(usize::from(self.1), Ordering::Relaxed);
    }
}

/// Regression test: each network read was decoded in full, regardless of the item limit.
// Guarantees: N1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn small_items_are_decoded_only_as_the_queue_drains() {
    const LIMIT: usize = 64;
    const ITEMS: usize = 50_000;
    let id = network_id();
    let a = node(id).await;
    let b = bounded(id, &a, LIMIT, 1 << 20).await;
    let builder = a.streams().producer::<Tiny>().with_buffer_size(ITEMS);
    let mut producer = builder.disconnect_lagging(false).build().unwrap();
    let mut consumer = b.streams().consume::<Tiny>();
    within("online", producer.when().online()).await;
    for n in 0..ITEMS {
        let item = Tiny(n as u8, false);
        succeeds("send", producer.feed(item)).await;
    }
    let channel = producer.consumers().next().unwrap();
    drop(producer);
    // Wait until the producer has sent everything.
    within("handed over", channel.disconnected()).await;
    for n in 0..ITEMS {
        assert_eq!(within("item", consumer.recv()).await.unwrap().0, n as u8);
    }
    let most = DECODED_MAX.load(Ordering::Relaxed);
    // Allow 50% over the queue's limit, for items held by the application and the receiving task.
    assert!(most <= LIMIT + LIMIT / 2, "{most} were decoded at one time");
}

/// Regression test: unread items of an ended subscription did not count towards the limit.
// Guarantees: N1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarting_producer_stays_within_its_buffer_quota() {
    const ITEM_BYTES: usize = 1 << 20;
    let id = network_id();
    let a = node(id).await;
    let b = bounded(id, &a, 4, 64 << 10).await;
    let mut unread = b.streams().consume::<Vec<u8>>();
    let mut rounds = 0u8;
    let producer = loop {
        let builder = a.streams().producer::<Vec<u8>>();
        let mut producer = builder.disconnect_lagging(false).build().unwrap();
        let online = tokio::time::timeout(seconds(3), producer.when().online());
        if rounds == 10 || online.await.is_err() {
            break producer;
        }
        let item = vec![rounds; ITEM_BYTES];
        succeeds("send", producer.send(item)).await;
        let channel = producer.consumers().next().unwrap();
        drop(producer);
        within("it ends", channel.disconnected()).await;
        rounds += 1;
    };
    assert!(
        rounds <= 2,
        "one in the queue and one on its way, not {rounds}"
    );
    for n in 0..rounds {
        let item = within("item", unread.recv()).await.unwrap();
        assert!(item == vec![n; ITEM_BYTES], "in order");
    }
    within("there is room again", producer.when().online()).await;
}
