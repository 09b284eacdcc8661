//! [`Timers`]: for how long each server has been in trouble.

use {
    super::View, crate::collections::planted::planted, mosaik_primitives::Digest,
    std::collections::BTreeMap,
};

/// The most milliseconds that one observation adds. A process that was frozen knows nothing about the meantime.
const MAX_GAP: u64 = 2_500;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Trouble {
    Unreachable,
    Broken,
    Full,
}

/// Each server has its own, so that a new leader continues the count.
#[derive(Clone, Debug, Default)]
pub struct Timers(BTreeMap<Digest, (Trouble, u64)>);

impl Timers {
    /// Takes in a view, `elapsed` milliseconds after the previous one.
    pub fn observe(&mut self, view: &View<'_>, elapsed: u64) {
        let counts = view.has_leader || planted("counts-without-leader");
        let elapsed = if counts { elapsed.min(MAX_GAP) } else { 0 };
        let troubled = view.state.nodes.iter().filter_map(|(id, _)| {
            let trouble = view.trouble(id)?;
            let before = self.of(id).filter(|(known, _)| *known == trouble);
            Some((
                *id,
                (trouble, before.map_or(0, |(_, lasted)| lasted + elapsed)),
            ))
        });
        self.0 = troubled.collect();
    }

    pub(super) fn of(&self, server: &Digest) -> Option<(Trouble, u64)> {
        self.0.get(server).copied()
    }
}

impl View<'_> {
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
