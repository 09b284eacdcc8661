//! Checks that invalid input is refused with a typed reason and does not affect other traffic.

use {
    crate::support::{
        lossless_producer, network_id, node_knowing,
        open::{isolated, node},
        raw::{
            self, DISCOVERY, MOSAIK, RecvStream, STREAM, connect, header, refusal, say, stranger,
        },
        start_node, succeeds, within,
    },
    futures::SinkExt,
    mosaik::{Digest, Network, iroh::endpoint::ConnectionError, primitives::Limits},
    std::time::Duration,
};

/// Two nodes with a stream that must keep flowing while the first receives invalid input.
struct Pair {
    first: Network,
    second: Network,
    producer: mosaik::streams::Producer<u64>,
    consumer: mosaik::streams::Consumer<u64>,
    sent: u64,
}

impl Pair {
    async fn new(network: Digest) -> Self {
        let first = node(network).await;
        let second = node_knowing(network, &first).await;
        let producer = lossless_producer(&first);
        let consumer = second.streams().consume();
        within("online", producer.when().online()).await;
        Self {
            first,
            second,
            producer,
            consumer,
            sent: 0,
        }
    }

    async fn still_flows(&mut self) {
        for _ in 0..100 {
            succeeds("send", self.producer.send(self.sent)).await;
            assert_eq!(within("recv", self.consumer.recv()).await, Some(self.sent));
            self.sent += 1;
        }
        let catalog = self.second.discovery().catalog();
        assert_eq!(catalog.peers_count(), 1, "nobody was introduced");
        assert!(catalog.get(&self.first.local().id()).is_some());
    }
}

// Guarantees: N1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn malformed_headers_are_refused_by_reason() {
    let network = network_id();
    let mut pair = Pair::new(network).await;
    let addr = pair.first.local().addr();
    let stranger = stranger().await;
    let connection = connect(&stranger, addr, MOSAIK).await;
    let good = header(STREAM, network, Digest::from("nothing"), b"");
    let with = |at: usize, byte: u8| {
        let mut bytes = good.clone();
        bytes[at] = byte;
        bytes
    };
    for (what, bytes, code) in [
        ("not ours", with(4, b'x'), 400),
        ("no such protocol", with(7, 200), 400),
        (
            "a short header",
            [&10u32.to_be_bytes()[..], &[0; 10]].concat(),
            400,
        ),
        ("an oversized header", u32::MAX.to_be_bytes().to_vec(), 400),
        (
            "another network",
            header(STREAM, Digest::from("other"), Digest::from("x"), b""),
            101,
        ),
        (
            "no such stream",
            header(STREAM, network, Digest::from("x"), b"\x01\x00junk"),
            10404,
        ),
    ] {
        let answer = say(&connection, &bytes).await;
        assert_eq!(refusal(answer).await, code, "{what}");
    }
    let stream = *pair.producer.stream_id();
    let answer = say(&connection, &header(STREAM, network, stream, b"junk")).await;
    assert_eq!(refusal(answer).await, 400, "a greeting that is none");
    // Discovery must end a sub-stream that carries junk.
    for junk in [&b""[..], b"\x00", &[0xff; 512]] {
        let mut answer = say(&connection, &header(DISCOVERY, network, network, junk)).await;
        // A reply and a reset are both acceptable. Only a hang fails the test.
        let _ = within("discovery ends it", answer.read_to_end(1 << 20)).await;
    }
    pair.still_flows().await;
    assert!(
        connection.close_reason().is_none(),
        "one bad sub-stream does not cost the others"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stranger_without_an_entry_cannot_subscribe() {
    let network = network_id();
    let mut pair = Pair::new(network).await;
    let stranger = stranger().await;
    let connection = connect(&stranger, pair.first.local().addr(), MOSAIK).await;
    // A valid handshake: version 3, default criteria, no resume offset, no type shape.
    let criteria = mosaik::Criteria::default().to_wire();
    let greeting = [&[3, 0, criteria.len() as u8][..], &criteria, &[0, 0]].concat();
    let stream = *pair.producer.stream_id();
    let answer = say(&connection, &header(STREAM, network, stream, &greeting)).await;
    assert_eq!(refusal(answer).await, 401);
    pair.still_flows().await;
}

// Guarantees: N1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_silent_peer_is_closed_after_the_handshake_timeout() {
    let network = network_id();
    let mut limits = Limits::default();
    limits.handshake_timeout = Duration::from_millis(500);
    let quick = start_node(isolated(network).with_limits(limits)).await;
    let stranger = stranger().await;
    let silent = connect(&stranger, quick.local().addr(), MOSAIK).await;
    let halting = connect(&stranger, quick.local().addr(), MOSAIK).await;
    let (mut send, recv) = raw::open(&halting).await.unwrap();
    send.write_all(b"\x00\x00").await.unwrap();

    let closed = within("the silent one is closed", silent.closed()).await;
    let ConnectionError::ApplicationClosed(close) = closed else {
        panic!("{closed}")
    };
    assert_eq!(&close.reason[..], b"HandshakeTimeout");
    assert_eq!(refusal_or_closed(recv).await, 408);
    drop(send);
}

/// Like [`refusal`], but returns the code 408 if the connection closes before the refusal
/// arrives.
async fn refusal_or_closed(mut answer: RecvStream) -> u32 {
    match within("an answer", answer.read_to_end(64)).await {
        Ok(answer) => u32::from_be_bytes(answer[5..9].try_into().expect("a code")),
        Err(_) => 408,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silent_peers_do_not_block_discovery_or_streams() {
    let network = network_id();
    let first = node(network).await;
    let stranger = stranger().await;
    let mut silent = Vec::new();
    for _ in 0..3 {
        silent.push(connect(&stranger, first.local().addr(), MOSAIK).await);
    }
    let second = node_knowing(network, &first).await;
    let mut producer = first.streams().produce::<u64>();
    let mut consumer = second.streams().consume::<u64>();
    succeeds("send", producer.send(7)).await;
    assert_eq!(within("recv", consumer.recv()).await, Some(7));
}

// Guarantees: N1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_peer_holds_no_more_connections_than_its_limit() {
    let network = network_id();
    let first = node(network).await;
    let stranger = stranger().await;
    let mut held = Vec::new();
    for _ in 0..=Limits::DEFAULT.connections_per_peer {
        let connection = connect(&stranger, first.local().addr(), MOSAIK).await;
        // Use the connection, so that it is not closed as an idle duplicate. This can fail for the
        // connection that exceeds the limit.
        let substream = raw::open(&connection).await;
        if let Ok((mut send, recv)) = substream {
            let _ = send.write_all(b"\x00").await;
            held.push((connection, Some((send, recv))));
        } else {
            held.push((connection, None));
        }
    }
    // Wait for any of the connections to close, since the accepting node chooses which one.
    let closed = futures::future::select_all(held.iter().map(|(one, _)| Box::pin(one.closed())));
    let (closed, _, _) = within("the surplus is closed", closed).await;
    let ConnectionError::ApplicationClosed(close) = closed else {
        panic!("{closed}")
    };
    assert_eq!(&close.reason[..], b"TooManyConnections");
    let open = held
        .iter()
        .filter(|(one, _)| one.close_reason().is_none())
        .count();
    assert_eq!(open, Limits::DEFAULT.connections_per_peer);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unknown_application_protocol_is_not_negotiated() {
    let first = node(network_id()).await;
    let stranger = stranger().await;
    let refused = within(
        "refused",
        stranger.connect(first.local().addr(), b"/other/1"),
    )
    .await;
    assert!(refused.is_err());
}
