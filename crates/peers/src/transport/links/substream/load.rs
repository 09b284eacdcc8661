//! [`Load`]: decides whether a sub-stream is busy enough for another route.

use {core::time::Duration, std::time::Instant};

const PERIOD: Duration = Duration::from_millis(500);
/// A sub-stream carries bulk data if it writes at least this many bytes per period. This is well
/// below a sub-stream's window, so that the route changes before the window is full.
const BULK_BYTES: usize = 384 << 10;
/// A sub-stream is chatty if it makes at least this many writes per period.
const CHATTY_WRITES: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Demand {
    Bulk,
    /// Many small writes, such as calls one after another.
    Chatty,
}

/// What a sub-stream has written lately.
#[derive(Debug)]
pub(super) struct Load {
    since: Instant,
    bytes: usize,
    writes: usize,
    was_blocked: bool,
    /// Whether the previous period carried bulk data.
    was_bulk: bool,
}

impl Load {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            since: now,
            bytes: 0,
            writes: 0,
            was_blocked: false,
            was_bulk: false,
        }
    }

    pub(super) const fn wrote(&mut self, bytes: usize) {
        self.bytes = self.bytes.saturating_add(bytes);
        self.writes = self.writes.wrapping_add(1);
    }

    /// Records that the writer had to wait. This extends the period, because a blocked writer is
    /// not idle.
    pub(super) const fn blocked(&mut self) {
        self.was_blocked = true;
    }

    /// Returns the demand. `Chatty` is reported only once per `CHATTY_WRITES` writes, because the
    /// caller looks up the connection's path each time.
    pub(super) fn demand(&mut self, now: Instant) -> Option<Demand> {
        if !core::mem::take(&mut self.was_blocked) && now - self.since > PERIOD {
            let was_bulk = self.bytes >= BULK_BYTES && now - self.since < 2 * PERIOD;
            *self = Self {
                was_bulk,
                ..Self::new(now)
            };
        }
        if self.was_bulk || self.bytes >= BULK_BYTES {
            return Some(Demand::Bulk);
        }
        (self.writes % CHATTY_WRITES == CHATTY_WRITES - 1).then_some(Demand::Chatty)
    }
}
