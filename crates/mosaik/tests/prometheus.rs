//! Pins the metric names and labels that the Prometheus exporter serves. This is a separate binary
//! because the metrics recorder is process-wide.

#![cfg(feature = "prometheus")]

mod support;

use {
    futures::{SinkExt, StreamExt},
    mosaik::{
        Digest, Group, Network, StreamId, Tag,
        collections::{CollectionConfig, Map},
        deployments::{Configuration, Deployment, Instance},
        network::NetworkError,
        primitives::ShortFmtExt,
        streams::{Consumer, Producer, consumer::ConsumerEvent},
    },
    std::{
        net::{Ipv4Addr, SocketAddr, TcpListener},
        sync::atomic::{AtomicU32, Ordering},
        time::{Duration, Instant},
    },
    support::{
        groups::{Counter, all_online, join_with, together},
        isolated, network_id, node_knowing, start_node, succeeds, until, within,
    },
    testkit::{TempDir, seconds, test_command},
    tokio::io::{AsyncReadExt, AsyncWriteExt},
};

async fn scrape(address: SocketAddr) -> String {
    let mut connection = tokio::net::TcpStream::connect(address).await.unwrap();
    let request = b"GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    connection.write_all(request).await.unwrap();
    let mut answer = String::new();
    connection.read_to_string(&mut answer).await.unwrap();
    answer
}

/// Returns a free address. Its port is below the ephemeral range, so the OS will not assign it to
/// another socket before the test binds it.
fn free_address() -> SocketAddr {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    loop {
        let number = std::process::id() * 16 + NEXT.fetch_add(1, Ordering::Relaxed);
        let port = 10_000 + (number % 20_000) as u16;
        if let Ok(free) = TcpListener::bind((Ipv4Addr::LOCALHOST, port)) {
            return free.local_addr().unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metrics_are_served_and_count_what_happened() {
    let address = free_address();
    let id = network_id();
    let a = start_node(isolated(id).with_prometheus_addr(address)).await;
    let b = node_knowing(id, &a).await;
    let mut producer = a.streams().produce::<u32>();
    let mut consumer = b.streams().consume::<u32>();
    for n in 0..10 {
        succeeds("send", producer.send(n)).await;
        assert_eq!(within("recv", consumer.recv()).await, Some(n));
    }
    let expected = [
        ("mosaik_streams_producer_items_sent", "10"),
        ("mosaik_streams_consumer_items_received", "10"),
        ("mosaik_streams_datums_total", "20"),
        ("mosaik_streams_producer_consumers", "1"),
        ("mosaik_streams_consumer_producers", "1"),
        ("mosaik_streams_producers_active", "1"),
        ("mosaik_streams_consumers_active", "1"),
        ("mosaik_streams_producer_consumers_accepted", "1"),
        ("mosaik_streams_connections_accepted", "1"),
        ("mosaik_discovery_catalog_size", ""),
        ("mosaik_network_connections_opened", ""),
        ("mosaik_network_egress_bytes", ""),
    ];
    // Poll, because sampled metrics are only updated periodically.
    let shown = within("all metrics", async {
        loop {
            let page = scrape(address).await;
            let has = |(name, value): &(&str, &str)| {
                page.lines()
                    .any(|line| line.starts_with(&format!("{name}{{")) && line.ends_with(value))
            };
            if expected.iter().all(has) {
                break page;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    })
    .await;
    assert!(
        shown.contains("# HELP mosaik_streams_datums_total "),
        "described"
    );
    every_documented_metric_is_served(address, id, &a, b).await;

    let second = isolated(id).with_prometheus_addr(address).build().await;
    assert!(
        matches!(second, Err(NetworkError::Prometheus(_))),
        "the address is taken"
    );
}

// Guarantees: N1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_start_releases_the_metrics_address() {
    let id = network_id();
    let directory = TempDir::new("data");
    let holder = start_node(isolated(id).with_data_dir(directory.path())).await;
    let address = free_address();
    let attempt = || {
        isolated(id)
            .with_data_dir(directory.path())
            .with_prometheus_addr(address)
            .build()
    };
    for _ in 0..2 {
        let refused = attempt().await;
        assert!(
            matches!(refused, Err(NetworkError::DataDir(_))),
            "{refused:?}"
        );
    }
    holder.close().await;
    let started = attempt().await.unwrap();
    assert!(scrape(address).await.contains("# HELP mosaik_network_"));
    started.close().await;
}

// Guarantees: N1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_network_serves_the_metrics_of_the_process_until_it_is_closed() {
    let ids = [network_id(), network_id()];
    let addresses = [free_address(), free_address()];
    let start = |n: usize| isolated(ids[n]).with_prometheus_addr(addresses[n]).build();
    let first = start(0).await.unwrap();
    let second = start(1).await.unwrap();
    for address in addresses {
        let page = scrape(address).await;
        for id in ids {
            let label = format!("network=\"{}\"", id.short());
            assert!(page.contains(&label), "{label} at {address} in\n{page}");
        }
    }
    first.close().await;
    drop(TcpListener::bind(addresses[0]).expect("the address is free again"));
    assert!(scrape(addresses[1]).await.starts_with("HTTP/1.1 200 OK"));
    let again = start(0).await.unwrap();
    assert!(scrape(addresses[0]).await.starts_with("HTTP/1.1 200 OK"));
    again.close().await;
    second.close().await;
}

/// Whether a metric is labelled by network, stream or group.
#[derive(Clone, Copy)]
enum Of {
    Network,
    Stream,
    Group,
}

use Of::{Group as G, Network as N, Stream as S};

/// Each metric's name, scope and minimum value after [`eventful`]. If several nodes set the
/// same gauge, its value is not checked, because it depends on which node wrote last.
const COUNTERS: &[(&str, Of, f64)] = &[
    ("mosaik.network.connections.opened", N, 1.0),
    ("mosaik.network.egress.bytes", N, 1.0),
    ("mosaik.network.ingress.bytes", N, 1.0),
    ("mosaik.discovery.catalog.syncs", N, 1.0),
    ("mosaik.discovery.peers.discovered", N, 1.0),
    ("mosaik.discovery.peers.updated", N, 1.0),
    ("mosaik.discovery.peers.departed", N, 1.0),
    ("mosaik.streams.producer.consumers.accepted", S, 2.0),
    ("mosaik.streams.producer.consumers.rejected", S, 1.0),
    ("mosaik.streams.producer.items.sent", S, 2.0),
    ("mosaik.streams.producer.items.dropped", S, 3.0),
    ("mosaik.streams.producer.bytes.sent", S, 2.0),
    ("mosaik.streams.connections.accepted", S, 2.0),
    ("mosaik.streams.connections.rejected", S, 1.0),
    ("mosaik.streams.consumer.items.received", S, 2.0),
    ("mosaik.streams.consumer.bytes.received", S, 2.0),
    ("mosaik.streams.datums.total", S, 4.0),
    ("mosaik.streams.bytes.total", S, 4.0),
    ("mosaik.groups.bonds.bytes.sent", G, 1.0),
    ("mosaik.groups.bonds.bytes.received", G, 1.0),
    ("mosaik.groups.bonds.messages.sent", G, 1.0),
    ("mosaik.groups.bonds.messages.received", G, 1.0),
    ("mosaik.groups.raft.elections", G, 1.0),
    ("mosaik.groups.raft.leader.changes", G, 1.0),
];

const GAUGES: &[(&str, Of, f64)] = &[
    ("mosaik.discovery.catalog.size", N, 1.0),
    ("mosaik.discovery.gossip.neighbors", N, 0.0),
    ("mosaik.streams.producers.active", N, 2.0),
    ("mosaik.streams.producer.consumers", S, 1.0),
    ("mosaik.streams.consumers.active", N, 2.0),
    ("mosaik.streams.consumer.producers", S, 1.0),
    ("mosaik.groups.active", N, 2.0),
    ("mosaik.groups.bonds.active", G, 1.0),
    ("mosaik.groups.raft.committed", G, 3.0),
    ("mosaik.groups.raft.committee.voters", G, 1.0),
    ("mosaik.groups.raft.committee.non_voters", G, 0.0),
    ("mosaik.groups.raft.committee.size", G, 1.0),
];

/// Keeps alive the handles that the gauges count.
struct Kept {
    stream: StreamId,
    groups: Vec<Group<Counter>>,
    _ends: (Producer<u32>, Consumer<u32>, Network),
}

/// Exercises the metrics: peer churn, a consumer that is refused and misses items, and commits.
async fn eventful(id: Digest, a: &Network, b: Network) -> Kept {
    let stream = StreamId::from("counted");
    let mut producer = a
        .streams()
        .producer::<u32>()
        .with_stream_id(stream)
        .require(|peer| peer.tags().contains(&Tag::from("reader")))
        .online_when(|conditions| conditions.minimum_of(0))
        .build()
        .unwrap();
    let mut consumer = b.streams().consumer::<u32>().with_stream_id(stream).build();
    let mut events = consumer.events();
    within("refused", async {
        while !matches!(events.next().await, Some(ConsumerEvent::Refused { .. })) {}
    })
    .await;
    b.discovery().add_tags("reader");
    within("admitted", producer.when().subscribed()).await;
    producer.send(1).await.unwrap();
    assert_eq!(within("recv", consumer.recv()).await, Some(1));
    b.discovery().remove_tags("reader");
    within("cut", producer.when().unsubscribed()).await;
    for missed in 2..5 {
        producer.send(missed).await.unwrap();
    }
    b.discovery().add_tags("reader");
    within("admitted again", producer.when().subscribed()).await;
    producer.send(5).await.unwrap();
    assert_eq!(within("the gap", consumer.recv()).await, None);
    assert_eq!(consumer.take_gap().unwrap().missed, Some(3));
    assert_eq!(within("recv", consumer.recv()).await, Some(5));

    let c = node_knowing(id, a).await;
    let join = |node: &Network| join_with(node, together(3));
    let mut groups = [a, &b, &c].map(join).to_vec();
    all_online(&groups).await;
    for group in &groups {
        succeeds("executed", group.execute(1)).await;
    }
    drop(groups.pop());
    let left = c.local().id();
    c.close().await;
    until("the third has left", || {
        a.discovery().catalog().get(&left).is_none()
    })
    .await;
    Kept {
        stream,
        groups,
        _ends: (producer, consumer, b),
    }
}

/// Sums the series of a metric that have all `labels`. Returns `None` if no series matches.
fn value(page: &str, name: &str, labels: &[String]) -> Option<f64> {
    let series = page.lines().filter_map(|line| {
        let (of, rest) = line.split_once('{')?;
        let (shown, value) = rest.split_once("} ")?;
        let has = |label: &String| shown.split(',').any(|one| one == label);
        (of == name && labels.iter().all(has)).then(|| value.trim().parse::<f64>().ok())?
    });
    series.fold(None, |sum, value| Some(sum.unwrap_or(0.0) + value))
}

async fn every_documented_metric_is_served(
    address: SocketAddr,
    id: Digest,
    a: &Network,
    b: Network,
) {
    let kept = eventful(id, a, b).await;
    let label = |key: &str, id: &Digest| format!("{key}=\"{}\"", id.short());
    let network = label("network", &id);
    let labels = |of: Of| match of {
        N => vec![network.clone()],
        S => vec![network.clone(), label("stream", &kept.stream)],
        G => vec![network.clone(), label("group", kept.groups[0].id())],
    };
    let missing = |page: &str| -> Vec<String> {
        let kinds = [("counter", COUNTERS), ("gauge", GAUGES)];
        let all = kinds
            .iter()
            .flat_map(|(kind, rows)| rows.iter().map(move |row| (*kind, row)));
        all.filter_map(|(kind, (name, of, least))| {
            let name = name.replace('.', "_");
            let found = value(page, &name, &labels(*of));
            let known = page.contains(&format!("# TYPE {name} {kind}\n"))
                && page.contains(&format!("# HELP {name} "));
            (!known || found.is_none_or(|found| found < *least))
                .then(|| format!("{kind} {name}: described {known}, {found:?} of {least}"))
        })
        .collect()
    };
    // Poll, because sampled metrics are only updated periodically.
    let deadline = Instant::now() + seconds(60);
    loop {
        let page = scrape(address).await;
        let missing = missing(&page);
        if missing.is_empty() {
            matches_the_reference(&page);
            break;
        }
        assert!(Instant::now() < deadline, "{missing:#?} in\n{page}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Checks the type and labels of each series against `docs/metrics.md`.
fn matches_the_reference(page: &str) {
    let reference = include_str!("../../../docs/metrics.md");
    let (mut name, mut kind) = ("", "");
    for line in page.lines() {
        if let Some(declared) = line.strip_prefix("# TYPE ") {
            (name, kind) = declared.split_once(' ').unwrap();
        } else if line.starts_with("mosaik_") {
            let labels = line.split(['{', ',']).filter_map(|it| it.split_once("=\""));
            let labels = labels.map(|(key, _)| key);
            let labels = labels.filter(|key| !matches!(*key, "network" | "quantile"));
            let labels: Vec<_> = labels.map(|key| format!("`{key}`")).collect();
            let labels = if labels.is_empty() {
                "–".to_owned()
            } else {
                labels.join(", ")
            };
            let row = format!("| `{name}` | {kind} | {labels} |");
            assert!(reference.contains(&row), "docs/metrics.md lacks {row}");
        }
    }
}

/// Runs `test` in a child process, which has no recorder yet. Returns `true` only in the child.
fn is_alone(test: &str) -> bool {
    const ALONE: &str = "MOSAIK_TEST_IS_ALONE";
    if std::env::var_os(ALONE).is_some() {
        return true;
    }
    let ended = test_command(None, test).env(ALONE, "1").output();
    let ended = ended.expect("the program of this test runs");
    let said = String::from_utf8_lossy(&ended.stdout);
    assert!(
        ended.status.success() && said.contains("1 passed"),
        "{said}{}",
        String::from_utf8_lossy(&ended.stderr)
    );
    false
}

/// Starts two nodes with stream and group activity. Returns their handles and the expected metrics.
async fn busy(id: Digest) -> (impl Sized, Vec<(&'static str, f64)>) {
    let a = support::node(id).await;
    let b = node_knowing(id, &a).await;
    let mut producer = a.streams().produce::<u32>();
    let mut consumer = b.streams().consume::<u32>();
    for n in 0..10 {
        succeeds("send", producer.send(n)).await;
        assert_eq!(within("recv", consumer.recv()).await, Some(n));
    }
    let group = join_with(&a, together(1));
    within("online", group.when().online()).await;
    succeeds("executed", group.execute(1)).await;
    let expected = vec![
        ("mosaik_streams_producer_items_sent", 10.0),
        ("mosaik_streams_datums_total", 20.0),
        ("mosaik_streams_producers_active", 1.0),
        ("mosaik_streams_producer_consumers", 1.0),
        ("mosaik_streams_consumers_active", 1.0),
        ("mosaik_groups_active", 1.0),
        ("mosaik_groups_raft_elections", 1.0),
        ("mosaik_groups_raft_committee_voters", 1.0),
    ];
    ((a, b, producer, consumer, group), expected)
}

fn shows(page: &str, id: Digest, expected: &[(&str, f64)]) {
    let network = format!("network=\"{}\"", id.short());
    for (name, expected) in expected {
        let found = value(page, name, std::slice::from_ref(&network));
        assert_eq!(found, Some(*expected), "{name} in\n{page}");
        assert!(
            page.contains(&format!("# HELP {name} ")),
            "{name} is described"
        );
    }
}

// Guarantees: N1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn networks_that_started_before_the_first_exporter_are_counted_from_their_start() {
    if !is_alone("networks_that_started_before_the_first_exporter_are_counted_from_their_start") {
        return;
    }
    let id = network_id();
    let (kept, expected) = busy(id).await;
    let address = free_address();
    let serving = start_node(isolated(network_id()).with_prometheus_addr(address)).await;
    shows(&scrape(address).await, id, &expected);

    // The thread that drains histogram samples must keep running after the network closes.
    // Otherwise the samples would pile up.
    serving.close().await;
    let threads = std::fs::read_dir("/proc/self/task").unwrap();
    let mut names =
        threads.filter_map(|thread| std::fs::read_to_string(thread.ok()?.path().join("comm")).ok());
    assert!(names.any(|name| name.trim() == "mosaik-metrics"));
    drop(kept);
}

// Guarantees: N1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_program_can_install_its_own_recorder_at_any_time() {
    if !is_alone("a_program_can_install_its_own_recorder_at_any_time") {
        return;
    }
    let id = network_id();
    let (kept, expected) = busy(id).await;
    let recorder = metrics_exporter_prometheus::PrometheusBuilder::new().build_recorder();
    let own = recorder.handle();
    assert!(
        metrics::set_global_recorder(recorder).is_ok(),
        "nobody took its place"
    );
    // The new recorder is picked up at the next metric update.
    until("counted", || own.render().contains("mosaik_groups_active")).await;
    shows(&own.render(), id, &expected);
    let refused = isolated(id).with_prometheus_addr(free_address()).build();
    assert!(matches!(refused.await, Err(NetworkError::Prometheus(_))));
    drop(kept);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn collections_report_their_size() {
    if !is_alone("collections_report_their_size") {
        return;
    }
    let (id, address) = (network_id(), free_address());
    let node = start_node(isolated(id).with_prometheus_addr(address)).await;
    let config = CollectionConfig::default().with_consensus(together(1));
    let map = Map::<u8, u8>::writer_with_config(&node, "map", config);
    within("online", map.when().online()).await;
    succeeds("written", map.extend([(1, 1), (2, 2), (3, 3)])).await;
    let expected = [
        ("mosaik_collections_map_size", 3.0),
        ("mosaik_collections_syncs_started", 0.0),
    ];
    shows(&scrape(address).await, id, &expected);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deployments_count_each_mismatch_once() {
    #[derive(Configuration)]
    struct Config {
        #[intent]
        instance: Instance,
    }
    mosaik::deployment!(Shop for Config, "shop", schema: 1;);

    if !is_alone("deployments_count_each_mismatch_once") {
        return;
    }
    let (id, address) = (network_id(), free_address());
    let node = start_node(isolated(id).with_prometheus_addr(address)).await;
    let (name, labels) = (
        "mosaik_deployments_mismatch",
        [r#"instance="shop/a""#.to_owned()],
    );
    let mut servers = Vec::new();
    // Each new epoch is a mismatch for every earlier one.
    for (epoch, expected) in [(0, 0.0), (1, 1.0), (2, 3.0)] {
        let instance = Instance::new("a").with_epoch(epoch);
        servers.push(Shop::serve(&node, &Config { instance }).unwrap());
        within("the count", async {
            while value(&scrape(address).await, name, &labels) != Some(expected) {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn gauges_for_alerts_follow_the_report_and_are_withdrawn() {
    use mosaik::tickets::{ChronoDuration, EdDsaSigningKey, Jwt, JwtTicketBuilder};
    if !is_alone("gauges_for_alerts_follow_the_report_and_are_withdrawn") {
        return;
    }
    let (id, address) = (network_id(), free_address());
    let node = start_node(isolated(id).with_prometheus_addr(address)).await;
    let config = CollectionConfig::default().with_consensus(together(3));
    let map = Map::<u8, u8>::writer_with_config(&node, "a secret name", config);
    let tickets =
        JwtTicketBuilder::new(EdDsaSigningKey::random()).expires_in(ChronoDuration::zero());
    node.discovery()
        .add_ticket(tickets.build(&node.local().id()));
    let scraped_with = async |problems: f64| {
        let kind = [r#"kind="expired_ticket""#, r#"severity="error""#].map(str::to_owned);
        loop {
            let text = scrape(address).await;
            if value(&text, "mosaik_problems", &kind) == Some(problems) {
                return text;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    within("the problem", scraped_with(1.0)).await;
    // The first scrape may have interrupted the update.
    let text = scraped_with(1.0).await;
    assert_eq!(value(&text, "mosaik_groups_can_lose", &[]), Some(-1.0));
    let expiry = value(&text, "mosaik_tickets_expiry", &[]).unwrap();
    assert!(
        (expiry - chrono::Utc::now().timestamp() as f64).abs() < 600.0,
        "{expiry}"
    );
    assert!(!text.contains("a secret name"));
    drop(map);
    node.discovery().remove_tickets_of(Jwt::CLASS);
    within("its end", scraped_with(0.0)).await;
    let text = scraped_with(0.0).await;
    assert!(value(&text, "mosaik_groups_can_lose", &[]).is_some_and(f64::is_nan));
}
