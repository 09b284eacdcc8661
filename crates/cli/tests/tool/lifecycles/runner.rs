//! Runs many cases or histories concurrently.

use {
    super::world::{Layout, World},
    std::{
        str::FromStr,
        sync::{
            Mutex,
            atomic::{AtomicUsize, Ordering},
        },
        thread,
        time::Duration,
    },
    testkit::or_skip,
};

/// The number of concurrent jobs allowed even on a busy machine.
const MIN_JOBS: usize = 2;
/// The number of running jobs, across all tests in this process.
static RUNNING: AtomicUsize = AtomicUsize::new(0);

/// Reads the environment variable `MOSAIK_LIFECYCLE_<name>`.
pub(super) fn setting<T: FromStr>(name: &str) -> Option<T> {
    let name = format!("MOSAIK_LIFECYCLE_{name}");
    let text = std::env::var(&name).ok()?;
    let value = text.parse();
    Some(value.unwrap_or_else(|_| panic!("invalid {name}: {text}")))
}

/// Runs each job in a separate [`World`], and panics at the end if any job failed.
pub(super) fn run_all<F: FnOnce(&World) + Send>(jobs: Vec<(String, Layout, F)>) {
    assert!(!jobs.is_empty(), "the settings select nothing to run");
    let total = jobs.len();
    let limit = setting("JOBS").unwrap_or(64).max(1);
    let failed = Mutex::new(Vec::new());
    thread::scope(|scope| {
        for (name, layout, job) in jobs {
            admit(limit);
            let failed = &failed;
            scope.spawn(move || {
                let name = format!("{name} ({layout:?})");
                if !passes(&name, layout, job) {
                    failed.lock().expect("the failures").push(name);
                }
                RUNNING.fetch_sub(1, Ordering::Relaxed);
            });
        }
    });
    let failed = failed.into_inner().expect("the failures");
    let count = failed.len();
    assert!(failed.is_empty(), "{count} of {total} failed: {failed:#?}");
}

/// Returns whether `job` passes. Runs it on a thread called `name`, so that panics identify it.
fn passes(name: &str, layout: Layout, job: impl FnOnce(&World) + Send) -> bool {
    let run = || {
        if let Some(world) = or_skip("network namespaces", World::new(layout)) {
            job(&world);
            println!("ok {name} {}", world.summary());
        }
    };
    thread::scope(|scope| {
        let thread = thread::Builder::new().name(name.to_owned());
        let thread = thread.spawn_scoped(scope, run).expect("a thread");
        thread.join().is_ok()
    })
}

/// Waits until another job may start without overloading the machine. Overload would cause
/// spurious failures, because `TIME_FACTOR` scales only the tests' timeouts, not the
/// nodes'.
fn admit(limit: usize) {
    static TURN: Mutex<()> = Mutex::new(());
    loop {
        let is_busy = is_busy();
        let _turn = TURN.lock().expect("the turn");
        let running = RUNNING.load(Ordering::Relaxed);
        if running < limit && (running < MIN_JOBS || !is_busy) {
            RUNNING.fetch_add(1, Ordering::Relaxed);
            // Sleep with the lock held to delay the next job. This job adds CPU load only once its
            // group forms, so `is_busy` would not notice it yet.
            thread::sleep(Duration::from_millis(400));
            return;
        }
    }
}

/// Returns whether the machine is busy, judging by its run queue. An unknown load counts as busy.
fn is_busy() -> bool {
    const SAMPLES: u32 = 10;
    let loads = (0..SAMPLES).map(|_| {
        thread::sleep(Duration::from_millis(30));
        testkit::load()
    });
    let sum = loads.sum::<Option<f64>>();
    sum.is_none_or(|sum| sum > 3.0 * f64::from(SAMPLES))
}
