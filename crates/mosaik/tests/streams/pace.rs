//! Tests which slow consumers are disconnected, using raw QUIC streams to control the read rate.

use {
    crate::support::{
        network_id,
        open::{isolated, node},
        raw::{self, MOSAIK, RecvStream, STREAM, connect, header, stranger_with},
        start_node, within,
    },
    futures::SinkExt,
    mosaik::{
        Digest, Network, SecretKey,
        iroh::{
            Endpoint,
            endpoint::{Connection, QuicTransportConfig, SendStream, VarInt},
        },
        streams::Producer,
    },
    std::time::Duration,
};

/// Bytes per read. This is an eighth of the receive window, which is how much the receiver
/// must read before QUIC sends a window update.
const STEP_BYTES: usize = 4 << 10;

/// A consumer that reads directly from a QUIC stream, without buffering.
struct Bare {
    recv: RecvStream,
    _send: SendStream,
    _connection: Connection,
    _endpoint: Endpoint,
}

impl Bare {
    async fn subscribe(network: &Network, stream: Digest) -> Self {
        let key = SecretKey::from_bytes(Digest::random().as_bytes());
        let id = *network.network_id();
        // The producer needs a signed discovery entry for `key`, so run a node briefly to get one.
        let known = start_node(isolated(id).with_secret_key(key.clone())).await;
        assert!(network.discovery().insert(known.discovery().me()));
        known.close().await;
        let window = VarInt::from_u32(8 * STEP_BYTES as u32);
        let transport = QuicTransportConfig::builder().stream_receive_window(window);
        let endpoint =
            stranger_with(|builder| builder.secret_key(key).transport_config(transport.build()))
                .await;
        let connection = connect(&endpoint, network.local().addr(), MOSAIK).await;
        let (mut send, mut recv) = raw::open(&connection).await.expect("a sub-stream");
        let criteria = mosaik::Criteria::default().to_wire();
        let greeting = [
            &[3, 0, criteria.len() as u8][..],
            &criteria,
            // No resume offset and no type shape.
            &[0, 0],
        ]
        .concat();
        let bytes = header(STREAM, id, stream, &greeting);
        send.write_all(&bytes).await.expect("written");
        let mut len = [0; 4];
        let read = recv.read_exact(&mut len);
        within("an answer", read).await.expect("an answer");
        let mut answer = vec![0; u32::from_be_bytes(len) as usize];
        recv.read_exact(&mut answer).await.expect("an answer");
        assert_eq!(answer[0], 0, "accepted");
        Self {
            recv,
            _send: send,
            _connection: connection,
            _endpoint: endpoint,
        }
    }

    /// Reads `bytes` bytes in small steps, sleeping for `pause` after each.
    async fn read(&mut self, bytes: usize, pause: Duration) {
        let mut step = vec![0; STEP_BYTES];
        let mut left = bytes;
        while left > 0 {
            let len = left.min(STEP_BYTES);
            let read = self.recv.read_exact(&mut step[..len]).await;
            read.unwrap_or_else(|error| panic!("{left} bytes before the end: {error}"));
            left -= len;
            tokio::time::sleep(pause).await;
        }
    }
}

/// Creates a lossy producer with a one-item buffer, and its only consumer.
async fn pair(network: &Network) -> (Producer<Vec<u8>>, Bare) {
    let builder = network.streams().producer().with_buffer_size(1);
    let producer = builder.disconnect_lagging(true).build().unwrap();
    let consumer = Bare::subscribe(network, *producer.stream_id()).await;
    within("online", producer.when().online()).await;
    (producer, consumer)
}

/// Sends two items, reads the first slowly, and asserts that the consumer stays connected.
async fn send_and_read(item_bytes: usize, pause: Duration) {
    let network = node(network_id()).await;
    let (mut producer, mut consumer) = pair(&network).await;
    let sending = async {
        for _ in 0..2 {
            producer.send(vec![7; item_bytes]).await.unwrap();
        }
    };
    let both = async { tokio::join!(sending, consumer.read(item_bytes, pause)) };
    within("the first item, and room for another", both).await;
    assert_eq!(producer.consumers().count(), 1);
}

/// Regression test: only complete items counted as progress, so a large item on a slow connection
/// was never delivered.
// Guarantees: S2
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_consumer_that_takes_a_large_item_slowly_but_steadily_is_not_cut_off() {
    // Reading the item takes five seconds at this rate.
    send_and_read(2 << 20, Duration::from_millis(10)).await;
}

/// Long gaps between QUIC window updates, as on a slow path, must not count as a stalled consumer.
// Guarantees: S2
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_consumer_that_reads_in_bursts_is_not_cut_off() {
    send_and_read(64 << 10, Duration::from_millis(400)).await;
}

// Guarantees: S2
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_consumer_that_stops_in_the_middle_of_an_item_is_cut_off() {
    const ITEM_BYTES: usize = 1 << 20;
    let network = node(network_id()).await;
    let (mut producer, mut consumer) = pair(&network).await;
    let gone = producer.when().offline();
    let sending = async {
        loop {
            producer.send(vec![7; ITEM_BYTES]).await.unwrap();
        }
    };
    let reading = consumer.read(ITEM_BYTES / 2, Duration::ZERO);
    within("the cut", async {
        tokio::select! {
            ((), ()) = async { tokio::join!(gone, reading) } => {}
            () = sending => unreachable!("its only consumer takes no more"),
        }
    })
    .await;
    let next = within("the reason", consumer.recv.read_to_end(ITEM_BYTES)).await;
    let reason = next.expect_err("the rest never comes").to_string();
    assert!(reason.contains("10413"), "TooSlow, not {reason}");
}
