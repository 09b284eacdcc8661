//! Nodes that crash without a leave message.

use {
    super::{close, fresh, known, node, node_with_peer, seconds, until, until_met},
    crate::Network,
    iroh::EndpointAddr,
    mosaik_peers::{discovery::Event, util::NetworkId},
    tokio::time::Instant,
};

/// Time limit for detecting a crash. Detection takes up to 10 s to start monitoring a new
/// peer, 0.5 s to probe it, 1 s to suspect it, and 2.75 s to let it refute the suspicion.
/// A connection timeout cannot cause detection within this limit, because it takes 30 s.
const DETECTION_SECONDS: u32 = 15;

/// Starts a node in its own runtime. Shutting the runtime down simulates a crash.
fn crashable_node(id: NetworkId, peer: EndpointAddr) -> (tokio::runtime::Runtime, Network) {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .unwrap();
    let config = mosaik_peers::discovery::Config::builder().with_bootstrap(peer);
    let network = runtime.block_on(super::start(id, config));
    (runtime, network)
}

// Guarantees: D1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn timed_crashed_node_is_reported_by_all_peers() {
    let id = fresh();
    let first = node(id).await;
    let mut nodes = vec![];
    for _ in 0..3 {
        nodes.push(node_with_peer(id, &first).await);
    }
    nodes.push(first);
    let addr = nodes[3].local().addr();
    let (runtime, victim) = tokio::task::spawn_blocking(move || crashable_node(id, addr))
        .await
        .unwrap();
    let peer = victim.local().id();
    let mut events: Vec<_> = nodes.iter().map(|node| node.discovery().events()).collect();
    for node in &nodes {
        until_met(node.discovery(), 4).await;
    }
    runtime.shutdown_background();
    let started = Instant::now();
    for (node, events) in nodes.iter().zip(&mut events) {
        until(
            node.discovery(),
            seconds(DETECTION_SECONDS).saturating_sub(started.elapsed()),
            "the dead peer is reported",
            |catalog| catalog.get(&peer).is_none(),
        )
        .await;
        println!("reported after {:?}", started.elapsed());
        while events.recv().await.unwrap() != Event::PeerDeparted(peer) {}
        assert_eq!(known(node.discovery()).len(), 3, "live peers remain");
    }
    // Leak the node, because it cannot close without its runtime.
    std::mem::forget(victim);
    close(nodes).await;
}
