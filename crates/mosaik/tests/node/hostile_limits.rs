//! Tests the resource limits for untrusted peers, and the metrics that count refusals. These tests
//! install the process-wide metrics recorder.

use {
    crate::support::{
        network_id, node_knowing,
        open::{isolated, node},
        raw::{self, DISCOVERY, GOSSIP, MOSAIK, bare_header, connect, stranger},
        start_node, succeeds, until, within,
    },
    futures::SinkExt,
    metrics::{Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit},
    mosaik::{
        Digest, Network,
        iroh::{
            Endpoint, EndpointAddr,
            endpoint::{Connection, ConnectionError},
        },
        network::NetworkError,
        primitives::Limits,
    },
    std::{
        collections::HashMap,
        sync::{
            Arc, LazyLock, Mutex,
            atomic::{AtomicU64, Ordering},
        },
        time::Duration,
    },
};

/// A metrics recorder that holds the counters of all tests in this process.
#[derive(Clone, Default)]
struct Counted(Arc<Mutex<HashMap<Key, Arc<AtomicU64>>>>);

impl Recorder for Counted {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        let mut counters = self.0.lock().unwrap();
        let counter = counters.entry(key.clone()).or_default();
        Counter::from_arc(Arc::clone(counter))
    }

    fn register_gauge(&self, _: &Key, _: &Metadata<'_>) -> Gauge {
        Gauge::noop()
    }

    fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::noop()
    }
}

static COUNTED: LazyLock<Counted> = LazyLock::new(|| {
    let counted = Counted::default();
    assert!(metrics::set_global_recorder(counted.clone()).is_ok());
    metrics::counter!("test").increment(1);
    counted
});

/// Installs the recorder and returns a new network id.
fn counted_network() -> Digest {
    LazyLock::force(&COUNTED);
    network_id()
}

fn opened(network: Digest) -> u64 {
    count(network, "mosaik.network.connections.opened", None)
}

/// Returns the value of the refusal counter `name` for `network` and `reason`.
fn refused(network: Digest, name: &str, reason: &str) -> u64 {
    count(network, name, Some(reason))
}

fn count(network: Digest, name: &str, reason: Option<&str>) -> u64 {
    let short = network.to_string()[..10].to_owned();
    let counters = COUNTED.0.lock().unwrap();
    let has = |key: &Key, label: &str, value: &str| {
        key.labels()
            .any(|one| one.key() == label && one.value() == value)
    };
    let found = counters.iter().filter(|(key, _)| {
        key.name() == name
            && has(key, "network", &short)
            && reason.is_none_or(|reason| has(key, "reason", reason))
    });
    found
        .map(|(_, counter)| counter.load(Ordering::Relaxed))
        .sum()
}

const CONNECTIONS: &str = "mosaik.network.connections.refused";
const SUBSTREAMS: &str = "mosaik.network.substreams.refused";
const DISCOVERED: &str = "mosaik.discovery.refused";

/// Opens a gossip connection and sends one byte. The returned connection may already be closed for
/// exceeding a limit.
async fn gossiping(stranger: &Endpoint, addr: EndpointAddr) -> Connection {
    let connection = connect(stranger, addr, GOSSIP).await;
    if let Ok(mut send) = connection.open_uni().await {
        // Start a frame and never finish it. The write fails if the connection was closed.
        let _ = send.write_all(&[0]).await;
        connection_keeps(&connection, send);
    }
    connection
}

/// Keeps a stream from being reset for as long as its connection lasts.
fn connection_keeps(connection: &Connection, send: mosaik::iroh::endpoint::SendStream) {
    let closed = connection.weak_handle().closed();
    tokio::spawn(async move {
        closed.await;
        drop(send);
    });
}

fn open(connections: &[Connection]) -> usize {
    connections
        .iter()
        .filter(|one| one.close_reason().is_none())
        .count()
}

fn reasons(connections: &[Connection]) -> Vec<String> {
    let closed = connections.iter().filter_map(Connection::close_reason);
    closed
        .map(|closed| match closed {
            ConnectionError::ApplicationClosed(close) => {
                String::from_utf8_lossy(&close.reason).into_owned()
            }
            other => other.to_string(),
        })
        .collect()
}

async fn still_flows(first: &Network, second: &Network) {
    let mut producer = first.streams().produce::<u64>();
    let mut consumer = second.streams().consume::<u64>();
    within("online", producer.when().online()).await;
    for n in 0..20 {
        succeeds("send", producer.send(n)).await;
        assert_eq!(within("recv", consumer.recv()).await, Some(n));
    }
}

// Guarantees: N1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_peer_holds_no_more_gossip_connections_than_its_limit() {
    let id = counted_network();
    let first = node(id).await;
    let stranger = stranger().await;
    let (limit, surplus) = (Limits::DEFAULT.connections_per_peer, 3);
    let mut held = Vec::new();
    for _ in 0..limit + surplus {
        held.push(gossiping(&stranger, first.local().addr()).await);
    }
    until("the surplus is closed", || open(&held) == limit).await;
    assert_eq!(reasons(&held), vec!["TooManyConnections"; surplus]);
    until("the surplus is counted", || {
        refused(id, CONNECTIONS, "too-many-connections") == surplus as u64
    })
    .await;
    // Other peers can still connect and stream.
    let second = node_knowing(id, &first).await;
    still_flows(&first, &second).await;
    // Closing a connection frees its permit.
    let gone = held
        .iter()
        .find(|one| one.close_reason().is_none())
        .expect("one is open");
    gone.close(0u32.into(), b"done");
    within("room for another", async {
        loop {
            let before = opened(id);
            let next = gossiping(&stranger, first.local().addr()).await;
            until("let in or not", || {
                opened(id) > before || next.close_reason().is_some()
            })
            .await;
            if opened(id) > before {
                break;
            }
        }
    })
    .await;
}

// Guarantees: N1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_strangers_together_hold_no_more_connections_than_the_limit() {
    let id = counted_network();
    let mut limits = Limits::default();
    limits.connections = 6;
    let small = start_node(isolated(id).with_limits(limits)).await;
    let mut held = Vec::new();
    let mut strangers = Vec::new();
    for _ in 0..5 {
        let stranger = stranger().await;
        for _ in 0..2 {
            held.push(gossiping(&stranger, small.local().addr()).await);
        }
        strangers.push(stranger);
    }
    until("the surplus is closed", || open(&held) == 6).await;
    assert_eq!(reasons(&held), vec!["TooManyConnections"; 4]);
    // mosaik's own connections (links) count towards the same limit as gossip connections.
    let link = connect(&strangers[0], small.local().addr(), MOSAIK).await;
    within("no room for a link", link.closed()).await;
    assert_eq!(reasons(&[link]), ["TooManyConnections"]);
    until("all are counted", || {
        refused(id, CONNECTIONS, "too-many-connections") == 5
    })
    .await;
}

// Guarantees: N1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_silent_gossip_connection_is_closed() {
    let id = counted_network();
    let mut limits = Limits::default();
    limits.handshake_timeout = Duration::from_millis(500);
    let quick = start_node(isolated(id).with_limits(limits)).await;
    let stranger = stranger().await;
    let silent = connect(&stranger, quick.local().addr(), GOSSIP).await;
    within("the silent one is closed", silent.closed()).await;
    assert_eq!(reasons(&[silent]), ["HandshakeTimeout"]);
    until("it is counted", || refused(id, CONNECTIONS, "silent") == 1).await;
}

// Guarantees: N1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refusals_are_counted_by_reason() {
    let id = counted_network();
    let first = node(id).await;
    let stranger = stranger().await;
    let addr = first.local().addr();

    // No protocol in common: the handshake fails.
    let other = within("refused", stranger.connect(addr.clone(), b"/other/1")).await;
    assert!(other.is_err());
    until("a failed handshake", || {
        refused(id, CONNECTIONS, "handshake-failed") == 1
    })
    .await;

    let connection = connect(&stranger, addr.clone(), MOSAIK).await;
    let say = async |bytes: Vec<u8>| {
        let (mut send, mut recv) = raw::open(&connection).await.expect("a sub-stream");
        send.write_all(&bytes).await.expect("written");
        send.finish().expect("finished");
        succeeds("an answer", recv.read_to_end(1 << 20)).await
    };
    say(bare_header(200, id, b"")).await;
    until("a malformed header", || {
        refused(id, SUBSTREAMS, "ProtocolViolation") == 1
    })
    .await;

    // An invalid handshake, then an oversized message.
    say(bare_header(DISCOVERY, id, b"\xff")).await;
    say(bare_header(DISCOVERY, id, b"\x01\xff\xff\xff\xff")).await;
    // An undecodable message, then a datagram that is neither a probe nor a reply.
    say(bare_header(DISCOVERY, id, b"\x00junk")).await;
    connection
        .send_datagram(b"\x02junk".as_slice().into())
        .expect("a datagram");
    until("discovery's refusals", || {
        refused(id, DISCOVERED, "protocol-violation") == 3
            && refused(id, DISCOVERED, "malformed") == 1
    })
    .await;

    // Open more links than one peer is allowed.
    let mut held = vec![connection];
    for _ in 0..Limits::DEFAULT.connections_per_peer {
        held.push(connect(&stranger, addr.clone(), MOSAIK).await);
    }
    until("a link too many", || {
        refused(id, CONNECTIONS, "too-many-connections") >= 1
    })
    .await;
    assert!(COUNTED.0.lock().unwrap().contains_key(&Key::from("test")));
}

// Guarantees: N1
#[tokio::test]
async fn inconsistent_limits_fail_at_startup() {
    let id = counted_network();
    let mut limits = Limits::default();
    limits.substream_window_bytes *= 2;
    let refused = isolated(id).with_limits(limits).build().await;
    assert!(matches!(refused, Err(NetworkError::Limits(_))));
}
