//! Discovery between real endpoints on loopback, for the tests that reach into its parts.
//!
//! The tests that need a whole `Network` are in `mosaik-node`.

mod bounds;
mod departure;
mod node;
mod refusal;

pub(super) use node::Node;
use {
    super::{Catalog, Config, Discovery},
    crate::util::{NetworkId, PeerId},
    std::{collections::BTreeSet, time::Duration},
    testkit::seconds,
};

/// Timeout for events that need only happen eventually. It is longer than the 45 s between periodic
/// announcements, so tests that must not rely on those (`timed_*`) use shorter timeouts.
fn long_timeout() -> Duration {
    seconds(90.0)
}

pub(super) fn fresh() -> NetworkId {
    NetworkId::random()
}

pub(super) async fn node(id: NetworkId) -> Node {
    Node::builder(id).start().await
}

pub(super) async fn node_with_peer(id: NetworkId, peer: &Node) -> Node {
    let config = Config::builder().with_bootstrap(peer.addr());
    Node::builder(id).with_discovery(config).start().await
}

async fn until(
    discovery: &Discovery,
    limit: Duration,
    what: &str,
    wanted: impl FnMut(&Catalog) -> bool,
) {
    let mut watch = discovery.catalog_watch();
    let reached = tokio::time::timeout(limit, watch.wait_for(wanted))
        .await
        .is_ok();
    assert!(
        reached,
        "not within {limit:?}: {what}; knows {}",
        known(discovery).len()
    );
}

/// Waits until the catalog holds exactly `peers` other nodes.
async fn until_met(discovery: &Discovery, peers: usize) {
    let met = |catalog: &Catalog| catalog.peers_count() == peers;
    until(discovery, long_timeout(), "met", met).await;
}

fn known(discovery: &Discovery) -> BTreeSet<PeerId> {
    discovery
        .catalog()
        .signed_peers()
        .map(|entry| *entry.id())
        .collect()
}

pub(super) async fn close(nodes: impl IntoIterator<Item = Node>) {
    futures::future::join_all(nodes.into_iter().map(Node::close)).await;
}
