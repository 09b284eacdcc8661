//! Tests of sub-streams between two nodes on loopback, which pretend to be near or far.

use {
    super::{
        RecvStream, Routes, SendStream, directive::Directive, record::Keys, routes::Distance,
        segment::SEGMENT_BYTES, sender::Sender, socket::SocketWriter,
    },
    crate::{
        transport::{
            ALPN, Preset, endpoint,
            links::{LinkUse, Links, Others, Protocol, header::Header},
            tasks::Tasks,
        },
        util::NetworkId,
    },
    bytes::Bytes,
    core::{net::Ipv4Addr, time::Duration},
    futures::FutureExt,
    iroh::{
        Endpoint, RelayMap, RelayMode,
        endpoint::{ConnectionError, ReadError, Side, VarInt, WriteError, presets},
    },
    mosaik_primitives::{Digest, Limits, prng::Prng},
    std::sync::{Arc, LazyLock},
    testkit::future::{until, within},
    tokio::{io::AsyncWriteExt, net::TcpStream, sync::mpsc, time::timeout},
};

const NEAR: Distance = Distance::Near(core::net::IpAddr::V4(Ipv4Addr::LOCALHOST));
const FAR: Distance = Distance::Far {
    congestion_window: 64 << 20,
};
const NARROW: Distance = Distance::Far {
    congestion_window: 16 << 10,
};
const WINDOW_BYTES: usize = Limits::DEFAULT.substream_window_bytes as usize;

/// Every sub-stream carries these bytes again and again. The length is prime, so that lost or repeated
/// records and segments show.
static PATTERN: LazyLock<Bytes> = LazyLock::new(|| {
    let mut random = Prng::new(1);
    (0..1_000_003).map(|_| random.next() as u8).collect()
});

/// Returns up to `len` bytes of the pattern from `offset` on.
fn pattern(offset: usize, len: usize) -> Bytes {
    let start = offset % PATTERN.len();
    PATTERN.slice(start..PATTERN.len().min(start + len))
}

struct Node {
    links: Links,
    endpoint: Endpoint,
    accepted: mpsc::Receiver<(SendStream, RecvStream, LinkUse)>,
}

impl Node {
    async fn new(limits: Limits) -> Self {
        let endpoint = Endpoint::builder(presets::Minimal)
            .relay_mode(RelayMode::Disabled)
            .alpns(vec![ALPN.to_vec()])
            .transport_config(endpoint::quic(&limits, Preset::Local))
            .clear_ip_transports();
        let endpoint = endpoint.bind_addr("127.0.0.1:0").unwrap();
        let endpoint = endpoint.bind().await.unwrap();
        let (others, relays) = (Others::default(), RelayMap::empty());
        let (network, tasks) = (NetworkId::from("routes"), Tasks::default());
        let links = Links::start(endpoint.clone(), others, relays, network, limits, &tasks);
        let (accept, accepted) = mpsc::channel(8);
        for protocol in [Protocol::Stream, Protocol::Discovery] {
            let accept = accept.clone();
            links.serve(protocol, move |incoming| {
                let accept = accept.clone();
                async move {
                    if let Some(substream) = incoming.accept(Bytes::new()).await {
                        drop(accept.send(substream).await);
                    }
                }
            });
        }
        Self {
            links,
            endpoint,
            accepted,
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.links.close();
        self.links.tasks().cancel();
    }
}

/// One direction of a sub-stream, and how many bytes of the pattern each end has handled.
struct Flow {
    send: SendStream,
    recv: RecvStream,
    written: usize,
    read: usize,
    links: [LinkUse; 2],
}

struct Pair {
    sender: Node,
    receiver: Node,
}

impl Pair {
    async fn new() -> Self {
        Self::with(Limits::DEFAULT, Limits::DEFAULT).await
    }

    async fn with(sender: Limits, receiver: Limits) -> Self {
        Self {
            sender: Node::new(sender).await,
            receiver: Node::new(receiver).await,
        }
    }

    async fn flow(&mut self, protocol: Protocol) -> Flow {
        let to = self.receiver.endpoint.addr();
        let open = (self.sender.links).open(to, protocol, Digest::hash(b""), Bytes::new());
        let opened = within("opening", open).await.unwrap();
        let (_, recv, link) = self.receiver.accepted.recv().await.unwrap();
        Flow {
            send: opened.send,
            recv,
            written: 0,
            read: 0,
            links: [opened.link, link],
        }
    }

    /// Opens a sub-stream, and uses it until it has taken the route for `distance`.
    async fn busy_flow(&mut self, distance: Distance) -> Flow {
        let mut flow = self.flow(Protocol::Stream).await;
        flow.pretend(distance);
        let routes = flow.routes(0);
        let busy = async {
            while !flow.is_on_socket() && routes.budget.used() == 0 {
                flow.pass(100_000).await;
            }
        };
        within("a new route", busy).await;
        flow
    }
}

impl Flow {
    fn routes(&self, end: usize) -> Arc<Routes> {
        Arc::clone(&self.links[end].conn().routes)
    }

    fn pretend(&self, distance: Distance) {
        *self.routes(0).pretended.lock() = Some(distance);
    }

    fn is_on_socket(&self) -> bool {
        self.send.inspect(|sender| sender.socket().is_some())
    }

    /// Writes `len` bytes while reading them.
    async fn pass(&mut self, len: usize) {
        let end = self.written + len;
        let write = async {
            while self.written < end {
                let chunk = pattern(self.written, end - self.written);
                self.written += chunk.len();
                self.send.write_chunk(chunk).await.unwrap();
            }
        };
        let read = async {
            while self.read < end {
                let is_open = read_some(&mut self.recv, &mut self.read, usize::MAX).await;
                assert!(is_open.unwrap());
            }
        };
        within("passing bytes", futures::future::join(write, read)).await;
    }

    /// Writes without reading, until the writer has been blocked for a while.
    async fn fill(&mut self, sizes: &[usize]) {
        for len in sizes.iter().cycle() {
            let mut data = &mut [pattern(self.written, *len)][..];
            let write = self.send.write_many_chunks(&mut data);
            match timeout(Duration::from_millis(700), write).await {
                Ok(len) => self.written += len.unwrap(),
                Err(_) => return,
            }
            assert!(self.written - self.read < 64 << 20, "there is no window");
        }
    }

    async fn read_to_end(&mut self) -> Result<(), ReadError> {
        let all = async {
            while read_some(&mut self.recv, &mut self.read, usize::MAX).await? {}
            Ok(())
        };
        within("the end of the stream", all).await
    }
}

/// Reads and checks the pattern from `offset` on. Returns `false` at the end of the stream.
async fn read_some(
    recv: &mut RecvStream,
    offset: &mut usize,
    max: usize,
) -> Result<bool, ReadError> {
    let mut chunks = vec![Bytes::new(); 8];
    let count = if max == usize::MAX {
        recv.read_many_chunks(&mut chunks).await?
    } else {
        recv.read_chunk(max).await?.map(|chunk| {
            chunks[0] = chunk;
            1
        })
    };
    for chunk in &mut chunks[..count.unwrap_or(0)] {
        assert!((1..=max).contains(&chunk.len()));
        while !chunk.is_empty() {
            let expected = pattern(*offset, chunk.len());
            assert!(
                chunk.split_to(expected.len()) == expected,
                "wrong bytes at {offset}"
            );
            *offset += expected.len();
        }
    }
    Ok(count.is_some())
}

async fn nothing_is_held(routes: &[Arc<Routes>]) {
    let held =
        |routes: &Arc<Routes>| routes.budget.used() + routes.arrivals.len() + routes.sockets.held();
    until("freeing routes", || {
        routes.iter().map(held).sum::<usize>() == 0
    })
    .await;
}

/// Returns a length of 1 to 2^`bits` bytes, with each magnitude equally likely.
fn any_len(random: &mut Prng, bits: u64) -> usize {
    let magnitude = 1 << (random.next() % (bits + 1));
    1 + (random.next() % magnitude) as usize
}

// Guarantees: S1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bytes_arrive_once_and_in_order_while_routes_change_and_fail() {
    let run = async |seed| {
        let mut pair = Pair::new().await;
        let mut flow = pair.flow(Protocol::Stream).await;
        let routes = [flow.routes(0), flow.routes(1)];
        let Flow {
            send,
            recv,
            written,
            read,
            ..
        } = &mut flow;
        let write = async {
            let mut random = Prng::new(seed);
            let (mut sockets, mut segments) = (0, 0);
            while sockets < 2 || segments < 2 {
                let distance = [NEAR, NEAR, FAR, NARROW][random.next() as usize % 4];
                *routes[0].pretended.lock() = Some(distance);
                for _ in 0..random.next() % 40 {
                    let first = pattern(*written, any_len(&mut random, 18));
                    let second = pattern(*written + first.len(), any_len(&mut random, 12));
                    let mut data = &mut [first, Bytes::new(), second][..];
                    let write = send.write_many_chunks(&mut data);
                    // Some writes are cancelled, and followed by one of another length.
                    *written += match random.next() % 4 {
                        0 => write.now_or_never().unwrap_or(Ok(0)).unwrap(),
                        _ => write.await.unwrap(),
                    };
                }
                segments += usize::from(routes[0].budget.used() > 0);
                let corrupt = send.inspect(|sender| sender.socket().map(SocketWriter::corrupt));
                sockets += usize::from(corrupt.is_some());
                tokio::time::sleep(Duration::from_millis(random.next() % 30)).await;
            }
            send.finish().unwrap();
            // The reader stops nothing, so this says that it has everything.
            assert_eq!(send.stopped().await, Ok(None));
        };
        let reading = async {
            let mut random = Prng::new(!seed);
            loop {
                let max = [usize::MAX, any_len(&mut random, 17)][random.next() as usize % 2];
                if !read_some(recv, read, max).await.unwrap() {
                    return;
                }
                if random.next().is_multiple_of(200) {
                    tokio::time::sleep(Duration::from_millis(5)).await;
                }
            }
        };
        within("all bytes", futures::future::join(write, reading)).await;
        assert_eq!(flow.read, flow.written, "seed {seed}");
        nothing_is_held(&routes).await;
    };
    futures::future::join_all((0..6).map(run)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_end_reaches_the_other_side_on_every_route_and_frees_it() {
    let code = VarInt::from_u32(77);
    for distance in [NEAR, FAR] {
        let mut pair = Pair::new().await;

        let mut flow = pair.busy_flow(distance).await;
        let routes = [flow.routes(0), flow.routes(1)];
        let data = pattern(flow.written, 100_000);
        flow.send.write_chunk(data).await.unwrap();
        flow.send.reset(code).unwrap();
        assert_eq!(flow.read_to_end().await, Err(ReadError::Reset(code)));
        drop(flow);
        nothing_is_held(&routes).await;

        let mut flow = pair.busy_flow(distance).await;
        flow.fill(&[100_000]).await;
        flow.recv.stop(code).unwrap();
        assert_eq!(
            within("the stop", flow.send.stopped()).await,
            Ok(Some(code))
        );
        let write = async {
            loop {
                flow.send.write_chunk(pattern(0, 1_000)).await?;
                tokio::task::yield_now().await;
            }
        };
        let failed: Result<(), _> = within("a failed write", write).await;
        assert!(matches!(failed, Err(WriteError::Stopped(_))), "{failed:?}");
        nothing_is_held(&routes).await;

        // Dropping the sender finishes the stream, even with bytes still on their way.
        let mut flow = pair.busy_flow(distance).await;
        flow.fill(&[100_000]).await;
        drop(flow.send);
        let all = async {
            while read_some(&mut flow.recv, &mut flow.read, 9_999)
                .await
                .unwrap()
            {}
        };
        within("the end", all).await;
        assert_eq!(flow.read, flow.written);
        nothing_is_held(&routes).await;

        // The reader leaves after the sender has finished.
        let mut flow = pair.busy_flow(distance).await;
        flow.fill(&[100_000]).await;
        flow.send.finish().unwrap();
        drop(flow.recv);
        nothing_is_held(&routes).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_route_outlives_its_link() {
    for (distance, closer) in [(NEAR, 0), (NEAR, 1), (FAR, 0), (FAR, 1)] {
        let mut pair = Pair::new().await;
        let mut flow = pair.busy_flow(distance).await;
        let routes = [flow.routes(0), flow.routes(1)];
        [&pair.sender, &pair.receiver][closer]
            .links
            .expel(&flow.links[closer].peer());
        let write = async {
            loop {
                let chunk = pattern(flow.written, 10_000);
                flow.written += chunk.len();
                flow.send.write_chunk(chunk).await?;
            }
        };
        let failed: Result<(), _> = within("a failed write", write).await;
        assert!(
            matches!(failed, Err(WriteError::ConnectionLost(_))),
            "{failed:?}"
        );
        let ended = flow.read_to_end().await;
        assert!(
            matches!(ended, Err(ReadError::ConnectionLost(_))),
            "{ended:?}"
        );
        drop(flow);
        let held = |routes: &Arc<Routes>| routes.sockets.held() + routes.budget.used();
        until("freeing routes", || {
            routes.iter().map(held).sum::<usize>() == 0
        })
        .await;
    }
}

/// Sizes that alternate like this are what makes iroh close a connection with a large window.
// Guarantees: N1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stalled_readers_hold_no_more_than_their_windows_and_block_nobody() {
    let bulk_bytes = 4 << 20;
    let mut limits = Limits::DEFAULT;
    limits.bulk_window_bytes = bulk_bytes as u32;
    for (distance, extra_bytes) in [(NEAR, 3 * WINDOW_BYTES), (FAR, bulk_bytes)] {
        let mut pair = Pair::with(Limits::DEFAULT, limits.clone()).await;
        let mut stalled = Vec::new();
        let mut healthy = pair.busy_flow(distance).await;
        healthy.pass(2 * SEGMENT_BYTES).await;
        for _ in 0..3 {
            let mut flow = pair.flow(Protocol::Stream).await;
            flow.pass(2 * WINDOW_BYTES).await;
            flow.fill(&[9_000, 40]).await;
            stalled.push(flow);
        }
        let unread: usize = stalled.iter().map(|flow| flow.written - flow.read).sum();
        assert!(unread <= 3 * WINDOW_BYTES + extra_bytes, "{unread} bytes");
        healthy.pass(8 << 20).await;
        for mut flow in stalled {
            flow.send.finish().unwrap();
            flow.read_to_end().await.unwrap();
            assert_eq!(flow.read, flow.written);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_long_path_gets_a_large_window_unless_it_is_narrow_or_the_peer_is_not_admitted() {
    let unread = async |protocol, distance| {
        let mut pair = Pair::new().await;
        let mut flow = pair.flow(protocol).await;
        flow.pretend(distance);
        flow.pass(4 << 20).await;
        flow.fill(&[64 << 10]).await;
        flow.written - flow.read
    };
    let (wide, narrow, stranger) = tokio::join!(
        unread(Protocol::Stream, FAR),
        unread(Protocol::Stream, NARROW),
        unread(Protocol::Discovery, FAR),
    );
    assert!(
        (8 << 20..=(16 << 20) + WINDOW_BYTES).contains(&wide),
        "{wide}"
    );
    assert!(narrow <= WINDOW_BYTES, "{narrow}");
    assert!(stranger <= 2 << 20, "{stranger}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_path_that_narrows_gets_no_more_data_until_its_segments_are_read() {
    let mut pair = Pair::new().await;
    let mut flow = pair.busy_flow(FAR).await;
    let data = pattern(flow.written, SEGMENT_BYTES);
    flow.written += data.len();
    flow.send.write_chunk(data).await.unwrap();
    flow.pretend(NARROW);
    flow.fill(&[64 << 10]).await;
    assert!(!flow.send.inspect(Sender::is_inline));
    flow.pass(2 << 20).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn loopback_gets_a_socket_only_if_both_ends_allow_it_and_the_peer_is_admitted() {
    let mut pair = Pair::new().await;
    let mut flow = pair.flow(Protocol::Stream).await;
    let busy = async {
        while flow.routes(1).socket_bytes().1 == 0 {
            flow.pass(100_000).await;
        }
    };
    within("bytes on a socket", busy).await;

    let mut off = Limits::DEFAULT;
    off.sockets_per_peer = 0;
    for (sender, receiver, protocol) in [
        (off.clone(), Limits::DEFAULT, Protocol::Stream),
        (Limits::DEFAULT, off, Protocol::Stream),
        (Limits::DEFAULT, Limits::DEFAULT, Protocol::Discovery),
    ] {
        let mut pair = Pair::with(sender, receiver).await;
        let mut flow = pair.flow(protocol).await;
        flow.pass(8 << 20).await;
        assert_eq!(flow.routes(0).socket_bytes(), (0, 0));
        assert_eq!(flow.routes(1).sockets.held(), 0);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stranger_at_the_offered_port_gets_no_bytes() {
    let mut pair = Pair::new().await;
    let mut flow = pair.flow(Protocol::Stream).await;
    flow.pretend(NEAR);
    // The receiver does not read, so it does not see the offer before the stranger connects.
    let offered = |flow: &Flow| flow.send.inspect(Sender::offered_port);
    let port = loop {
        if let Some(port) = offered(&flow) {
            break port;
        }
        let chunk = pattern(flow.written, 100);
        flow.written += chunk.len();
        flow.send.write_chunk(chunk).await.unwrap();
    };
    // On a very slow machine, the offer has expired by now.
    if let Ok(mut stranger) = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await {
        let forged = [[0, 0, 0, 12].as_slice(), &[0; 28]].concat();
        stranger.write_all(&forged).await.unwrap();
        let mut received = Vec::new();
        let read = tokio::io::AsyncReadExt::read_to_end(&mut stranger, &mut received);
        drop(within("the end of the socket", read).await);
        assert_eq!(received.len(), 0);
    }
    let busy = async {
        while !flow.is_on_socket() {
            flow.pass(100_000).await;
        }
    };
    within("a socket with the real peer", busy).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sockets_have_secret_ivs() {
    let mut pair = Pair::new().await;
    let mut flow = pair.busy_flow(NEAR).await;
    flow.pass(100_000).await;
    let routes = flow.routes(1);
    assert!(routes.socket_bytes().1 > 0);

    let (connection, mut secret) = (&routes.connection, [0; 56]);
    let stream = flow.send.inspect(|sender| sender.main.id());
    let context = [&[1][..], &u64::from(stream).to_be_bytes(), &[0; 8]].concat();
    connection
        .export_keying_material(&mut secret, b"EXPORTER-mosaik-socket", &context)
        .unwrap();
    let seal = |keys: Option<Keys>| {
        let mut record = Vec::new();
        keys.unwrap()
            .data
            .seal([&b"mosaik"[..]].into_iter(), &mut record);
        record
    };
    let derived = Keys::derive(connection, stream, Side::Client, 0);
    assert_eq!(seal(derived), seal(Keys::new(&secret)));
}

// Guarantees: N1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_directives_end_the_substream_or_the_link_without_a_panic() {
    let mut pair = Pair::new().await;
    // Offers lead to this port, which accepts connections and says nothing.
    let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let port = listener.local_addr().unwrap().port();
    let header = Header {
        protocol: Protocol::Stream,
        network: *pair.receiver.links.network_id(),
        resource: Digest::hash(b""),
        greeting: Bytes::new(),
    };
    let header = header.encode();
    let mut violations = 0;
    for seed in 0..60 {
        let mut random = Prng::new(seed);
        let connect = pair
            .sender
            .endpoint
            .connect(pair.receiver.endpoint.addr(), ALPN);
        let connection = connect.await.unwrap();
        let (mut send, _answer) = connection.open_bi().await.unwrap();
        let start = Directive::Inline(header.len() as u64).encode();
        send.write_all_chunks(&mut [start, header.clone()])
            .await
            .unwrap();
        let (_, mut recv, link) = within("the header", pair.receiver.accepted.recv())
            .await
            .unwrap();
        let mut bytes = Vec::new();
        for _ in 0..=random.next() % 4 {
            let small = random.next() % 4;
            bytes.extend(match random.next() % 8 {
                0 => [
                    Directive::Inline(small + 1).encode(),
                    pattern(0, small as usize + 1),
                ]
                .concat(),
                1 => Directive::Segment(small).encode().into(),
                2 => Directive::Cut(small).encode().into(),
                3 => Directive::Offer(port).encode().into(),
                4 => [Directive::Offer(port).encode(), Directive::Socket.encode()].concat(),
                5 => Directive::Resume(small).encode().into(),
                6 => Directive::Socket.encode().into(),
                _ => vec![0xff; 12],
            });
        }
        send.write_all(&bytes).await.unwrap();
        send.finish().unwrap();
        for len in [0, 2, SEGMENT_BYTES + 1, 0] {
            // The link may have been closed by now.
            if let Ok(mut segment) = connection.open_uni().await {
                drop(segment.write_chunk(pattern(0, len)).await);
            }
        }
        let end = async {
            while recv.read_chunk(usize::MAX).await?.is_some() {}
            Ok::<_, ReadError>(())
        };
        drop(within("the end of the sub-stream", end).await);
        let closed = link.connection().close_reason();
        violations += usize::from(closed == Some(ConnectionError::LocallyClosed));
        connection.close(VarInt::default(), b"");
        until("closing", || pair.receiver.links.connected().is_empty()).await;
    }
    assert!((10..60).contains(&violations), "{violations}");
}
