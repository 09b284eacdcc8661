//! [`Clocks`]: the members' wall clocks, their faults, and the leaps to distant timers.

use {
    super::{
        faults::Remedy,
        member::{Happening, Process},
        world::World,
    },
    core::time::Duration,
    mosaik_primitives::time::UnixMillis,
    mosaik_protocol::consensus::Input,
};

/// The Unix time at which every run begins.
const BEGINNING_MS: u64 = 1_700_000_000_000;
/// A correct clock is ahead of the true time by less than this.
pub(super) const MAX_SKEW_MS: u64 = 1_000;
/// The clocks leap to a timer that is further away than this.
const DISTANT_MS: u64 = 5_000;

#[derive(Default)]
pub(super) struct Clocks {
    /// By how much all clocks have leapt.
    leap_ms: u64,
    /// By how much the first member's clock is wrong. Only a minority may have wrong clocks.
    error_ms: i64,
}

impl World<'_> {
    pub(super) const fn true_time_ms(&self) -> u64 {
        BEGINNING_MS + self.now().as_millis() as u64 + self.clocks.leap_ms
    }

    pub(super) const fn clock_ms(&self, process: &Process) -> u64 {
        let error_ms = if process.node == 0 {
            self.clocks.error_ms
        } else {
            0
        };
        (self.true_time_ms() + process.skew_ms).saturating_add_signed(error_ms)
    }

    pub(super) fn read_clock(&self, process: &mut Process) {
        let time = UnixMillis(self.clock_ms(process));
        process.inbox.push_front(Input::Clock(time));
        process.duties.is_due = true;
    }

    pub(super) fn set_clock_error(&mut self, error_ms: i64) {
        self.clocks.error_ms = error_ms;
        self.tell(0, Duration::ZERO, Happening::Clock);
    }

    pub(super) fn break_clock(&mut self) {
        let error_ms = *self.random.pick(&[2_000, 30_000, 3_600_000]);
        let sign = *self.random.pick(&[1, -1]);
        self.set_clock_error(sign * error_ms);
        self.remedy_later(Remedy::SetClock);
    }
}

/// Moves the time of all shards to the earliest timer, if that is distant.
pub(super) fn leap(worlds: &mut [World<'_>]) {
    let timers = worlds.iter().map(|world| world.oracle.timers.next_ms());
    let now_ms = worlds[0].true_time_ms();
    let next_ms = timers.flatten().min().unwrap_or(0);
    // A timer for the end of time would leave no room for the clocks.
    if !(now_ms + DISTANT_MS..u64::MAX >> 20).contains(&next_ms) {
        return;
    }
    for world in worlds {
        world.clocks.leap_ms += next_ms - now_ms - MAX_SKEW_MS;
        for node in 0..world.members.len() {
            world.tell(node, Duration::ZERO, Happening::Clock);
        }
    }
}
