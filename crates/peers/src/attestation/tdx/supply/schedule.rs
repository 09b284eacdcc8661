//! [`Schedule`]: when to fetch the collateral of each family, and when to warn about it.

use {
    core::time::Duration,
    mosaik_attest::tdx::{Family, MAX_FAMILIES},
    std::{collections::BTreeMap, time::Instant},
};

/// How long peers wait for the first attempt. It is half of the default handshake timeout.
const MAX_WAIT: Duration = Duration::from_secs(5);
/// The delay after a first failure. It doubles with each further one.
const MIN_DELAY: Duration = Duration::from_secs(1);
const MAX_RETRY_DELAY: Duration = Duration::from_mins(5);
/// The longest time between renewals. Collateral lasts a month, but a revocation should not take
/// that long to arrive.
const RENEWAL_INTERVAL: Duration = Duration::from_hours(12);
/// Collateral with less time left is reported as expiring.
const WARNING_PERIOD: Duration = Duration::from_hours(7 * 24);
const MISSING_WARNING_INTERVAL: Duration = Duration::from_mins(10);
const EXPIRING_WARNING_INTERVAL: Duration = Duration::from_hours(6);
/// A family that no peer has used for this long causes no warnings, and may be evicted for another.
const IDLE_TIME: Duration = Duration::from_hours(1);

/// The families that peers have had, at most [`MAX_FAMILIES`].
#[derive(Debug, Default)]
pub(super) struct Schedule {
    wanted: BTreeMap<Family, Wanted>,
    /// The server has asked for no requests before this time.
    paused_until: Option<Instant>,
}

#[derive(Debug)]
struct Wanted {
    used: Instant,
    due: Instant,
    /// Until when peers wait for the first attempt. `None` once that attempt has ended.
    awaited_until: Option<Instant>,
    /// The delay after the last attempt and its error, if it failed.
    failure: Option<(Duration, String)>,
    /// When the last warning was given, and whether the collateral was missing then.
    warned: Option<(Instant, bool)>,
}

/// A family whose collateral is missing or about to expire.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Shortage {
    pub(super) family: Family,
    pub(super) left: Duration,
    /// Why the last attempt to fetch it failed.
    pub(super) error: Option<String>,
}

impl Schedule {
    /// Notes that a peer has `family`, and returns whether it was wanted already.
    pub(super) fn touch(&mut self, family: Family, now: Instant) -> bool {
        let wanted = self.wanted.get_mut(&family);
        wanted.map(|wanted| wanted.used = now).is_some()
    }

    /// Adds a family, unless the schedule is full of families that are in use. Replacing those
    /// would let peers cause any number of first attempts.
    pub(super) fn want(&mut self, family: Family, now: Instant) {
        if self.wanted.len() >= MAX_FAMILIES {
            self.wanted
                .retain(|_, wanted| now < wanted.used + IDLE_TIME);
        }
        if self.wanted.len() < MAX_FAMILIES {
            self.wanted.entry(family).or_insert(Wanted {
                used: now,
                due: now,
                awaited_until: Some(now + MAX_WAIT),
                failure: None,
                warned: None,
            });
        }
    }

    /// Returns whether peers should wait for the family's collateral instead of being refused.
    pub(super) fn is_awaited(&self, family: Family, now: Instant) -> bool {
        let until = self
            .wanted
            .get(&family)
            .and_then(|wanted| wanted.awaited_until);
        until.is_some_and(|until| now < until)
    }

    /// Forgets delays and errors, because the server has changed.
    pub(super) fn restart(&mut self, now: Instant) {
        self.paused_until = None;
        for wanted in self.wanted.values_mut() {
            (wanted.due, wanted.failure) = (now, None);
        }
    }

    /// Returns the family to fetch now. `left` says how long a family's collateral remains valid.
    pub(super) fn next(&self, now: Instant, left: impl Fn(Family) -> Duration) -> Option<Family> {
        if self.paused_until.is_some_and(|until| now < until) {
            return None;
        }
        // `Instant` stands still during suspend, so collateral can expire before it is due.
        let due = self.wanted.iter().filter(|(family, wanted)| {
            wanted.due <= now || wanted.failure.is_none() && left(**family).is_zero()
        });
        let first = due.min_by_key(|(_, wanted)| wanted.due);
        first.map(|(family, _)| *family)
    }

    /// Records that the family has collateral that is valid for `left`.
    pub(super) fn succeeded(&mut self, family: Family, left: Duration, now: Instant) {
        if let Some(wanted) = self.wanted.get_mut(&family) {
            wanted.due = now + (left / 2).clamp(MIN_DELAY, RENEWAL_INTERVAL);
            (wanted.failure, wanted.awaited_until) = (None, None);
        }
    }

    pub(super) fn failed(
        &mut self,
        family: Family,
        error: String,
        retry_after: Option<Duration>,
        now: Instant,
    ) {
        self.paused_until = retry_after.map(|wait| now + wait);
        if let Some(wanted) = self.wanted.get_mut(&family) {
            let last = wanted.failure.as_ref();
            let delay = last.map_or(MIN_DELAY, |(last, _)| MAX_RETRY_DELAY.min(*last * 2));
            (wanted.due, wanted.failure) = (now + delay, Some((delay, error)));
            wanted.awaited_until = None;
        }
    }

    /// Returns the shortages to warn about now. A family that is about to be fetched is left out.
    pub(super) fn shortages(
        &mut self,
        now: Instant,
        left: impl Fn(Family) -> Duration,
    ) -> Vec<Shortage> {
        let is_fetching = self.paused_until.is_none_or(|until| until <= now);
        let shortage = |(family, wanted): (&Family, &mut Wanted)| {
            let (family, left) = (*family, left(*family));
            let is_missing = left.is_zero();
            let is_waiting =
                is_fetching && wanted.failure.is_none() && (wanted.due <= now || is_missing);
            let interval = if is_missing {
                MISSING_WARNING_INTERVAL
            } else {
                EXPIRING_WARNING_INTERVAL
            };
            let is_known = (wanted.warned)
                .is_some_and(|(at, was_missing)| now < at + interval && was_missing == is_missing);
            if left > WARNING_PERIOD || is_waiting || is_known || now >= wanted.used + IDLE_TIME {
                return None;
            }
            wanted.warned = Some((now, is_missing));
            let error = wanted.failure.as_ref().map(|(_, error)| error.clone());
            Some(Shortage {
                family,
                left,
                error,
            })
        };
        self.wanted.iter_mut().filter_map(shortage).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MONTH: Duration = Duration::from_hours(30 * 24);

    fn family(number: usize) -> Family {
        format!("{number:012x}").parse().unwrap()
    }

    #[test]
    fn peers_cannot_cause_unbounded_requests_or_warnings() {
        let (mut schedule, start) = (Schedule::default(), Instant::now());
        let (mut attempts, mut warnings) = (0, 0);
        for second in 0..3600 {
            let now = start + Duration::from_secs(second as u64);
            if !schedule.touch(family(second % 200), now) {
                schedule.want(family(second % 200), now);
            }
            while let Some(family) = schedule.next(now, |_| Duration::ZERO) {
                attempts += 1;
                schedule.failed(family, "404".into(), None, now);
            }
            warnings += schedule.shortages(now, |_| Duration::ZERO).len();
        }
        assert!((MAX_FAMILIES * 12..=MAX_FAMILIES * 21).contains(&attempts));
        assert_eq!(warnings, MAX_FAMILIES * 6);
    }

    #[test]
    fn collateral_is_renewed_twice_a_day_and_an_outage_is_reported_a_week_ahead() {
        let (mut schedule, start) = (Schedule::default(), Instant::now());
        let outage = start + Duration::from_hours(10 * 24);
        let (mut ends, mut renewals, mut first_warning) = (start, 0, None);
        schedule.want(family(1), start);
        for hour in 0..39 * 24 {
            let now = start + Duration::from_hours(hour);
            schedule.touch(family(1), now);
            match schedule.next(now, |_| ends - now) {
                Some(family) if now < outage => {
                    (ends, renewals) = (now + MONTH, renewals + 1);
                    schedule.succeeded(family, MONTH, now);
                }
                Some(family) => schedule.failed(family, "down".into(), None, now),
                None => {}
            }
            first_warning = first_warning.or(schedule.shortages(now, |_| ends - now).pop());
        }
        assert_eq!(renewals, 20);
        let expected = Shortage {
            family: family(1),
            left: WARNING_PERIOD,
            error: Some("down".into()),
        };
        assert_eq!(first_warning, Some(expected));
    }

    #[test]
    fn retry_after_holds_back_every_family() {
        let (mut schedule, now) = (Schedule::default(), Instant::now());
        let wait = Duration::from_mins(20);
        schedule.want(family(1), now);
        schedule.failed(family(1), "429".into(), Some(wait), now);
        schedule.want(family(2), now);
        assert_eq!(schedule.next(now + wait / 2, |_| Duration::ZERO), None);
        assert_eq!(
            schedule.next(now + wait, |_| Duration::ZERO),
            Some(family(2))
        );
    }
}
