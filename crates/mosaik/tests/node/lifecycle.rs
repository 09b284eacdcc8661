//! Starting and closing a network.

use {
    crate::support::{
        isolated, lossless_producer, named_consumer, named_producer, network_id, node, start_node,
        succeeds, two_nodes, until, within,
    },
    futures::SinkExt,
    mosaik::{
        Network, SecretKey,
        network::{NetworkError, Preset},
        streams::backoff::ExponentialBackoff,
    },
    std::{
        collections::BTreeSet,
        time::{Duration, Instant},
    },
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn startup_does_not_wait_for_external_services() {
    // Warm up, so that one-time initialization is not measured.
    node(network_id()).await.close().await;
    let mut fastest = Duration::MAX;
    for _ in 0..10 {
        let start = Instant::now();
        let network = node(network_id()).await;
        network.online().await;
        fastest = fastest.min(start.elapsed());
        network.close().await;
    }
    assert!(fastest < testkit::seconds(1), "{fastest:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_configurations_are_errors() {
    let id = network_id();
    let missing = mosaik::network::NetworkBuilder::default().with_preset(Preset::Isolated);
    assert!(matches!(
        missing.build().await,
        Err(NetworkError::MissingNetworkId)
    ));

    let elsewhere: BTreeSet<_> = ["203.0.113.1:1".parse().unwrap()].into();
    let error = isolated(id)
        .open()
        .with_addresses(elsewhere)
        .build()
        .await
        .unwrap_err();
    assert!(
        matches!(
            error,
            NetworkError::Bind(_) | NetworkError::InvalidAddress(_)
        ),
        "{error}"
    );

    for discovery in [
        mosaik::discovery::Config::builder().with_announce_jitter(1.5),
        mosaik::discovery::Config::builder().with_announce_interval(Duration::ZERO),
        mosaik::discovery::Config::builder().with_events_backlog(0),
    ] {
        let error = isolated(id)
            .with_discovery(discovery)
            .build()
            .await
            .unwrap_err();
        assert!(matches!(error, NetworkError::DiscoveryConfig(_)), "{error}");
    }

    let never = ExponentialBackoff {
        max_elapsed_time: Some(Duration::ZERO),
        ..Default::default()
    };
    let streams = mosaik::streams::Config::builder().with_backoff(never);
    let error = isolated(id)
        .with_streams(streams)
        .build()
        .await
        .unwrap_err();
    assert!(matches!(error, NetworkError::StreamsConfig(_)), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_keeps_its_id_and_its_network() {
    let secret = SecretKey::generate();
    let id = network_id();
    let network = start_node(isolated(id).with_secret_key(secret.clone())).await;
    assert_eq!(network.local().id(), secret.public());
    assert_eq!(*network.network_id(), id);
    assert!(
        network
            .local()
            .addr()
            .ip_addrs()
            .all(|addr| addr.ip().is_loopback())
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_in_one_process_dial_each_other_by_id() {
    let id = network_id();
    let (a, b) = (node(id).await, node(id).await);
    let bare = mosaik::iroh::EndpointAddr::new(a.local().id());
    within("sync", b.discovery().sync_with(bare)).await.unwrap();
    assert!(b.discovery().catalog().get(&a.local().id()).is_some());
}

// Guarantees: N1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_node_is_dialable_by_id_after_its_old_instance_closes() {
    let id = network_id();
    let key = SecretKey::generate();
    let start = || isolated(id).with_secret_key(key.clone()).build();
    let before = start().await.unwrap();
    let again = start().await.unwrap();
    before.close().await;
    let other = node(id).await;
    let bare = mosaik::iroh::EndpointAddr::new(again.local().id());
    within("sync", other.discovery().sync_with(bare))
        .await
        .unwrap();
}

// Guarantees: S1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn simultaneous_dials_lose_no_subscription() {
    let id = network_id();
    for _ in 0..10 {
        let (a, b) = (node(id).await, node(id).await);
        let mut to_b = named_producer::<u32>(&a, "to-b");
        let mut to_a = named_producer::<u32>(&b, "to-a");
        let mut at_b = named_consumer::<u32>(&b, "to-b");
        let mut at_a = named_consumer::<u32>(&a, "to-a");
        let (addr_a, addr_b) = (a.local().addr(), b.local().addr());
        tokio::join!(a.discovery().dial(addr_b), b.discovery().dial(addr_a));
        for n in 0..50 {
            succeeds("send", to_b.send(n)).await;
            succeeds("send", to_a.send(n)).await;
            assert_eq!(within("recv", at_b.recv()).await, Some(n));
            assert_eq!(within("recv", at_a.recv()).await, Some(n));
        }
        assert_eq!((at_a.stats().missed(), at_b.stats().missed()), (0, 0));
        tokio::join!(a.close(), b.close());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn handles_report_closed_after_their_network_ends() {
    let (a, b) = two_nodes().await;
    let mut producer = a.streams().produce::<u32>();
    let mut consumer = b.streams().consume::<u32>();
    within("online", producer.when().online()).await;
    within("close", a.close()).await;
    assert!(within("send", producer.send(1)).await.is_err());
    drop(b);
    assert_eq!(within("recv", consumer.recv()).await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dropping_a_network_announces_its_departure() {
    let (a, b) = two_nodes().await;
    until("they know each other", || {
        a.discovery().catalog().peers_count() == 1
    })
    .await;
    drop(b);
    until("the departure is known", || {
        a.discovery().catalog().peers_count() == 0
    })
    .await;
}

#[tokio::test]
async fn a_network_works_on_a_single_thread() {
    let (a, b) = two_nodes().await;
    let mut producer = lossless_producer::<u32>(&a);
    let mut consumer = b.streams().consume::<u32>();
    let send = async {
        for n in 0..5_000 {
            producer.send(n).await.unwrap();
        }
    };
    let receive = async {
        for n in 0..5_000 {
            assert_eq!(consumer.recv().await, Some(n));
        }
    };
    within("both", async { tokio::join!(send, receive) }).await;
    let network: Network = b;
    within("close", network.close()).await;
}
