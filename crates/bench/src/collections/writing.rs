//! Benchmarks of concurrent writes, with and without watchers.

use {
    super::maps::{BATCH, Maps, Numbers, key, value},
    crate::{
        measure::{Counter, Rate, abort},
        report::Outcome,
    },
    core::time::Duration,
    mosaik::{collections::Update, futures::StreamExt},
    std::sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    tokio::task::JoinHandle,
};

const CONCURRENCY: usize = 64;
const BATCHES: usize = 4;
const WATCHERS: usize = 4;

pub(super) struct Writing {
    /// Entries written.
    pub(super) counter: Counter,
    tasks: Vec<JoinHandle<()>>,
}

impl Writing {
    /// Spawns `tasks` writers, assigned to `maps` round-robin. They write `each` entries per call
    /// and cycle through `keys` distinct keys.
    pub(super) fn start(maps: &[Numbers], tasks: usize, each: u64, keys: u64) -> Self {
        let (counter, next) = (Counter::default(), Arc::new(AtomicU64::new(0)));
        let maps = maps.iter().cycle().take(tasks);
        let tasks = maps.map(|map| {
            let (map, counter, next) = (map.clone(), counter.clone(), Arc::clone(&next));
            tokio::spawn(async move {
                loop {
                    let first = next.fetch_add(each, Ordering::Relaxed);
                    if each == 1 {
                        let written = map.insert(key(first % keys), value());
                        written.await.expect("written");
                    } else {
                        let entries = (first..first + each).map(|nth| (key(nth % keys), value()));
                        map.extend(entries).await.expect("written");
                    }
                    counter.add(each as usize);
                }
            })
        });
        Self {
            tasks: tasks.collect(),
            counter,
        }
    }

    pub(super) async fn stop(self) {
        abort(self.tasks).await;
    }
}

pub(crate) async fn rate(maps: &[Numbers], (tasks, each): (usize, u64), window: Duration) -> Rate {
    let writing = Writing::start(maps, tasks, each, u64::MAX);
    let rate = writing.counter.rate(window).await;
    writing.stop().await;
    rate
}

/// Measures the entries written per second to a map on three nodes. `what` holds the number of
/// writer tasks and the number of entries per call.
async fn on_three_nodes(what: (usize, u64), at_leader: bool, window: Duration) -> Outcome {
    let maps = Maps::open(3, 0, None).await;
    let writers = if at_leader {
        vec![maps.leader().clone()]
    } else {
        maps.maps.clone()
    };
    let rate = rate(&writers, what, window).await;
    drop(writers);
    maps.close().await;
    Outcome::alone(rate.a_second)
}

pub(super) async fn inserts(at_leader: bool, window: Duration) -> Outcome {
    on_three_nodes((CONCURRENCY, 1), at_leader, window).await
}

pub(super) async fn extends(window: Duration) -> Outcome {
    on_three_nodes((BATCHES, BATCH), true, window).await
}

/// Measures the write rate with watchers, relative to the rate without.
pub(super) async fn watched(window: Duration) -> Outcome {
    let maps = Maps::open(3, 0, None).await;
    // Measure without watchers first, because a map that was ever watched keeps recording changes.
    let alone = rate(&maps.maps, (CONCURRENCY, 1), window).await;
    let told = Counter::default();
    let watchers: Vec<_> = (0..WATCHERS)
        .map(|nth| {
            let mut changes = maps.maps[nth % maps.maps.len()].changes();
            let told = told.clone();
            tokio::spawn(async move {
                while let Some(update) = changes.next().await {
                    match update {
                        Update::Changed { changes, .. } => told.add(changes.len()),
                        Update::Content { has_missed, .. } => {
                            assert!(!has_missed, "a watcher missed changes");
                        }
                        other => unreachable!("{other:?}"),
                    }
                }
            })
        })
        .collect();
    let writing = Writing::start(&maps.maps, CONCURRENCY, 1, u64::MAX);
    let watched = writing.counter.rate(window).await;
    writing.stop().await;
    assert_ne!(told.get(), 0, "no watcher received a change");
    abort(watchers).await;
    maps.close().await;
    Outcome::rates(watched, alone)
}
