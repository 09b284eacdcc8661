//! Runs many simulations in parallel.
//!
//! A run that panics counts as failed: assertions in the core are invariants too.

use {
    crate::failure::Failure,
    core::{
        panic::AssertUnwindSafe,
        sync::atomic::{AtomicU64, Ordering},
    },
    std::{
        cell::RefCell,
        panic,
        sync::Mutex,
        thread,
        time::{Duration, Instant},
    },
};

thread_local! {
    static LAST_PANIC: RefCell<String> = const { RefCell::new(String::new()) };
}

/// Installs a panic hook that saves the message for [`guarded`] instead of printing it.
pub fn silence_panics() {
    panic::set_hook(Box::new(|info| {
        LAST_PANIC.with_borrow_mut(|text| *text = info.to_string());
    }));
}

/// Runs `run`, turning a panic into a failure.
pub fn guarded<T>(run: impl FnOnce() -> Result<T, Failure>) -> Result<T, Failure> {
    panic::catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|_| {
        let text = LAST_PANIC.with_borrow(Clone::clone).replace('\n', " ");
        Err(Failure::new("assertion", text))
    })
}

/// The results of a batch of runs.
#[derive(Debug)]
pub struct Outcome {
    /// The number of runs without a violation.
    pub passed: u64,
    /// The failed runs, sorted by number.
    pub failed: Vec<(u64, Failure)>,
    /// How long the batch took.
    pub took: Duration,
}

/// Calls `run` for `count` numbers starting at `first`, on `jobs` threads. Stops early once
/// `enough` runs have failed.
pub fn run_all(
    first: u64,
    count: u64,
    jobs: usize,
    enough: usize,
    run: impl Fn(u64) -> Result<(), Failure> + Sync,
) -> Outcome {
    let started = Instant::now();
    let next = AtomicU64::new(first);
    let passed = AtomicU64::new(0);
    let failed = Mutex::new(Vec::new());
    let worker = || {
        loop {
            let number = next.fetch_add(1, Ordering::Relaxed);
            if number >= first + count {
                return;
            }
            let Err(failure) = guarded(|| run(number)) else {
                passed.fetch_add(1, Ordering::Relaxed);
                continue;
            };
            let mut failed = failed.lock().expect("the lock is not poisoned");
            failed.push((number, failure));
            if failed.len() >= enough {
                next.store(first + count, Ordering::Relaxed);
            }
        }
    };
    thread::scope(|scope| {
        for _ in 0..jobs.max(1) {
            scope.spawn(worker);
        }
    });
    let mut failed = failed.into_inner().expect("the lock is not poisoned");
    failed.sort_by_key(|(number, _)| *number);
    Outcome {
        passed: passed.into_inner(),
        failed,
        took: started.elapsed(),
    }
}
