//! Stream benchmarks: throughput and latency.

use {
    crate::{
        load::Sampler,
        measure::{self, Counter, Rate},
        nodes,
    },
    core::{fmt::Debug, time::Duration},
    mosaik::{
        Bytes, Datum, Network,
        futures::SinkExt,
        primitives::Digest,
        streams::{Consumer, Producer},
    },
    std::time::Instant,
    tokio::{sync::mpsc, task::JoinHandle},
};

/// How long producers and consumers have to find each other.
const SETUP_TIMEOUT: Duration = Duration::from_secs(30);
/// Number of items that a consumer receives between updates of the shared counter.
const COUNTED_AT_ONCE: usize = 64;

/// An item that can carry a sequence number, to detect loss and reordering.
pub(crate) trait Numbered: Datum + Clone + Debug + Sync {
    /// Returns an item that carries `number`. Types that cannot hold a number ignore it.
    fn number(&self, number: u64) -> Self;

    fn is_number(&self, number: u64) -> bool;
}

/// The 8-byte benchmark item. Unlike an integer, a float has a fixed encoded size.
impl Numbered for f64 {
    fn number(&self, number: u64) -> Self {
        number as Self
    }

    fn is_number(&self, number: u64) -> bool {
        self.to_bits() == (number as Self).to_bits()
    }
}

/// The 64-byte benchmark item: eight floats that each hold the sequence number.
impl Numbered for [f64; 8] {
    fn number(&self, number: u64) -> Self {
        [number as f64; 8]
    }

    fn is_number(&self, number: u64) -> bool {
        self[7].to_bits() == (number as f64).to_bits()
    }
}

/// The item for large payloads. To avoid allocations, all items are clones of one buffer,
/// so they cannot carry a sequence number.
impl Numbered for Bytes {
    fn number(&self, _: u64) -> Self {
        self.clone()
    }

    fn is_number(&self, _: u64) -> bool {
        true
    }
}

/// A producer and its connected consumers, each on its own node.
pub(crate) struct Stage<D: Datum> {
    nodes: Vec<Network>,
    producer: Producer<D>,
    consumers: Vec<Consumer<D>>,
}

impl<D: Numbered> Stage<D> {
    /// Starts the nodes; returns when every consumer is subscribed.
    pub(crate) async fn set(consumers: usize, buffer: usize) -> Self {
        let nodes = nodes::start_seeded(1 + consumers, None).await;
        let others: Vec<_> = nodes[1..].iter().collect();
        let stage = Self::between(&nodes[0], &others, buffer).await;
        Self { nodes, ..stage }
    }

    /// Like [`Stage::set`], on nodes that the caller starts and closes.
    pub(crate) async fn between(hub: &Network, others: &[&Network], buffer: usize) -> Self {
        let (stream, consumers) = (Digest::from("mosaik-bench/stream"), others.len());
        let producer = hub
            .streams()
            .producer::<D>()
            .with_stream_id(stream)
            .disconnect_lagging(false)
            .with_buffer_size(buffer)
            .online_when(move |when| when.minimum_of(consumers))
            .build()
            .expect("the stream has no other producer");
        let consume = |node: &&Network| node.streams().consumer().with_stream_id(stream).build();
        let stage = Self {
            nodes: Vec::new(),
            producer,
            consumers: others.iter().map(consume).collect(),
        };
        tokio::time::timeout(SETUP_TIMEOUT, stage.producer.when().online())
            .await
            .expect("consumers find the producer in time");
        stage
    }

    /// Measures the combined delivery rate. Panics if numbered items are lost or reordered.
    pub(crate) async fn item_rate(self, item: D, window: Duration) -> Rate {
        let rate = async move |counter: Counter| counter.rate(window).await;
        self.flowing(item, rate).await
    }

    /// Streams items while running `measure`, which receives the delivery counter.
    pub(crate) async fn flowing<T>(self, item: D, measure: impl AsyncFnOnce(Counter) -> T) -> T {
        let counter = Counter::default();
        let readers: Vec<JoinHandle<()>> = self
            .consumers
            .into_iter()
            .map(|consumer| tokio::spawn(count(consumer, counter.clone())))
            .collect();
        let mut producer = self.producer;
        let sender = tokio::spawn(async move {
            let mut number = 0;
            while producer.send(item.number(number)).await.is_ok() {
                number += 1;
            }
        });
        let measured = measure(counter).await;
        measure::abort([sender]).await;
        measure::abort(readers).await;
        nodes::close(self.nodes).await;
        measured
    }
}

/// Measures the combined delivery rate of a new [`Stage`].
pub(crate) async fn rate<D: Numbered>(
    consumers: usize,
    buffer: usize,
    item: D,
    window: Duration,
) -> Rate {
    let stage = Stage::set(consumers, buffer).await;
    stage.item_rate(item, window).await
}

async fn count<D: Numbered>(mut consumer: Consumer<D>, counter: Counter) {
    let mut number = 0;
    while let Some(item) = consumer.recv().await {
        assert!(
            item.is_number(number),
            "expected item {number}, received {item:?}"
        );
        number += 1;
        if number.is_multiple_of(COUNTED_AT_ONCE as u64) {
            counter.add(COUNTED_AT_ONCE);
        }
    }
}

/// Measures the median time from `send` to `recv` of 64 bytes, in microseconds. The calling task
/// sends, a spawned task receives, and only one item is in flight at a time.
pub(crate) async fn send_to_recv(window: Duration) -> f64 {
    let Stage {
        nodes,
        mut producer,
        mut consumers,
    } = Stage::<[f64; 8]>::set(1, 1_024).await;
    let mut consumer = consumers.pop().expect("the stage has one consumer");
    let epoch = Instant::now();
    let (arrived, mut arrivals) = mpsc::channel::<Duration>(16);
    let reader = tokio::spawn(async move {
        while let Some(sent) = consumer.recv().await {
            let took = epoch
                .elapsed()
                .saturating_sub(Duration::from_secs_f64(sent[0]));
            if arrived.send(took).await.is_err() {
                break;
            }
        }
    });
    let mut sampler = Sampler::new(window);
    while sampler.needs_more() {
        let sent = [epoch.elapsed().as_secs_f64(); 8];
        producer.send(sent).await.expect("the producer is open");
        sampler.push(arrivals.recv().await.expect("the consumer receives"));
    }
    measure::abort([reader]).await;
    drop(producer);
    nodes::close(nodes).await;
    sampler.median_us()
}
