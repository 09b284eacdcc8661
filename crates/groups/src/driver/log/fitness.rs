//! [`Fitness`]: makes a leader hand over if its disk is full, slow or hung, its state is wrong, or
//! its state machine is stuck (ADR 46).

use {
    crate::driver::member::Member,
    core::{sync::atomic::Ordering, time::Duration},
    mosaik_peers::util::Backoff,
    mosaik_primitives::time::Instant,
    mosaik_protocol::consensus::{Input, LogIndex, RoleName, Status},
};

/// The delays between a leader's attempts to hand over. They grow because the other voters may be
/// no better, and each attempt delays commands.
const HANDOVER_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(30));
/// How long spreading assigns no groups to a server after it was unfit, and after it had to hand
/// over (ADR 61).
const UNFIT_COOLDOWN: Duration = Duration::from_secs(30);
const HANDOVER_COOLDOWN: Duration = Duration::from_mins(10);

#[derive(Debug, Default)]
pub(super) struct Fitness {
    /// An entry that was committed without this member's disk, and by when the disk must have it.
    lagging_entry: Option<(LogIndex, Instant)>,
    attempts: u32,
    retry_at: Instant,
    due: Option<Instant>,
}

impl Fitness {
    /// Returns when the disk counts as slow. A disk is slow only compared with the majority's, so
    /// voters whose disks are all busy keep their leader.
    fn slow_from(
        &mut self,
        commit: LogIndex,
        durable: LogIndex,
        deadline: Instant,
    ) -> Option<Instant> {
        self.lagging_entry
            .take_if(|(index, _)| *index <= durable || commit <= durable);
        (commit > durable).then(|| self.lagging_entry.get_or_insert((commit, deadline)).1)
    }
}

impl Member {
    /// Decides whether and when to hand over.
    pub(crate) fn review_fitness(&mut self, status: &Status, now: Instant) {
        let is_unfit = self.log.lacks_space()
            || self.shared.has_diverged()
            || self.shared.is_stuck()
            || self.shared.is_unfit.load(Ordering::Relaxed);
        let (fitness, timeout) = (
            &mut self.log.fitness,
            self.config.consensus().election_timeout,
        );
        let slow_from = fitness.slow_from(status.commit, status.durable, now + timeout);
        let unfit_from = is_unfit.then_some(now).or(slow_from);
        if unfit_from.is_none() {
            (fitness.attempts, fitness.retry_at) = (0, now);
        }
        if unfit_from.is_some_and(|from| from <= now) {
            self.shared
                .with_leading(|leading| leading.note_unfit(UNFIT_COOLDOWN));
        }
        let leads = status.role == RoleName::Leader && self.leaving.is_none();
        fitness.due = unfit_from
            .filter(|_| leads)
            .map(|from| from.max(fitness.retry_at));
    }

    pub(crate) const fn hand_over_due(&self) -> Option<Instant> {
        self.log.fitness.due
    }

    /// Returns the input that transfers leadership, if that is due. The other voters are tried in
    /// turn, so that two with full disks cannot pass it back and forth for ever.
    pub(crate) fn next_hand_over(&mut self, now: Instant) -> Option<Input> {
        self.log.fitness.due.filter(|due| *due <= now)?;
        // The disk may have caught up in this round.
        let status = self.core.status();
        self.review_fitness(&status, now);
        let fitness = &mut self.log.fitness;
        fitness.due.filter(|due| *due <= now)?;
        fitness.retry_at = now + HANDOVER_BACKOFF.after(fitness.attempts);
        fitness.due = Some(fitness.retry_at);
        let (voters, stuck) = (status.membership.voters().iter(), self.core.stuck_voters());
        let others = voters
            .filter(|voter| self.membership.up(&voter.peer).is_some() && !stuck.contains(voter));
        let to = *others.cycle().nth(fitness.attempts as usize % 1_024)?;
        fitness.attempts = fitness.attempts.saturating_add(1);
        self.shared
            .with_leading(|leading| leading.note_unfit(HANDOVER_COOLDOWN));
        Some(Input::Transfer(Some(to)))
    }
}

#[test]
fn a_disk_is_slow_only_if_it_trails_the_majority_by_the_timeout() {
    let at = |tenths: u64| Instant::ZERO + Duration::from_millis(100 * tenths);
    // An entry is appended every 0.1 s, and each disk has it after this many tenths.
    for (own, majority, is_slow) in [
        (0, 0, false),
        (15, 0, false),
        (50, 50, false),
        (0, 50, false),
        (30, 0, true),
        (999, 50, true),
    ] {
        let mut fitness = Fitness::default();
        let found = (0..200u64).any(|now| {
            let [commit, durable] =
                [majority, own].map(|delay| LogIndex(now.saturating_sub(delay)));
            fitness
                .slow_from(commit, durable, at(now + 20))
                .is_some_and(|from| from <= at(now))
        });
        assert_eq!(found, is_slow, "{own} {majority}");
    }
}
