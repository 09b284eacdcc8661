//! Discovery between real nodes, on loopback.

mod crash;
mod crowd;
mod departure;
mod manual;
mod meeting;
#[cfg(unix)]
mod processes;
mod seeds;
mod settling;

use {
    crate::{Network, Preset},
    mosaik_peers::{
        discovery::{Catalog, Config, ConfigBuilder, Discovery},
        util::{NetworkId, PeerId},
    },
    std::{collections::BTreeSet, time::Duration},
    testkit::seconds,
};

/// Timeout for events that need only happen eventually. It is longer than the 45 s between periodic
/// announcements, so tests that must not rely on those (`timed_*`) use shorter timeouts.
fn long_timeout() -> Duration {
    seconds(90.0)
}

fn fresh() -> NetworkId {
    NetworkId::random()
}

async fn start(id: NetworkId, config: ConfigBuilder) -> Network {
    Network::builder(id)
        .with_preset(Preset::Isolated)
        .with_discovery(config)
        .build()
        .await
        .expect("a node starts on loopback")
}

async fn node(id: NetworkId) -> Network {
    start(id, Config::builder()).await
}

async fn node_with_peer(id: NetworkId, peer: &Network) -> Network {
    start(id, Config::builder().with_bootstrap(peer.local().addr())).await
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

async fn until_complete(nodes: &[Network], limit: Duration) {
    let all: BTreeSet<PeerId> = nodes.iter().map(|node| node.local().id()).collect();
    let waits = nodes.iter().map(|node| {
        let me = node.local().id();
        let all = &all;
        async move {
            let wanted = |catalog: &Catalog| {
                all.iter()
                    .all(|peer| *peer == me || catalog.get_signed(peer).is_some())
            };
            until(node.discovery(), limit, "every node is known", wanted).await;
        }
    });
    futures::future::join_all(waits).await;
}

async fn close(nodes: impl IntoIterator<Item = Network>) {
    futures::future::join_all(nodes.into_iter().map(Network::close)).await;
}
