//! The list of benchmarks and their goals.

use {
    crate::{
        collections, functions, groups, inspection, nodes,
        raw::{raw_rate, raw_round_trip},
        report::{Benchmark, Figure, Goal, Outcome},
        streams::{self, Numbered, rate},
        structs, tickets, together, zones,
    },
    core::time::Duration,
    iroh::endpoint::{MtuDiscoveryConfig, QuicTransportConfig, VarInt},
    mosaik::Bytes,
    tokio::runtime::Runtime,
};

const MEGABYTE: f64 = 1e6;
const KIB: usize = 1 << 10;

const FIGURES: &[Benchmark] = &[
    Figure::new("raw-bytes", "raw stream, 64 KiB writes", "MB/s").by(|runtime, window| {
        Outcome::alone(runtime.block_on(raw_rate(None, window)).a_second / MEGABYTE)
    }),
    Figure::new(
        "raw-tuned",
        "raw stream, mosaik's transport settings",
        "MB/s",
    )
    .against("raw")
    .by(|runtime, window| {
        runtime.block_on(async {
            let raw = raw_rate(None, window).await;
            let tuned = raw_rate(Some(&mosaik_transport()), window).await;
            Outcome::rates(tuned.per(MEGABYTE), raw.per(MEGABYTE))
        })
    }),
    Figure::new(
        "raw-round-trip",
        "raw round trip, 64 B, from the main task",
        "µs",
    )
    .by(|runtime, window| Outcome::alone(runtime.block_on(raw_round_trip(window)))),
    Figure::new(
        "raw-round-trip-task",
        "raw round trip, 64 B, from a spawned task",
        "µs",
    )
    .by(|runtime, window| Outcome::alone(spawned(runtime, raw_round_trip(window)))),
    Figure::new("items-64k", "64 KiB items, one consumer, lossless", "MB/s")
        .against("raw")
        .with_goal(Goal::RatioAtLeast(0.85))
        .by(|runtime, window| runtime.block_on(blobs(64 * KIB, 16, window))),
    Figure::new("items-1k", "1 KiB items, one consumer, lossless", "MB/s")
        .against("raw")
        .with_goal(Goal::RatioAtLeast(0.65))
        .by(|runtime, window| runtime.block_on(blobs(KIB, 1_024, window))),
    Figure::new("structs-64", "64 B structs of eight fields", "items/s")
        .by(|runtime, window| runtime.block_on(items(structs::quote(), window))),
    Figure::new("structs-text", "1 KiB structs with one text", "items/s")
        .by(|runtime, window| runtime.block_on(items(structs::text(), window))),
    Figure::new("structs-list", "1 KiB lists of 146 structs", "items/s")
        .by(|runtime, window| runtime.block_on(items(structs::levels(), window))),
    Figure::new(
        "fan-out-64",
        "64 B items, eight consumers on eight nodes, lossless",
        "deliveries/s",
    )
    .with_goal(Goal::AtLeast(3e6))
    .by(|runtime, window| {
        let deliveries = runtime.block_on(rate(8, 4_096, [0.0_f64; 8], window));
        Outcome::alone(deliveries.a_second)
    }),
    Figure::latency("send-to-recv", "send to recv, 64 B, from the main task")
        .with_goal(Goal::RatioAtMost(0.6))
        .by(|runtime, window| {
            runtime.block_on(async {
                let raw = raw_round_trip(window).await;
                Outcome::against(streams::send_to_recv(window).await, raw)
            })
        }),
    Figure::latency(
        "send-to-recv-task",
        "send to recv, 64 B, from a spawned task",
    )
    .by(|runtime, window| {
        let raw = spawned(runtime, raw_round_trip(window));
        Outcome::against(spawned(runtime, streams::send_to_recv(window)), raw)
    }),
    Figure::new("start", "start of a network, no connectivity", "ms")
        .with_goal(Goal::AtMost(100.0))
        .by(|runtime, _| Outcome::alone(runtime.block_on(nodes::starting()))),
    Figure::new(
        "join-100",
        "100 nodes given one peer, all catalogs complete",
        "s",
    )
    .with_goal(Goal::AtMost(2.0))
    .by(|runtime, _| Outcome::alone(runtime.block_on(nodes::complete(100)))),
    Figure::new(
        "dial-100",
        "100 running nodes dial one peer at once, all catalogs complete",
        "s",
    )
    .with_goal(Goal::AtMost(2.0))
    .by(|runtime, _| Outcome::alone(runtime.block_on(nodes::complete_after_dial(100)))),
    Figure::new("idle-node", "memory of an idle node", "KiB")
        .with_goal(Goal::AtMost(1_024.0))
        .by(|_, _| Outcome::alone(nodes::memory_of("idle-node"))),
    Figure::new(
        "idle-subscription",
        "memory of an idle subscription, both ends",
        "KiB",
    )
    .with_goal(Goal::AtMost(64.0))
    .by(|_, _| Outcome::alone(nodes::memory_of("idle-subscription"))),
];

/// Returns the benchmarks whose names start with one of `names`, or all if `names` is empty.
pub(crate) fn select(names: &[String]) -> Vec<Benchmark> {
    let wanted = |benchmark: &&Benchmark| {
        let matches = |name: &String| benchmark.figure.name.starts_with(name);
        names.is_empty() || names.iter().any(matches)
    };
    let all = FIGURES
        .iter()
        .chain(groups::FIGURES)
        .chain(collections::FIGURES)
        .chain(functions::FIGURES)
        .chain(tickets::FIGURES)
        .chain(together::FIGURES)
        .chain(inspection::FIGURES)
        .chain(zones::FIGURES);
    all.filter(wanted).copied().collect()
}

/// Measures one round, which lasts for `window` if it is a rate or a latency.
pub(crate) fn measure(benchmark: &Benchmark, window: Duration) -> Outcome {
    let runtime = Runtime::new().expect("the runtime starts");
    let outcome = (benchmark.measure)(&runtime, window);
    runtime.shutdown_background();
    outcome
}

pub(crate) fn spawned<T: Send + 'static>(
    runtime: &Runtime,
    measurement: impl Future<Output = T> + Send + 'static,
) -> T {
    let task = runtime.spawn(measurement);
    runtime
        .block_on(task)
        .expect("the measurement does not panic")
}

/// Measures the MB/s of `len`-byte items, relative to raw throughput.
async fn blobs(len: usize, buffer: usize, window: Duration) -> Outcome {
    let raw = raw_rate(None, window).await;
    let items = rate(1, buffer, Bytes::from(vec![7; len]), window).await;
    Outcome::rates(items.per(MEGABYTE / len as f64), raw.per(MEGABYTE))
}

/// Measures the items per second that one consumer receives.
async fn items<D: Numbered>(item: D, window: Duration) -> Outcome {
    Outcome::alone(rate(1, 4_096, item, window).await.a_second)
}

/// Returns the subset of mosaik's QUIC settings that affects a single stream on loopback.
fn mosaik_transport() -> QuicTransportConfig {
    let mut discovery = MtuDiscoveryConfig::default();
    discovery.upper_bound(1_472);
    QuicTransportConfig::builder()
        .stream_receive_window(VarInt::from_u32(1 << 20))
        .receive_window(VarInt::MAX)
        .send_window(16 << 20)
        .mtu_discovery_config(Some(discovery))
        .build()
}
