//! The timestamps that a leader puts on commands (the group's "committed time").
//!
//! Timestamps follow the leader's wall clock and never decrease. If a new leader's clock is
//! behind the latest timestamp in the log, timestamps advance slightly slower than real
//! time until the clock catches up. The difference between the timestamps of two commands
//! from one leader therefore stays close to the real time between them.

use {
    crate::consensus::core::{Core, Role},
    mosaik_primitives::time::{Instant, UnixMillis},
};

/// While command timestamps are ahead of the leader's wall clock, they advance at
/// `1 - 1 / SLOWDOWN` times the real rate, so that the wall clock catches up.
const SLOWDOWN: u64 = 8;

/// A wall-clock time and the monotonic instant at which it was taken.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Clock {
    at: Instant,
    time: UnixMillis,
}

impl Clock {
    fn passed(&self, now: Instant) -> u64 {
        u64::try_from(now.since(self.at).as_millis()).unwrap_or(u64::MAX)
    }

    fn after(&self, millis: u64) -> UnixMillis {
        UnixMillis(self.time.0.saturating_add(millis))
    }
}

impl Core {
    /// Returns the timestamp for commands appended now.
    pub(crate) fn time(&self) -> UnixMillis {
        let time = self.clock.after(self.clock.passed(self.now));
        time.max(self.log.end().time)
    }

    pub(crate) fn set_clock(&mut self, wall: UnixMillis) {
        let passed = self.clock.passed(self.now);
        let time = match self.role {
            Role::Leader(_) => wall.max(self.clock.after(passed - passed / SLOWDOWN)),
            _ => wall,
        };
        self.clock = Clock { at: self.now, time };
    }

    /// As a new leader: advances the clock to at least the log's latest timestamp.
    pub(crate) fn take_over_time(&mut self) {
        self.clock = Clock {
            at: self.now,
            time: self.time(),
        };
    }
}
