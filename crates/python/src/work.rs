//! The delays and the progress of queues' jobs and topics' items.

use {
    crate::{
        failure::{Failure, Result},
        operation::Seconds,
    },
    core::time::Duration,
    mosaik::topics::{JobState, Progress},
    std::time::SystemTime,
};

#[derive(Clone, Copy)]
pub(crate) enum Delay {
    After(Duration),
    At(SystemTime),
}

impl Delay {
    /// `at` is in Unix time.
    pub(crate) fn of(after: Option<Seconds>, at: Option<f64>) -> Result<Option<Self>> {
        match (after, at) {
            (Some(_), Some(_)) => Err(Failure::invalid("give either `after` or `at`")),
            (after, None) => Ok(after.map(|it| Self::After(it.0))),
            (None, Some(at)) => {
                let since = Duration::try_from_secs_f64(at.max(0.0)).ok();
                let time = since.and_then(|it| SystemTime::UNIX_EPOCH.checked_add(it));
                Ok(Some(Self::At(time.ok_or_else(|| {
                    Failure::invalid("`at` is out of range")
                })?)))
            }
        }
    }
}

pub(crate) fn unix_time(time: SystemTime) -> f64 {
    let since = time.duration_since(SystemTime::UNIX_EPOCH);
    since.unwrap_or_default().as_secs_f64()
}

/// A state, attempts, worker, error and next try.
pub(crate) type Fields = (
    &'static str,
    u32,
    Option<String>,
    Option<String>,
    Option<f64>,
);

pub(crate) fn fields(progress: Progress) -> Fields {
    let state = match progress.state {
        JobState::Ready => "ready",
        JobState::Blocked => "blocked",
        JobState::Claimed => "running",
        JobState::Delayed => "delayed",
        JobState::Dead => "dead",
        _ => "other",
    };
    let next_try = progress.next_try.map(unix_time);
    (
        state,
        progress.attempts,
        progress.worker,
        progress.error,
        next_try,
    )
}
