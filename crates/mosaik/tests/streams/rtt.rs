//! Conditions on round-trip times.

use {
    crate::support::{
        consumer_with, isolated, network_id, node, start_node, succeeds, until, within,
    },
    futures::SinkExt,
    mosaik::{Network, discovery::Config},
    std::time::Duration,
};

/// Starts a node that has the entry of `peer`, but no link to it and no updates from it.
async fn told_of(peer: &Network) -> Network {
    let network = node(*peer.network_id()).await;
    assert!(network.discovery().feed(peer.discovery().me()));
    network
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_near_producer_is_measured_and_subscribed_to_without_a_prior_link() {
    let a = node(network_id()).await;
    let producer = a.streams().produce::<u32>();
    let b = told_of(&a).await;
    let _consumer = consumer_with::<u32>(&b, |builder| {
        builder.require(|peer| peer.rtt_below(Duration::from_secs(10)))
    });
    within("measured and admitted", producer.when().online()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_producer_is_cut_off_when_its_rtt_fails_the_requirement() {
    let a = node(network_id()).await;
    let producer = a.streams().produce::<u32>();
    let b = told_of(&a).await;
    let consumer = consumer_with::<u32>(&b, |builder| builder.require(|peer| peer.rtt().is_none()));
    let a_id = a.local().id();
    until("measured and given up", || {
        b.discovery().rtt(&a_id).is_some() && consumer.producers().count() == 0
    })
    .await;
    within("cut off", producer.when().offline()).await;
}

// Guarantees: S2
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_near_consumer_is_served_before_and_after_it_is_measured() {
    let discovery = Config::builder().with_max_rtt(Duration::from_mins(1));
    let a = start_node(isolated(network_id()).with_discovery(discovery)).await;
    let mut producer = a.streams().produce::<u32>();
    let b = told_of(&a).await;
    let mut consumer = b.streams().consume::<u32>();
    within("admitted", producer.when().online()).await;
    until("measured", || a.discovery().rtt(&b.local().id()).is_some()).await;
    succeeds("send", producer.send(7)).await;
    assert_eq!(within("recv", consumer.recv()).await, Some(7));
    assert_eq!(consumer.stats().missed(), 0);
}
