//! Nodes that know only their network's name find each other through a DHT on loopback.

use {
    crate::support::{isolated, network_id, start_node, until},
    mosaik::{
        Digest, Network,
        discovery::{Config, ConfigBuilder},
    },
    n0_mainline::Testnet,
    std::time::{Duration, Instant},
    testkit::{all_variations, seconds},
};

async fn dht() -> Testnet {
    Testnet::new(20).await.expect("a DHT on loopback")
}

fn using(dht: &Testnet) -> ConfigBuilder {
    Config::builder().with_private_dht(dht.bootstrap.iter().cloned())
}

async fn start(network: Digest, discovery: ConfigBuilder) -> Network {
    start_node(isolated(network).with_discovery(discovery)).await
}

/// Adds nodes up to `count`, and returns how long they took to discover each other.
async fn grow(nodes: &mut Vec<Network>, count: usize, network: Digest, dht: &Testnet) -> Duration {
    let started = Instant::now();
    while nodes.len() < count {
        nodes.push(start(network, using(dht)).await);
    }
    let knows_all = |node: &Network| {
        let catalog = node.discovery().catalog();
        nodes.iter().all(|other| {
            let id = other.local().id();
            id == node.local().id() || catalog.get(&id).is_some()
        })
    };
    // Allow a long timeout, because the handshakes of 35 nodes are slow on a busy machine.
    while !nodes.iter().all(knows_all) {
        assert!(
            started.elapsed() < seconds(180),
            "they do not find each other"
        );
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    started.elapsed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_and_their_replacements_find_each_other_by_network_name() {
    let dht = dht().await;
    // `nodes_converge_by_name_and_again_after_churn` has up to 200 nodes, on a virtual clock.
    let counts: &[_] = if all_variations() {
        &[2, 10, 35]
    } else {
        &[2, 10]
    };
    for &count in counts {
        let network = network_id();
        let mut nodes = Vec::new();
        let first = grow(&mut nodes, count, network, &dht).await;
        let closing = nodes.drain(1..).map(Network::close);
        futures::future::join_all(closing).await;
        let again = grow(&mut nodes, count, network, &dht).await;
        println!("{count} nodes: {first:?}, and after all but one were replaced {again:?}");
        futures::future::join_all(nodes.into_iter().map(Network::close)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn discovery_needs_the_secret_and_skips_non_publishing_nodes() {
    let dht = dht().await;
    let network = network_id();
    let secret = Digest::random();
    let outsider = start(network, using(&dht)).await;
    let silent = using(&dht)
        .with_dht_secret(secret)
        .with_dht_publishing(false);
    let silent = start(network, silent).await;
    let member = start(network, using(&dht).with_dht_secret(secret)).await;
    let knows = |one: &Network, other: &Network| {
        let catalog = one.discovery().catalog();
        catalog.get(&other.local().id()).is_some()
    };
    until("the silent node finds the member", || {
        knows(&silent, &member)
    })
    .await;
    let has_looked = |node: &Network| {
        let status = node.discovery().dht().borrow().clone();
        status.published_at.is_some() && status.looked_at > status.published_at
    };
    until("both have published and looked", || {
        has_looked(&outsider) && has_looked(&member)
    })
    .await;
    let found = |node: &Network| node.discovery().dht().borrow().peers.len();
    assert_eq!(
        (found(&outsider), found(&member), found(&silent)),
        (0, 0, 1)
    );
    assert_eq!(outsider.discovery().catalog().peers_count(), 0);
    for node in [outsider, silent, member] {
        node.close().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_network_key_hides_a_record_from_those_who_know_only_the_name() {
    let (dht, network) = (dht().await, network_id());
    let [old, new] = ["o", "n"].map(|letter| letter.repeat(32));
    let builder = || isolated(network).with_discovery(using(&dht));
    let outsider = start_node(builder().open()).await;
    let rotating = start_node(builder().with_network_key(&old).with_network_key(&new)).await;
    for key in [old, new] {
        // This node publishes nothing, so the record under its key must be the other node's.
        let silent = using(&dht).with_dht_publishing(false);
        let node = start_node(builder().with_discovery(silent).with_network_key(key)).await;
        let finds = || {
            node.discovery()
                .catalog()
                .get(&rotating.local().id())
                .is_some()
        };
        until("a holder of one key finds the holder of both", finds).await;
        node.close().await;
    }
    let status = outsider.discovery().dht();
    let before = status.borrow().looked_at;
    until("the outsider has looked again", || {
        status.borrow().looked_at > before
    })
    .await;
    assert!(status.borrow().peers.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unreachable_dht_is_reported_and_does_not_block_startup() {
    // This socket reserves an address that never responds.
    let silent = std::net::UdpSocket::bind("127.0.0.1:0").expect("a socket");
    let address = silent.local_addr().expect("its address").to_string();
    let started = Instant::now();
    let discovery = Config::builder().with_private_dht([address]);
    let node = start(network_id(), discovery).await;
    assert!(started.elapsed() < seconds(1), "it waited for the DHT");
    let dht = node.discovery().dht();
    until("it says that nobody answers", || {
        let problem = dht.borrow().problem.clone();
        problem.is_some_and(|problem| problem.contains("no DHT node answers"))
    })
    .await;
    node.close().await;
    let off = start(network_id(), Config::builder().no_dht_bootstrap()).await;
    assert!(!off.discovery().dht().borrow().is_used);
    off.close().await;
}
