//! Counts what should not happen on a node, from its log, its metrics and its map's status.

use {
    metrics::{Counter, Gauge, Histogram, Key, KeyName, Recorder, SharedString, Unit},
    mosaik::groups::GroupStatus,
    serde::{Deserialize, Serialize},
    std::{
        fmt::{self, Write},
        sync::{
            Arc, LazyLock,
            atomic::{AtomicU64, Ordering::Relaxed},
        },
        time::{Duration, Instant},
    },
    tracing::{Event, Level, Metadata, Subscriber, field::Field, span},
};

const STATUS_INTERVAL: Duration = Duration::from_millis(50);

static COUNTS: LazyLock<Incidents<Arc<AtomicU64>>> = LazyLock::new(Incidents::default);

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Incidents<T = u64> {
    /// Changes of the term or the leader.
    pub(super) elections: T,
    /// Links that were lost, and voters that were removed.
    pub(super) deaths: T,
    /// Failed writes and calls, and items out of order.
    pub(super) failures: T,
    pub(super) warnings: T,
}

/// Starts to count warnings and lost links, and to print the log of node `number`.
pub(super) fn install(number: usize) -> super::Result<()> {
    let level = std::env::var("RUST_LOG").ok();
    let level = level.and_then(|level| level.parse().ok());
    tracing::subscriber::set_global_default(Log {
        number,
        level: level.unwrap_or(Level::WARN).max(Level::WARN),
        started: Instant::now(),
    })?;
    Ok(metrics::set_global_recorder(LostLinks)?)
}

/// Returns the incidents since the last call.
pub(super) fn take() -> Incidents {
    Incidents {
        elections: COUNTS.elections.swap(0, Relaxed),
        deaths: COUNTS.deaths.swap(0, Relaxed),
        failures: COUNTS.failures.swap(0, Relaxed),
        warnings: COUNTS.warnings.swap(0, Relaxed),
    }
}

pub(super) fn failed(why: impl fmt::Display) {
    // One cause usually fails many operations.
    if COUNTS.failures.fetch_add(1, Relaxed) == 0 {
        eprintln!("{why}");
    }
}

/// Counts the elections and removals that a group's `status` shows.
pub(super) async fn watch(status: impl Fn() -> GroupStatus) {
    let mut before = status();
    loop {
        tokio::time::sleep(STATUS_INTERVAL).await;
        let now = status();
        if (now.lineage, now.term, now.leader) != (before.lineage, before.term, before.leader) {
            COUNTS.elections.fetch_add(1, Relaxed);
        }
        let removed = before.voters().filter(|one| !now.members.contains(one));
        COUNTS.deaths.fetch_add(removed.count() as u64, Relaxed);
        before = now;
    }
}

struct Log {
    number: usize,
    level: Level,
    started: Instant,
}

impl Subscriber for Log {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        let is_ours = metadata.target().starts_with("mosaik");
        metadata.is_event() && *metadata.level() <= if is_ours { self.level } else { Level::WARN }
    }

    fn event(&self, event: &Event<'_>) {
        let (level, target) = (*event.metadata().level(), event.metadata().target());
        if level <= Level::WARN {
            COUNTS.warnings.fetch_add(1, Relaxed);
        }
        let (number, seconds) = (self.number, self.started.elapsed().as_secs_f64());
        let mut line = format!("node {number} at {seconds:.3} s: {level} {target}");
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            write!(line, " {field}={value:?}").expect("a string accepts any text");
        });
        eprintln!("{line}");
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}

struct LostLinks;

impl Recorder for LostLinks {
    fn register_counter(&self, key: &Key, _: &metrics::Metadata<'_>) -> Counter {
        match key.name() {
            "mosaik.network.connections.lost" => Counter::from_arc(Arc::clone(&COUNTS.deaths)),
            _ => Counter::noop(),
        }
    }

    fn register_gauge(&self, _: &Key, _: &metrics::Metadata<'_>) -> Gauge {
        Gauge::noop()
    }

    fn register_histogram(&self, _: &Key, _: &metrics::Metadata<'_>) -> Histogram {
        Histogram::noop()
    }

    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
}
