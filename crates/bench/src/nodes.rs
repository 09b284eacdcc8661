//! Node benchmarks: start-up time, discovery time and idle memory.

use {
    crate::{child::own_command, end::job::Result, measure::memory_kib},
    core::time::Duration,
    futures::{StreamExt, stream},
    iroh::EndpointAddr,
    mosaik::{
        Network, discovery,
        network::{NetworkBuilder, Preset},
        primitives::Digest,
        streams::{Consumer, Producer},
    },
    std::{path::Path, time::Instant},
    tokio::{task::JoinSet, time::error::Elapsed},
};

pub(crate) const NETWORK: &str = "mosaik-bench";
const DISCOVERY_TIMEOUT: Duration = Duration::from_mins(1);
const MEETING_TIMEOUT: Duration = Duration::from_mins(2);
/// Time for background work to finish before a measurement.
const SETTLE_TIME: Duration = Duration::from_secs(2);
/// Nodes started before the first memory reading, to exclude one-time allocations.
const FIRST_NODES: usize = 4;
/// Number of nodes over which memory use is averaged.
const IDLE_NODES: usize = 64;
/// Streams opened before the first memory reading, to exclude one-time allocations.
const FIRST_STREAMS: usize = 8;
/// Number of subscriptions over which memory use is averaged.
const IDLE_STREAMS: usize = 512;

pub(crate) async fn start(peer: Option<&Network>) -> Network {
    build(builder(peer)).await
}

pub(crate) async fn build(builder: NetworkBuilder) -> Network {
    builder.build().await.expect("loopback can be bound")
}

/// Starts `count` nodes that know no peer.
async fn start_apart(count: usize) -> Vec<Network> {
    stream::iter(0..count).then(|_| start(None)).collect().await
}

/// Starts `count` nodes whose seed is the first of them. With a `directory`, they are durable.
pub(crate) async fn start_seeded(count: usize, directory: Option<&Path>) -> Vec<Network> {
    let mut nodes = Vec::new();
    for number in 0..count {
        let mut builder = builder(nodes.first());
        if let Some(directory) = directory {
            builder = builder.with_data_dir(directory.join(number.to_string()));
        }
        nodes.push(build(builder).await);
    }
    nodes
}

/// Starts `count` nodes and waits until they have all discovered each other.
pub(crate) async fn nodes_that_know_each_other(
    count: usize,
    directory: Option<&Path>,
) -> Vec<Network> {
    let nodes = start_seeded(count, directory).await;
    let met = meet(&nodes, MEETING_TIMEOUT).await;
    met.expect("nodes know each other in time");
    nodes
}

/// Waits until all `nodes` know each other, and at most `timeout` for each of them.
async fn meet(nodes: &[Network], timeout: Duration) -> core::result::Result<(), Elapsed> {
    for node in nodes {
        let mut catalog = node.discovery().catalog_watch();
        let all = catalog.wait_for(|catalog| catalog.peers_count() >= nodes.len() - 1);
        let all = tokio::time::timeout(timeout, all).await?;
        all.expect("the node is open");
    }
    Ok(())
}

pub(crate) fn builder(peer: Option<&Network>) -> NetworkBuilder {
    seeded(peer.map(|peer| peer.local().addr()))
}

pub(crate) fn seeded(peer: Option<EndpointAddr>) -> NetworkBuilder {
    Network::builder(NETWORK)
        .with_preset(Preset::Isolated)
        .with_discovery(discovery::Config::builder().with_bootstrap(peer))
}

/// Returns a node's `ID@ADDRESS`, which the tool and [`parse_seed`] read.
pub(crate) fn seed(node: &Network) -> String {
    let peer = node.local().addr();
    let address = peer.ip_addrs().next().expect("the node is bound");
    format!("{}@{address}", node.local().id())
}

pub(crate) fn parse_seed(seed: &str) -> Result<EndpointAddr> {
    let (id, address) = seed.split_once('@').ok_or("expected ID@ADDRESS")?;
    Ok(EndpointAddr::new(id.parse()?).with_ip_addr(address.parse()?))
}

pub(crate) async fn close(nodes: impl IntoIterator<Item = Network>) {
    for node in nodes {
        node.close().await;
    }
}

pub(crate) async fn starting() -> f64 {
    let started = Instant::now();
    let node = start(None).await;
    let took = started.elapsed();
    node.close().await;
    took.as_secs_f64() * 1e3
}

/// Starts `count` nodes with one bootstrap peer, then measures the seconds until all know each
/// other.
pub(crate) async fn complete(count: usize) -> f64 {
    let nodes = start_seeded(count, None).await;
    until_complete(nodes, Instant::now()).await
}

/// Starts `count` nodes that know no peer. Then all dial one of them at the same moment. Measures
/// the seconds until all know each other.
pub(crate) async fn complete_after_dial(count: usize) -> f64 {
    let nodes = start_apart(count).await;
    // An idle node compares catalogs less and less often, unlike one that has just started.
    tokio::time::sleep(SETTLE_TIME).await;
    let peer = nodes[0].local().addr();
    let started = Instant::now();
    for node in &nodes[1..] {
        node.discovery().dial(peer.clone()).await;
    }
    until_complete(nodes, started).await
}

/// Returns the seconds from `started` until all `nodes` know each other, and closes them.
async fn until_complete(nodes: Vec<Network>, started: Instant) -> f64 {
    if meet(&nodes, DISCOVERY_TIMEOUT).await.is_err() {
        return DISCOVERY_TIMEOUT.as_secs_f64();
    }
    let took = started.elapsed();
    // Closing a hundred nodes one after the other takes far longer than the measurement.
    let closing: JoinSet<_> = nodes.into_iter().map(Network::close).collect();
    closing.join_all().await;
    took.as_secs_f64()
}

/// Runs the measurement `what` in a child process and returns its result (KiB, for memory).
pub(crate) fn memory_of(what: &str) -> f64 {
    let output = own_command()
        .args(["isolated", what])
        .output()
        .expect("the child process starts");
    let text = String::from_utf8_lossy(&output.stdout);
    text.trim().parse().unwrap_or_else(|_| {
        panic!(
            "measuring {what} failed: {}",
            String::from_utf8_lossy(&output.stderr)
        )
    })
}

/// Measures the resident memory per idle node in KiB.
pub(crate) async fn idle_node() -> f64 {
    let mut nodes = start_apart(FIRST_NODES).await;
    tokio::time::sleep(SETTLE_TIME).await;
    let before = resident_kib();
    for _ in 0..IDLE_NODES {
        nodes.push(start(None).await);
    }
    tokio::time::sleep(SETTLE_TIME).await;
    let taken = resident_kib() - before;
    close(nodes).await;
    taken / IDLE_NODES as f64
}

/// Measures the memory per idle subscription in KiB, for producer and consumer together.
pub(crate) async fn idle_subscription() -> f64 {
    let producing = start(None).await;
    let consuming = start(Some(&producing)).await;
    let mut open = Vec::new();
    subscribe(&producing, &consuming, FIRST_STREAMS, &mut open).await;
    tokio::time::sleep(SETTLE_TIME).await;
    let before = resident_kib();
    subscribe(&producing, &consuming, IDLE_STREAMS, &mut open).await;
    tokio::time::sleep(SETTLE_TIME).await;
    let taken = resident_kib() - before;
    drop(open);
    close([consuming, producing]).await;
    taken / IDLE_STREAMS as f64
}

/// Opens `count` more streams, and waits until each has a subscriber.
async fn subscribe(
    producing: &Network,
    consuming: &Network,
    count: usize,
    open: &mut Vec<(Producer<u64>, Consumer<u64>)>,
) {
    for i in open.len()..open.len() + count {
        let stream = Digest::from(format!("mosaik-bench/idle/{i}").as_str());
        let producer = producing.streams().producer().with_stream_id(stream);
        let producer = producer.build().expect("the stream has no other producer");
        let consumer = consuming
            .streams()
            .consumer()
            .with_stream_id(stream)
            .build();
        open.push((producer, consumer));
    }
    for (producer, _) in open {
        tokio::time::timeout(DISCOVERY_TIMEOUT, producer.when().online())
            .await
            .expect("consumers find the producer in time");
    }
}

pub(crate) fn resident_kib() -> f64 {
    memory_kib(std::process::id(), "VmRSS").expect("measuring memory requires /proc")
}
