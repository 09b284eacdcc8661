//! [`Schedule`]: the order in which a connection sends the data of its sub-streams.
//!
//! QUIC takes turns among streams of equal priority, packet by packet. The segments of a sub-stream
//! would then all arrive at the same time, late, and a call would wait for a packet of each. Priorities
//! therefore follow fair queueing: each piece of a sub-stream gets a position in a common queue, after
//! that sub-stream's earlier pieces. A sub-stream that has sent little is thus at the front, and busy
//! ones share the rest equally.

use core::sync::atomic::{AtomicU32, Ordering};

/// The bytes that one step in the queue stands for.
pub(super) const STEP_BYTES: usize = 64 << 10;
/// The most steps of inline data that can be unread, given the largest window of a sub-stream.
const INLINE_STEPS: u32 = 11;

/// A position in the queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position(u32);

impl Position {
    /// Returns the QUIC priority. After 128 TiB on one connection, all pieces get the same.
    pub(super) fn priority(self) -> i32 {
        0i32.saturating_sub_unsigned(self.0)
    }
}

#[derive(Debug, Default)]
pub(super) struct Schedule {
    /// The latest position that is known to have been sent.
    sent: AtomicU32,
}

impl Schedule {
    /// Returns the position of a piece of `bytes` that follows the same sub-stream's piece at `last`.
    pub(super) fn after(&self, last: Position, bytes: usize) -> Position {
        let start = last.0.max(self.sent.load(Ordering::Relaxed));
        Position(start.saturating_add((bytes / STEP_BYTES) as u32))
    }

    /// Returns the position of the next step of inline data.
    pub(super) fn next_inline(&self, last: Position) -> Position {
        let next = self.after(last, STEP_BYTES);
        // The earlier steps must have been sent, or flow control would have blocked the sub-stream
        // before this step.
        self.sent(Position(next.0.saturating_sub(INLINE_STEPS)));
        next
    }

    pub(super) fn sent(&self, position: Position) {
        self.sent.fetch_max(position.0, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quiet_substream_goes_first_and_cannot_save_up_its_turns() {
        let schedule = Schedule::default();
        let busy = (0..1_000).fold(Position::default(), |last, _| schedule.next_inline(last));
        let mut quiet = schedule.next_inline(Position::default());
        assert!(quiet.priority() > busy.priority());
        for _ in 0..INLINE_STEPS {
            quiet = schedule.next_inline(quiet);
        }
        assert!(quiet.priority() < busy.priority());
    }
}
