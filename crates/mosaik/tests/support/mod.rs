//! Helpers that start nodes on loopback and wait for conditions.

#![allow(
    dead_code,
    unreachable_pub,
    reason = "each test binary uses its own part"
)]

pub mod groups;

use {
    mosaik::{
        Digest, Network,
        network::{NetworkBuilder, Preset},
        primitives::Limits,
    },
    std::{future::Future, time::Duration},
    testkit::seconds,
};

/// Awaits `future`, and panics with the description `what` on timeout.
pub async fn within<T>(what: &str, future: impl Future<Output = T>) -> T {
    let deadline = tokio::time::timeout(seconds(60), future);
    deadline
        .await
        .unwrap_or_else(|_| panic!("not in time: {what}"))
}

/// Waits until `condition` holds.
pub async fn until(what: &str, mut condition: impl FnMut() -> bool) {
    within(what, async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
}

/// Returns a unique network id. Also enables logging if `TEST_TRACE` holds a `RUST_LOG` filter.
pub fn network_id() -> Digest {
    if let Ok(filter) = std::env::var("TEST_TRACE") {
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

/// Starts a node without bootstrap peers.
pub async fn node(network: Digest) -> Network {
    isolated(network)
        .build()
        .await
        .expect("a node starts on loopback")
}

/// Starts a node that bootstraps from `peer`.
pub async fn node_knowing(network: Digest, peer: &Network) -> Network {
    let discovery = mosaik::discovery::Config::builder().with_bootstrap(peer.local().addr());
    isolated(network)
        .with_discovery(discovery)
        .build()
        .await
        .expect("a node starts on loopback")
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

/// Starts a node with small consumer buffers.
pub async fn reading_little(id: Digest, peer: &Network) -> Network {
    let mut limits = Limits::default();
    limits.consumer_items = 4;
    limits.consumer_bytes = 64 << 10;
    let discovery = mosaik::discovery::Config::builder().with_bootstrap(peer.local().addr());
    isolated(id)
        .with_limits(limits)
        .with_discovery(discovery)
        .build()
        .await
        .expect("a node starts on loopback")
}

/// Encodes a sub-stream header whose target id is zero.
pub fn header(protocol: u8, network: Digest, greeting: &[u8]) -> Vec<u8> {
    let mut body = b"mk\x01".to_vec();
    body.push(protocol);
    body.extend_from_slice(network.as_bytes());
    body.extend_from_slice(Digest::zero().as_bytes());
    body.extend_from_slice(greeting);
    let mut bytes = (body.len() as u32).to_be_bytes().to_vec();
    bytes.extend_from_slice(&body);
    bytes
}
