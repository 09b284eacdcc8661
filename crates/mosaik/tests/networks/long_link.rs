//! A bulk stream, calls and writes that share one connection across a long, lossy, narrow link.

use {
    mosaik::{
        Bytes, CollectionConfig, Network, SecretKey, collections::Map, futures::SinkExt,
        groups::ConsensusConfig, iroh::EndpointAddr, network::Preset,
    },
    std::{cell::Cell, collections::BTreeSet, env, net::SocketAddr, time::Duration},
    testkit::{Bandwidth, LinkSettings, LongLink, Process, or_skip, piped, seconds, test_command},
};

const TEST: &str = "networks::long_link::calls_and_writes_succeed_beside_a_whole_bulk_stream";
/// The environment variable that tells a child process at which end of the link it runs.
const END: &str = "MOSAIK_TEST_LONG_LINK_END";
const SENDER: usize = 0;
const RECEIVER: usize = 1;
const READY: &str = "ready";
/// Together 8 MiB, which is many times a sub-stream's initial window.
const ITEMS: u32 = 512;
const ITEM_BYTES: usize = 16 << 10;

#[test]
fn calls_and_writes_succeed_beside_a_whole_bulk_stream() {
    if let Ok(end) = env::var(END) {
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        match end.parse().expect("a number") {
            SENDER => runtime.block_on(send()),
            _ => runtime.block_on(receive()),
        }
        return;
    }
    let link = LongLink::new(LinkSettings {
        round_trip: Duration::from_millis(40),
        loss: 0.01,
        seed: 1,
        bandwidth: Some(Bandwidth {
            bytes_per_second: 3_000_000,
            queue_bytes: 1_000_000,
        }),
        ..LinkSettings::default()
    });
    let Some(link) = or_skip("network namespaces and tun devices", link) else {
        return;
    };
    let start = |end: usize| {
        let mut command = test_command(Some(link.enter(end)), TEST);
        Process::start(piped(&mut command).env(END, end.to_string()))
    };
    let sender = start(SENDER);
    sender.wait_said("readiness", |line| (line == READY).then_some(()));
    start(RECEIVER).succeed(seconds(120));
}

fn key(end: usize) -> SecretKey {
    SecretKey::from_bytes(&[end as u8 + 1; 32])
}

fn address(end: usize) -> SocketAddr {
    (LongLink::address(end), 7_000).into()
}

fn item(number: u32) -> Bytes {
    let words = (0..ITEM_BYTES as u32 / 4).map(|word| number << 16 | word);
    words.flat_map(u32::to_le_bytes).collect()
}

async fn node(end: usize) -> Network {
    Network::builder("long-link")
        .with_preset(Preset::Isolated)
        .with_addresses(BTreeSet::from([address(end)]))
        .with_secret_key(key(end))
        .build()
        .await
        .expect("a network")
}

fn map_config() -> CollectionConfig {
    let consensus = ConsensusConfig::builder().with_forward_timeout(seconds(60));
    CollectionConfig::default().with_consensus(consensus.build().expect("a valid timeout"))
}

/// Sends the stream, answers calls and leads the map, until the process is killed.
async fn send() {
    let network = node(SENDER).await;
    let map = Map::<u64, u64>::writer_with_config(&network, "map", map_config());
    let handler = network.functions().handler();
    let handler = handler.serve(|number: u64, _| async move { Ok::<_, ()>(number + 1) });
    let _handler = handler.expect("a handler");
    let producer = network.streams().producer::<Bytes>();
    let producer = producer.disconnect_lagging(false).build();
    let mut producer = producer.expect("a producer");
    map.when().online().await;
    eprintln!("{READY}");

    producer.when().subscribed().await;
    for number in 0..ITEMS {
        producer.send(item(number)).await.expect("the network runs");
    }
    producer.finish().await.expect("all items are delivered");
    std::future::pending::<()>().await;
}

/// Checks the stream, and calls and writes for as long as it lasts.
async fn receive() {
    let network = node(RECEIVER).await;
    let sender = EndpointAddr::new(key(SENDER).public()).with_ip_addr(address(SENDER));
    network.discovery().dial(sender).await;
    let map = Map::<u64, u64>::writer_with_config(&network, "map", map_config().without_vote());
    let caller = network.functions().caller::<u64, u64, ()>();
    let caller = caller.with_call_timeout(seconds(60)).build();
    map.when().online().await;
    caller.when().online().await;

    let has_ended = Cell::new(false);
    let stream = async {
        let mut consumer = network.streams().consume::<Bytes>();
        let mut count = 0;
        while let Some(received) = consumer.recv_until_end().await {
            assert!(received == item(count), "item {count} differs");
            count += 1;
        }
        assert_eq!(count, ITEMS);
        has_ended.set(true);
    };
    let calls_and_writes = async {
        let mut number = 0;
        while !has_ended.get() {
            let (answer, written) = tokio::join!(caller.call(number), map.insert(number, number));
            assert_eq!(answer.expect("an answer"), number + 1);
            written.expect("a write");
            number += 1;
        }
    };
    tokio::join!(stream, calls_and_writes);
    // Closing lets the sender learn that the whole stream has arrived.
    drop(map);
    network.close().await;
}
