//! The driver's timers.

use {
    super::inbox::Slot, mosaik_peers::util::PeerId, mosaik_primitives::time::Instant,
    mosaik_protocol::consensus::PeerKey, std::collections::BTreeSet,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timer {
    /// The next tick of a group's consensus state machine.
    Core(Slot),
    /// A bond's retry or handshake timeout. In `Io::expiries`, the next check of its tickets.
    Bond(Slot, PeerKey),
    /// The time limit for this node to leave a group gracefully.
    Leave(Slot),
    /// A group's next round of probes, which ask peers whether they hold the group's key.
    Probe(Slot),
    /// When a group next processes the received messages that it has been holding back.
    Pacing(Slot),
    /// The next attempt to open a lane.
    Lane(PeerId),
    /// When a lane's deferred frames are due.
    Flush,
    /// When more groups may receive their pending events.
    Backlog,
    /// When more may be sent to servers that are copying.
    Throttle,
    /// The next review of the store's disk space.
    Space,
}

/// An ordered set of deadlines. Idle groups have none.
#[derive(Debug, Default)]
pub(super) struct Timers(BTreeSet<(Instant, Timer)>);

impl Timers {
    /// Moves `timer` from its current deadline `at` to `next`, and stores `next` in `at`.
    /// `None` means that the timer is not scheduled.
    pub(super) fn set(&mut self, timer: Timer, at: &mut Option<Instant>, next: Option<Instant>) {
        if *at == next {
            return;
        }
        if let Some(at) = *at {
            self.0.remove(&(at, timer));
        }
        if let Some(next) = next {
            self.0.insert((next, timer));
        }
        *at = next;
    }

    pub(super) fn next(&self) -> Option<Instant> {
        self.0.first().map(|(at, _)| *at)
    }

    /// Returns when the driver must wake up next. The wait is capped, because a distant deadline
    /// could overflow the runtime's clock.
    pub(super) fn wake_at(&self, now: Instant) -> Option<Instant> {
        let at = self.next().filter(|at| *at < Instant::FAR_FUTURE)?;
        Some(at.min(now + core::time::Duration::from_hours(24)))
    }

    pub(super) fn pop(&mut self, now: Instant) -> Option<Timer> {
        let (at, timer) = *self.0.first()?;
        if at > now {
            return None;
        }
        self.0.remove(&(at, timer));
        Some(timer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wake_time_matches_the_timer_at_any_uptime() {
        for days in [0, 1, 366, 36_600] {
            let [now, due] = [0, 500].map(|later| Instant::from_millis(days * 86_400_000 + later));
            let mut timers = Timers::default();
            timers.set(Timer::Core(1), &mut None, Some(due));
            assert_eq!(timers.wake_at(now), Some(due));
        }
    }

    #[test]
    fn timers_can_be_rescheduled_and_fire_in_order() {
        let mut timers = Timers::default();
        let (mut one, mut two) = (None, None);
        let at = Instant::from_millis;
        timers.set(Timer::Core(1), &mut one, Some(at(30)));
        timers.set(Timer::Core(2), &mut two, Some(at(20)));
        timers.set(Timer::Core(1), &mut one, Some(at(10)));
        assert_eq!(timers.next(), Some(at(10)));
        assert_eq!(timers.pop(at(9)), None);
        assert_eq!(timers.pop(at(25)), Some(Timer::Core(1)));
        assert_eq!(timers.pop(at(25)), Some(Timer::Core(2)));
        timers.set(Timer::Core(1), &mut None, Some(at(1)));
        timers.set(Timer::Core(1), &mut Some(at(1)), None);
        assert_eq!(timers.next(), None);
    }
}
