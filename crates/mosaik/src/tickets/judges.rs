//! The thread pool that runs ticket validators.
//!
//! At most [`MAX_JOBS`] jobs run at once. Validators may block indefinitely, so a job that runs
//! longer than [`SLOW_JOB_THRESHOLD`] stops counting towards that limit. Idle threads exit.

use {
    parking_lot::{Condvar, Mutex, MutexGuard},
    std::{
        collections::VecDeque,
        thread,
        time::{Duration, Instant},
    },
};

const MAX_JOBS: usize = 2;
/// A job that runs longer than this no longer delays other jobs.
const SLOW_JOB_THRESHOLD: Duration = Duration::from_millis(20);
/// A thread exits after being idle for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// The threads' nice(2) value: high enough that a burst of validations does not slow streams, and
/// low enough that validation finishes in time on a busy machine.
#[cfg(target_os = "linux")]
const NICE_LEVEL: i32 = 10;

type Job = Box<dyn FnOnce() + Send>;

struct Bench {
    jobs: VecDeque<Job>,
    /// Threads that wait for a job.
    idle: usize,
    /// The id and start time of each running job.
    begun: Vec<(u64, Instant)>,
    number: u64,
}

static BENCH: Mutex<Bench> = Mutex::new(Bench {
    jobs: VecDeque::new(),
    idle: 0,
    begun: Vec::new(),
    number: 0,
});
static NEWS: Condvar = Condvar::new();

/// Runs `job` on the pool. Each caller must have at most one job outstanding, which bounds the
/// number of threads.
pub(super) fn run(job: impl FnOnce() + Send + 'static) {
    let mut bench = BENCH.lock();
    bench.jobs.push_back(Box::new(job));
    bench.call();
}

impl Bench {
    /// Wakes or spawns a thread for the queued jobs.
    fn call(&mut self) {
        if self.jobs.is_empty() {
            return;
        }
        if self.idle > 0 {
            NEWS.notify_one();
            return;
        }
        let started = thread::Builder::new()
            .name("mosaik-tickets".into())
            .spawn(work);
        match started {
            Ok(_) => self.idle += 1,
            // Waiting peers are rejected. The next job retries the spawn.
            Err(error) => tracing::error!(%error, "cannot spawn a ticket validation thread"),
        }
    }

    /// Returns how long the next job must wait for a slot, or `None` if the queue is empty.
    fn wait(&self) -> Option<Duration> {
        self.jobs.front()?;
        let left = self.begun.iter().filter_map(|(_, begun)| {
            let left = SLOW_JOB_THRESHOLD.saturating_sub(begun.elapsed());
            (!left.is_zero()).then_some(left)
        });
        let mut left: Vec<_> = left.collect();
        left.sort_unstable();
        let excess = (left.len() + 1).saturating_sub(MAX_JOBS);
        Some(if excess == 0 {
            Duration::ZERO
        } else {
            left[excess - 1]
        })
    }
}

fn work() {
    // Only Linux applies the nice value per thread.
    #[cfg(target_os = "linux")]
    if let Err(why) = rustix::process::nice(NICE_LEVEL) {
        tracing::debug!(%why, "cannot lower the priority of ticket validation");
    }
    let mut bench = BENCH.lock();
    loop {
        match bench.wait() {
            None => {
                let idle = NEWS.wait_for(&mut bench, IDLE_TIMEOUT).timed_out();
                if idle && bench.jobs.is_empty() {
                    bench.idle -= 1;
                    return;
                }
            }
            Some(Duration::ZERO) => {
                let Some(job) = bench.jobs.pop_front() else {
                    continue;
                };
                bench.idle -= 1;
                bench.number += 1;
                let number = bench.number;
                bench.begun.push((number, Instant::now()));
                bench.call();
                MutexGuard::unlocked(&mut bench, job);
                bench.begun.retain(|(one, _)| *one != number);
                bench.idle += 1;
            }
            Some(left) => {
                NEWS.wait_for(&mut bench, left);
            }
        }
    }
}
