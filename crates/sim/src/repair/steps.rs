//! Checks each plan and each committed step against what has really happened. The limits are those of the manual, not the planner's constants.

use {
    super::{
        Checked, GROUPS, MACHINES, REGISTRY, Run,
        oracle::NOTICED,
        registry::Proposal,
        server::{Kind, digest, index},
        survey::HANG_NOTICED,
    },
    crate::{
        invariants::node_name,
        queue::{Nanos, SECOND},
    },
    mosaik_protocol::consensus::Lineage,
    mosaik_state::cluster::{
        planner::Decision,
        registry::{Command, State},
        roster::{Amendment, Step},
    },
};

#[derive(Default)]
pub(super) struct Steps {
    /// The registry with every committed command.
    pub(super) state: State,
    lineage: Lineage,
    pub(super) applied: usize,
    /// The number of replacements that a leader has proposed, in any epoch.
    pub(super) proposed: usize,
    /// Whether each group's votes have reached the present list.
    has_moved: [bool; 3],
    pasts: [Past; MACHINES],
    /// When a blank spare last waited to become ready.
    newcomer_at: Option<Nanos>,
}

/// When each thing was last true of a server.
#[derive(Clone, Copy, Default)]
struct Past {
    ran_at: Nanos,
    missing_at: Option<Nanos>,
    full_at: Option<Nanos>,
    leaving_at: Option<Nanos>,
    had_items_at: Option<Nanos>,
    /// For how long it has been missing or full while the registry had a leader.
    troubled_for: Nanos,
}

/// Returns the reason of the step that `after` has logged since `before`, if any.
pub(super) fn new_reason<'a>(before: &State, after: &'a State) -> Option<&'a str> {
    let latest = after.roster.steps.back()?;
    (Some(latest) != before.roster.steps.back()).then_some(&latest.1)
}

impl Run {
    pub(super) fn is_leaving(&self, id: usize) -> bool {
        self.registry().roster.retired.contains(&digest(id))
            || self.runs(id) && self.process(id).signalled_at.is_some()
    }

    pub(super) fn is_failing(&self, id: usize) -> bool {
        self.is_missing(id) || self.servers[id].is_full()
    }

    fn is_missing(&self, id: usize) -> bool {
        let cut_off = self
            .voters(REGISTRY)
            .filter(|voter| !self.reaches(*voter, id));
        self.servers[id].hung_at.is_some() || 2 * cut_off.count() > self.voters(REGISTRY).count()
    }

    fn is_recent(&self, at: Option<Nanos>) -> bool {
        at.is_some_and(|at| self.now() <= at + NOTICED)
    }

    pub(super) fn note_troubles(&mut self, time: Nanos) {
        let (now, is_led) = (
            self.now(),
            self.running()
                .any(|id| self.groups[REGISTRY].nodes[id].view.leader.is_some()),
        );
        for (id, server) in self.servers.iter().enumerate() {
            let mut past = self.oracle.steps.pasts[id];
            past.missing_at = self.is_missing(id).then_some(now).or(past.missing_at);
            past.full_at = server.is_full().then_some(now).or(past.full_at);
            past.leaving_at = self.is_leaving(id).then_some(now).or(past.leaving_at);
            past.had_items_at = self.has_items(id).then_some(now).or(past.had_items_at);
            if !self.is_recent(past.missing_at) && !self.is_recent(past.full_at) {
                past.troubled_for = 0;
            } else if is_led {
                past.troubled_for += time;
            }
            let steps = &mut self.oracle.steps;
            if let Some(process) = &server.process {
                past.ran_at = now;
                if process.started_blank
                    && !process.is_ready
                    && !steps.state.keepers.contains(&digest(id))
                {
                    steps.newcomer_at = Some(now);
                }
            }
            steps.pasts[id] = past;
        }
    }

    /// Checks what a server has concluded from the questions that it asked at `asked_at`.
    pub(super) fn judge_plan(&mut self, id: usize, asked_at: Nanos) -> Checked {
        let (process, steps) = (self.process(id), &self.oracle.steps);
        let (planning, keepers) = (&process.planning, &process.replica.state.keepers);
        if planning.decision == Some(Decision::Steady) {
            let have_run = keepers
                .iter()
                .all(|listed| steps.pasts[index(listed)].ran_at >= asked_at);
            self.require(have_run, "R9: the plan shows that a server is missing")?;
            if process.replica.applied == steps.applied {
                self.judge_steadiness()?;
            }
        }
        let is_current = *keepers == steps.state.keepers;
        if planning.may_stop && is_current {
            let complete = keepers
                .iter()
                .filter(|listed| self.is_recent(steps.pasts[index(listed)].had_items_at));
            // A placed group may still list a member that was lost with the server's disk.
            let mut kept = GROUPS.into_iter().chain(self.servers[id].copies.clone());
            let votes = kept.any(|group| self.voters(group).any(|voter| voter == id));
            self.require(
                !votes && 2 * complete.count() > self.copies,
                "R8: a server may stop only when no group needs it",
            )?;
        }
        if let Some(Amendment::Planned {
            step: Step::Replace { old, new },
            ..
        }) = &planning.step
            && !self.holds_steps
        {
            if is_current {
                self.judge_replacement(index(old), index(new), asked_at)?;
            }
            self.oracle.steps.proposed += usize::from(is_current);
        }
        Ok(())
    }

    fn judge_replacement(&self, old: usize, new: usize, asked_at: Nanos) -> Checked {
        let (steps, spare) = (&self.oracle.steps, &self.servers[new]);
        let past = steps.pasts[old];
        let limit = if self.is_recent(steps.newcomer_at) {
            10 * SECOND
        } else {
            self.replace_after
        };
        // The servers only sample whether there is a leader.
        let is_due = past.troubled_for + 3 * SECOND >= limit;
        let [before, after] = [old, new].map(|id| self.neighbours(&self.listed(), old, id));
        self.require(
            is_due || self.is_recent(past.leaving_at) || after < before,
            "R9: a server is replaced only for a lasting reason",
        )?;
        let is_stopping = self.runs(new)
            && self
                .process(new)
                .signalled_at
                .is_some_and(|at| at < asked_at);
        let is_broken = spare.hung_at.is_some_and(|at| at + HANG_NOTICED < asked_at);
        self.require(
            spare.kind == Kind::Sound && !is_stopping && !is_broken,
            "R8: only a candidate gains votes",
        )?;
        let needed = if self.servers[old].is_full() {
            self.item_bytes * 5 / 4
        } else {
            self.item_bytes
        };
        self.require(spare.disk_bytes >= needed, "R8: a replacement has room")?;
        if !self.is_recent(past.missing_at) {
            self.require(
                self.is_recent(steps.pasts[new].had_items_at),
                "R8: a working server gives way only to a complete one",
            )?;
            self.require(
                steps.has_moved == [true; 3],
                "R8: working servers are replaced one at a time",
            )?;
        }
        Ok(())
    }

    pub(super) fn judge_commits(&mut self) -> Checked {
        let (lineage, steps) = (self.oracle.logs[REGISTRY].lineage, &mut self.oracle.steps);
        if steps.lineage != lineage {
            (steps.lineage, steps.applied, steps.state) = (lineage, 0, State::default());
        }
        let log = self.groups[REGISTRY].chronicle.tags(lineage);
        let news = log[core::mem::replace(&mut steps.applied, log.len())..].to_vec();
        for tag in news {
            let Proposal {
                command,
                wall_clock,
            } = self.proposals[&tag].clone();
            let before = matches!(command, Command::Roster(Amendment::Planned { .. }))
                .then(|| self.oracle.steps.state.clone());
            self.oracle.steps.state.apply(command, wall_clock);
            self.follow_homes();
            if let Some(before) = &before
                && before.placement != self.oracle.steps.state.placement
            {
                self.judge_placing(before, wall_clock)?;
            }
            let steps = &mut self.oracle.steps;
            if let Some(before) = before.filter(|before| {
                (&before.keepers, &before.nodes) != (&steps.state.keepers, &steps.state.nodes)
            }) {
                if before.keepers != steps.state.keepers {
                    steps.has_moved = [false; 3];
                    for log in &mut self.oracle.logs {
                        log.before_step = log.membership.clone();
                    }
                }
                self.judge_commit(&before, wall_clock)?;
            }
        }
        for group in GROUPS {
            self.oracle.steps.has_moved[group] |= self.has_moved(group);
        }
        Ok(())
    }

    fn judge_commit(&self, before: &State, wall_clock: u64) -> Checked {
        let (after, roster) = (self.registry(), &before.roster);
        self.require(
            roster.paused_until <= wall_clock,
            "a paused planner takes no step",
        )?;
        let servers = (0..self.servers.len()).map(digest);
        let listed = servers.clone().filter(|id| after.keepers.contains(id));
        self.require(
            listed.count() == self.copies,
            "R8: nothing is removed without a replacement",
        )?;
        let standing = |state: &State, id| (state.keepers.contains(&id), state.is_enrolled(&id));
        let logged = new_reason(before, after);
        for id in servers.filter(|id| standing(before, *id) != standing(after, *id)) {
            let name = format!("server-{}", node_name(index(&id)));
            self.require(
                logged.is_some_and(|reason| reason.contains(&name)),
                "R9: each step is logged with its reason",
            )?;
            self.require(
                !after.keepers.contains(&id) || !roster.retired.contains(&id),
                "a retired server gains no vote",
            )?;
            self.require(
                after.is_enrolled(&id) || !self.votes(index(&id)),
                "no voter is forgotten",
            )?;
        }
        Ok(())
    }
}
