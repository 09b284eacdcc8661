//! [`Timers`]: for how long each server has been in trouble.

use {
    super::View, crate::collections::planted::planted, mosaik_primitives::Digest,
    std::collections::BTreeMap,
};

/// The most milliseconds that one observation adds. A process that was frozen knows nothing about
/// the meantime.
const MAX_GAP: u64 = 2_500;
/// A timer outlasts missing answers for this many milliseconds. Otherwise a busy cluster might
/// never count to the end.
const MAX_UNCONFIRMED: u64 = 10_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Trouble {
    Unreachable,
    Broken,
    Full,
}

#[derive(Clone, Copy, Debug)]
struct Timer {
    trouble: Trouble,
    lasted: u64,
    /// For how long too few servers have answered to confirm the trouble.
    unconfirmed: Option<u64>,
    /// Whether the trouble has lasted long enough to move the server's units.
    is_given_up: bool,
}

/// How long each server has been in trouble. Every server counts, so that a new leader need not
/// start again.
#[derive(Clone, Debug, Default)]
pub struct Timers {
    troubles: BTreeMap<Digest, Timer>,
    /// For how long a complete spare has been waiting since the latest step.
    spare_for: u64,
    stepped_at: u64,
}

impl Timers {
    /// Takes in a view, `elapsed` milliseconds after the previous one.
    pub fn observe(&mut self, view: &View<'_>, elapsed: u64) {
        let counted = if !view.has_leader && !planted("counts-without-leader") {
            0
        } else if planted("counts-frozen-time") {
            elapsed
        } else {
            elapsed.min(MAX_GAP)
        };
        let next = |id: &Digest| {
            let before = self.troubles.get(id);
            if let Some(trouble) = view.trouble(id) {
                // Platforms kill a server whose disk has failed, which must not restart the count.
                let before = before
                    .filter(|timer| timer.trouble == trouble || !planted("a-kill-restarts-timers"));
                let before = before.filter(|timer| {
                    (timer.trouble == Trouble::Full) == (trouble == Trouble::Full)
                        || planted("counts-full-as-missing")
                });
                let lasted = before.map_or(0, |timer| timer.lasted + counted);
                return Some(Timer {
                    trouble,
                    lasted,
                    unconfirmed: None,
                    is_given_up: before.is_some_and(|timer| timer.is_given_up)
                        || lasted >= view.patience(trouble != Trouble::Full),
                });
            }
            let before = before.filter(|_| {
                !view.reports.contains_key(id) && !planted("silence-restarts-timers")
            })?;
            let unconfirmed = before.unconfirmed.unwrap_or(0).saturating_add(elapsed);
            let has_ended = unconfirmed > MAX_UNCONFIRMED || view.refutes(id, before.trouble);
            (!has_ended || planted("timers-never-end")).then_some(Timer {
                unconfirmed: Some(unconfirmed),
                ..*before
            })
        };
        self.troubles = view
            .state
            .nodes
            .iter()
            .filter_map(|(id, _)| Some((*id, next(id)?)))
            .collect();
        let stepped_at = view.state.roster.stepped_at();
        let is_calm = core::mem::replace(&mut self.stepped_at, stepped_at) == stepped_at;
        // A busy spare is often late with an answer, and the count would never reach its end.
        let is_late = |id: &Digest| !view.reports.contains_key(id) && !view.state.is_in_service(id);
        if is_calm && view.applicants().any(|id| !view.reports[id].is_newcomer) {
            self.spare_for += counted;
        } else if !is_calm || !view.spares().any(is_late) {
            self.spare_for = 0;
        }
    }

    pub(super) const fn spare_for(&self) -> u64 {
        self.spare_for
    }

    pub(super) fn is_given_up(&self, server: &Digest) -> bool {
        let timer = self.troubles.get(server);
        timer.is_some_and(|timer| timer.is_given_up)
    }

    /// Returns a server's trouble, and for how long it has lasted. That is zero unless the latest
    /// view has confirmed it.
    pub(super) fn of(&self, server: &Digest) -> Option<(Trouble, u64)> {
        let timer = self.troubles.get(server)?;
        Some((timer.trouble, timer.unconfirmed.map_or(timer.lasted, |_| 0)))
    }
}

impl View<'_> {
    /// Returns whether the trouble of a server that has not answered is known to have ended.
    fn refutes(&self, server: &Digest, trouble: Trouble) -> bool {
        let mut voters = self.voters.iter().filter_map(|id| self.reports.get(id));
        trouble == Trouble::Unreachable && voters.any(|voter| voter.reaches.contains(server))
    }

    fn trouble(&self, server: &Digest) -> Option<Trouble> {
        let voters = self.voters.iter().filter_map(|id| self.reports.get(id));
        let cut_off = voters
            .filter(|voter| !voter.reaches.contains(server))
            .count();
        if 2 * cut_off > self.voters.len() || cut_off > 0 && planted("missing-for-one") {
            return Some(Trouble::Unreachable);
        }
        let report = self.reports.get(server)?;
        if report.is_broken && !planted("keeps-broken-disks") {
            return Some(Trouble::Broken);
        }
        report.is_full.then_some(Trouble::Full)
    }
}
