//! Helpers that start nodes on loopback and wait for conditions.

#![allow(
    dead_code,
    unreachable_pub,
    reason = "each test binary uses its own part"
)]

pub mod groups;
pub mod machines;
pub mod open;
pub mod raw;
pub mod tickets;

#[allow(unused_imports, reason = "each test binary uses its own part")]
pub use testkit::future::{until, within};
use {
    mosaik::{
        Datum, Digest, Network, discovery,
        iroh::EndpointAddr,
        network::{NetworkBuilder, Preset},
        primitives::Limits,
        streams::{Consumer, Producer, consumer, producer},
    },
    std::{fmt::Debug, future::Future, panic::Location, path::Path},
    testkit::TempDir,
};

/// Like [`within`], but also unwraps the result.
#[track_caller]
pub fn succeeds<T, E: Debug>(
    what: &str,
    future: impl Future<Output = Result<T, E>>,
) -> impl Future<Output = T> {
    let caller = Location::caller();
    let future = Box::pin(future);
    async move {
        let result = within(what, future).await;
        result.unwrap_or_else(|error| panic!("failed at {caller}: {what}: {error:?}"))
    }
}

/// Returns a unique network id. Also enables logging if `TEST_TRACE` asks for it.
pub fn network_id() -> Digest {
    if let Some(filter) = testkit::log_filter() {
        // Another test may have installed the subscriber already.
        let _ = tracing_subscriber::fmt()
            .with_env_filter(filter)
            .with_test_writer()
            .try_init();
    }
    Digest::random()
}

/// Returns a builder for a node that does not search for peers on its own.
pub fn isolated(network: Digest) -> NetworkBuilder {
    Network::builder(network).with_preset(Preset::Isolated)
}

/// Returns a builder for a node that bootstraps from `peer`.
pub fn knowing(network: Digest, peer: EndpointAddr) -> NetworkBuilder {
    isolated(network).with_discovery(discovery::Config::builder().with_bootstrap(peer))
}

/// Returns a builder for a node with a data directory and an optional bootstrap peer.
pub fn durable_builder(
    network: Digest,
    directory: &Path,
    peer: Option<&Network>,
) -> NetworkBuilder {
    let builder = match peer {
        Some(peer) => knowing(network, peer.local().addr()),
        None => isolated(network),
    };
    builder.with_data_dir(directory)
}

pub async fn start_node(builder: NetworkBuilder) -> Network {
    let node = Box::pin(builder.build()).await;
    node.expect("a node starts on loopback")
}

/// Starts a node without bootstrap peers.
pub async fn node(network: Digest) -> Network {
    start_node(isolated(network)).await
}

/// Starts a node that bootstraps from `peer`.
pub async fn node_knowing(network: Digest, peer: &Network) -> Network {
    start_node(knowing(network, peer.local().addr())).await
}

/// Starts two nodes of a new network. The second bootstraps from the first.
pub async fn two_nodes() -> (Network, Network) {
    let id = network_id();
    let first = node(id).await;
    let second = node_knowing(id, &first).await;
    (first, second)
}

/// Starts `count` nodes that bootstrap from the first one.
pub async fn nodes(network: Digest, count: usize) -> Vec<Network> {
    let mut nodes = vec![node(network).await];
    for _ in 1..count {
        let next = node_knowing(network, &nodes[0]).await;
        nodes.push(next);
    }
    nodes
}

/// Starts a node that keeps its groups in `directory`.
pub async fn on_disk(network: Digest, directory: &Path, peer: Option<&Network>) -> Network {
    start_node(durable_builder(network, directory, peer)).await
}

/// Starts one node per directory. All bootstrap from the first one.
pub async fn nodes_on_disk(network: Digest, directories: &[TempDir]) -> Vec<Network> {
    let mut nodes = Vec::new();
    for directory in directories {
        let next = on_disk(network, directory.path(), nodes.first()).await;
        nodes.push(next);
    }
    nodes
}

fn reports(node: &Network, kind: &str) -> bool {
    node.inspect().problems.iter().any(|it| it.kind == kind)
}

async fn until_reported(node: &Network, kind: &str, wanted: bool) {
    let deadline = std::time::Instant::now() + testkit::seconds(90);
    while reports(node, kind) != wanted {
        assert!(
            std::time::Instant::now() < deadline,
            "{kind}: {:#?}",
            node.inspect().problems
        );
        tokio::time::sleep(core::time::Duration::from_millis(250)).await;
    }
}

/// Waits until the node reports a problem of this kind.
pub async fn begins(node: &Network, kind: &str) {
    until_reported(node, kind, true).await;
}

/// Checks that a problem whose cause has just ended is gone within the promised time.
pub async fn ends(node: &Network, kind: &str) {
    until_reported(node, kind, false).await;
}

/// Unpacks an archive from `tests/fixtures` into a new directory.
pub fn unpacked(name: &str) -> TempDir {
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures");
    let directory = TempDir::new("data");
    let status = std::process::Command::new("tar")
        .arg("xzf")
        .arg(archive.join(name))
        .arg("-C")
        .arg(directory.path())
        .status();
    assert!(status.expect("tar").success());
    directory
}

pub fn data_dirs<const N: usize>() -> [TempDir; N] {
    std::array::from_fn(|_| TempDir::new("data"))
}

/// Starts a node with the given consumer buffer limits, bootstrapped from `peer`.
pub async fn bounded(id: Digest, peer: &Network, items: usize, bytes: usize) -> Network {
    let mut limits = Limits::default();
    limits.consumer_items = items;
    limits.consumer_bytes = bytes;
    start_node(knowing(id, peer.local().addr()).with_limits(limits)).await
}

/// Starts a node with small consumer buffers.
pub async fn reading_little(id: Digest, peer: &Network) -> Network {
    bounded(id, peer, 4, 64 << 10).await
}

/// Creates a producer that waits for slow consumers instead of disconnecting them.
pub fn lossless_producer<D: Datum>(node: &Network) -> Producer<D> {
    producer_with::<D>(node, |builder| builder.disconnect_lagging(false))
}

/// Creates a producer with the settings that `configure` makes.
pub fn producer_with<D: Datum>(
    node: &Network,
    configure: impl FnOnce(producer::Builder<'_, D>) -> producer::Builder<'_, D>,
) -> Producer<D> {
    let builder = configure(node.streams().producer::<D>());
    builder.build().expect("the stream has no producer yet")
}

/// Creates a consumer with the settings that `configure` makes.
pub fn consumer_with<D: Datum>(
    node: &Network,
    configure: impl FnOnce(consumer::Builder<'_, D>) -> consumer::Builder<'_, D>,
) -> Consumer<D> {
    configure(node.streams().consumer::<D>()).build()
}

pub fn named_producer<D: Datum>(node: &Network, stream: &str) -> Producer<D> {
    producer_with::<D>(node, |builder| builder.with_stream_id(stream))
}

pub fn named_consumer<D: Datum>(node: &Network, stream: &str) -> Consumer<D> {
    consumer_with::<D>(node, |builder| builder.with_stream_id(stream))
}

/// Locks `format-1.tgz`, so that parallel tests do not both use the node identity stored in it.
pub fn lock_fixture() -> std::fs::File {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/format-1.tgz");
    let file = std::fs::File::open(path).expect("the fixture exists");
    file.lock().expect("the fixture can be locked");
    file
}
