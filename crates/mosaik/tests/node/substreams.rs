//! Tests the limits on resources that sub-streams use, before and after they are accepted.

use {
    crate::support::{
        knowing, network_id, node_knowing,
        open::{isolated, node},
        raw::{
            self, DISCOVERY, GOSSIP, MOSAIK, RecvStream, STREAM, bare_header, connect,
            stranger_with,
        },
        start_node, succeeds, until, within,
    },
    futures::{SinkExt, future::join_all},
    mosaik::{
        Digest,
        iroh::{
            Endpoint,
            endpoint::{Connection, QuicTransportConfig},
        },
        network::NetworkBuilder,
        primitives::Limits,
        streams::StreamDef,
    },
    std::{
        sync::{
            Arc,
            atomic::{AtomicUsize, Ordering},
        },
        time::Duration,
    },
    testkit::seconds,
};

const PROBE: &[u8] = &[2];
const WHO_ARE_YOU: &[u8] = &[3];
/// Maximum unread bytes per sub-stream.
const WINDOW: usize = Limits::DEFAULT.substream_window_bytes as usize;

async fn stranger_using(transport: QuicTransportConfig) -> Endpoint {
    stranger_with(|builder| builder.transport_config(transport)).await
}

/// Creates an endpoint with a zero receive window, so that replies to it block.
async fn deaf() -> Endpoint {
    let transport = QuicTransportConfig::builder().stream_receive_window(0u32.into());
    stranger_using(transport.build()).await
}

fn with_handshake_timeout(network: Digest, handshake: Duration) -> NetworkBuilder {
    let mut limits = Limits::default();
    limits.handshake_timeout = handshake;
    isolated(network).with_limits(limits)
}

async fn answer(mut answer: RecvStream) -> Vec<u8> {
    succeeds("an answer", answer.read_to_end(1 << 20)).await
}

// Guarantees: N1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn substreams_with_unread_answers_end_at_the_handshake_timeout() {
    let id = network_id();
    let quick = with_handshake_timeout(id, Duration::from_secs(2)).build();
    let quick = quick.await.unwrap();
    let stranger = deaf().await;
    let link = connect(&stranger, quick.local().addr(), MOSAIK).await;
    let junk = vec![0; WINDOW / 2];
    let mut held = Vec::new();
    for protocol in [DISCOVERY, STREAM, 200] {
        let (mut send, recv) = raw::open(&link).await.expect("a sub-stream");
        let begin = bare_header(protocol, id, WHO_ARE_YOU);
        send.write_all(&begin).await.expect("written");
        // The write fails if the sub-stream has already been refused.
        let _ = send.write_all(&junk).await;
        held.push((send, recv));
    }
    for (send, recv) in &mut held {
        within("nobody reads on", send.stopped()).await.unwrap();
        within("nobody answers any more", recv.quic.received_reset())
            .await
            .unwrap();
    }
    assert!(link.close_reason().is_none(), "the others may go on");
}

// Guarantees: N1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn substreams_beyond_the_concurrency_limit_are_all_answered() {
    let id = network_id();
    let first = node(id).await;
    let stranger = stranger_using(QuicTransportConfig::default()).await;
    let link = connect(&stranger, first.local().addr(), MOSAIK).await;
    let ask = async || {
        let (mut send, recv) = raw::open(&link).await.expect("a sub-stream");
        send.write_all(&bare_header(DISCOVERY, id, PROBE))
            .await
            .expect("written");
        assert_eq!(answer(recv).await, [0, 0, 0, 1, 0], "accepted");
    };
    within("all are answered", join_all((0..500).map(|_| ask()))).await;
}

/// Each protocol needs its own sub-stream limit. Accepting a subscription may require a discovery
/// sub-stream, so with a shared limit two nodes with many consumers could deadlock.
// Guarantees: N1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_protocol_has_its_own_substream_quota() {
    let id = network_id();
    let first = with_handshake_timeout(id, seconds(300))
        .build()
        .await
        .unwrap();
    let stranger = deaf().await;
    let link = connect(&stranger, first.local().addr(), MOSAIK).await;
    let mut held = Vec::new();
    for _ in 0..200 {
        let (mut send, recv) = raw::open(&link).await.expect("a sub-stream");
        let begin = bare_header(DISCOVERY, id, WHO_ARE_YOU);
        send.write_all(&begin).await.expect("written");
        held.push((send, recv));
    }
    let (mut send, _recv) = raw::open(&link).await.expect("a sub-stream");
    send.write_all(&bare_header(STREAM, id, b"")).await.unwrap();
    within("refused, and so not read", send.stopped())
        .await
        .unwrap();
}

// Guarantees: N1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_substream_limit_spans_all_connections_of_a_peer() {
    let id = network_id();
    let mut limits = Limits::default();
    limits.substreams_per_peer = 3;
    limits.handshake_timeout = seconds(300);
    let first = start_node(isolated(id).with_limits(limits)).await;
    let addr = first.local().addr();
    let stranger = stranger_using(QuicTransportConfig::default()).await;
    let ask = async |link: &Connection, bytes: &[u8]| {
        let (mut send, recv) = raw::open(link).await.expect("a sub-stream");
        send.write_all(bytes).await.expect("written");
        (send, recv)
    };
    let links = [
        connect(&stranger, addr.clone(), MOSAIK).await,
        connect(&stranger, addr, MOSAIK).await,
    ];
    // A successful probe shows that the node is serving each connection.
    let probe = bare_header(DISCOVERY, id, PROBE);
    for link in &links {
        assert_eq!(answer(ask(link, &probe).await.1).await, [0, 0, 0, 1, 0]);
    }
    let mut held = Vec::new();
    for _ in 0..3 {
        held.push(ask(&links[0], &probe[..8]).await);
    }
    // The three sub-streams above use up the limit, but may not have reached the node yet.
    // Retry until the node refuses a further one.
    let refused = [0, 0, 0, 5, 1, 0, 0, 1, 173];
    within("one too many is refused", async {
        while answer(ask(&links[1], &probe).await.1).await != refused {}
    })
    .await;
    held.clear();
    within("and has its place when another has gone", async {
        while answer(ask(&links[1], &probe).await.1).await == refused {}
    })
    .await;
    assert!(links.iter().all(|link| link.close_reason().is_none()));
}

// Guarantees: N1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unread_data_is_bounded_per_connection() {
    /// The connection's receive window plus the sender's send window.
    const BOUND: usize = (4 << 20) + (64 << 10);
    let id = network_id();
    let first = node(id).await;
    let transport = QuicTransportConfig::builder().send_window(64 << 10);
    let stranger = stranger_using(transport.build()).await;
    let guest = connect(&stranger, first.local().addr(), GOSSIP).await;
    // The node reads the first stream as a proof of a key, so data in that one would not stay unread.
    let (mut proof, _answer) = guest.open_bi().await.expect("a stream");
    proof.finish().expect("the stream is open");
    let written = Arc::new(AtomicUsize::new(0));
    let mut writers = tokio::task::JoinSet::new();
    for _ in 0..20 {
        let (mut send, _) = guest.open_bi().await.expect("a stream");
        let written = Arc::clone(&written);
        writers.spawn(async move {
            while let Ok(bytes) = send.write(&[0; 1024]).await {
                written.fetch_add(bytes, Ordering::Relaxed);
            }
        });
    }
    let written = || written.load(Ordering::Relaxed);
    until("the bound is reached", || written() >= BOUND - (128 << 10)).await;
    // Run an unrelated stream for a while. This gives `writers` enough time to exceed `BOUND`
    // if flow control does not stop them.
    let second = node_knowing(id, &first).await;
    let mut producer = first.streams().produce::<u64>();
    let mut consumer = second.streams().consume::<u64>();
    within("online", producer.when().online()).await;
    for n in 0..500 {
        succeeds("send", producer.send(n)).await;
        assert_eq!(within("recv", consumer.recv()).await, Some(n));
    }
    assert!(written() <= BOUND, "{} bytes", written());
    writers.shutdown().await;
}

/// Stalled subscriptions must not block other traffic, even if together they hold more
/// unread data than the connection's base receive window.
// Guarantees: S2
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_stalled_subscriptions_slow_nothing_else_between_the_two_peers() {
    const ITEM: usize = 50_000;
    let id = network_id();
    let mut limits = Limits::default();
    (limits.producer_bytes, limits.consumer_bytes) = (ITEM, ITEM);
    let first = start_node(isolated(id).with_limits(limits.clone())).await;
    let second = start_node(knowing(id, first.local().addr()).with_limits(limits)).await;
    let mut unread = Vec::new();
    let mut blocked = tokio::task::JoinSet::new();
    for n in 0..10 {
        let def = StreamDef::<Vec<u8>>::with_stream_id(format!("stalled-{n}").as_str().into());
        let producer = first.streams().producer_of(def);
        let mut producer = producer.disconnect_lagging(false).build().unwrap();
        unread.push(second.streams().consumer_of(def).build());
        within("online", producer.when().online()).await;
        let sent = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&sent);
        blocked.spawn(async move {
            while producer.send(vec![0; ITEM]).await.is_ok() {
                count.fetch_add(ITEM, Ordering::Relaxed);
            }
        });
        until("it has filled its window", || {
            sent.load(Ordering::Relaxed) >= WINDOW
        })
        .await;
    }
    let flowing = first.streams().producer::<u64>();
    let mut flowing = flowing.disconnect_lagging(false).build().unwrap();
    let mut read = second.streams().consume::<u64>();
    within("online", flowing.when().online()).await;
    for n in 0..500 {
        succeeds("send", flowing.send(n)).await;
        assert_eq!(within("recv", read.recv()).await, Some(n));
    }
    drop(unread);
    blocked.shutdown().await;
}
