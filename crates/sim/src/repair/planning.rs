//! Drives each server's planner as the library does, with reports that are late or lost.

use {
    super::{
        Checked, REGISTRY, Run,
        server::{Kind, digest, group_id, servers_of},
    },
    crate::{
        invariants::node_name,
        queue::{MILLI, Nanos, SECOND},
    },
    core::mem::{replace, take},
    mosaik_primitives::Digest,
    mosaik_state::cluster::{
        planner::{Decision, Report, Timers, View},
        registry::Command,
        roster::Amendment,
    },
    std::collections::BTreeMap,
};

const CALM_INTERVAL: Nanos = SECOND;
const BUSY_INTERVAL: Nanos = 250 * MILLI;
const TIMEOUT: Nanos = SECOND;

#[derive(Default)]
pub(super) struct Planning {
    timers: Timers,
    observed_at: Nanos,
    /// When the round ends, or the next one begins.
    due_at: Nanos,
    round: Option<Round>,
    /// A step on its way to the log.
    pub(super) step: Option<Amendment>,
    pub(super) decision: Option<Decision>,
    /// Whether a round that began after SIGTERM has found nothing to wait for.
    pub(super) has_handed_over: bool,
    pub(super) may_stop: bool,
    /// The answers of the latest round.
    pub(super) reports: BTreeMap<Digest, Report>,
    /// What the registry's leader has yet to place, and whether that has to wait.
    pub(super) unplaced: Option<(String, bool)>,
}

#[derive(Default)]
struct Round {
    asked_at: Nanos,
    reports: BTreeMap<Digest, Report>,
    /// The servers that get the question only at the end of the round.
    late: Vec<usize>,
}

impl Run {
    pub(super) fn follow_plan(&mut self, id: usize) -> Checked {
        let is_due = |run: &Self| {
            run.servers[id].kind != Kind::Keeper && run.process(id).planning.due_at <= run.now()
        };
        if is_due(self) && self.process(id).planning.round.is_none() {
            self.ask(id);
        }
        if is_due(self)
            && let Some(mut round) = self.process_mut(id).planning.round.take()
        {
            let late = round
                .late
                .iter()
                .chain([&id])
                .filter(|other| self.reaches(id, **other));
            round
                .reports
                .extend(late.map(|other| (digest(*other), self.report(*other))));
            self.evaluate(id, round)?;
        }
        if !self.holds_steps
            && let Some(step) = self.process_mut(id).planning.step.take()
        {
            self.propose(id, Command::Roster(step))?;
        }
        Ok(())
    }

    fn ask(&mut self, id: usize) {
        let (mut round, mut lasts) = (
            Round {
                asked_at: self.now(),
                ..Round::default()
            },
            0,
        );
        for other in (0..self.servers.len()).filter(|other| *other != id) {
            if !self.is_linked(id, other)
                || self.servers[other].kind == Kind::Keeper
                || !self.process(id).replica.state.is_enrolled(&digest(other))
            {
                continue;
            }
            if !self.reaches(id, other) || self.rng.chance(self.lost_reports) {
                lasts = TIMEOUT;
            } else if self.rng.chance(50) {
                lasts = lasts.max(self.rng.below(TIMEOUT));
                round.late.push(other);
            } else {
                round.reports.insert(digest(other), self.report(other));
            }
        }
        let planning = &mut self.process_mut(id).planning;
        (planning.due_at, planning.round) = (round.asked_at + lasts, Some(round));
    }

    pub(super) fn view<'a>(
        &'a self,
        id: usize,
        voters: &'a [Digest],
        reports: &'a BTreeMap<Digest, Report>,
    ) -> View<'a> {
        let replica = &self.process(id).replica;
        View {
            state: &replica.state,
            voters,
            has_leader: self.groups[REGISTRY].nodes[id].view.leader.is_some()
                && !replica.keepers().is_empty(),
            reports,
            now: self.wall_clock(),
            replace_after: self.replace_after / MILLI,
        }
    }

    fn evaluate(&mut self, id: usize, round: Round) -> Checked {
        let commits =
            self.groups[REGISTRY].nodes[id].leads() && self.process(id).replica.has_begun();
        let inventory = (commits && !self.object_groups().is_empty()).then(|| self.gather(id));
        let (now, local, mut planning) = (
            self.now(),
            digest(id),
            take(&mut self.process_mut(id).planning),
        );
        let (process, node) = (self.process(id), &self.groups[REGISTRY].nodes[id]);
        let voters = servers_of(node.view.membership.voters());
        let view = self.view(id, &voters, &round.reports);
        planning.timers.observe(
            &view,
            (now - replace(&mut planning.observed_at, now)) / MILLI,
        );
        let decision = view.decide(&planning.timers);
        planning.has_handed_over = process.signalled_at.is_some_and(|at| at < round.asked_at)
            && !view.is_handing_over(&local);
        // A server whose registry lags does not know that it is retired, and so gives no permission.
        let is_leaving =
            process.signalled_at.is_some() || view.state.roster.retired.contains(&local);
        planning.may_stop = is_leaving && self.is_leaving(id) && view.may_stop(&local);
        let gets_ready = !process.is_ready
            && process.signalled_at.is_none()
            && process.surveyed.iter().all(|group| group.is_online)
            && view.check_first_readiness(&local).is_ok();
        let new_log = group_id(self.groups.len());
        let placing = inventory
            .as_ref()
            .filter(|_| !matches!(decision, Decision::Take(..)))
            .map(|inventory| view.place(&planning.timers, inventory, Some(new_log)));
        let leading = placing
            .as_ref()
            .map_or(&decision, |placing| &placing.decision);
        planning.unplaced = match leading {
            Decision::Take(_, why) | Decision::Moving(why) | Decision::Waiting(why)
                if placing.is_some() =>
            {
                Some((why.clone(), matches!(leading, Decision::Waiting(_))))
            }
            _ => None,
        };
        if let Decision::Take(step, reason) = leading
            && commits
        {
            planning.step = Some(Amendment::Planned {
                basis: view.state.basis(),
                step: step.clone(),
                reason: reason.clone(),
            });
        }
        let is_busy = !process.is_ready
            || process.signalled_at.is_some()
            || matches!(decision, Decision::Take(..) | Decision::Moving(_));
        planning.due_at = now
            + if is_busy {
                BUSY_INTERVAL
            } else {
                CALM_INTERVAL
            };
        if planning.decision.as_ref() != Some(&decision) {
            self.tell(|| format!("{} PLANS {decision:?}", node_name(id)));
        }
        if let Some((placing, inventory)) = placing.zip(inventory) {
            let answers = inventory.len().min(round.reports.len());
            self.note_plan(placing, answers == self.running().count())?;
        }
        (planning.decision, planning.reports) = (Some(decision), round.reports);
        self.process_mut(id).planning = planning;
        if gets_ready {
            self.tell(|| format!("{} IS READY", node_name(id)));
            self.process_mut(id).is_ready = true;
            self.judge_readiness(id, round.asked_at)?;
        }
        self.judge_plan(id, round.asked_at)
    }
}
