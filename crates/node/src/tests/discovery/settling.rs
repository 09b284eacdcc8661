//! Tests that once `Discovery::settled` resolves, a node knows the peers that started before it.

use {
    super::{close, fresh, long_timeout, node, node_with_peer, seconds, until, until_complete},
    crate::Network,
    futures::FutureExt,
    mosaik_messaging::streams::StreamId,
    mosaik_peers::discovery::Catalog,
    std::time::Duration,
};

// Guarantees: D1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn timed_settled_node_knows_the_existing_consumers() {
    let id = fresh();
    let stream = StreamId::from("readings");
    let mut nodes = vec![node(id).await];
    for _ in 0..5 {
        nodes.push(node_with_peer(id, &nodes[0]).await);
    }
    until_complete(&nodes, long_timeout()).await;
    for (consumers, node) in nodes.iter().enumerate().skip(1) {
        node.discovery().name_stream("readings");
        for _ in 0..consumers {
            node.discovery().want_stream(stream);
        }
    }
    let wanting = |catalog: &Catalog| {
        let mut wanting: Vec<_> = catalog.wanting(stream).map(|(_, n)| n.unwrap()).collect();
        wanting.sort_unstable();
        wanting
    };
    let hub = nodes[0].discovery();
    until(hub, seconds(5), "all consumers", |catalog| {
        wanting(catalog) == [1, 2, 3, 4, 5]
    })
    .await;

    let newcomer = node_with_peer(id, &nodes[0]).await;
    newcomer.discovery().settled().await;
    let catalog = newcomer.discovery().catalog();
    assert_eq!(wanting(&catalog), [1, 2, 3, 4, 5]);
    let entry = catalog.get(&nodes[1].local().id()).unwrap();
    assert_eq!(entry.stream_name(&stream), Some("readings"));

    // `settled` must also work on a node that has no initial peers and is contacted by one.
    let found = node(id).await;
    let peer = found.local().addr();
    let met = nodes[0].discovery().sync_with(peer);
    tokio::time::timeout(seconds(10), met)
        .await
        .unwrap()
        .unwrap();
    found.discovery().settled().await;
    assert_eq!(wanting(&found.discovery().catalog()), [1, 2, 3, 4, 5]);

    for node in &nodes[2..] {
        node.discovery().unwant_stream(stream);
    }
    until(hub, seconds(5), "fewer consumers", |catalog| {
        wanting(catalog) == [1, 1, 2, 3, 4]
    })
    .await;
    close(nodes.into_iter().chain([newcomer, found])).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lone_node_settles_at_once_and_unreachable_peers_time_out() {
    let id = fresh();
    let alone = node(id).await;
    assert!(alone.discovery().settled().now_or_never().is_some());

    let silent = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    let absent = iroh::EndpointAddr::new(iroh::SecretKey::generate().public())
        .with_ip_addr(silent.local_addr().unwrap());
    let config = mosaik_peers::discovery::Config::builder().with_bootstrap(absent);
    let waiting = super::start(id, config).await;
    let settled = waiting.discovery().settled();
    // The initial search for peers ends within 3 s. Allow 3 s more for slow machines.
    tokio::time::timeout(seconds(3.0) + Duration::from_secs(3), settled)
        .await
        .expect("settled without the peer");
    close([alone, waiting] as [Network; 2]).await;
}
