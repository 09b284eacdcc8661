//! The committed time: the timestamp that a leader puts on commands.
//!
//! The time follows the leader's wall clock and never decreases. If a new leader's clock is behind
//! the committed time, the time advances slightly slower until the clock catches up. The interval
//! between two commands of one leader therefore stays close to real time.

use {
    crate::consensus::core::{Core, Role},
    mosaik_primitives::time::{Instant, UnixMillis},
};

/// While command timestamps are ahead of the leader's wall clock, they advance `1 / SLOWDOWN`
/// slower than real time, so that the wall clock catches up.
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
