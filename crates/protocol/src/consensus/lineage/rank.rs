//! Decides which of two lineages wins their merge.
//!
//! Both leaders decide alone, from their own state and the other's hello. Every input only grows
//! while a leader leads, so an old hello can delay a merge, but cannot make both sides yield.

use {
    crate::consensus::{
        core::Core,
        ids::{Index, Lineage},
        message::Hello,
        mutants::mutant,
    },
    core::{
        cmp::{Ordering, Reverse},
        time::Duration,
    },
    mosaik_primitives::time::Instant,
};

/// Set in [`Hello::age_ms`] if the other bits are the age of the sender's lineage, and not
/// the sender's uptime.
const LINEAGE_AGE: u64 = 1 << 48;

/// Lineages that are founded further apart than this did not start together: the older one existed
/// while the other's founders were looking for it. Both sides must use the same value, which rules
/// out the bootstrap delay.
const SIMULTANEOUS: Duration = Duration::from_millis(2_500);

/// For how many death timeouts a lineage counts as just founded.
const JUST_FOUNDED: u32 = 12;

/// A lower bound on the time since a lineage, or its first ancestor, was founded.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Age {
    age: Duration,
    at: Instant,
}

impl Age {
    pub(crate) const fn new(age: Duration, at: Instant) -> Self {
        Self { age, at }
    }

    fn at(self, now: Instant) -> Duration {
        self.age.saturating_add(now.since(self.at))
    }

    /// Returns the value for [`Hello::age_ms`].
    pub(crate) fn advertised(self, now: Instant) -> u64 {
        LINEAGE_AGE | (self.at(now).as_millis() as u64).min(LINEAGE_AGE - 1)
    }
}

fn age_in(hello: &Hello) -> Option<Duration> {
    (hello.age_ms & LINEAGE_AGE != 0).then(|| Duration::from_millis(hello.age_ms % LINEAGE_AGE))
}

impl Core {
    /// Adopts the lineage's age from members that have known the lineage for longer.
    pub(crate) fn learn_age(&mut self) {
        let reports = self.reports();
        let fellows = reports.filter(|it| it.lineage == self.lineage() && it.trusted().is_some());
        let ages = fellows.filter_map(|it| Some(Age::new(age_in(&it.hello)?, it.heard)));
        let oldest = ages
            .chain([self.lineages.age])
            .max_by_key(|age| age.at(self.now));
        self.lineages.age = oldest.unwrap_or(self.lineages.age);
    }

    /// Returns whether `lineage` wins a merge with this member's. Both have the first `inherited`
    /// commands.
    pub(crate) fn is_outranked(&self, lineage: Lineage, theirs: &Hello, inherited: Index) -> bool {
        let ours = self.hello(false);
        // The loser must resubmit its commands, which is impossible once they are compacted.
        let must_win = |hello: &Hello| (!hello.sealed, hello.profile.compacted > inherited);
        let size = |hello: &Hello, lineage| (hello.committed, hello.voters, Reverse(lineage));
        (must_win(theirs).cmp(&must_win(&ours)))
            .then(self.compare_standing(theirs, &ours))
            .then(size(theirs, lineage).cmp(&size(&ours, self.lineage())))
            .is_gt()
    }

    /// Ranks an established lineage above one that was just founded beside it, and otherwise several
    /// voters above a lone one.
    fn compare_standing(&self, one: &Hello, other: &Hello) -> Ordering {
        let (Some(one_age), Some(other_age)) = (age_in(one), age_in(other)) else {
            return Ordering::Equal;
        };
        let was_missed = one_age.abs_diff(other_age) > SIMULTANEOUS;
        let is_recent =
            one_age.min(other_age) < self.config.death_timeout().saturating_mul(JUST_FOUNDED);
        if was_missed && is_recent && !mutant!("newcomers-win") {
            return one_age.cmp(&other_age);
        }
        let has_company = |hello: &Hello| hello.voters > 1 && !mutant!("lone-node-wins");
        has_company(one).cmp(&has_company(other))
    }
}
