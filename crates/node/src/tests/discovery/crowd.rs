//! Tests that applications still work in networks so large that each node knows only some peers.

use {
    super::{Catalog, Config, close, fresh, until},
    crate::{Network, Preset},
    futures::SinkExt,
    mosaik_messaging::functions::Caller,
    mosaik_peers::util::NetworkId,
    mosaik_primitives::{Limits, UniqueId},
    testkit::{NETWORK_KEY, seconds},
};

/// The network size up to which every node keeps an entry for every peer in these tests.
const LIMIT: usize = 16;
const NODES: usize = 24;
const TEAMS: usize = 6;

async fn member(id: NetworkId, first: Option<&Network>, number: usize) -> Network {
    let mut limits = Limits::DEFAULT;
    limits.crowd_above = LIMIT;
    let mut discovery = Config::builder().with_tags(format!("team {}", number % TEAMS).as_str());
    if let Some(first) = first {
        discovery = discovery.with_bootstrap(first.local().addr());
    }
    let builder = Network::builder(id).with_preset(Preset::Isolated);
    // Unlike a ticket rule, a key must leave the views partial.
    let builder = builder.with_network_key(NETWORK_KEY);
    let builder = builder.with_limits(limits).with_discovery(discovery);
    builder.build().await.expect("a node starts on loopback")
}

fn team_mates(catalog: &Catalog) -> usize {
    let own = catalog.local().tags();
    let peers = catalog.signed_peers();
    peers.filter(|peer| peer.tags() == own).count()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn timed_partial_views_stay_small_and_topic_peers_are_found() {
    let id = fresh();
    let first = member(id, None, 0).await;
    let others = (1..NODES).map(|number| member(id, Some(&first), number));
    let mut nodes = futures::future::join_all(others).await;
    nodes.insert(0, first);
    for node in &nodes {
        let mates = NODES / TEAMS - 1;
        let limit = seconds(60);
        until(node.discovery(), limit, "all team members", |catalog| {
            team_mates(catalog) == mates && catalog.peers_count() <= LIMIT
        })
        .await;
    }

    // Call a function between two nodes that have no stream, function, group or tag in common yet.
    let double = UniqueId::from("double");
    let (asks, answers) = (&nodes[5], &nodes[18]);
    let caller: Caller<u32, u32> = asks.functions().caller().with_function_id(double).build();
    let handler = answers.functions().handler::<u32, u32, ()>();
    let handler = handler.with_function_id(double);
    let _handler = handler
        .serve(|number, _| async move { Ok(2 * number) })
        .unwrap();
    let answer = tokio::time::timeout(seconds(30), caller.call(21)).await;
    assert_eq!(answer.expect("a handler is found").unwrap(), 42);

    let (makes, takes) = (&nodes[7], &nodes[21]);
    let mut consumer = takes
        .streams()
        .consumer::<u32>()
        .with_stream_id("numbers")
        .build();
    let mut producer = makes
        .streams()
        .producer::<u32>()
        .with_stream_id("numbers")
        .build()
        .unwrap();
    producer.send(7).await.unwrap();
    let item = tokio::time::timeout(seconds(30), consumer.recv()).await;
    assert_eq!(item.expect("a producer is found"), Some(7));
    close(nodes).await;
}
