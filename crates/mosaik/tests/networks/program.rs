//! The code of the child processes, which run this test binary again.

use {
    futures::{SinkExt, StreamExt},
    mosaik::{
        CollectionConfig, Network, SecretKey,
        collections::Map,
        discovery,
        network::{NetworkStatus, Preset, RelayMode},
        streams::StreamDef,
    },
    mosaik_relay::{Config, Relay, TlsFiles},
    serde::{Deserialize, Serialize},
    std::{io::Write, net::Ipv4Addr, path::Path, time::Duration},
};

/// The environment variable that holds the child's [`Order`] as JSON.
pub(crate) const ORDER: &str = "MOSAIK_TEST_NETWORKS_ORDER";
pub(crate) const REPORT_PREFIX: &str = "said: ";

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/relay");
const STREAM: &str = "numbers";
const SEND_INTERVAL: Duration = Duration::from_millis(2);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Order {
    /// A relay server that listens on the IP address `10.90.<number>.2`.
    Relay { number: u8 },
    /// A node that sends a stream of numbers, or receives and checks that stream.
    Node(Node),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Node {
    pub(crate) network: String,
    pub(crate) seed: u8,
    pub(crate) sends: bool,
    /// The seeds of the bootstrap peers' keys. The node gets only their ids, not their addresses.
    pub(crate) knows: Vec<u8>,
    /// The relays to use, each given by the `N` in its address `10.90.N.2`.
    pub(crate) relays: Vec<u8>,
    /// Whether the producer disconnects lagging consumers, which allows gaps in the numbers.
    pub(crate) lossy: bool,
}

/// A message from a child process to the test.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Report {
    Ready,
    /// The receiver has reached this position in the stream.
    Numbers(u64),
    /// The receiver completed a write to the sender's map.
    Written,
    /// The path to the other node changed.
    Path {
        direct: bool,
        text: String,
    },
    /// The stream ended after this many numbers.
    End(u64),
    Wrong(String),
}

fn report(what: &Report) {
    let line = serde_json::to_string(what).expect("it is plain data");
    println!("{REPORT_PREFIX}{line}");
    std::io::stdout().flush().expect("somebody reads");
}

/// The child's entry point. Does nothing when run as an ordinary test.
#[test]
fn process() {
    let Ok(order) = std::env::var(ORDER) else {
        return;
    };
    tracing_subscriber::fmt()
        .with_env_filter(tracing_subscriber::EnvFilter::from_default_env())
        .with_ansi(false)
        .with_writer(std::io::stderr)
        .init();
    let order = serde_json::from_str(&order).expect("an order");
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(async {
        let input = tokio::task::spawn_blocking(|| std::io::stdin().lines().count());
        let ended = async { drop(input.await) };
        match order {
            Order::Relay { number } => relay(number, ended).await,
            Order::Node(node) => run(node, ended).await,
        }
    });
}

async fn relay(number: u8, ended: impl Future<Output = ()>) {
    let address = Ipv4Addr::new(10, 90, number, 2);
    let mut config = Config::default();
    config.address = (address, 443).into();
    config.address_discovery = Some((address, 7842).into());
    config.tls = Some(TlsFiles {
        certificates: Path::new(FIXTURES).join("certificate.pem"),
        key: Path::new(FIXTURES).join("key.pem"),
    });
    config.urls = vec![url(number)];
    let relay = Relay::start(config).await.expect("a relay");
    report(&Report::Ready);
    ended.await;
    relay.close().await;
}

fn url(number: u8) -> String {
    format!("https://10.90.{number}.2")
}

fn key(seed: u8) -> SecretKey {
    SecretKey::from_bytes(&[seed; 32])
}

async fn run(node: Node, ended: impl Future<Output = ()>) {
    let known = node.knows.iter().map(|seed| key(*seed).public());
    let discovery = discovery::Config::builder().with_bootstrap(known.collect::<Vec<_>>());
    let relays = node
        .relays
        .iter()
        .map(|number| url(*number).parse().expect("a URL"));
    let authority = Path::new(FIXTURES).join("authority.pem");
    let network = Network::builder(node.network.as_str())
        .with_preset(Preset::Lan)
        .with_secret_key(key(node.seed))
        .with_relay_mode(RelayMode::custom(relays))
        .with_relay_certificates(std::fs::read(authority).expect("a certificate"))
        .with_discovery(discovery)
        .build()
        .await
        .expect("a network");
    report(&Report::Ready);
    let config = CollectionConfig::default();
    let map = if node.sends {
        Map::writer_with_config(&network, "map", config)
    } else {
        Map::writer_with_config(&network, "map", config.without_vote())
    };
    let numbers = async {
        if node.sends {
            send(&network, node.lossy, ended).await;
        } else {
            receive(&network, node.lossy).await;
        }
    };
    tokio::select! {
        () = numbers => {}
        () = report_paths(&network) => {}
        () = write(&map), if !node.sends => {}
    }
    drop(map);
    network.close().await;
}

async fn write(map: &Map<u64, u64>) {
    map.when().online().await;
    for number in 0..u64::MAX {
        if map.insert(0, number).await.is_ok() {
            report(&Report::Written);
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

async fn report_paths(network: &Network) {
    let mut reported = None;
    loop {
        let NetworkStatus { peers, .. } = network.status();
        let path = peers.first();
        let path = path.map(|peer| (peer.path.clone(), peer.not_direct.clone()));
        if path != reported {
            if let Some(peer) = peers.first() {
                let (direct, text) = (peer.path.is_direct(), peer.to_string());
                report(&Report::Path { direct, text });
            }
            reported = path;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

async fn send(network: &Network, lossy: bool, ended: impl Future<Output = ()>) {
    let stream = StreamDef::<u64>::with_stream_id(STREAM.into());
    let producer = network.streams().producer_of(stream);
    let mut producer = producer
        .disconnect_lagging(lossy)
        .build()
        .expect("a producer");
    producer.when().subscribed().await;
    let mut ended = std::pin::pin!(ended);
    let mut number = 0;
    loop {
        producer.send(number).await.expect("the network runs");
        number += 1;
        tokio::select! {
            () = &mut ended => break,
            () = tokio::time::sleep(SEND_INTERVAL) => {}
        }
    }
    if let Err(error) = producer.finish().await
        && !lossy
    {
        report(&Report::Wrong(format!("not all was taken: {error}")));
    }
    report(&Report::End(number));
}

async fn receive(network: &Network, lossy: bool) {
    let stream = StreamDef::<u64>::with_stream_id(STREAM.into());
    let mut consumer = network.streams().consumer_of(stream).build();
    let mut expected = 0;
    loop {
        // In lossy mode, use `next`, because `recv_until_end` would mistake a long outage for the
        // end of the stream.
        let next = if lossy {
            consumer.next().await
        } else {
            consumer.recv_until_end().await
        };
        let Some(number) = next else {
            break;
        };
        if number != expected && !(lossy && number > expected) {
            report(&Report::Wrong(format!(
                "{number} came in the place of {expected}"
            )));
            return;
        }
        expected = number + 1;
        if expected.is_multiple_of(20) {
            report(&Report::Numbers(expected));
        }
    }
    report(&Report::End(expected));
}
