//! The list of benchmarks and their goals.

use {
    crate::{
        collections, functions, groups, inspection,
        measure::Rate,
        nodes,
        raw::{raw_rate, raw_round_trip},
        report::{Figure, Goal, Outcome},
        streams::{self, Numbered, Stage},
        structs, tickets, together, zones,
    },
    core::time::Duration,
    iroh::endpoint::{MtuDiscoveryConfig, QuicTransportConfig, VarInt},
    mosaik::Bytes,
    tokio::runtime::Runtime,
};

const MEGABYTE: f64 = 1e6;
const KIB: usize = 1 << 10;

const FIGURES: &[Figure] = &[
    Figure::new("raw-bytes", "raw stream, 64 KiB writes", "MB/s"),
    Figure::new(
        "raw-tuned",
        "raw stream, mosaik's transport settings",
        "MB/s",
    )
    .against("raw"),
    Figure::new(
        "raw-round-trip",
        "raw round trip, 64 B, from the main task",
        "µs",
    ),
    Figure::new(
        "raw-round-trip-task",
        "raw round trip, 64 B, from a spawned task",
        "µs",
    ),
    Figure::new("items-64k", "64 KiB items, one consumer, lossless", "MB/s")
        .against("raw")
        .with_goal(Goal::RatioAtLeast(0.85)),
    Figure::new("items-1k", "1 KiB items, one consumer, lossless", "MB/s")
        .against("raw")
        .with_goal(Goal::RatioAtLeast(0.65)),
    Figure::new("structs-64", "64 B structs of eight fields", "items/s"),
    Figure::new("structs-text", "1 KiB structs with one text", "items/s"),
    Figure::new("structs-list", "1 KiB lists of 146 structs", "items/s"),
    Figure::new(
        "fan-out-64",
        "64 B items, eight consumers on eight nodes, lossless",
        "deliveries/s",
    )
    .with_goal(Goal::AtLeast(3e6)),
    Figure::new(
        "send-to-recv",
        "send to recv, 64 B, from the main task",
        "µs",
    )
    .against("raw round trip")
    .with_goal(Goal::RatioAtMost(0.6)),
    Figure::new(
        "send-to-recv-task",
        "send to recv, 64 B, from a spawned task",
        "µs",
    )
    .against("raw round trip"),
    Figure::new("start", "start of a network, no connectivity", "ms")
        .with_goal(Goal::AtMost(100.0)),
    Figure::new(
        "join-100",
        "100 nodes given one peer, all catalogs complete",
        "s",
    )
    .with_goal(Goal::AtMost(2.0)),
    Figure::new(
        "dial-100",
        "100 running nodes dial one peer at once, all catalogs complete",
        "s",
    )
    .with_goal(Goal::AtMost(2.0)),
    Figure::new("idle-node", "memory of an idle node", "KiB").with_goal(Goal::AtMost(1_024.0)),
    Figure::new(
        "idle-subscription",
        "memory of an idle subscription, both ends",
        "KiB",
    )
    .with_goal(Goal::AtMost(64.0)),
];

/// Returns the benchmarks whose names start with one of `names`, or all if `names` is empty.
pub(crate) fn select(names: &[String]) -> Vec<Figure> {
    let wanted = |figure: &&Figure| {
        names.is_empty()
            || names
                .iter()
                .any(|name| figure.name.starts_with(name.as_str()))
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

/// Measures one round of `figure`, which lasts for `window` if it is a rate or a latency.
pub(crate) fn measure(figure: &Figure, window: Duration) -> Outcome {
    let runtime = Runtime::new().expect("the runtime starts");
    let outcome = measure_on(&runtime, figure, window);
    runtime.shutdown_background();
    outcome
}

fn measure_on(runtime: &Runtime, figure: &Figure, window: Duration) -> Outcome {
    match figure.name {
        "raw-bytes" => Outcome::alone(runtime.block_on(raw_rate(None, window)).a_second / MEGABYTE),
        "raw-tuned" => runtime.block_on(async {
            let raw = raw_rate(None, window).await;
            let tuned = raw_rate(Some(&mosaik_transport()), window).await;
            Outcome::rates(tuned.per(MEGABYTE), raw.per(MEGABYTE))
        }),
        "raw-round-trip" => Outcome::alone(runtime.block_on(raw_round_trip(window))),
        "raw-round-trip-task" => Outcome::alone(spawned(runtime, raw_round_trip(window))),
        "items-64k" => runtime.block_on(blobs(64 * KIB, 16, window)),
        "items-1k" => runtime.block_on(blobs(KIB, 1_024, window)),
        "structs-64" => runtime.block_on(items(structs::quote(), window)),
        "structs-text" => runtime.block_on(items(structs::text(), window)),
        "structs-list" => runtime.block_on(items(structs::levels(), window)),
        "fan-out-64" => {
            let deliveries = runtime.block_on(rate(8, 4_096, [0.0_f64; 8], window));
            Outcome::alone(deliveries.a_second)
        }
        "send-to-recv" => runtime.block_on(async {
            let raw = raw_round_trip(window).await;
            Outcome::against(streams::send_to_recv(window).await, raw)
        }),
        "send-to-recv-task" => {
            let raw = spawned(runtime, raw_round_trip(window));
            Outcome::against(spawned(runtime, streams::send_to_recv(window)), raw)
        }
        "start" => Outcome::alone(runtime.block_on(nodes::starting())),
        "join-100" => Outcome::alone(runtime.block_on(nodes::complete(100))),
        "dial-100" => Outcome::alone(runtime.block_on(nodes::complete_after_dial(100))),
        "idle-node" | "idle-subscription" => Outcome::alone(nodes::memory_of(figure.name)),
        other => tickets::measure(runtime, other, window)
            .or_else(|| collections::measure(runtime, other, window))
            .or_else(|| functions::measure(runtime, other, window))
            .or_else(|| together::measure(runtime, other, window))
            .or_else(|| inspection::measure(runtime, other, window))
            .or_else(|| zones::measure(runtime, other, window))
            .unwrap_or_else(|| groups::measure(runtime, other, window)),
    }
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

async fn rate<D: Numbered>(consumers: usize, buffer: usize, item: D, window: Duration) -> Rate {
    Stage::set(consumers, buffer)
        .await
        .item_rate(item, window)
        .await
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
