//! Which spares may replace a server.

use {
    super::{Report, View, layout::nearness},
    crate::collections::planted::planted,
    mosaik_primitives::{Digest, ShortFmtExt},
};

/// Fails unless the spare's disk can hold `needed` bytes, counting what it has copied already.
fn check_room(spare: &Report, needed: u64) -> Result<(), String> {
    match spare
        .free_bytes
        .map(|free| free.saturating_add(spare.used_bytes))
    {
        Some(room) if room < needed && !planted("ignores-room") => Err(format!(
            "has room for {} MiB, but needs {} MiB",
            room >> 20,
            needed.div_ceil(1 << 20)
        )),
        _ => Ok(()),
    }
}

impl View<'_> {
    /// Returns the unlisted servers that some server reaches.
    pub(super) fn spares(&self) -> impl Iterator<Item = &Digest> {
        let nodes = self.state.nodes.iter().map(|(id, _)| id);
        nodes.filter(|id| !self.state.keepers.contains(id) && self.is_running(id))
    }

    /// Fails if the registry rules a spare out.
    fn check_roster(&self, spare: &Digest) -> Result<(), String> {
        let (roster, count) = (&self.state.roster, self.state.keepers.len());
        if roster.retired.contains(spare) && !planted("takes-retired") {
            return Err("is retired".to_owned());
        }
        match roster.copies.get(spare) {
            _ if planted("takes-any-role") => {}
            Some(copies) if *copies as usize == count => {}
            Some(copies) => {
                return Err(format!(
                    "has the role server:{copies}, but the cluster keeps {count} copies"
                ));
            }
            None => return Err(format!("does not have the role server:{count}")),
        }
        Ok(())
    }

    /// Fails if a spare is no candidate for a reason of its own. The text continues a sentence that
    /// begins with its name.
    pub fn check_fit(&self, spare: &Digest) -> Result<&Report, String> {
        self.check_roster(spare)?;
        self.check_able(spare)
    }

    /// Fails if a spare could not hold every group, so that even an operator must not choose it.
    pub fn check_able(&self, spare: &Digest) -> Result<&Report, String> {
        let report = self.reports.get(spare).ok_or("does not answer")?;
        if let Some(objection) = report
            .objection
            .as_ref()
            .filter(|_| !planted("ignores-objections"))
        {
            return Err(format!("cannot serve: {objection}"));
        }
        if report.is_broken && !planted("takes-broken") {
            return Err("has a disk that hangs or has failed".to_owned());
        }
        if report.is_full && !planted("ignores-room") {
            return Err("has no room on its disk".to_owned());
        }
        if !report.is_complete() {
            let complete = self.listed().filter(|(_, listed)| listed.is_complete());
            check_room(
                report,
                complete
                    .map(|(_, listed)| listed.used_bytes)
                    .min()
                    .unwrap_or(0),
            )?;
        }
        for (_, listed) in self.listed().filter(|_| !planted("takes-any-program")) {
            if listed.keeps_objects && !report.keeps_objects {
                return Err(
                    "keeps no collections or topics, because its program runs no `Server`"
                        .to_owned(),
                );
            }
            let mut unopened = listed.programs.difference(&report.programs);
            if let Some(group) = unopened.find(|id| self.state.origins.contains_key(*id)) {
                return Err(format!(
                    "has not opened group {}, which the servers' program keeps",
                    group.short()
                ));
            }
        }
        Ok(report)
    }

    /// Fails unless `spare` can replace `old` now. A server that still works gives way only to a
    /// complete spare.
    pub(super) fn check_candidate(
        &self,
        spare: &Digest,
        old: &Digest,
        is_missing: bool,
    ) -> Result<&Report, String> {
        let report = self.check_fit(spare)?;
        if report.is_stopping && !planted("takes-stopping") {
            return Err("is stopping".to_owned());
        }
        if let Some((id, _)) = self.listed().find(|(id, listed)| {
            *id != old && !listed.reaches.contains(spare) && !planted("takes-unconnected")
        }) {
            return Err(format!("is not connected to {}", self.name(id)));
        }
        if let Some(full) = self
            .reports
            .get(old)
            .filter(|old| old.is_full && !is_missing && !planted("needs-no-headroom"))
        {
            check_room(report, full.used_bytes.saturating_add(full.used_bytes / 4))?;
        }
        if report.keepers.is_empty()
            || !(is_missing || report.is_complete() || planted("hands-over-to-incomplete"))
        {
            return Err("is still copying".to_owned());
        }
        // As a leader with an older list, the spare would return the votes of a server that is
        // about to stop.
        if report.keepers != self.state.keepers && !planted("takes-lagging") {
            return Err("is catching up with the registry".to_owned());
        }
        Ok(report)
    }

    /// Returns whether a complete spare is there, or may be.
    pub(super) fn expects_candidate(&self) -> bool {
        let reached = self.reports.values().flat_map(|report| &report.reaches);
        reached
            .filter(|id| !self.state.keepers.contains(id))
            .any(|spare| match self.reports.get(spare) {
                // While votes move, a complete spare may briefly lack a leader.
                Some(report) => {
                    !report.is_stopping
                        && (report.is_complete() || !report.is_newcomer)
                        && self.check_fit(spare).is_ok()
                }
                None if planted("abandons-handovers") => false,
                // Give a silent spare time, because its answer may be late, or this replica of the
                // registry may lag.
                None => !self.state.is_enrolled(spare) || self.check_roster(spare).is_ok(),
            })
    }

    /// Returns the candidate that has the most to offer, or why there is none.
    pub(super) fn choose(&self, old: &Digest, is_missing: bool) -> Result<Digest, String> {
        let (mut best, mut reasons) = (None, Vec::new());
        for spare in self.spares() {
            match self.check_candidate(spare, old, is_missing) {
                Ok(_) if best.is_some() && planted("takes-first-spare") => {}
                Ok(report) => {
                    let others = self.listed().filter(|(id, _)| *id != old);
                    let near = others.map(|(_, other)| nearness(&other.location, &report.location));
                    let distance = core::cmp::Reverse(near.sum::<u32>());
                    best = best.max(Some((
                        report.is_complete(),
                        distance,
                        report.copied,
                        *spare,
                    )));
                }
                Err(why) => reasons.push(format!("spare {} {why}", self.name(spare))),
            }
        }
        reasons.truncate(4);
        match best {
            Some((.., spare)) => Ok(spare),
            None if reasons.is_empty() => Err("there is no spare".to_owned()),
            None => Err(reasons.join(", and ")),
        }
    }
}
