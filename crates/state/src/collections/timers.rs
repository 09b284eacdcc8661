//! [`Timers`]: expiry deadlines and the replicated clock that drives them.
//!
//! The clock is replicated so that all members expire entries at the same command. Each
//! command carries its leader's timestamp, and the clock advances by the difference between
//! consecutive commands of one leader. The gap between two leaders does not count, because
//! leases cannot be renewed without a leader. Each step is capped at a fraction of the time
//! to the next deadline, which bounds the effect of a jump in the leader's clock. An idle
//! leader commits empty commands (ticks) to keep the clock running.
//!
//! Recovering the group from a lost majority may lose commands, and begins a new [`Epoch`].

use {
    super::{Cx, Notes, State, snapshot::Content},
    core::time::Duration,
    imbl::{OrdMap, OrdSet},
    mosaik_protocol::consensus::Term,
    serde::{Deserialize, Serialize},
    std::sync::Arc,
};

/// One command advances the clock by at most `1 / STEP_DIVISOR` of the time to the next deadline.
const STEP_DIVISOR: u64 = 4;
/// Lower bound, in milliseconds, on the per-command limit that `STEP_DIVISOR` sets.
const MIN_STEP_LIMIT_MS: u64 = 250;
const MAX_EXPIRED_PER_COMMAND: usize = 1_000;
/// Minimum interval between the commands that only advance the clock, unless a timer is due.
const MIN_TICK_INTERVAL_MS: u64 = 50;
/// The longest wait for an alarm without a look at the leader's clock, which may have been set.
const MAX_ALARM_WAIT_MS: u64 = 600_000;
/// A fencing token is `Clock::begun`, initially the collection's creation time in
/// milliseconds, times this factor, plus the log index that granted the lease.
const TOKENS_PER_MS: u64 = 1 << 10;
/// A *salted* token is a plain one times this factor, plus a remainder that depends on the side of
/// a fork (ADR 27). It fits an `i64` until the year 2109.
const SALTS: u64 = 1 << 11;
/// The clock yields plain tokens below this value, and salted ones above it.
const MIN_SALTED: u64 = 1 << 53;
/// Salting adds less than this to `Clock::begun`. A recovery that loses the command skips further.
const MAX_SALT_SKIP_MS: u64 = EPOCH_SKIP_MS / 2;
/// Each recovery of the group adds at least this many milliseconds to `Clock::begun`, so
/// that fencing tokens jump ahead even if the new leader's clock is behind.
const EPOCH_SKIP_MS: u64 = 1 << 10;

/// Returns the distance between the tokens of consecutive commands around `token`.
pub const fn token_step(token: u64) -> u64 {
    if token < MIN_SALTED { 1 } else { SALTS }
}

/// Returns the time, in milliseconds since the Unix epoch, at which new collections reach `token`.
pub const fn token_time(token: u64) -> u64 {
    token / token_step(token) / TOKENS_PER_MS
}

/// Returns how long a timer set to `time` is sure to last in real time, even if the leader's clock
/// jumps forward once.
pub fn guaranteed(time: Duration) -> Duration {
    let leap = (time / STEP_DIVISOR as u32).max(Duration::from_millis(MIN_STEP_LIMIT_MS));
    time.saturating_sub(leap)
}

/// Converts a duration to milliseconds, with a minimum of 1.
pub fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis())
        .unwrap_or(u64::MAX)
        .max(1)
}

/// The deadline of a TTL or lease on the replicated clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timer {
    pub due: u64,
    /// For a lease, the log index of the command that granted it, or 0 if there is no holder.
    /// For a map or set entry, the earliest deadline to which a merge may move `due`, or 0 if a
    /// merge must not move it.
    pub given: u64,
}

impl Timer {
    const fn earliest(self) -> u64 {
        if self.given == 0 {
            self.due
        } else {
            self.given
        }
    }
}

#[derive(Serialize, Deserialize)]
struct Saved<'a> {
    timer: Timer,
    key: &'a [u8],
}

/// The clock that all replicas derive from commit times. Snapshots store it ahead of the timers.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Clock {
    /// The clock's reading: milliseconds since the collection's first command. Periods without
    /// a leader are not counted, and jumps of a leader's clock count only up to a limit.
    now: u64,
    /// The leader's timestamp on the latest command, in milliseconds since the Unix epoch.
    seen: u64,
    term: u64,
    /// The time in milliseconds from which fencing tokens are computed. Initially the first
    /// command's commit time; it is increased when new tokens must exceed earlier ones.
    begun: u64,
}

/// The period since a recovery that may have lost commands. Nodes may still hold leases granted by
/// those commands, so new leases are delayed until the old ones expire, and get higher tokens.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Epoch {
    /// The index of the epoch's first command.
    start: u64,
    /// Milliseconds since this epoch's first command, not counting the time between one
    /// leader's last command and the next leader's first.
    age: u64,
}

#[derive(Clone, Debug, Default)]
pub struct Timers {
    clock: Clock,
    /// The period since the group's last recovery. `None` if the group was never recovered, or if
    /// the collection has no leases.
    pub(super) epoch: Option<Epoch>,
    /// The random number of the side that issues tokens, or `None` while tokens are plain.
    pub salt: Option<u64>,
    /// The Unix time at which the state must be [woken](State::wake). The state restores it.
    pub(super) alarm: Option<u64>,
    by_key: OrdMap<Arc<[u8]>, Timer>,
    due: OrdSet<(u64, Arc<[u8]>)>,
}

impl Timers {
    pub fn len(&self) -> usize {
        self.by_key.len()
    }

    /// Returns whether the collection needs ticks.
    pub fn is_running(&self) -> bool {
        self.len() > 0 || self.alarm.is_some()
    }

    /// Returns the Unix time of the latest command.
    pub const fn seen(&self) -> u64 {
        self.clock.seen
    }

    pub fn get(&self, key: &[u8]) -> Option<Timer> {
        self.by_key.get(key).copied()
    }

    /// Returns the timer's remaining milliseconds, as of the latest command.
    pub fn left(&self, key: &[u8]) -> Option<u64> {
        self.get(key)
            .map(|timer| timer.due.saturating_sub(self.clock.now))
    }

    pub fn set(&mut self, key: &[u8], millis: u64, given: u64) {
        let due = self.clock.now.saturating_add(millis);
        self.put(key.into(), Timer { due, given });
    }

    /// Allows [`Self::shorten`] to move the deadline of `key` earlier, down to a lower bound:
    /// the earliest deadline that the key's previous timer, `replaced`, allowed. If
    /// `is_renewal` is set and the current deadline is below that bound, raises it to the
    /// bound.
    pub(super) fn allow_shortening(
        &mut self,
        key: &[u8],
        replaced: Option<Timer>,
        is_renewal: bool,
    ) {
        if let Some(Timer { due, .. }) = self.get(key) {
            let given = replaced.map_or(1, Timer::earliest);
            let due = if is_renewal { due.max(given) } else { due };
            self.put(
                key.into(),
                Timer {
                    due,
                    given: given.min(due),
                },
            );
        }
    }

    /// Shortens an entry's TTL to `left` milliseconds, within the bound set by `allow_shortening`.
    pub(super) fn shorten(&mut self, key: &[u8], left: u64) {
        if let Some(timer) = self.get(key) {
            let wanted = self.clock.now.saturating_add(left);
            let due = wanted.max(timer.earliest()).min(timer.due);
            self.put(key.into(), Timer { due, given: 0 });
        }
    }

    /// Returns the fencing token of the lease granted at log index `given`. Tokens include the
    /// creation time, so they keep increasing if the collection is recreated.
    pub const fn token(&self, given: u64) -> u64 {
        let begun = self.clock.begun.saturating_mul(TOKENS_PER_MS);
        let plain = begun.saturating_add(given);
        match self.salt {
            Some(salt) => plain.saturating_mul(SALTS) | (salt % SALTS),
            None => plain,
        }
    }

    pub(super) fn raise_tokens(&mut self, token: u64) {
        let step = if self.salt.is_some() { SALTS } else { 1 };
        self.clock.begun = self.clock.begun.max(token / step / TOKENS_PER_MS + 1);
    }

    pub(super) fn epoch_age(&self) -> Option<u64> {
        self.epoch.map(|epoch| epoch.age)
    }

    /// Starts a successor's clock, above its predecessor's tokens and with its wait for lost leases.
    pub(super) fn inherit(&mut self, token: u64, epoch_age: Option<u64>, cx: Cx) {
        (self.clock.seen, self.clock.term) = (cx.at, cx.term);
        self.raise_tokens(token);
        self.epoch = epoch_age.map(|age| Epoch {
            start: cx.index,
            age,
        });
    }

    /// Returns the time until the last deadline.
    pub fn longest(&self) -> Duration {
        Duration::from_millis(
            self.due
                .get_max()
                .map_or(0, |(due, _)| due.saturating_sub(self.clock.now)),
        )
    }

    /// Returns by how many milliseconds tokens can skip without overtaking the leader's clock, and
    /// with it the tokens that the collection would issue if it were created again.
    pub const fn slack_ms(&self) -> u64 {
        self.clock.seen.saturating_sub(self.clock.begun)
    }

    /// Makes future tokens differ from those of sides with another salt.
    pub(super) fn salt_tokens(&mut self, salt: u64, index: u64) {
        let latest = self.token(index);
        match self.salt.replace(salt) {
            Some(before) if before == salt => return,
            // Plain tokens that were raised above salted ones must not be multiplied again.
            None if latest >= MIN_SALTED => self.clock.begun = token_time(latest) + 1,
            _ => {}
        }
        let skip = salt / SALTS % self.slack_ms().clamp(1, MAX_SALT_SKIP_MS);
        self.clock.begun = self.clock.begun.saturating_add(skip);
    }

    /// Returns whether the group was recovered, starting a new `Epoch`, between the latest command
    /// and a command of `term`.
    pub const fn is_new_epoch(&self, term: u64) -> bool {
        Term(term).epoch() > Term(self.clock.term).epoch()
    }

    /// If the group was recovered less than `lease` ms ago, returns the index of the first command
    /// after the recovery. During that time, a lease granted before the recovery may still be held.
    pub fn waiting_since(&self, lease: u64) -> Option<u64> {
        let epoch = self.epoch.filter(|epoch| epoch.age < lease)?;
        Some(epoch.start)
    }

    /// Starts a new `Epoch` if the command is the first after a recovery, or else adds the elapsed
    /// time to the current epoch's age. Call this before advancing the clock.
    fn pass_epoch(&mut self, cx: Cx) {
        if self.is_new_epoch(cx.term) {
            self.epoch = Some(Epoch {
                start: cx.index,
                age: 0,
            });
            let epochs = Term(cx.term).epoch() - Term(self.clock.term).epoch();
            self.clock.begun = self
                .clock
                .begun
                .saturating_add(epochs * EPOCH_SKIP_MS)
                .max(cx.at);
        } else if let Some(epoch) = &mut self.epoch
            && cx.term == self.clock.term
        {
            epoch.age = epoch
                .age
                .saturating_add(cx.at.saturating_sub(self.clock.seen));
        }
    }

    fn put(&mut self, key: Arc<[u8]>, timer: Timer) {
        if let Some(before) = self.by_key.insert(Arc::clone(&key), timer) {
            self.due.remove(&(before.due, Arc::clone(&key)));
        }
        self.due.insert((timer.due, key));
    }

    pub fn remove(&mut self, key: &[u8]) -> Option<Timer> {
        // Fast path: most collections have no timers.
        if self.by_key.is_empty() {
            return None;
        }
        let (key, timer) = self.by_key.remove_with_key(key)?;
        self.due.remove(&(timer.due, key));
        Some(timer)
    }

    pub fn clear(&mut self) {
        (self.by_key, self.due, self.alarm) = Default::default();
    }

    /// Returns the milliseconds until the next deadline.
    fn next(&self) -> Option<u64> {
        let (due, _) = self.due.get_min()?;
        Some(due.saturating_sub(self.clock.now))
    }

    /// Returns how many milliseconds a single command may advance the clock at most.
    fn max_step(&self) -> u64 {
        self.next().map_or(MIN_STEP_LIMIT_MS, |left| {
            (left / STEP_DIVISOR).max(MIN_STEP_LIMIT_MS)
        })
    }

    fn pass(&mut self, cx: Cx) {
        let Clock {
            now,
            seen,
            term,
            begun,
        } = self.clock;
        let passed = if term == cx.term {
            cx.at.saturating_sub(seen)
        } else {
            0
        };
        self.clock = Clock {
            now: now.saturating_add(passed.min(self.max_step())),
            seen: cx.at,
            term: cx.term,
            begun: if seen == 0 { cx.at } else { begun },
        };
    }

    fn take_due(&mut self) -> Option<(Arc<[u8]>, Timer)> {
        let (due, key) = self.due.get_min()?;
        if *due > self.clock.now {
            return None;
        }
        let key = Arc::clone(key);
        let timer = self.remove(&key)?;
        Some((key, timer))
    }

    /// Returns the time until the next tick, or `None` if none is needed.
    pub fn until_tick(&self) -> Option<Duration> {
        // A tick advances the clock by at most `max_step`. Wait at most 3/4 of that, so that no
        // elapsed time is lost if the tick is slightly late.
        let timer = self.next().map(|left| (left, self.max_step() / 4 * 3));
        let alarm = self
            .alarm
            .map(|at| (at.saturating_sub(self.clock.seen), MAX_ALARM_WAIT_MS));
        let waits = timer
            .into_iter()
            .chain(alarm)
            .map(|(left, max)| match left {
                0 => 0,
                _ => left.min(max).max(MIN_TICK_INTERVAL_MS),
            });
        waits.min().map(Duration::from_millis)
    }

    pub const fn term(&self) -> u64 {
        self.clock.term
    }

    pub const fn clock(&self) -> Clock {
        self.clock
    }

    pub fn saved(&self) -> impl Iterator<Item = Vec<u8>> {
        self.by_key.iter().map(|(key, timer)| {
            let saved = Saved { timer: *timer, key };
            postcard::to_stdvec(&saved).expect("numbers and bytes can be encoded")
        })
    }
}

impl<S: State> Content<S> {
    /// Returns the timers, unless the clock stands still.
    pub fn running_timers(&self) -> Option<&Timers> {
        self.state.timers().filter(|_| !self.succession.is_closed())
    }

    /// Advances the clock to a command's time and expires due timers.
    pub(super) fn pass(&mut self, cx: Cx, notes: &mut Notes) {
        let Some(timers) = self
            .state
            .timers_mut()
            .filter(|_| !self.succession.is_closed())
        else {
            return;
        };
        if S::HAS_LEASES {
            timers.pass_epoch(cx);
        }
        timers.pass(cx);
        if timers.alarm.is_some_and(|at| at <= cx.at) {
            self.state.wake(cx.at);
        }
        for _ in 0..MAX_EXPIRED_PER_COMMAND {
            let over = self.state.timers_mut().and_then(Timers::take_due);
            let Some((key, timer)) = over else { return };
            self.state.end(&key, timer, notes);
        }
    }

    pub(super) fn restore_clock(&mut self, clock: Clock) {
        if let Some(timers) = self.state.timers_mut() {
            timers.clock = clock;
        }
    }

    /// Restores a timer encoded by [`Timers::saved`], or returns `false` if it is invalid. The
    /// collection's items must be restored first.
    pub(super) fn restore_timer(&mut self, saved: &[u8]) -> bool {
        let Ok(Saved { timer, key }) = postcard::from_bytes(saved) else {
            return false;
        };
        let Some(timers) = self.state.timers_mut() else {
            return false;
        };
        timers.put(key.into(), timer);
        self.state.resume(key, timer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600_000;

    fn at(term: u64, at: u64) -> Cx {
        Cx {
            term,
            at,
            ..Cx::default()
        }
    }

    /// Creates timers whose first command was committed at `time` in term 1.
    fn begun(time: u64) -> Timers {
        let mut timers = Timers::default();
        timers.pass(at(1, time));
        timers
    }

    // Guarantees: G7
    #[test]
    fn clock_jump_advances_timers_by_a_bounded_amount() {
        let mut timers = begun(1_000);
        timers.set(b"hour", HOUR, 0);
        timers.pass(at(1, 1_000 + 50 * HOUR));
        assert_eq!(timers.left(b"hour"), Some(HOUR * 3 / 4));
        assert!(timers.take_due().is_none());
        timers.set(b"second", 1_000, 0);
        timers.pass(at(1, 1_000 + 99 * HOUR));
        assert_eq!(timers.left(b"second"), Some(750));
        timers.pass(at(1, 1_000 + 99 * HOUR + 10));
        assert_eq!(
            timers.left(b"second"),
            Some(740),
            "normal steps count in full"
        );
    }

    // Guarantees: G7
    #[test]
    fn time_between_leaders_does_not_advance_timers() {
        let mut timers = begun(HOUR);
        timers.set(b"key", 1_000, 0);
        for (term, leaders_clock) in [(2, 2 * HOUR), (3, 5 * HOUR), (7, 9 * HOUR)] {
            timers.pass(at(term, leaders_clock));
            timers.pass(at(term, leaders_clock + 100));
        }
        assert_eq!(timers.left(b"key"), Some(700));
    }

    proptest::proptest! {
        // Guarantees: G8
        #[test]
        fn tokens_grow_through_salting_merges_and_recoveries(
            steps in proptest::collection::vec((0..5u8, 0..u64::MAX, 0..900u64), 0..12),
        ) {
            let (mut time, mut term) = (500_000 * HOUR, Term(1));
            let (mut timers, mut latest) = (begun(time), 0);
            for ((step, salt, pause), index) in steps.into_iter().zip(2..) {
                time += pause;
                timers.pass_epoch(at(term.0, time));
                timers.pass(at(term.0, time));
                match step {
                    0 => timers.salt_tokens(salt, index),
                    1 => term = term.next_epoch(),
                    2 | 3 => {
                        let mut other = begun(time);
                        other.salt = (step == 2).then_some(salt);
                        timers.raise_tokens(other.token(9));
                        latest = other.token(9).max(latest);
                    }
                    _ => {}
                }
                assert!((latest + 1..1 << 63).contains(&timers.token(index)));
                latest = timers.token(index);
            }
        }

        // Guarantees: G8
        #[test]
        fn salted_tokens_stay_behind_the_clock_and_ordered_as_floats(salt: u64, age in 1..900u64) {
            let time = 500_000 * HOUR;
            let (mut first, mut second) = (begun(time), begun(time + age));
            first.pass(at(1, time + age));
            first.salt_tokens(salt, 2);
            second.salt_tokens(0, 1);
            assert!(first.token(1_000) < second.token(2));
            assert!((first.token(3) as f64) < first.token(4) as f64);
        }
    }

    // Guarantees: G8
    #[test]
    fn sides_founded_in_the_same_millisecond_issue_different_tokens() {
        let mut issued = std::collections::HashSet::new();
        for salt in 0..32 * SALTS {
            let mut side = begun(HOUR);
            side.pass(at(1, HOUR + 32));
            side.salt_tokens(salt, 2);
            assert!(
                [3, 4, 1_000]
                    .iter()
                    .all(|index| issued.insert(side.token(*index)))
            );
        }
    }

    #[test]
    fn a_long_wait_takes_few_ticks() {
        let mut timers = begun(0);
        timers.set(b"key", HOUR, 0);
        let (mut time, mut ticks) = (0, 0);
        while timers.take_due().is_none() {
            time += millis(timers.until_tick().expect("a timer is pending"));
            timers.pass(at(1, time));
            ticks += 1;
        }
        assert!(
            (HOUR..HOUR + MIN_TICK_INTERVAL_MS).contains(&time),
            "the timer expires on time"
        );
        assert!(ticks < 60, "{ticks} ticks");
        assert_eq!(timers.until_tick(), None, "no timers remain");
    }

    // Guarantees: G8
    #[test]
    fn tokens_keep_increasing_in_a_recreated_collection() {
        let (first, second) = (begun(50 * HOUR), begun(51 * HOUR));
        assert!(first.token(1) < first.token(2));
        assert!(first.token(1_000_000_000) < second.token(1));
    }
}
