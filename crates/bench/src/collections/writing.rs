//! Benchmarks of concurrent writes, with and without watchers.

use {
    super::maps::{BATCH, Maps, Numbers, key, value},
    crate::{
        load::Load,
        measure::{Counter, Rate, abort},
        report::Outcome,
    },
    core::time::Duration,
    mosaik::{collections::Update, futures::StreamExt},
    std::sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

/// The loads, each as the number of writer tasks and the number of entries per call.
pub(crate) const INSERTS: (usize, u64) = (64, 1);
pub(crate) const EXTENDS: (usize, u64) = (4, BATCH);
const WATCHERS: usize = 4;

/// Spawns `tasks` writers, assigned to `maps` round-robin, and counts their entries. They write
/// `each` entries per call and cycle through `keys` distinct keys.
pub(super) fn load(maps: &[Numbers], tasks: usize, each: u64, keys: u64) -> Load {
    let maps = Arc::<[Numbers]>::from(maps);
    let next = Arc::new(AtomicU64::new(0));
    Load::start(tasks, move |task| {
        let maps = Arc::clone(&maps);
        let first = next.fetch_add(each, Ordering::Relaxed);
        async move {
            let map = &maps[task % maps.len()];
            if each == 1 {
                let written = map.insert(key(first % keys), value());
                written.await.expect("written");
            } else {
                let entries = (first..first + each).map(|nth| (key(nth % keys), value()));
                map.extend(entries).await.expect("written");
            }
            each as usize
        }
    })
}

pub(crate) async fn rate(maps: &[Numbers], (tasks, each): (usize, u64), window: Duration) -> Rate {
    load(maps, tasks, each, u64::MAX).measure(window).await
}

/// Measures the entries written per second to a map on three nodes. `what` holds the number of
/// writer tasks and the number of entries per call.
pub(super) async fn on_three_nodes(
    what: (usize, u64),
    at_leader: bool,
    window: Duration,
) -> Outcome {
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

/// Measures the write rate with watchers, relative to the rate without.
pub(super) async fn watched(window: Duration) -> Outcome {
    let maps = Maps::open(3, 0, None).await;
    // Measure without watchers first, because a map that was ever watched keeps recording changes.
    let alone = rate(&maps.maps, INSERTS, window).await;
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
    let watched = rate(&maps.maps, INSERTS, window).await;
    assert_ne!(told.get(), 0, "no watcher received a change");
    abort(watchers).await;
    maps.close().await;
    Outcome::rates(watched, alone)
}
