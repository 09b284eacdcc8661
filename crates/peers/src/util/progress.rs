//! [`Progress`]: the state of unfinished work, which topics and queues describe alike.

use {
    super::{PeerId, inspection::millis},
    core::time::Duration,
    mosaik_state::work::{Due, MAX_DELAY_MS, MAX_WORKER_BYTES, Stage, Standing, clip},
    std::time::SystemTime,
};

/// The longest time by which an item or job can be delayed: 366 days.
pub const MAX_DELAY: Duration = Duration::from_millis(MAX_DELAY_MS);
#[doc(hidden)]
pub const DELAY_TOO_LONG: &str = "the time is more than 366 days ahead";
/// The cap on times from a server, so that every platform can represent them.
const MAX_TIME_MS: u64 = 1 << 46;

/// Whether a job, or an item of a consumer group, can be claimed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum JobState {
    /// The job waits for a worker.
    Ready,
    /// A worker has the job.
    Claimed,
    /// The job waits for its next attempt after a failure, or is not due yet.
    Delayed,
    /// The job is a dead letter.
    Dead,
    /// An earlier item with the same key is unfinished. Only topics have this state.
    Blocked,
}

/// How far the work on a job or item has come.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Progress {
    /// Whether the job can be claimed.
    pub state: JobState,
    /// How often the job has been tried, including a current attempt.
    pub attempts: u32,
    /// The name and short id of the node that has the job, or had it last.
    pub worker: Option<String>,
    /// Why the latest failed attempt has failed, if that is known. A worker has written this text.
    pub error: Option<String>,
    /// When a delayed job can be claimed, by the servers' clocks.
    pub next_try: Option<SystemTime>,
}

impl Progress {
    #[doc(hidden)]
    pub fn of(standing: Standing) -> Self {
        Self {
            state: match standing.stage {
                Stage::Ready => JobState::Ready,
                Stage::Blocked => JobState::Blocked,
                Stage::Claimed => JobState::Claimed,
                Stage::Delayed => JobState::Delayed,
                Stage::Dead => JobState::Dead,
            },
            attempts: standing.attempts,
            worker: standing.worker,
            error: standing.error,
            next_try: standing.next_try.map(system_time),
        }
    }
}

/// Returns the text that stands for a node in [`Progress::worker`].
pub fn worker_label(name: &str, node: &PeerId) -> String {
    let label = format!("{} {}", clip(name, MAX_WORKER_BYTES - 16), node.fmt_short());
    label.trim_start().to_owned()
}

#[doc(hidden)]
pub fn system_time(unix_ms: u64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_millis(unix_ms.min(MAX_TIME_MS))
}

/// Converts to milliseconds. Rounds up, so that no work starts early.
fn millis_up(time: Duration) -> u64 {
    millis(time.saturating_add(Duration::from_nanos(999_999)))
}

/// Returns the due time for `delay`, or `None` if the delay exceeds [`MAX_DELAY`].
pub fn due_after(delay: Duration) -> Option<Due> {
    (delay <= MAX_DELAY).then(|| Due::After(millis_up(delay)))
}

/// Returns the due time for `time`, or `None` if that is more than [`MAX_DELAY`] ahead.
pub fn due_at(time: SystemTime) -> Option<Due> {
    let since = |earlier| time.duration_since(earlier).unwrap_or_default();
    (since(SystemTime::now()) <= MAX_DELAY)
        .then(|| Due::At(millis_up(since(SystemTime::UNIX_EPOCH))))
}
