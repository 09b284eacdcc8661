//! The raw iroh baseline: two endpoints on loopback and one stream between them.
//!
//! Results for mosaik are reported as ratios to this baseline, measured in the same run. The
//! baseline uses no mosaik code, so a slow link layer cannot improve the ratio.

use {
    crate::{
        load::Sampler,
        measure::{Counter, Rate, abort},
    },
    bytes::Bytes,
    core::time::Duration,
    iroh::{
        Endpoint, RelayMode,
        endpoint::{Connection, PortmapperConfig, QuicTransportConfig, presets},
    },
    std::time::Instant,
};

const ALPN: &[u8] = b"mosaik-bench/raw";
/// Size of each write in the throughput benchmark.
const WRITE_BYTES: usize = 64 << 10;
/// Size of each message in the latency benchmarks.
pub(crate) const PING_BYTES: usize = 64;

/// Measures the throughput of a new connection in bytes per second.
pub(crate) async fn raw_rate(config: Option<&QuicTransportConfig>, window: Duration) -> Rate {
    let pair = Pair::connect(config).await;
    let rate = pair.byte_rate(window).await;
    pair.close().await;
    rate
}

/// Measures the median round trip of a new connection in microseconds.
pub(crate) async fn raw_round_trip(window: Duration) -> f64 {
    let pair = Pair::connect(None).await;
    let median = pair.round_trip(window).await;
    pair.close().await;
    median
}

struct Pair {
    dialled: Connection,
    accepted: Connection,
    endpoints: [Endpoint; 2],
}

impl Pair {
    /// Connects two endpoints. A `config` of `None` uses iroh's defaults.
    async fn connect(config: Option<&QuicTransportConfig>) -> Self {
        let (dialler, acceptor) = (bind(config).await, bind(config).await);
        let address = acceptor.addr();
        let listening = acceptor.clone();
        let accepting = tokio::spawn(async move {
            let incoming = listening.accept().await.expect("the endpoint is open");
            incoming.await.expect("the handshake succeeds on loopback")
        });
        let dialled = dialler
            .connect(address, ALPN)
            .await
            .expect("loopback connects");
        let accepted = accepting.await.expect("the acceptor does not panic");
        Self {
            dialled,
            accepted,
            endpoints: [dialler, acceptor],
        }
    }

    /// Measures the throughput of one stream in bytes per second.
    async fn byte_rate(&self, window: Duration) -> Rate {
        let (mut send, _reverse) = self
            .dialled
            .open_bi()
            .await
            .expect("the connection is open");
        let writer = tokio::spawn(async move {
            let chunk = Bytes::from(vec![7; WRITE_BYTES]);
            while send.write_chunk(chunk.clone()).await.is_ok() {}
        });
        let (_reverse, mut recv) = self.accepted.accept_bi().await.expect("the stream arrives");
        let counter = Counter::default();
        let counted = counter.clone();
        let reader = tokio::spawn(async move {
            let mut chunks = vec![Bytes::new(); 64];
            while let Ok(Some(read)) = recv.read_many_chunks(&mut chunks).await {
                counted.add(chunks[..read].iter().map(Bytes::len).sum());
            }
        });
        let rate = counter.rate(window).await;
        abort([reader, writer]).await;
        rate
    }

    /// Measures the median round-trip time of a 64-byte message, in microseconds. The calling
    /// task sends the message, and a spawned task echoes it.
    async fn round_trip(&self, window: Duration) -> f64 {
        let (mut send, mut recv) = self
            .dialled
            .open_bi()
            .await
            .expect("the connection is open");
        let mut message = [1; PING_BYTES];
        send.write_all(&message)
            .await
            .expect("the connection is open");
        let (mut back, mut there) = self.accepted.accept_bi().await.expect("the stream arrives");
        let echo = tokio::spawn(async move {
            let mut message = [0; PING_BYTES];
            while there.read_exact(&mut message).await.is_ok() {
                if back.write_all(&message).await.is_err() {
                    break;
                }
            }
        });
        recv.read_exact(&mut message)
            .await
            .expect("the echo answers");
        let mut sampler = Sampler::new(window);
        while sampler.needs_more() {
            let asked = Instant::now();
            send.write_all(&message)
                .await
                .expect("the connection is open");
            recv.read_exact(&mut message)
                .await
                .expect("the echo answers");
            sampler.push(asked.elapsed());
        }
        abort([echo]).await;
        sampler.median_us()
    }

    async fn close(self) {
        self.dialled.close(0u32.into(), b"done");
        drop(self.accepted);
        for endpoint in self.endpoints {
            endpoint.close().await;
        }
    }
}

async fn bind(config: Option<&QuicTransportConfig>) -> Endpoint {
    let mut builder = Endpoint::builder(presets::Minimal)
        .relay_mode(RelayMode::Disabled)
        .portmapper_config(PortmapperConfig::Disabled)
        .alpns(vec![ALPN.to_vec()])
        .clear_ip_transports()
        .bind_addr("127.0.0.1:0")
        .expect("a loopback address is valid");
    if let Some(config) = config {
        builder = builder.transport_config(config.clone());
    }
    builder.bind().await.expect("loopback can be bound")
}
