//! [`Waiters`]: the order in which waiting attempts should ask for a lock.
//!
//! The order is only advice, which waiters follow before they submit an `Acquire`. It never decides
//! who holds a lock, and is in neither snapshots nor digests. Members with other waiters, as after
//! loading a snapshot, therefore still agree on every holder and token (ADR 15).

use {
    super::{Cx, LeaseOperation, lease::ATTEMPT_ID_BYTES, leases::Name},
    core::time::Duration,
    imbl::{OrdMap, OrdSet},
    serde::{Deserialize, Serialize},
};

/// Maximum number of waiters that a collection keeps in order. Others wait without a place.
const MAX_WAITERS: usize = 16_384;
/// How often a waiter repeats its `Wait`, so that it is not forgotten.
pub const REPEAT_INTERVAL: Duration = Duration::from_secs(20);
/// A waiter that has not repeated its `Wait` for this long is forgotten.
const FORGET_AFTER_MS: u64 = 3 * REPEAT_INTERVAL.as_millis() as u64;
/// Minimum interval between two searches for waiters to forget.
const SWEEP_INTERVAL_MS: u64 = 5_000;
/// The positions in a [`Turn`] are counted up to this number.
const MAX_POSITION: usize = 10;

pub type AttemptId = [u8; ATTEMPT_ID_BYTES];

#[derive(Clone, Copy, Debug)]
struct Waiter {
    name: Name,
    place: u64,
    /// The log index of the latest `Wait`.
    index: u64,
    /// The commit time of the latest `Wait`.
    at: u64,
}

/// Where one attempt stands among the waiters for a lock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Turn {
    pub is_listed: bool,
    /// The waiter whose turn is next, unless that is this attempt or there is none.
    pub behind: Option<AttemptId>,
    /// The number of waiters ahead of this attempt, up to `MAX_POSITION`.
    pub position: usize,
    /// Whether the collection has room for another waiter.
    pub has_room: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Waiters {
    by_attempt: OrdMap<AttemptId, Waiter>,
    order: OrdSet<(Name, u64, AttemptId)>,
    swept_at: u64,
}

impl Waiters {
    pub fn turn(&self, name: &Name, attempt: &[u8]) -> Turn {
        let mut ahead = self.of(name).take_while(|other| other != attempt);
        let behind = ahead.next();
        Turn {
            is_listed: self.by_attempt.contains_key(attempt),
            behind,
            position: behind.map_or(0, |_| 1 + ahead.take(MAX_POSITION - 1).count()),
            has_room: self.by_attempt.len() < MAX_WAITERS,
        }
    }

    /// Updates the waiters after `operation` was applied to the lock `name`.
    pub(super) fn note(
        &mut self,
        name: &Name,
        operation: &LeaseOperation<'_>,
        had_effect: bool,
        cx: Cx,
    ) {
        self.sweep(cx.at);
        match *operation {
            LeaseOperation::Wait {
                attempt,
                place,
                evict_upto,
            } => {
                if let Some(upto) = evict_upto {
                    let is_silent = |other: &AttemptId| self.by_attempt[other].index <= upto;
                    let silent: Vec<_> = self.of(name).filter(is_silent).collect();
                    self.remove_all(&silent);
                }
                // A place from the other side of a merge may lie beyond the end of this log.
                let place = place.map_or(cx.index, |place| place.min(cx.index));
                let waiter = Waiter {
                    name: *name,
                    place,
                    index: cx.index,
                    at: cx.at,
                };
                self.put(attempt.0, waiter);
            }
            LeaseOperation::Acquire { attempt, .. } if had_effect => self.remove(attempt.0),
            LeaseOperation::Release(attempt) => self.remove(attempt.0),
            LeaseOperation::Acquire { .. } | LeaseOperation::Renew(..) => {}
        }
    }

    /// Returns the waiters for one lock, in order.
    fn of(&self, name: &Name) -> impl Iterator<Item = AttemptId> {
        let first = (*name, 0, [0; ATTEMPT_ID_BYTES]);
        let last = (*name, u64::MAX, [u8::MAX; ATTEMPT_ID_BYTES]);
        self.order.range(first..=last).map(|(.., attempt)| *attempt)
    }

    fn put(&mut self, attempt: &[u8], waiter: Waiter) {
        self.remove(attempt);
        if let Ok(attempt) = AttemptId::try_from(attempt)
            && self.by_attempt.len() < MAX_WAITERS
        {
            self.order.insert((waiter.name, waiter.place, attempt));
            self.by_attempt.insert(attempt, waiter);
        }
    }

    fn remove(&mut self, attempt: &[u8]) {
        if let Some((attempt, waiter)) = self.by_attempt.remove_with_key(attempt) {
            self.order.remove(&(waiter.name, waiter.place, attempt));
        }
    }

    fn remove_all(&mut self, attempts: &[AttemptId]) {
        for attempt in attempts {
            self.remove(attempt);
        }
    }

    /// Forgets dead waiters, which would otherwise stay if nobody asks for their lock again.
    fn sweep(&mut self, now: u64) {
        if now.saturating_sub(self.swept_at) < SWEEP_INTERVAL_MS {
            return;
        }
        self.swept_at = now;
        let dead: Vec<_> = self
            .by_attempt
            .iter()
            .filter(|(_, waiter)| now.saturating_sub(waiter.at) >= FORGET_AFTER_MS)
            .map(|(attempt, _)| *attempt)
            .collect();
        self.remove_all(&dead);
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::collections::{
            Lease, Notes, Raw,
            snapshot::{Command, Content, encode},
        },
    };

    const NAME: Name = [1; 32];

    fn id(number: usize) -> AttemptId {
        (number as u128).to_le_bytes()
    }

    fn wait(attempt: &AttemptId, place: Option<u64>, evict: Option<u64>) -> LeaseOperation<'_> {
        LeaseOperation::Wait {
            attempt: Raw(attempt),
            place,
            evict_upto: evict,
        }
    }

    fn at(index: u64, at: u64) -> Cx {
        Cx {
            index,
            term: 1,
            at,
            ..Cx::default()
        }
    }

    #[test]
    fn evicted_waiters_return_to_their_places() {
        let mut waiters = Waiters::default();
        let order = |waiters: &Waiters| waiters.of(&NAME).map(|id| id[0]).collect::<Vec<_>>();
        for (index, number) in (1..).zip([9, 5, 7]) {
            waiters.note(&NAME, &wait(&id(number), None, None), false, at(index, 0));
        }
        waiters.note(&[2; 32], &wait(&id(1), None, None), false, at(4, 0));
        assert_eq!(order(&waiters), [9, 5, 7]);
        let turn = waiters.turn(&NAME, &id(7));
        assert_eq!((turn.behind, turn.position), (Some(id(9)), 2));
        waiters.note(&NAME, &wait(&id(7), Some(3), Some(4)), false, at(5, 0));
        assert_eq!(order(&waiters), [7]);
        waiters.note(&NAME, &wait(&id(5), Some(2), Some(4)), false, at(6, 0));
        assert_eq!(order(&waiters), [5, 7]);
        assert!(waiters.turn(&[2; 32], &id(1)).is_listed, "another lock");
    }

    #[test]
    fn waiters_are_bounded_and_silent_ones_are_forgotten() {
        let mut waiters = Waiters::default();
        for number in 0..=MAX_WAITERS {
            let cx = at(number as u64, 0);
            waiters.note(&NAME, &wait(&id(number), None, None), false, cx);
        }
        let turn = waiters.turn(&NAME, &id(MAX_WAITERS));
        assert!(!turn.is_listed && !turn.has_room && turn.behind.is_some());
        for (number, time) in [(7, FORGET_AFTER_MS / 2), (MAX_WAITERS, FORGET_AFTER_MS)] {
            waiters.note(&NAME, &wait(&id(number), None, None), false, at(time, time));
        }
        assert!(waiters.of(&NAME).eq([id(7), id(MAX_WAITERS)]));
        assert_eq!(waiters.by_attempt.len(), 2);
    }

    /// A `Wait` must leave the replicated state as a malformed command does.
    // Guarantees: G8
    #[test]
    fn members_that_cannot_decode_a_wait_keep_the_same_state() {
        let mut random = mosaik_primitives::prng::Prng::new(25);
        let mut members = [(); 2].map(|()| Content::new(Lease::default()));
        for index in 1..2_000 {
            let attempt = id(random.below(4));
            let operation = match random.below(5) {
                0 => LeaseOperation::Acquire {
                    attempt: Raw(&attempt),
                    holder: Raw(&NAME),
                    lease: 1_000,
                },
                1 => LeaseOperation::Renew(Raw(&attempt), 1_000),
                2 => LeaseOperation::Release(Raw(&attempt)),
                3 => wait(&attempt, None, None),
                _ => wait(&attempt, Some(1), Some(index)),
            };
            let is_new = matches!(operation, LeaseOperation::Wait { .. });
            let command = encode(&Command::Operate(0, operation)).expect("it encodes");
            let as_older = if is_new { &[][..] } else { &command };
            let saved = members.iter_mut().zip([&command[..], as_older]);
            let saved = saved.map(|(content, command)| {
                content.apply(command, at(index, index * 100), &mut Notes::default());
                let mut saved = Vec::new();
                content.save(&mut saved).expect("it is saved");
                saved
            });
            let saved: Vec<_> = saved.collect();
            assert_eq!(saved[0], saved[1], "at {index}");
        }
    }
}
