//! Benchmarks of large maps: read latency, memory use and catch-up time.

use {
    super::{
        maps::{BATCH, ENTRY_BYTES, MANY, Maps, key, value},
        writing::load,
    },
    crate::{measure::median, nodes, report::Outcome},
    core::time::Duration,
    std::{
        hint::black_box,
        sync::{
            Arc,
            atomic::{AtomicBool, Ordering},
        },
        time::Instant,
    },
};

/// Background writes per second during the read benchmark.
const WRITES: u64 = 50_000;
/// Reads per latency sample. One read takes about as long as reading the clock, so reads
/// are timed in batches.
const READS: u32 = 16;
/// Number of background writers, low enough not to saturate the machine.
const BACKGROUND_TASKS: usize = 16;
/// Time for background work to finish before memory is measured.
const SETTLE_TIME: Duration = Duration::from_secs(3);

/// Measures the median latency of `get` on a large map under write load, in nanoseconds.
pub(super) async fn get(window: Duration) -> f64 {
    let maps = Maps::open(1, 0, None).await;
    maps.fill(0..MANY).await;
    let map = maps.leader().clone();
    let is_over = Arc::new(AtomicBool::new(false));
    let reading = {
        let (map, is_over) = (map.clone(), Arc::clone(&is_over));
        std::thread::spawn(move || {
            let (mut samples, mut nth) = (Vec::new(), 0_u64);
            while !is_over.load(Ordering::Relaxed) {
                let started = Instant::now();
                for _ in 0..READS {
                    nth = nth.wrapping_add(0x9e37_79b9) % MANY;
                    black_box(map.get(&key(nth))).expect("the key was inserted");
                }
                samples.push(started.elapsed());
            }
            median(&mut samples) * 1e3 / f64::from(READS)
        })
    };
    let (started, mut written) = (Instant::now(), 0);
    let mut waiting = std::collections::VecDeque::new();
    while started.elapsed() < window {
        let due = (started.elapsed().as_secs_f64() * WRITES as f64) as u64;
        for nth in written..due {
            waiting.push_back(map.insert(key(nth % MANY), value()));
        }
        written = due;
        while waiting.len() > 1_000 {
            let next = waiting.pop_front().expect("there are more");
            next.await.expect("written");
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    for write in waiting {
        write.await.expect("written");
    }
    let rate = written as f64 / started.elapsed().as_secs_f64();
    assert!(rate > 0.9 * WRITES as f64, "only {rate} writes a second");
    is_over.store(true, Ordering::Relaxed);
    let took = reading.join().expect("the reader thread does not panic");
    drop(map);
    maps.close().await;
    took
}

/// Measures the seconds that a newly opened reader needs to catch up. Also returns the
/// write rate during the catch-up, relative to the rate before it.
pub(super) async fn late(window: Duration) -> (f64, Outcome) {
    let maps = Maps::open(3, 1, None).await;
    maps.fill(0..MANY).await;
    let writing = load(&maps.maps, BACKGROUND_TASKS, 1, MANY);
    let before = writing.counter.rate(window).await;
    let (started, written) = (Instant::now(), writing.counter.get());
    let reader = maps.synced_reader(MANY).await;
    let took = started.elapsed().as_secs_f64();
    let meanwhile = (writing.counter.get() - written) as f64 / took;
    writing.stop().await;
    drop(reader);
    maps.close().await;
    (took, Outcome::against(meanwhile, before.a_second))
}

/// Measures one replica's memory in MiB, relative to the raw size of its entries.
pub(super) fn memory() -> Outcome {
    let content = MANY as f64 * ENTRY_BYTES as f64 / 1_024.0;
    Outcome::against(
        nodes::memory_of("collections-memory") / 1_024.0,
        content / 1_024.0,
    )
}

/// Measures the memory use of a map with `10 * MANY` entries. The baseline is ten times the
/// memory use of a map with `MANY` entries.
pub(super) fn tenfold_memory() -> Outcome {
    let few = nodes::memory_of("collections-memory");
    let many = nodes::memory_of("collections-memory-10");
    Outcome::against(many / 1_024.0, few * 10.0 / 1_024.0)
}

/// Measures the seconds to write `10 * MANY` entries and sync a new reader. The baseline is ten
/// times the result for `MANY` entries.
pub(super) fn tenfold_time() -> Outcome {
    let few = nodes::memory_of("collections-time");
    let many = nodes::memory_of("collections-time-10");
    Outcome::against(many / 1e3, few * 10.0 / 1e3)
}

/// Runs the measurement named `what` in the child process. Returns either the memory per
/// replica in KiB, or the milliseconds to fill a map and sync a reader.
pub(crate) async fn here(what: &str) -> f64 {
    let count = if what.ends_with("-10") {
        10 * MANY
    } else {
        MANY
    };
    if what.starts_with("collections-time") {
        let maps = Maps::open(1, 1, None).await;
        let started = Instant::now();
        maps.fill(0..count).await;
        let _reader = maps.synced_reader(count).await;
        return started.elapsed().as_secs_f64() * 1e3;
    }
    const REPLICAS: usize = 3;
    let maps = Maps::open(REPLICAS, 0, None).await;
    maps.fill(0..BATCH).await;
    tokio::time::sleep(SETTLE_TIME).await;
    let before = nodes::resident_kib();
    maps.fill(BATCH..count).await;
    tokio::time::sleep(SETTLE_TIME).await;
    (nodes::resident_kib() - before) / REPLICAS as f64
}
