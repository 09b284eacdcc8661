//! Keeps a fresh member from bootstrapping an empty group while a peer holds the group's state.

use crate::{
    consensus::{
        core::{Core, Role},
        ids::{Lineage, PeerKey},
        input::Outputs,
        lineage::{leaderless::Stall, survey::Report},
        mutants::mutant,
    },
    founding::Bar,
};

impl Core {
    /// Returns the reports of linked peers that already hold the group's state.
    pub(crate) fn holders(&self) -> impl Iterator<Item = &Report> {
        self.reports()
            .filter(|report| report.has_state() && !is_orphan(report))
    }

    /// Extends the bootstrap delay by the time for which the process was suspended. A member
    /// without a lineage ticks at least once per heartbeat interval, so a much longer gap
    /// between two inputs is taken to be a suspension.
    pub(crate) fn discount_pause(&mut self, now: mosaik_primitives::time::Instant) {
        if let Role::Fresh(fresh) = &mut self.role
            && let gap = now.since(self.now)
            && gap > self.config.heartbeat_interval * 2
        {
            fresh.since += gap.saturating_sub(self.config.heartbeat_interval);
        }
    }

    pub(crate) fn must_not_bootstrap(&self) -> bool {
        let is_recovering = matches!(&self.role, Role::Fresh(fresh) if fresh.recovering);
        let is_held = self.holders().next().is_some() && !mutant!("found-beside-state")
            || self.silent_holder().is_some();
        let is_ignored = |bar: &Bar| match bar {
            Bar::SilentSeeds => mutant!("defaults-ignores-seeds"),
            Bar::StoredElsewhere => mutant!("defaults-ignores-directories"),
            _ => false,
        };
        match self.lineages.bar.filter(|bar| !is_ignored(bar)) {
            None | Some(Bar::NoFounder) => is_held && !is_recovering,
            // An operator who recovers the group has given up the other copies.
            Some(Bar::StoredElsewhere) => !is_recovering,
            Some(_) => true,
        }
    }

    /// Returns whether this member leaves bootstrapping to others, and joins their group afterwards.
    pub(crate) fn stands_aside(&self) -> bool {
        self.lineages.bar == Some(Bar::NoFounder) && !mutant!("defaults-lock-needs-no-founder")
    }

    /// Returns whether a running peer is known to hold the group's state.
    pub fn is_beside_state(&self) -> bool {
        self.holders().next().is_some() || self.silent_holder().is_some()
    }

    /// Returns a peer on this machine that holds the group's state but has sent no hello about it.
    fn silent_holder(&self) -> Option<PeerKey> {
        let mut holders = self.lineages.survey.local_holders.iter().copied();
        let silent = holders.find(|peer| {
            let report = self.lineages.survey.reports.get(peer);
            report.is_none_or(|report| report.lineage.is_none())
        });
        silent.filter(|_| !mutant!("found-beside-paused"))
    }

    /// Returns the most up-to-date lineage among the peers, for this new member to copy. Returns
    /// `None` if a peer knows a leader, or if that lineage can still elect one.
    pub(crate) fn lineage_to_copy(&self) -> Option<Lineage> {
        if self.holders().any(|report| report.hello.leader.is_some())
            || mutant!("found-beside-state")
        {
            return None;
        }
        let open = self
            .in_reach()
            .filter(|report| report.has_state() && !report.hello.sealed);
        let sources = open.filter_map(|report| Some((report, report.trusted()?)));
        let (report, profile) = sources.max_by_key(|(report, profile)| {
            (
                profile.ancestry.generation,
                profile.commands,
                report.hello.last,
            )
        })?;
        profile.cut_off.then_some(report.lineage)
    }

    /// Handles a new member whose peers already hold the group's state. If those peers have
    /// lost their majority, the member joins their lineage to copy their log. Otherwise, it
    /// reports a stall if they remain leaderless or silent, or if a restore from a backup has left
    /// the group with two leaders.
    pub(crate) fn wait_beside_state(&mut self, out: &mut Outputs) {
        let Role::Fresh(fresh) = &self.role else {
            return;
        };
        let waited = self.now.since(fresh.since);
        if let Some(lineage) = self.lineage_to_copy()
            && waited >= self.config.settle_delay
            && (self.has_heard_everyone() || waited >= self.config.bootstrap_delay)
            && !self.storing.is_busy()
        {
            return self.adopt_lineage(lineage, out);
        }
        let is_led = self.holders().any(|report| report.hello.leader.is_some());
        let voters = self
            .holders()
            .map(|report| report.hello.voters as usize)
            .max();
        let generations = self.rivals_in_reach();
        let is_stuck = !is_led && waited >= self.config.stall_timeout() * 2;
        let silent_holder = self.silent_holder();
        match voters {
            Some(voters) if is_stuck || generations.is_some() => {
                self.set_stall(
                    Some(Stall {
                        voters,
                        generations,
                        ..Stall::default()
                    }),
                    out,
                );
            }
            None if silent_holder.is_some() && waited >= self.config.stall_timeout() => {
                let stall = Stall {
                    silent_holder,
                    ..Stall::default()
                };
                self.set_stall(Some(stall), out);
            }
            _ if self
                .lineages
                .stall
                .as_ref()
                .is_some_and(|stall| stall.silent_holder.is_some()) =>
            {
                self.set_stall(None, out);
            }
            _ => {}
        }
    }
}

/// Returns whether the peer is a read-only member that has lost contact with its voters,
/// all of which kept their state only in memory. No writer is left to vouch for that peer's
/// copy of the state, so the copy is ignored.
fn is_orphan(report: &Report) -> bool {
    let profile = &report.hello.profile;
    !profile.trusted && profile.cut_off && profile.volatile.len() >= report.hello.voters as usize
}
