//! [`Load`]: measures a shard's calls, keeps its gauges, and describes it in reports.

use {
    super::{adapter::ReplicaQuery, host::Host},
    core::time::Duration,
    mosaik_groups::{Consistency, MachineShard},
    mosaik_machines::{Pair, Status},
    mosaik_peers::util::{
        NetworkId,
        inspection::report::{GaugeReport, MachineReport},
        label, meter, report,
    },
    parking_lot::Mutex,
    std::{sync::Arc, time::Instant},
    tokio::time::sleep,
};

/// A report shows the longest call of the current period and the one before.
const PERIOD: Duration = Duration::from_mins(1);
/// The shortest time between two calls of the machine's `gauges`.
const GAUGES_INTERVAL: Duration = Duration::from_secs(1);
/// Each gauge is a series of the metrics, and a part of every report.
const MAX_GAUGES: usize = 64;

meter! {
    /// The metrics of one shard on one node.
    struct Metrics {
        apply: Histogram("mosaik.machines.apply.seconds", "Time to apply one log entry", Seconds),
        query: Histogram("mosaik.machines.query.seconds", "Time to answer one query", Seconds),
    }
}

/// The longest call of each of the last two periods that had any, with the period's number.
#[derive(Default)]
struct Longest([(u64, Duration); 2]);

impl Longest {
    fn note(&mut self, period: u64, took: Duration) {
        let (known, longest) = &mut self.0[(period % 2) as usize];
        if core::mem::replace(known, period) != period {
            *longest = Duration::ZERO;
        }
        *longest = took.max(*longest);
    }

    fn micros(&self, period: u64) -> u64 {
        let recent = self.0.iter().filter(|(known, _)| known + 1 >= period);
        let longest = recent.map(|(_, took)| took.as_micros() as u64).max();
        longest.unwrap_or(0)
    }
}

#[derive(Clone, Copy)]
pub(super) enum Call {
    Apply,
    Query,
}

pub(super) struct Load {
    shard: MachineShard,
    metrics: Metrics,
    started: Instant,
    /// Indexed by [`Call`].
    longest: Mutex<[Longest; 2]>,
    gauges: Mutex<Vec<GaugeReport>>,
}

/// Measures a call until it is dropped.
pub(super) struct Stopwatch(Arc<Load>, Call, Instant);

impl Drop for Stopwatch {
    fn drop(&mut self) {
        let (Self(load, call, began), now) = (&*self, Instant::now());
        let took = now - *began;
        match call {
            Call::Apply => load.metrics.apply.record(took),
            Call::Query => load.metrics.query.record(took),
        }
        load.longest.lock()[*call as usize].note(load.period(now), took);
    }
}

impl Load {
    pub(super) fn new(network: &NetworkId, shard: &MachineShard) -> Arc<Self> {
        Arc::new(Self {
            metrics: Metrics::new(&[
                label("network", network),
                ("machine", shard.name.to_string()),
                ("shard", shard.shard.index.to_string()),
            ]),
            shard: shard.clone(),
            started: Instant::now(),
            longest: Mutex::default(),
            gauges: Mutex::default(),
        })
    }

    fn period(&self, now: Instant) -> u64 {
        (now - self.started).as_secs() / PERIOD.as_secs()
    }

    pub(super) fn measure(self: &Arc<Self>, call: Call) -> Stopwatch {
        Stopwatch(Arc::clone(self), call, Instant::now())
    }

    pub(super) fn set_gauges(&self, gauges: Vec<(&'static str, f64)>) {
        let gauges = gauges.into_iter().take(MAX_GAUGES).map(|(name, value)| {
            let name = name.to_owned();
            report!(GaugeReport { name, value })
        });
        *self.gauges.lock() = gauges.collect();
    }

    /// Describes the shard, apart from its versions and its number of outputs.
    pub(super) fn report(&self, status: &Status) -> MachineReport {
        let ([apply, query], period) = (&*self.longest.lock(), self.period(Instant::now()));
        let named: u64 = status.named.values().map(|backlog| backlog.waiting).sum();
        report!(MachineReport {
            unstored_outputs: if status.has_topic {
                status.held_outputs + named
            } else {
                0
            },
            name: self.shard.name.to_string(),
            shard: self.shard.shard.index,
            unconfirmed_commands: status.pairs.values().map(Pair::unconfirmed).sum(),
            bytes: Some(status.state_bytes).filter(|bytes| *bytes > 0),
            timers: status.timers,
            skips: status.skips,
            longest_apply_us: apply.micros(period),
            longest_query_us: query.micros(period),
            gauges: self.gauges.lock().clone(),
        })
    }
}

/// Has the replica refresh its gauges while the log advances.
#[mosaik_macros::precompiled]
pub(super) async fn refresh_gauges(host: Host) {
    let mut progress = host.group.shared().progress.subscribe();
    loop {
        // The query fails while the member catches up or has stopped. Catching up ends with progress.
        drop(host.ask(ReplicaQuery::Gauges, Consistency::Weak).await);
        sleep(GAUGES_INTERVAL).await;
        if progress.changed().await.is_err() {
            return;
        }
    }
}

#[test]
fn the_longest_call_is_forgotten_after_the_next_period() {
    let mut longest = Longest::default();
    for (period, micros) in [(0, 9), (0, 2), (1, 5)] {
        longest.note(period, Duration::from_micros(micros));
    }
    assert_eq!([1, 2, 3].map(|period| longest.micros(period)), [9, 5, 0]);
    longest.note(2, Duration::from_micros(1));
    assert_eq!(longest.micros(2), 5);
}
