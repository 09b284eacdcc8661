//! Nodes that admit everybody, for tests whose [`raw`](super::raw) peers prove no key.

use {
    super::start_node,
    mosaik::{Digest, Network, network::NetworkBuilder},
};

/// Like [`super::isolated`].
pub fn isolated(network: Digest) -> NetworkBuilder {
    super::isolated(network).open()
}

/// Like [`super::node`].
pub async fn node(network: Digest) -> Network {
    start_node(isolated(network)).await
}

/// Like [`super::nodes`].
pub async fn nodes(network: Digest, count: usize) -> Vec<Network> {
    let mut nodes = vec![node(network).await];
    for _ in 1..count {
        let next = super::knowing(network, nodes[0].local().addr()).open();
        nodes.push(start_node(next).await);
    }
    nodes
}
