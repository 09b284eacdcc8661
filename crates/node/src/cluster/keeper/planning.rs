//! Drives the planner on a server with the role `server:N`: exchanges reports, and commits steps as
//! the registry's leader (ADR 59).

use {
    super::{
        Keeper, Refusal, Role, Settings, holding::Question, plan::Outlook, registry::Command,
        survey::Survey,
    },
    crate::cluster::positional::{self, Caller, ask},
    core::time::Duration,
    futures::future::join_all,
    mosaik_groups::naming::SURVEY,
    mosaik_peers::util::{
        GroupId,
        inspection::{millis, node, plan::PlanState, unix_millis},
    },
    mosaik_primitives::Digest,
    mosaik_state::cluster::{
        MachineDescription,
        grants::Target,
        planner::{Decision, Inventory, Placing, REPLACE_AFTER, Report, Timers, View},
        registry::MAX_NODES,
        roster::Amendment,
    },
    parking_lot::Mutex,
    std::{
        collections::BTreeMap,
        sync::{Arc, OnceLock},
    },
    tokio::{
        sync::{Notify, watch},
        time::{Instant, timeout, timeout_at},
    },
};

/// The time between rounds in a steady cluster, and during a repair.
const STEADY_INTERVAL: Duration = Duration::from_secs(1);
const BUSY_INTERVAL: Duration = Duration::from_millis(250);
const TIMEOUT: Duration = Duration::from_secs(1);
/// The pause that each placed unit adds between two inventories of all servers.
const PAUSE_PER_UNIT: Duration = Duration::from_micros(200);
/// How long a stopping server waits for its votes to move. This leaves time to close within the
/// 30 s after which most platforms kill a process.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) struct Planning {
    replace_after: u64,
    pub(super) survey: Mutex<Survey>,
    /// The latest round's reports.
    reports: Mutex<Arc<BTreeMap<Digest, Report>>>,
    /// The latest result of placement, while this server leads the registry.
    pub(super) placing: Mutex<Option<Placing>>,
    /// The latest list of servers that all groups have been given. Reports name this one, because a
    /// group that still has an older list could return a stopping server's vote.
    pub(super) steered: Mutex<Vec<Digest>>,
    /// The used and the free bytes of the disk.
    pub(super) space: Mutex<(u64, Option<u64>)>,
    pub(super) outlook: watch::Sender<Outlook>,
    /// Set once the server is stopping.
    stop_at: OnceLock<Instant>,
    /// Starts the next round at once.
    hurry: Notify,
}

impl Planning {
    pub(super) fn new(role: Role, settings: &Settings) -> Self {
        Self {
            replace_after: settings.replace_after.map_or(REPLACE_AFTER, millis),
            survey: Mutex::default(),
            reports: Mutex::default(),
            placing: Mutex::default(),
            steered: Mutex::default(),
            space: Mutex::default(),
            outlook: watch::Sender::new(Outlook::initial(role)),
            stop_at: OnceLock::new(),
            hurry: Notify::new(),
        }
    }

    pub(super) fn unplaced(&self) -> Option<(String, bool)> {
        match self.placing.lock().as_ref()?.decision.clone() {
            Decision::Take(_, why) | Decision::Moving(why) => Some((why, false)),
            Decision::Waiting(why) => Some((why, true)),
            Decision::Steady | Decision::Manual(_) | Decision::Paused(_) => None,
        }
    }
}

impl Keeper {
    /// Returns whether this server runs the planner, which only the role `server:N` does.
    pub(super) const fn has_planner(&self) -> bool {
        self.role.copies().is_some()
    }

    /// Returns whether this server and all listed ones have the role `server:N`.
    pub(crate) fn is_automatic(&self) -> bool {
        self.has_planner() && self.state.borrow().is_automatic()
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.planning.stop_at.get().is_some()
    }

    pub fn is_paused(&self) -> bool {
        self.state.borrow().roster.paused_until > unix_millis()
    }

    pub(super) async fn declare_role(&self) -> Result<(), Refusal> {
        let recorded = self.state.borrow().roster.copies.get(&self.id).copied();
        if recorded == self.role.copies() {
            return Ok(());
        }
        self.execute(Command::Roster(Amendment::Declare(
            self.id,
            self.role.copies(),
        )))
        .await
    }

    /// Waits for a new plan if the servers have changed, because the old plan could allow a new
    /// voter to stop.
    pub(crate) async fn update_plan(&self) {
        let mut outlook = self.planning.outlook.subscribe();
        let basis = outlook.borrow_and_update().basis;
        if basis.is_some_and(|basis| basis != self.state.borrow().basis()) {
            self.planning.hurry.notify_one();
            // The rounds end only when the node closes.
            let _ = timeout(3 * TIMEOUT, outlook.changed()).await;
        }
    }

    /// Tells the other servers that this one is stopping, and waits while a spare takes its votes.
    pub async fn hand_over(&self) {
        let is_first = !self.is_stopping();
        let deadline = *self
            .planning
            .stop_at
            .get_or_init(|| Instant::now() + HANDOVER_TIMEOUT);
        if !self.is_automatic() {
            return;
        }
        let mut outlook = self.planning.outlook.subscribe();
        let moved = async {
            // A spare may have become complete since the latest round began.
            if is_first {
                self.finish_fresh_round().await;
            }
            if is_first && outlook.borrow().is_handing_over {
                tracing::info!(target: "mosaik::audit", "waiting for the votes to move before stopping");
            }
            drop(outlook.wait_for(|outlook| !outlook.is_handing_over).await);
        };
        let is_late = timeout_at(deadline, moved).await.is_err();
        if is_first && is_late {
            warn!(
                "stopping although the votes have not moved within {HANDOVER_TIMEOUT:?}: {}",
                self.plan().summary
            );
        }
    }

    pub(super) async fn repair(self: &Arc<Self>) {
        if !self.has_planner() {
            return;
        }
        let _handler =
            self.answer_servers::<(), Report>(SURVEY, |keeper, (), _| keeper.own_report());
        tokio::join!(self.measure_disk(), self.follow_plan());
    }

    pub(super) fn has_own_fault(&self) -> bool {
        self.planning.survey.lock().has_own_fault()
    }

    /// Returns why the spare could not hold every group. Waits for reports that are newer than this
    /// call.
    pub(super) async fn inability(&self, spare: &Digest) -> Option<String> {
        if !self.is_automatic() {
            return None;
        }
        self.finish_fresh_round().await;
        self.planning
            .outlook
            .borrow()
            .inabilities
            .get(spare)
            .cloned()
    }

    /// Waits for two rounds, because the first may have begun before this call.
    async fn finish_fresh_round(&self) {
        let mut outlook = self.planning.outlook.subscribe();
        for _ in 0..2 {
            self.planning.hurry.notify_one();
            // The rounds end when the node closes.
            let _ = timeout(3 * TIMEOUT, outlook.changed()).await;
        }
    }

    pub fn own_report(&self) -> Report {
        self.planning.survey.lock().report(self)
    }

    /// Asks the connected servers. The plan names those that give no answer.
    async fn gather(&self, caller: &Caller<(), Report>) -> BTreeMap<Digest, Report> {
        let mut peers = self.connected();
        peers.retain(|peer| {
            caller.candidates().borrow().contains_key(peer)
                && self.state.borrow().is_enrolled(&node(peer))
        });
        let answers = peers.into_iter().take(MAX_NODES).map(|peer| async move {
            let mut report = timeout(TIMEOUT, ask(caller, &peer, ())).await.ok()?.ok()?;
            let refusal = self.locator.check(peer).await.err();
            report.objection = report.objection.or(refusal.map(|refusal| refusal.detail));
            Some((node(&peer), report))
        });
        let answers = join_all(answers.collect::<Vec<_>>()).await;
        answers
            .into_iter()
            .flatten()
            .chain([(self.id, self.own_report())])
            .collect()
    }

    async fn follow_plan(&self) {
        let caller = positional::caller(&self.node.functions, SURVEY).build();
        let (mut timers, mut observed_at, mut logged) =
            (Timers::default(), Instant::now(), self.started_at);
        let mut place_at = Instant::now();
        loop {
            let reports = Arc::new(self.gather(&caller).await);
            self.planning.reports.lock().clone_from(&reports);
            let elapsed = core::mem::replace(&mut observed_at, Instant::now()).elapsed();
            let mut step = self.evaluate(&reports, &mut timers, elapsed);
            if !self.leads_plan() {
                *self.planning.placing.lock() = None;
            } else if step.is_none() && place_at <= Instant::now() {
                step = self.place(&reports, &timers).await;
                let units = self.state.borrow().placement.units.len() as u32;
                place_at = Instant::now() + PAUSE_PER_UNIT * units;
            }
            // A failure or timeout is harmless: the next round plans again, and a late step is
            // refused for its outdated basis.
            if let Some(step) = step
                && let Ok(Err(refusal)) =
                    timeout(TIMEOUT, self.execute(Command::Roster(step))).await
            {
                debug!("{}", refusal.detail);
            }
            // Every server logs the steps, because the leader's machine may be the next to go.
            let plan = self.plan();
            for step in &plan.steps {
                if step.at_ms > logged {
                    tracing::info!(target: "mosaik::audit", "{}", step.text);
                    logged = step.at_ms;
                }
            }
            let is_busy = self.check_ready().is_err()
                || self.check_registry().is_err()
                || plan.state == PlanState::Moving;
            let interval = if is_busy {
                BUSY_INTERVAL
            } else {
                STEADY_INTERVAL
            };
            let interval = interval.max(self.node.groups.pause_after_pass().min(STEADY_INTERVAL));
            let _ = timeout(interval, self.planning.hurry.notified()).await;
        }
    }

    /// Returns whether this server commits the plan's steps. It commits none before it has searched
    /// for conflicting clusters.
    fn leads_plan(&self) -> bool {
        self.registry.is_leader() && self.serving().is_ok()
    }

    fn with_view<T>(
        &self,
        reports: &BTreeMap<Digest, Report>,
        look: impl FnOnce(&View<'_>) -> T,
    ) -> T {
        let status = self.registry.status();
        let voters: Vec<_> = status.voters().map(|voter| node(&voter.peer)).collect();
        let has_leader = self.check_registry().is_ok();
        let state = self.state.borrow();
        let view = View {
            state: &state,
            voters: &voters,
            has_leader,
            reports,
            now: unix_millis(),
            replace_after: self.planning.replace_after,
        };
        look(&view)
    }

    /// Returns the holders for a new collection or shard, if the cluster is spread.
    pub(super) fn choose_holders(
        &self,
        group: &GroupId,
        description: &[u8],
    ) -> Option<Vec<Digest>> {
        if !self.state.borrow().is_spread() {
            return None;
        }
        let reports = Arc::clone(&self.planning.reports.lock());
        let target = Target::described(group, description);
        let is_machine = MachineDescription::decode(description).is_some();
        Some(self.with_view(&reports, |view| view.choose_holders(&target, is_machine)))
    }

    /// Returns the next step of placement.
    async fn place(
        &self,
        reports: &BTreeMap<Digest, Report>,
        timers: &Timers,
    ) -> Option<Amendment> {
        let is_spread = self.state.borrow().is_spread();
        let (inventory, free_log) = if is_spread {
            let inventory = self.ask_holdings(|_| Some(Question::Groups(None))).await;
            (inventory, self.host().and_then(|host| host.free_log()))
        } else {
            (Inventory::new(), None)
        };
        let (placing, basis) = self.with_view(reports, |view| {
            (view.place(timers, &inventory, free_log), view.state.basis())
        });
        *self.planning.placing.lock() = Some(placing.clone());
        planned(placing.decision, basis)
    }

    /// Updates the outlook, and returns the step that this server is to commit.
    fn evaluate(
        &self,
        reports: &BTreeMap<Digest, Report>,
        timers: &mut Timers,
        elapsed: Duration,
    ) -> Option<Amendment> {
        let leads = self.leads_plan();
        self.with_view(reports, |view| {
            timers.observe(view, millis(elapsed));
            let decision = view.decide(timers);
            let outlook = Outlook::new(view, decision.clone(), &self.id);
            self.planning.outlook.send_replace(outlook);
            planned(decision, view.state.basis()).filter(|_| leads)
        })
    }
}

fn planned(decision: Decision, basis: Digest) -> Option<Amendment> {
    match decision {
        Decision::Take(step, reason) => Some(Amendment::Planned {
            basis,
            step,
            reason,
        }),
        _ => None,
    }
}
