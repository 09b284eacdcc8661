//! Detects jumps of the wall clock, and reports clocks that differ from a peer's.

use {
    super::{Core, State, own_entry::schedule_publish},
    crate::{
        peer::version::{date, unix_micros},
        util::PeerId,
    },
    mosaik_primitives::time::{Instant, UnixMillis},
    mosaik_protocol::catalog::Input,
};

/// If the wall clock jumps by more than this, the node republishes its catalog entry with a new
/// timestamp. The value is well below the clock drift at which peers would reject the entry.
const CLOCK_JUMP_MS: i64 = 5_000;

/// The monotonic clock that drives the catalog state machine. It follows Tokio's clock.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clock {
    origin: tokio::time::Instant,
}

impl Clock {
    pub(super) fn start() -> Self {
        Self {
            origin: tokio::time::Instant::now(),
        }
    }

    pub(super) fn now(self) -> Instant {
        Instant::ZERO + self.origin.elapsed()
    }

    /// Returns the Unix time of `Instant::ZERO` according to the current wall clock.
    pub(super) fn epoch_ms(self) -> i64 {
        let shown = (unix_micros() / 1_000).cast_signed();
        shown - self.now().as_millis().cast_signed()
    }
}

impl State {
    /// Reports a wall clock jump to the catalog state machine, and timestamps the local entry again
    /// if the jump is large. Call this before the state machine checks any timestamps.
    pub(super) fn check_clock(&self, core: &mut Core) {
        let epoch_ms = self.clock.epoch_ms();
        if epoch_ms.abs_diff(core.epoch_ms) <= 1_000 {
            return;
        }
        core.epoch_ms = epoch_ms;
        let wall = UnixMillis(unix_micros() / 1_000);
        core.machine
            .handle(self.clock.now(), Input::WallClock(wall), &mut core.outputs);
        let moved_ms = epoch_ms.saturating_sub(core.dated_epoch_ms);
        if moved_ms.saturating_abs() > CLOCK_JUMP_MS && !core.left {
            info!(
                "this machine's clock was set {} {}",
                rough_duration(moved_ms.unsigned_abs()),
                if moved_ms > 0 { "ahead" } else { "back" }
            );
            core.dated_epoch_ms = epoch_ms;
            core.local.redate();
            schedule_publish(core);
        }
    }
}

pub(super) fn warn_of_clock(peer: &PeerId, theirs: UnixMillis, ours: UnixMillis) {
    warn!(
        peer = %peer.fmt_short(),
        there = %date(theirs.0).format("%FT%TZ"),
        here = %date(ours.0).format("%FT%TZ"),
        "the peer's clock is {} {} this node's. The two nodes cannot discover each other until the \
         wrong clock is corrected",
        rough_duration(theirs.0.abs_diff(ours.0)),
        if theirs > ours { "ahead of" } else { "behind" }
    );
}

/// Formats `ms` in the largest unit that fits at least twice, such as "90 minutes" or "3 hours".
fn rough_duration(ms: u64) -> String {
    let seconds = (ms + 500) / 1_000;
    let units = [
        (365 * 86_400, "years"),
        (86_400, "days"),
        (3_600, "hours"),
        (60, "minutes"),
    ];
    let fitting = units.into_iter().find(|(unit, _)| seconds >= 2 * unit);
    let (unit, name) = fitting.unwrap_or((1, "seconds"));
    format!("{} {name}", (seconds + unit / 2) / unit)
}
