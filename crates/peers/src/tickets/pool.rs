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
/// A job that runs longer than this stops counting towards `MAX_JOBS`, so another one can start.
const SLOW_JOB_THRESHOLD: Duration = Duration::from_millis(20);
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// The threads' nice(2) value: high enough that a burst of validations does not slow streams, and
/// low enough that validation finishes in time on a busy machine.
#[cfg(target_os = "linux")]
const NICE_LEVEL: i32 = 10;

type Job = Box<dyn FnOnce() + Send>;

struct Pool {
    jobs: VecDeque<Job>,
    /// The number of idle threads.
    idle: usize,
    /// The id and start time of each running job.
    running: Vec<(u64, Instant)>,
    job_id: u64,
}

static POOL: Mutex<Pool> = Mutex::new(Pool {
    jobs: VecDeque::new(),
    idle: 0,
    running: Vec::new(),
    job_id: 0,
});
static JOB_QUEUED: Condvar = Condvar::new();

/// Runs `job` on the pool. Each caller must have at most one job outstanding, which bounds the
/// number of threads.
pub(super) fn run(job: impl FnOnce() + Send + 'static) {
    let mut pool = POOL.lock();
    pool.jobs.push_back(Box::new(job));
    pool.wake_worker();
}

impl Pool {
    fn wake_worker(&mut self) {
        if self.jobs.is_empty() {
            return;
        }
        if self.idle > 0 {
            JOB_QUEUED.notify_one();
            return;
        }
        let started = thread::Builder::new()
            .name("mosaik-tickets".into())
            .spawn(work);
        match started {
            Ok(_) => self.idle += 1,
            // The job stays queued. Spawning is tried again when the next job is submitted.
            Err(error) => error!(%error, "cannot spawn a ticket validation thread"),
        }
    }

    /// Returns how long the next job must wait for a slot, or `None` if the queue is empty.
    fn wait(&self) -> Option<Duration> {
        self.jobs.front()?;
        let ages = self.running.iter().map(|(_, started)| started.elapsed());
        let mut ages: Vec<_> = ages.collect();
        ages.sort_unstable();
        // A slot is free once the oldest of the `MAX_JOBS` newest jobs counts as slow.
        let oldest = ages.get(MAX_JOBS - 1);
        Some(oldest.map_or_default(|age| SLOW_JOB_THRESHOLD.saturating_sub(*age)))
    }
}

fn work() {
    // Lower this thread's priority. Outside Linux, `nice` would affect the whole process.
    #[cfg(target_os = "linux")]
    if let Err(why) = rustix::process::nice(NICE_LEVEL) {
        debug!(%why, "cannot lower the priority of ticket validation");
    }
    let mut pool = POOL.lock();
    loop {
        match pool.wait() {
            None => {
                let idle = JOB_QUEUED.wait_for(&mut pool, IDLE_TIMEOUT).timed_out();
                if idle && pool.jobs.is_empty() {
                    pool.idle -= 1;
                    return;
                }
            }
            Some(Duration::ZERO) => {
                let Some(job) = pool.jobs.pop_front() else {
                    continue;
                };
                pool.idle -= 1;
                pool.job_id += 1;
                let job_id = pool.job_id;
                pool.running.push((job_id, Instant::now()));
                pool.wake_worker();
                MutexGuard::unlocked(&mut pool, job);
                pool.running.retain(|(one, _)| *one != job_id);
                pool.idle += 1;
            }
            Some(left) => {
                JOB_QUEUED.wait_for(&mut pool, left);
            }
        }
    }
}
