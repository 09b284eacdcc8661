//! The background tasks of a topic's leader: advancing the clock, and handing over if it cannot
//! store items.

use {
    super::{
        agenda::{INTERVAL, LEADING_INTERVAL},
        replica::Replica,
    },
    core::time::Duration,
    mosaik_peers::util::inspection::{problem_kind, unix_millis},
    mosaik_topics::{state::Operation, wire::POLL},
    tokio::time::Instant,
};

/// The shortest time between two ticks for due items, so that one serves many.
const TICK_GAP: Duration = Duration::from_millis(5);
/// The longest wait for a due item before the clock is read again, in case it has been changed.
const MAX_WAIT: Duration = Duration::from_mins(1);
/// How far a topic's time may be ahead of its leader's clock before that is a problem.
const MAX_AHEAD_MS: u64 = 60_000;

/// Describes how far the topic's `time` is ahead of the `clock`, if that is a problem. The text is
/// coarse, because each new one is logged.
fn ahead(time: u64, clock: u64) -> Option<String> {
    let difference = time
        .checked_sub(clock)
        .filter(|ahead_ms| *ahead_ms > MAX_AHEAD_MS)?;
    let span = match difference.div_ceil(60_000) {
        minutes @ ..120 => format!("{minutes} minutes"),
        minutes @ ..2_880 => format!("{} hours", minutes / 60),
        minutes => format!("{} days", (minutes + 720) / 1_440),
    };
    Some(format!(
        "new items are dated about {span} ahead of the leader's clock"
    ))
}

pub(super) fn time_until_due(due: u64) -> Duration {
    Duration::from_millis(due.saturating_sub(unix_millis())).clamp(TICK_GAP, MAX_WAIT)
}

impl Replica {
    /// Commits a tick if a lease, a delay or the retention time has run out. Only a delay is timed
    /// exactly; the others can be late by `INTERVAL`.
    pub(super) async fn tick(self) -> Option<Duration> {
        let is_due = {
            let (state, now) = (self.store.state.read(), unix_millis());
            let ticked_at = *self
                .store
                .progress
                .lock()
                .ticked_at
                .get_or_insert_with(Instant::now);
            // If an earlier leader's clock was ahead, tick periodically, because only a command
            // reveals the group's current time.
            let is_clock_behind = now < state.now && ticked_at.elapsed() > POLL;
            state.needs_tick(if is_clock_behind { u64::MAX - 1 } else { now })
        };
        if is_due {
            self.store.progress.lock().ticked_at = Some(Instant::now());
            if let Err(refusal) = self.commit(Operation::Tick).await {
                debug!(?refusal, "cannot advance a topic's clock");
                return Some(INTERVAL);
            }
        }
        let (state, now) = (self.store.state.read(), unix_millis());
        let left = Duration::from_millis(state.next_tick()?.saturating_sub(now));
        let left = if now < state.now {
            INTERVAL
        } else {
            left.max(INTERVAL)
        };
        Some(
            state
                .next_due()
                .map_or(left, |due| left.min(time_until_due(due))),
        )
    }

    /// Asks a server with disk space to lead, unless another topic of the log has just done so.
    fn hand_over(&self) {
        let (attempts, tried_at) = &mut *self.log.table.handovers.lock();
        if tried_at.is_none_or(|at| at.elapsed() >= LEADING_INTERVAL.saturating_sub(INTERVAL))
            && let Some(successor) = self
                .others_with_space()
                .iter()
                .cycle()
                .nth(*attempts % 1_024)
        {
            self.log.group.transfer_leadership(Some(*successor));
            (*attempts, *tried_at) = (*attempts + 1, Some(Instant::now()));
        }
    }

    /// Hands the leadership over if this server cannot store items, and reports a time that is
    /// ahead of the clock.
    pub(super) fn review_leading(&self) -> Option<Duration> {
        let leads = self.log.group.is_leader();
        let is_unfit = leads && self.store.files.trouble.lock().is_some();
        if is_unfit {
            self.hand_over();
        }
        let time = Some(self.store.state.read())
            .filter(|state| leads && state.exists)
            .map(|state| state.now);
        let remedy = "Correct the servers' clocks. Times never decrease, so the difference shrinks by only 3 hours a day. \
                      Meanwhile start readers by offset, or copy the items to a topic with another name and delete this one.";
        let detail = time.and_then(|time| ahead(time, unix_millis()));
        let is_busy = is_unfit || detail.is_some();
        self.show(problem_kind::CLOCK_AHEAD, false, detail, remedy);
        is_busy.then_some(LEADING_INTERVAL)
    }
}

#[test]
fn a_time_that_is_ahead_is_described_until_the_clock_has_caught_up() {
    const DAY: u64 = 86_400_000;
    for (difference, text) in [
        (365 * DAY - 9_000, "365 days"),
        (DAY / 8, "3 hours"),
        (61_000, "2 minutes"),
    ] {
        assert!(ahead(DAY + difference, DAY).unwrap().contains(text));
        assert_eq!(
            ahead(DAY + difference, DAY + difference - MAX_AHEAD_MS),
            None
        );
        assert_eq!(ahead(DAY, DAY + difference), None);
    }
}
