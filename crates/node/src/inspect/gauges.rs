//! Exports the parts of a report that alerts need as metrics.
//!
//! Anybody may be able to read metrics, and a collection's name is its key, so streams and groups
//! are labelled with their ids, as in all other metrics. The name of a topic
//! or a machine is no secret.

use {
    super::{MachineReport, Report},
    crate::subsystems::Subsystems,
    chrono::Utc,
    core::time::Duration,
    metrics::Label,
    mosaik_peers::util::{inspection::plan::Plan, late, meter},
    mosaik_primitives::ShortFmtExt,
    std::{collections::BTreeMap, sync::Arc},
};

const INTERVAL: Duration = Duration::from_secs(5);

const PROBLEMS: &str = "mosaik.problems";
const STREAM_LAG: &str = "mosaik.streams.lag";
const GROUP_LAG: &str = "mosaik.groups.lag";
const CAN_LOSE: &str = "mosaik.groups.can_lose";
const TOPIC_BYTES: &str = "mosaik.topics.bytes";
const TOPIC_MAX_BYTES: &str = "mosaik.topics.max_bytes";
const TOPIC_ITEMS: &str = "mosaik.topics.items";
const TOPIC_LAG: &str = "mosaik.topics.lag";
const DEAD_LETTERS: &str = "mosaik.topics.dead_letters";
const MISSED: &str = "mosaik.topics.missed";
const MACHINE_BYTES: &str = "mosaik.machines.bytes";
const TIMERS: &str = "mosaik.machines.timers";
const UNCONFIRMED: &str = "mosaik.machines.unconfirmed_commands";
const UNSTORED: &str = "mosaik.machines.unstored_outputs";
const SKIPS: &str = "mosaik.machines.skips";
const MACHINE_GAUGE: &str = "mosaik.machines.gauge";
const EXPIRY: &str = "mosaik.tickets.expiry";
const PLAN: &str = "mosaik.servers.plan";
const SPARES: &str = "mosaik.servers.spares";
const MISSING: &str = "mosaik.servers.missing";
const UNCOPIED: &str = "mosaik.servers.uncopied_groups";

pub(crate) fn describe() {
    meter! {
        describe Health:
        Gauge(PROBLEMS, "Problems of this node, by kind and severity"),
        Gauge(STREAM_LAG, "Items that the slowest consumer has not confirmed, or that a local consumer has not read"),
        Gauge(GROUP_LAG, "Committed commands that this node has not applied"),
        Gauge(CAN_LOSE, "Voters that may still fail, or -1 without a leader"),
        Gauge(TOPIC_BYTES, "Size of a topic's items"),
        Gauge(TOPIC_MAX_BYTES, "Limit on the size of a topic's items"),
        Gauge(TOPIC_ITEMS, "Items that a topic retains"),
        Gauge(TOPIC_LAG, "Items that a consumer group has not acknowledged"),
        Gauge(DEAD_LETTERS, "Items that a consumer group has given up"),
        Gauge(MISSED, "Unacknowledged items of a consumer group that retention has removed"),
        Gauge(MACHINE_BYTES, "Encoded size of a shard's state"),
        Gauge(TIMERS, "Timers that a shard has set"),
        Gauge(UNCONFIRMED, "Commands of a shard that other shards have not confirmed"),
        Gauge(UNSTORED, "Outputs of a shard that no topic has stored yet"),
        Gauge(SKIPS, "Commands that a shard has skipped"),
        Gauge(MACHINE_GAUGE, "A gauge of the program's own"),
        Gauge(EXPIRY, "When a ticket of this node expires, in Unix seconds"),
        Gauge(PLAN, "1 for the state of the servers' plan"),
        Gauge(SPARES, "Running spares that are not retired"),
        Gauge(MISSING, "Listed servers that are not running"),
        Gauge(UNCOPIED, "Groups that the running servers have yet to copy"),
    }
}

type Values = BTreeMap<(&'static str, Vec<Label>), f64>;

/// The values that were last exported. Dropping them withdraws them.
struct Exported(Values);

impl Exported {
    fn replace(&mut self, values: Values) {
        // A recorder cannot forget a gauge, so give it a value on which no alert fires.
        for (name, labels) in self.0.keys().filter(|key| !values.contains_key(key)) {
            let is_count = ![CAN_LOSE, EXPIRY, MACHINE_GAUGE].contains(name);
            metrics::gauge!(*name, labels.clone()).set(if is_count { 0.0 } else { f64::NAN });
        }
        for ((name, labels), value) in &values {
            metrics::gauge!(*name, labels.clone()).set(*value);
        }
        self.0 = values;
    }
}

impl Drop for Exported {
    fn drop(&mut self) {
        self.replace(Values::new());
    }
}

/// Refreshes the gauges whenever the program has a metrics recorder.
pub(crate) async fn export(subsystems: Arc<Subsystems>) {
    let mut exported = Exported(Values::new());
    loop {
        tokio::time::sleep(INTERVAL).await;
        if late::has_recorder() {
            exported.replace(values(&super::report(&subsystems)));
        }
    }
}

pub(super) fn values(report: &Report) -> Values {
    let network = Label::new("network", report.network.id.short().to_string());
    let key = |name, label: &'static str, value: String| {
        (name, vec![network.clone(), Label::new(label, value)])
    };
    let mut values = Values::new();
    let mut raise = |key, value: f64| {
        let known = values.entry(key).or_insert(value);
        *known = known.max(value);
    };
    let producers = report.producers.iter().map(|producer| {
        let lags = producer.consumers.iter().map(|flow| flow.lag);
        (&producer.stream, lags.max().unwrap_or(0))
    });
    let consumers = report
        .consumers
        .iter()
        .map(|consumer| (&consumer.stream, consumer.unread));
    for (stream, lag) in producers.chain(consumers) {
        let id = stream.id.short().to_string();
        raise(key(STREAM_LAG, "stream", id), lag as f64);
    }
    for group in &report.groups {
        let id = group.group.id.short().to_string();
        let lag = group.committed.saturating_sub(group.applied);
        let can_lose = group.leader.and(group.can_lose).map_or(-1.0, f64::from);
        raise(key(GROUP_LAG, "group", id.clone()), lag as f64);
        raise(key(CAN_LOSE, "group", id), can_lose);
    }
    for topic in report
        .groups
        .iter()
        .filter_map(|group| group.topic.as_ref())
        .filter(|topic| topic.exists)
    {
        for (name, value) in [
            (TOPIC_BYTES, topic.bytes),
            (TOPIC_MAX_BYTES, topic.max_bytes),
            (TOPIC_ITEMS, topic.next - topic.first),
        ] {
            raise(key(name, "topic", topic.name.clone()), value as f64);
        }
        for group in &topic.groups {
            for (name, value) in [
                (TOPIC_LAG, group.lag),
                (DEAD_LETTERS, group.dead_letters),
                (MISSED, group.missed),
            ] {
                let mut key = key(name, "topic", topic.name.clone());
                key.1.push(Label::new("consumer_group", group.name.clone()));
                raise(key, value as f64);
            }
        }
    }
    let now = Utc::now().timestamp_millis();
    for ticket in &report.tickets {
        let expiry = ticket.expires_in_ms.map(|left| (now + left) as f64 / 1e3);
        let expiry = expiry.map_or(f64::INFINITY, f64::round);
        raise(key(EXPIRY, "ticket", ticket.name.clone()), expiry);
    }
    for problem in &report.problems {
        let mut key = key(PROBLEMS, "kind", problem.kind.replace(' ', "_"));
        let severity = if problem.is_error { "error" } else { "warning" };
        key.1.push(Label::new("severity", severity));
        *values.entry(key).or_default() += 1.0;
    }
    for machine in report.groups.iter().flat_map(|group| &group.machine) {
        add_machine(&mut values, &network, machine);
    }
    if let Some(plan) = &report.plan {
        values.insert(key(PLAN, "state", plan.state.to_string()), 1.0);
        values.extend(progress(plan).map(|(name, value)| ((name, vec![network.clone()]), value)));
    }
    values
}

fn add_machine(values: &mut Values, network: &Label, machine: &MachineReport) {
    let labels = vec![
        network.clone(),
        Label::new("machine", machine.name.clone()),
        Label::new("shard", machine.shard.to_string()),
    ];
    let counts = [
        (TIMERS, machine.timers),
        (UNCONFIRMED, machine.unconfirmed_commands),
        (UNSTORED, machine.unstored_outputs),
        (SKIPS, machine.skips),
    ];
    let bytes = machine.bytes.map(|bytes| (MACHINE_BYTES, bytes));
    for (name, value) in counts.into_iter().chain(bytes) {
        values.insert((name, labels.clone()), value as f64);
    }
    for gauge in &machine.gauges {
        let mut labels = labels.clone();
        labels.push(Label::new("name", gauge.name.clone()));
        values.insert((MACHINE_GAUGE, labels), gauge.value);
    }
}

fn progress(plan: &Plan) -> [(&'static str, f64); 3] {
    let (running, absent): (Vec<_>, Vec<_>) =
        plan.servers.iter().partition(|server| server.is_running);
    let spares = running
        .iter()
        .filter(|server| !server.is_listed && !server.is_holder && !server.is_retired);
    let missing = absent
        .iter()
        .filter(|server| server.is_listed || server.is_holder);
    let uncopied = running
        .iter()
        .map(|server| f64::from(server.groups.saturating_sub(server.copied)));
    [
        (SPARES, spares.count() as f64),
        (MISSING, missing.count() as f64),
        (UNCOPIED, uncopied.sum()),
    ]
}

#[test]
fn a_shard_exports_its_load_and_the_programs_gauges() {
    use mosaik_peers::util::report;

    let gauge = report!(super::GaugeReport {
        name: "debt".to_owned(),
        value: -2.0
    });
    let machine = report!(MachineReport {
        name: "bank".to_owned(),
        shard: 3,
        timers: 7,
        gauges: vec![gauge]
    });
    let (mut values, network) = (Values::new(), Label::new("network", "net"));
    add_machine(&mut values, &network, &machine);
    let mut labels = vec![
        network,
        Label::new("machine", "bank"),
        Label::new("shard", "3"),
    ];
    assert_eq!(values.get(&(TIMERS, labels.clone())), Some(&7.0));
    assert_eq!(values.get(&(MACHINE_BYTES, labels.clone())), None);
    labels.push(Label::new("name", "debt"));
    assert_eq!(values.get(&(MACHINE_GAUGE, labels)), Some(&-2.0));
}
