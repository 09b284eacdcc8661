//! What the items of topics and the jobs of queues have in common. All of it is stored and sent.

use serde::{Deserialize, Serialize};

pub const MAX_DELAY_MS: u64 = 366 * 86_400_000;
pub const MAX_ERROR_BYTES: usize = 512;
pub const MAX_WORKER_BYTES: usize = 96;
/// The error of an attempt whose worker has not reported.
pub const LEASE_ENDED: &str = "the lease ended";

/// Returns the start of `text`, of up to `max` bytes.
pub fn clip(text: &str, max: usize) -> &str {
    &text[..text.floor_char_boundary(max)]
}

/// When work may start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Due {
    /// This many milliseconds after the leader has accepted it.
    After(u64),
    /// At this Unix time in milliseconds, by the leader's clock.
    At(u64),
}

impl Due {
    pub const fn time(self, now: u64) -> u64 {
        match self {
            Self::After(delay) => now.saturating_add(delay),
            Self::At(time) => time,
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    #[default]
    Ready,
    Blocked,
    Claimed,
    Delayed,
    Dead,
}

/// How far the work on an item or job has come.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standing {
    pub stage: Stage,
    pub attempts: u32,
    pub worker: Option<String>,
    pub error: Option<String>,
    /// In Unix milliseconds.
    pub next_try: Option<u64>,
}

impl Standing {
    /// Describes work that has not been tried, and is due at this time.
    pub fn scheduled(due: u64) -> Self {
        Self {
            stage: Stage::Delayed,
            next_try: Some(due),
            ..Self::default()
        }
    }
}
