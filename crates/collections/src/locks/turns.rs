//! [`Waiter`]: decides when an attempt that waits for a lock may ask for it.
//!
//! A waiter takes a place among the lock's [`Waiters`](crate::state::Waiters), and
//! asks for the lock once it is free and nobody is ahead. If the lock stays free, the first waiter
//! is presumed dead, and the others evict everyone. Those that are alive return to their places, so
//! any number of dead waiters costs one delay.

use {
    crate::{
        state::waiters::{AttemptId, REPEAT_INTERVAL},
        wire::View,
    },
    core::time::Duration,
    tokio::time::Instant,
};

/// How long the first waiter has to take a free lock.
const GRACE: Duration = Duration::from_secs(1);
/// Added to `GRACE` for each waiter ahead, so that the first live one evicts and goes next.
const STAGGER: Duration = Duration::from_millis(100);
/// How long to wait before trying again if the list of waiters is full.
const FULL_DELAY: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Acquire,
    /// Submit a `LeaseOperation::Wait` with these fields.
    Wait {
        place: Option<u64>,
        evict_upto: Option<u64>,
    },
    /// Do nothing until this time, or until the replica changes.
    Sleep(Instant),
}

#[derive(Debug, Default)]
pub(crate) struct Waiter {
    /// Whether another attempt has won the lock from this one. A node whose commands take longer
    /// to arrive could lose every time, so from then on it joins the waiters before it asks.
    has_lost: bool,
    place: Option<u64>,
    /// When the latest `Wait` was committed, and whether the list had capacity for it.
    waited: Option<(Instant, bool)>,
    /// The waiter that has been leaving the lock free, and since when.
    idle: Option<(AttemptId, Instant)>,
}

impl Waiter {
    pub(crate) fn next(&mut self, view: View, now: Instant) -> Step {
        let View { is_free, turn, .. } = view;
        let idle = turn.behind.filter(|_| is_free);
        if idle != self.idle.map(|(first, _)| first) {
            self.idle = idle.map(|first| (first, now));
        }
        let may_ask = turn.is_listed || !self.has_lost || !turn.has_room;
        if is_free && turn.behind.is_none() && may_ask {
            return Step::Acquire;
        }
        let grace = GRACE + STAGGER * turn.position as u32;
        let evict_at = self.idle.map(|(_, since)| since + grace);
        let repeat_at = match self.waited {
            Some((at, _)) if turn.is_listed => at + REPEAT_INTERVAL,
            Some((at, false)) => at + FULL_DELAY,
            _ => now,
        };
        let wake_at = evict_at.map_or(repeat_at, |at| at.min(repeat_at));
        if wake_at > now {
            return Step::Sleep(wake_at);
        }
        let evicts = evict_at.is_some_and(|at| at <= now);
        if evicts {
            self.idle = None;
        }
        Step::Wait {
            place: self.place,
            evict_upto: evicts.then_some(view.version),
        }
    }

    pub(crate) const fn note_lost(&mut self) {
        self.has_lost = true;
    }

    /// Records that a `Wait` was committed at log index `index`, after which the lock is as in
    /// `view`.
    pub(crate) fn note_waited(&mut self, index: u64, view: View, now: Instant) {
        self.place = Some(self.place.map_or(index, |place| place.min(index)));
        self.waited = Some((now, view.turn.is_listed));
    }
}

#[cfg(test)]
mod tests {
    use {super::*, crate::state::Turn};

    const fn view(is_free: bool, is_listed: bool, behind: Option<u8>) -> View {
        let turn = Turn {
            is_listed,
            behind: match behind {
                Some(first) => Some([first; 16]),
                None => None,
            },
            position: 0,
            has_room: true,
        };
        View {
            is_free,
            turn,
            version: 9,
        }
    }

    const fn wait(place: Option<u64>, evict_upto: Option<u64>) -> Step {
        Step::Wait { place, evict_upto }
    }

    #[test]
    fn a_waiter_evicts_only_one_that_leaves_the_lock_free() {
        let (mut waiter, start) = (Waiter::default(), Instant::now());
        assert_eq!(waiter.next(view(true, false, None), start), Step::Acquire);
        waiter.note_lost();
        assert_eq!(
            waiter.next(view(true, false, None), start),
            wait(None, None)
        );
        waiter.note_waited(5, view(false, true, Some(1)), start);
        let after = |graces| start + GRACE * graces;
        let repeat = Step::Sleep(start + REPEAT_INTERVAL);
        for (graces, view, step) in [
            (0, view(false, true, Some(1)), repeat),
            (2, view(true, true, Some(1)), Step::Sleep(after(3))),
            (3, view(true, true, Some(2)), Step::Sleep(after(4))),
            (4, view(true, true, Some(2)), wait(Some(5), Some(9))),
            (4, view(false, false, None), wait(Some(5), None)),
            (4, view(true, true, None), Step::Acquire),
            (20, view(false, true, None), wait(Some(5), None)),
        ] {
            assert_eq!(waiter.next(view, after(graces)), step, "{view:?}");
        }
    }

    #[test]
    fn a_waiter_without_room_backs_off_and_still_takes_a_free_lock() {
        let (mut waiter, now) = (Waiter::default(), Instant::now());
        let mut full = view(false, false, None);
        full.turn.has_room = false;
        waiter.note_lost();
        waiter.note_waited(5, full, now);
        assert_eq!(waiter.next(full, now), Step::Sleep(now + FULL_DELAY));
        full.is_free = true;
        assert_eq!(waiter.next(full, now), Step::Acquire);
    }
}
