//! [`Outlook`]: the planner's latest result, as views, problems and readiness need it.

use {
    super::{Keeper, Refusal, Role, refusals::show},
    mosaik_groups::Overview,
    mosaik_peers::util::{
        inspection::{
            Probe,
            plan::{Plan, PlanState, PlannedServer, PlannedStep},
            problem_kind, report,
        },
        report,
    },
    mosaik_primitives::Digest,
    mosaik_state::cluster::planner::{Decision, View},
    std::collections::BTreeMap,
};

const STARTING: &str = "the server is starting";

pub(super) struct Outlook {
    plan: Plan,
    /// Identifies the state of the registry from which the plan was made.
    pub(super) basis: Option<Digest>,
    /// Whether this server may become ready for the first time.
    pub(super) first_readiness: Result<(), String>,
    pub(super) is_handing_over: bool,
    /// Whether a listed server is making its first copy.
    pub(super) has_newcomer: bool,
    /// Why servers could not hold every group.
    pub(super) inabilities: BTreeMap<Digest, String>,
}

impl Outlook {
    /// Returns the outlook before the planner's first round. A role without a planner keeps it.
    pub(super) fn initial(role: Role) -> Self {
        let (state, summary) = match role {
            Role::Server { .. } => (PlanState::default(), STARTING.to_owned()),
            _ => (
                PlanState::Manual,
                format!(
                    "this server has the role {role}, under which only an operator changes the servers"
                ),
            ),
        };
        Self {
            plan: report!(Plan { state, summary }),
            basis: None,
            first_readiness: Err(STARTING.to_owned()),
            is_handing_over: false,
            has_newcomer: false,
            inabilities: BTreeMap::new(),
        }
    }

    pub(super) fn new(view: &View<'_>, decision: Decision, local: &Digest) -> Self {
        let (state, summary) = match decision {
            Decision::Manual(why) => (PlanState::Manual, why),
            Decision::Paused(why) => (PlanState::Paused, why),
            Decision::Steady => (
                PlanState::Steady,
                "every group has all its copies".to_owned(),
            ),
            Decision::Take(_, why) | Decision::Moving(why) => (PlanState::Moving, why),
            Decision::Waiting(why) => (PlanState::Waiting, why),
        };
        let first_readiness = view
            .check_first_readiness(local)
            .map_err(|why| match state {
                PlanState::Paused => format!("{why}, and repairs are paused"),
                _ => why,
            });
        let servers = view
            .state
            .nodes
            .iter()
            .map(|(id, name)| describe(view, *id, name, state == PlanState::Steady));

        Self {
            plan: report!(Plan {
                state,
                summary,
                servers: servers
                    .filter(|server| server.is_listed || server.is_holder || server.is_running)
                    .collect(),
                tags: view.state.placement.tags.clone(),
            }),
            basis: Some(view.state.basis()),
            first_readiness,
            has_newcomer: view
                .reports
                .iter()
                .any(|(id, report)| report.is_newcomer && view.state.keepers.contains(id)),
            inabilities: view
                .state
                .nodes
                .iter()
                .filter_map(|(id, _)| Some((*id, view.check_able(id).err()?)))
                .collect(),
            is_handing_over: view.is_handing_over(local),
        }
    }
}

fn describe(view: &View<'_>, id: Digest, name: &str, is_steady: bool) -> PlannedServer {
    let is_listed = view.state.keepers.contains(&id);
    let is_retired = view.state.roster.retired.contains(&id);
    // Show no progress without a leader, because no copy is then known to be up to date.
    let report = view.reports.get(&id).filter(|_| view.has_leader);
    let common = report.map_or(0, |_| view.groups());
    let placed = report.map_or_default(|report| report.placed);
    let location = view.state.placement.servers.get(&id);
    report!(PlannedServer {
        id,
        name: name.to_owned(),
        is_listed,
        is_retired,
        is_running: view.is_running(&id),
        may_stop: view.may_stop(&id) && (is_retired || is_steady),
        groups: common + placed.groups,
        copied: report.map_or(0, |report| report.copied.min(common))
            + placed.groups.saturating_sub(placed.behind),
        is_holder: location.is_some(),
        location: location.filter(|location| !location.is_empty()).cloned(),
        bytes: report.filter(|_| location.is_some()).map(|_| placed.bytes),
        leaving: placed.surplus,
        note: view
            .check_fit(&id)
            .err()
            .filter(|_| !is_listed && view.state.is_automatic()),
    })
}

impl Probe for Keeper {
    fn report(&self, report: &mut report::Report) {
        if self.has_planner() {
            report.plan = Some(self.plan());
        } else if self.ready_at.lock().is_some() {
            // Report nothing once the server has been ready, because this role has no grace period
            // for elections. Its groups report any cause that lasts.
            return;
        }
        // Report unreadiness as an error, because platforms also pace replacements by a report's
        // health.
        if let Err(why) = self.check_ready() {
            report.problems.push(report!(report::Problem {
                is_error: true,
                kind: problem_kind::UNREADY_SERVER.to_owned(),
                subject: self.registry.config().subject(),
                detail: "this server is not ready".to_owned(),
                remedy: format!("Stop no other server until this has ended: {why}"),
            }));
        }
    }
}

impl Keeper {
    pub(crate) fn plan(&self) -> Plan {
        let steps = self.state.borrow().roster.steps.clone();
        let steps = steps
            .into_iter()
            .map(|(at_ms, text)| report!(PlannedStep { at_ms, text }))
            .collect();
        let basis = self.state.borrow().basis();
        let outlook = self.planning.outlook.borrow();
        let mut plan = report!(Plan {
            steps,
            ..outlook.plan.clone()
        });
        // An outdated plan lets no server stop, because that server may have been listed since.
        for server in &mut plan.servers {
            server.may_stop &= outlook.basis == Some(basis);
        }
        plan
    }

    pub(super) fn report_plan(&self, registry: &Overview) {
        if !self.has_planner() {
            return;
        }
        let plan = self.plan();
        let own = plan
            .servers
            .into_iter()
            .find(|server| server.id == self.id && !server.is_retired);
        let unfit = own.and_then(|own| own.note).map(|why| {
            Refusal::unavailable(format!("this spare {why}"), "Start it like the other servers, with as much room. To raise the number of copies, run `mosaik keeper add`.")
        });
        show(registry, problem_kind::UNFIT_SPARE, true, unfit);
        let remedy = match plan.state {
            PlanState::Waiting => Some(
                "Start that server or a new one, and stop no other. `mosaik keeper list` shows the plan.",
            ),
            PlanState::Manual => Some(
                "Restart each server with the role server:N, and run `mosaik cluster upgrade`.",
            ),
            _ => None,
        };
        let wait = remedy
            .filter(|_| self.leads(registry))
            .map(|remedy| Refusal::unavailable(plan.summary, remedy));
        show(registry, problem_kind::REPAIR_WAITS, false, wait);
        let problems = self
            .planning
            .placing
            .lock()
            .as_ref()
            .map(|placing| placing.problems.join("; "));
        let misplaced = problems.filter(|problems| !problems.is_empty()).map(|problems| {
            Refusal::unavailable(
                problems,
                "Start the missing servers, or further ones with the room, tag or location. If they are gone for good, first run `mosaik keeper recover` on a surviving server of each object without a majority, and then retire them. A tag must match exactly, including case and spaces; `mosaik cluster place --anywhere` removes a rule.",
            )
        });
        show(registry, problem_kind::MISPLACED_DATA, true, misplaced);
    }
}
