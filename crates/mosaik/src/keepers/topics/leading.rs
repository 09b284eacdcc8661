//! The tasks of a topic's leader: advancing the clock, and handing over if it cannot store items.

use {
    super::{
        idle::{INTERVAL, Wakeup},
        machine::wall_clock,
        replica::Replica,
    },
    crate::{
        topics::{state::Operation, wire::POLL},
        util::inspection::problem_kind,
    },
    core::time::Duration,
    tokio::time::Instant,
};

/// Longer than an attempt to hand over takes.
const REVIEW_INTERVAL: Duration = Duration::from_secs(3);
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

impl Replica {
    /// Returns how long the topic needs no tick, unless a command comes.
    fn time_to_tick(&self) -> Option<Duration> {
        let (state, now) = (self.store.state.read(), wall_clock());
        let left = Duration::from_millis(state.next_tick()?.saturating_sub(now));
        Some(if now < state.now { INTERVAL } else { left })
    }

    /// Commits a tick whenever a lease, a delay or the retention time has run out.
    pub(super) async fn tick(&self) {
        let (mut ticked_at, mut wakeup) = (Instant::now(), Wakeup::new(&self.store));
        loop {
            let limit = self.time_to_tick().filter(|_| self.group.is_leader());
            wakeup.wait(INTERVAL, limit).await;
            let is_due = {
                let (state, now) = (self.store.state.read(), wall_clock());
                // If an earlier leader's clock was ahead, tick periodically, because only a command
                // reveals the group's current time.
                state.needs_tick(if now < state.now && ticked_at.elapsed() > POLL {
                    u64::MAX - 1
                } else {
                    now
                })
            };
            if is_due && self.group.is_leader() {
                ticked_at = Instant::now();
                if let Err(refusal) = self.commit(Operation::Tick).await {
                    tracing::debug!(?refusal, "cannot advance a topic's clock");
                }
            }
        }
    }

    /// Hands the leadership over if this server cannot store items, and reports a time that is
    /// ahead of the clock.
    pub(super) async fn review_leading(&self) {
        let (mut attempts, mut is_busy, mut wakeup) = (0, true, Wakeup::new(&self.store));
        loop {
            wakeup.pause(REVIEW_INTERVAL, is_busy).await;
            let leads = self.group.is_leader();
            let is_unfit = leads && self.store.files.trouble.lock().is_some();
            if is_unfit
                && let Some(successor) =
                    self.others_with_room().iter().cycle().nth(attempts % 1_024)
            {
                self.group.transfer_leadership(Some(*successor));
                attempts += 1;
            }
            let time = Some(self.store.state.read())
                .filter(|state| leads && state.exists)
                .map(|state| state.now);
            let remedy = "Correct the servers' clocks. Times never decrease, so the difference shrinks by only 3 hours a day. \
                      Meanwhile start readers by offset, or copy the items to a topic with another name and delete this one.";
            let detail = time.and_then(|time| ahead(time, wall_clock()));
            is_busy = is_unfit || detail.is_some();
            self.show(problem_kind::CLOCK_AHEAD, false, detail, remedy);
        }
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
