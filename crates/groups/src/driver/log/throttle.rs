//! [`Throttle`]: one budget for all that a server sends to servers that are copying its groups
//! (ADR 61).

use {
    crate::driver::Slot, core::time::Duration, mosaik_primitives::time::Instant,
    std::collections::BTreeSet,
};

/// The rate in bytes per second while the server commits commands. `IDLE_RATE` applies otherwise.
const BUSY_RATE: f64 = (8 << 20) as f64;
const IDLE_RATE: f64 = (256 << 20) as f64;
/// How long a server counts as busy after a command.
const BUSY_WINDOW: Duration = Duration::from_millis(500);
/// Each committed byte adds this many to the budget, so that a copy always catches up.
const COMMIT_FACTOR: usize = 2;
const BURST_BYTES: f64 = (256 << 10) as f64;
/// Limits the pause after one large entry.
const MAX_DEBT_BYTES: f64 = (8 << 20) as f64;
/// The most groups that may wait. Each one sends heartbeats, so beyond this number waiting would
/// cost more than copying.
const MAX_WAITING: usize = 512;

/// A group's position in the queue. Positions are compared field by field, in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct QueuePosition {
    pub(super) can_lose_a_voter: bool,
    /// Snapshots that are under way go before new work, so that few are in memory at a time.
    pub(super) is_new: bool,
    pub(super) slot: Slot,
}

#[derive(Debug, Default)]
pub(crate) struct Throttle {
    waiting: BTreeSet<QueuePosition>,
    /// The bytes that may be sent now. Can be negative.
    balance: f64,
    refilled: Instant,
    busy_until: Instant,
    pub(crate) timer: Option<Instant>,
}

impl Throttle {
    /// Moves a group from `position` to `next`, and stores that in `position`.
    pub(super) fn queue(
        &mut self,
        position: &mut Option<QueuePosition>,
        next: Option<QueuePosition>,
    ) {
        if let Some(old) = core::mem::replace(position, next) {
            self.waiting.remove(&old);
        }
        self.waiting.extend(next);
    }

    pub(crate) fn note_committed(&mut self, bytes: usize, now: Instant) {
        self.busy_until = now + BUSY_WINDOW;
        self.refund(COMMIT_FACTOR * bytes);
    }

    pub(super) fn charge(&mut self, bytes: usize) {
        self.balance = (self.balance - bytes as f64).max(-MAX_DEBT_BYTES);
    }

    pub(super) fn refund(&mut self, bytes: usize) {
        self.balance += bytes as f64;
    }

    fn rate(&self, now: Instant) -> f64 {
        if now < self.busy_until {
            BUSY_RATE
        } else {
            IDLE_RATE
        }
    }

    /// Adds the budget for the elapsed time, and discards unused budget beyond the burst.
    pub(crate) fn refill(&mut self, now: Instant) {
        let elapsed = now.since(core::mem::replace(&mut self.refilled, now));
        let earned = (elapsed.as_secs_f64() * self.rate(now)).min(BURST_BYTES - self.balance);
        // A large commit's credit may exceed the burst, as long as a group waits for it.
        self.balance += if self.waiting.is_empty() {
            earned
        } else {
            earned.max(0.0)
        };
    }

    /// Removes the first group from the queue, unless it must still wait.
    pub(crate) fn next(&mut self) -> Option<Slot> {
        if self.balance < 0.0 && self.waiting.len() <= MAX_WAITING {
            return None;
        }
        Some(self.waiting.pop_first()?.slot)
    }

    pub(crate) fn wake_at(&self, now: Instant) -> Option<Instant> {
        self.waiting.first()?;
        Some(now + Duration::from_secs_f64((-self.balance).max(0.0) / self.rate(now)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the groups that send their 256 KiB within a second. The odd ones are one failure
    /// from a stall.
    fn second(groups: Slot, committed_per_ms: Option<usize>) -> Vec<Slot> {
        let (mut throttle, mut sent) = (Throttle::default(), Vec::new());
        for slot in 0..groups {
            let position = QueuePosition {
                can_lose_a_voter: slot % 2 == 0,
                is_new: true,
                slot,
            };
            throttle.queue(&mut None, Some(position));
        }
        for now in (0..1_000).map(Instant::from_millis) {
            if let Some(bytes) = committed_per_ms {
                throttle.note_committed(bytes, now);
            }
            throttle.refill(now);
            while let Some(slot) = throttle.next() {
                throttle.charge(256 << 10);
                sent.push(slot);
            }
            assert_eq!(
                throttle.wake_at(now).is_some(),
                sent.len() < groups as usize
            );
        }
        sent
    }

    #[test]
    fn all_groups_share_one_budget_and_the_endangered_go_first() {
        let (sent, expected) = (second(300, Some(1)), BUSY_RATE as usize >> 18);
        assert!(sent.len().abs_diff(expected) <= 1, "{}", sent.len());
        assert!(sent.iter().all(|slot| slot % 2 == 1));
        assert_eq!(second(300, None).len(), 300, "an idle server");
        assert!(second(300, Some(32 << 10)).len() > 250, "twice the writes");
        assert_eq!(second(5_000, Some(1)).len(), 5_000 - MAX_WAITING);
    }
}
