//! Streams between peers whose round trips are too long.

use {
    crate::{Network, Preset},
    core::time::Duration,
    futures::StreamExt,
    mosaik_messaging::streams::{Producer, consumer::ConsumerEvent},
    mosaik_peers::{
        discovery::{
            Config, ConfigBuilder,
            nearness::{INTERVAL_MIN, decides},
        },
        primitives::Digest,
        transport::close,
    },
    testkit::future::within,
};

/// Starts a producer's node and a second node that is not connected to it.
async fn two(config: ConfigBuilder) -> (Network, Network, Producer<u32>) {
    let network = || Network::builder(Digest::from_u8(1)).with_preset(Preset::Isolated);
    let first = network().build().await.unwrap();
    let producer = first.streams().produce::<u32>();
    let second = network().with_discovery(config).build().await.unwrap();
    assert!(second.discovery().feed(first.discovery().me()));
    (first, second, producer)
}

#[tokio::test]
async fn rtt_matters_only_if_the_predicate_depends_on_it() {
    let (_first, second, _producer) = two(Config::builder()).await;
    let peer = &second.discovery().infos()[0];
    assert_eq!(peer.rtt(), None);
    let ms = Duration::from_millis;
    assert!(decides(peer, |peer| peer.rtt_below(ms(1))));
    assert!(decides(peer, |peer| peer.rtt().is_none()));
    assert!(decides(peer, |peer| peer.rtt_below(ms(50))
        && !peer.rtt_below(ms(10))));
    assert!(!decides(peer, |_| true));
    assert!(!decides(peer, |peer| peer.rtt_below(ms(1))
        && !peer.tags().is_empty()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn producer_over_max_rtt_is_dropped_until_its_rtt_recovers() {
    let config = Config::builder()
        .with_max_rtt(Duration::from_secs(30))
        .with_rtt_probe_interval(INTERVAL_MIN);
    let (first, second, producer) = two(config).await;
    let _consumer = second.streams().consume::<u32>();
    within("accepted without RTT", producer.when().online()).await;
    // Raise the round-trip time without changing the peer's catalog entry.
    let far = Duration::from_hours(1);
    second.discovery().pretend_rtt(&first.local().id(), far);
    within("too far", producer.when().offline()).await;
    within("the RTT recovers", producer.when().online()).await;
}

// Guarantees: S2
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn consumer_over_max_rtt_is_disconnected_until_its_rtt_recovers() {
    let network = || Network::builder(Digest::from_u8(2)).with_preset(Preset::Isolated);
    let config = Config::builder()
        .with_max_rtt(Duration::from_secs(30))
        .with_rtt_probe_interval(Duration::from_millis(100));
    let near = network().with_discovery(config).build().await.unwrap();
    let producer = near.streams().producer::<u32>();
    let producer = producer.disconnect_lagging(false).build().unwrap();
    let far = network().build().await.unwrap();
    assert!(far.discovery().feed(near.discovery().me()));
    let consumer = far.streams().consume::<u32>();
    let mut events = consumer.events();
    within("served without an RTT", producer.when().online()).await;
    // Keep injecting a high RTT, because real measurements lower it again.
    let pretend = async {
        loop {
            let rtt = Duration::from_hours(1);
            near.discovery().pretend_rtt(&far.local().id(), rtt);
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let refused = async {
        loop {
            match events.next().await {
                Some(ConsumerEvent::Refused { reason, .. }) => break reason,
                Some(ConsumerEvent::Disconnected { reason, .. }) => {
                    assert!(close::NotAllowed == reason, "{reason}");
                }
                Some(_) => {}
                None => panic!("the consumer has ended"),
            }
        }
    };
    within("disconnected and refused", async {
        tokio::select! {
            never = pretend => never,
            reason = refused => assert!(close::NotAllowed == reason, "{reason}"),
        }
    })
    .await;
    within("the RTT recovers", producer.when().online()).await;
}
