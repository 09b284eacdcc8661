//! [`Survey`]: compiles this server's report for the planner.

use {
    super::Keeper,
    core::time::Duration,
    mosaik_groups::{
        Halted, Overview,
        sweep::{Scope, Sweep},
    },
    mosaik_peers::util::{
        GroupId, blocking,
        inspection::{node, problem_kind},
        prefix, space,
    },
    mosaik_primitives::Digest,
    mosaik_state::cluster::{
        placement::are_same,
        planner::{Facts, Holding, Placed, Report, Sighting, Support, fingerprint},
    },
    std::collections::{BTreeMap, BTreeSet},
    tokio::time::sleep,
};

const MEASURE_INTERVAL: Duration = Duration::from_secs(5);

/// What one group adds to the report.
#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
struct Surveyed {
    facts: Facts,
    is_programs: bool,
    /// Why the group has stopped for good on this server.
    halt: Option<String>,
    is_broken: bool,
    is_full: bool,
    /// Whether the program's state machine is stuck, or has paused at a panic.
    is_blocked: bool,
    has_recovery: bool,
    /// Set for a group that only some servers hold. Its size is added when it is asked for.
    holding: Option<Holding>,
    /// Whether other servers are to hold the group.
    is_surplus: bool,
}

#[derive(Default)]
pub(super) struct Survey {
    sweep: Sweep,
    keepers: Vec<Digest>,
    groups: BTreeMap<GroupId, Surveyed>,
    /// The placed groups that this server is to hold, and the machines of which it is a dormant
    /// member.
    assigned: BTreeSet<GroupId>,
    dormant: BTreeSet<GroupId>,
}

impl Survey {
    fn update(&mut self, keeper: &Keeper) {
        let steered = keeper.planning.steered.lock().clone();
        if core::mem::replace(&mut self.keepers, steered) != self.keepers {
            self.sweep.restart();
        }
        let scope = self.sweep.next(&keeper.node.groups);
        self.update_assigned(keeper, &scope);
        self.dormant
            .retain(|id| matches!(&scope, Scope::Only(ids) if !ids.contains(id)));
        let mut updates = Vec::new();
        for group in keeper.node.groups.overview_with_dormant(&scope) {
            // Skip a group that the program has closed. One that has halted still needs a copy.
            let has_ended = group.shared.has_ended();
            if group.shared.kept.is_none()
                || has_ended && group.shared.status.lock().halted.is_none()
            {
                continue;
            }
            let id = *group.id();
            if group.shared.is_dormant() && !has_ended {
                self.dormant.insert(id);
                continue;
            }
            let before = self
                .groups
                .get(&id)
                .map_or_default(|known| known.facts.clone());
            let placed = keeper.state.borrow().placed(&id).map(<[_]>::to_vec);
            let surveyed = match placed {
                Some(holders) => keeper.survey_placed(&group, &holders, &before),
                None => keeper.survey(&group, &self.keepers, &before),
            };
            if surveyed.facts.is_passing {
                self.sweep.again(id);
            }
            updates.push((id, surveyed));
        }
        scope.retain(&mut self.groups, |_, _| false);
        self.groups.extend(updates);
    }

    fn update_assigned(&mut self, keeper: &Keeper, scope: &Scope) {
        let state = keeper.state.borrow();
        let Scope::Only(ids) = scope else {
            let units = state.placement.units.values();
            let own = units.filter(|unit| unit.holders.contains(&keeper.id));
            self.assigned = own.flat_map(|unit| unit.groups.iter().copied()).collect();
            return;
        };
        for group in ids.iter().map(|id| state.group_of(id)) {
            if state
                .placed(&group)
                .is_some_and(|holders| holders.contains(&keeper.id))
            {
                self.assigned.insert(group);
            } else {
                self.assigned.remove(&group);
            }
        }
    }

    fn any(&self, holds: impl Fn(&Surveyed) -> bool) -> bool {
        self.groups.values().any(holds)
    }

    fn placed(&self, keeper: &Keeper) -> Placed {
        let (state, mut sizes) = (keeper.state.borrow(), keeper.holdings.sizes.lock());
        let sizes = sizes.of_groups(&state);
        let unopened = self.assigned.iter().filter(|id| {
            !self.groups.contains_key(*id)
                && state.origins.contains_key(*id)
                && !keeper.record(&state, id).is_new()
        });
        // A released copy is closed, and may yet be needed again.
        let stored = keeper.copies.stored.lock();
        let closed = stored
            .iter()
            .filter(|id| !self.groups.contains_key(*id) && !state.assigns(&keeper.id, id));
        let bytes = self.assigned.iter().filter_map(|id| sizes.get(id));
        let mut placed = Placed {
            groups: self.assigned.len() as u32,
            bytes: bytes.map(|(bytes, _)| bytes).sum(),
            behind: unopened.count() as u32,
            surplus: closed.count() as u32,
            ..Placed::default()
        };
        for group in self.groups.values().filter(|group| group.holding.is_some()) {
            placed.add(&group.facts, group.is_surplus);
        }
        placed
    }

    /// Returns this server's copies of the placed groups in `scope`.
    pub(super) fn holdings(
        &mut self,
        keeper: &Keeper,
        scope: &Scope,
    ) -> BTreeMap<GroupId, Holding> {
        self.update(keeper);
        let (state, mut sizes) = (keeper.state.borrow(), keeper.holdings.sizes.lock());
        let sizes = sizes.of_groups(&state);
        let copies = scope.of(&self.groups).filter_map(|(id, group)| {
            let (bytes, largest) = sizes.get(id).copied().unwrap_or_default();
            let holding = Holding {
                bytes,
                is_divisible: bytes - largest > bytes / 8,
                ..group.holding.clone()?
            };
            Some((*id, holding))
        });
        copies.collect()
    }

    /// Returns this server's copies of the groups that others are to hold.
    pub(super) fn surplus(&mut self, keeper: &Keeper) -> BTreeMap<GroupId, Holding> {
        self.update(keeper);
        let surplus = self.groups.iter().filter(|(_, group)| group.is_surplus);
        surplus
            .filter_map(|(id, group)| Some((*id, group.holding.clone()?)))
            .collect()
    }

    pub(super) fn is_moving(&self, group: &GroupId) -> bool {
        let placed = self
            .groups
            .get(group)
            .filter(|group| group.holding.is_some());
        placed.is_some_and(|group| group.facts.is_moving || group.is_surplus)
    }

    /// Returns whether the latest report has found a fault that no other server's failure explains.
    pub(super) fn has_own_fault(&self) -> bool {
        self.any(|group| {
            group.is_broken
                || group.is_full
                || group.is_blocked
                || group.facts.lacks_items && group.holding.is_none()
                || group.halt.is_some()
        })
    }

    pub(super) fn report(&mut self, keeper: &Keeper) -> Report {
        // Check this before the update, so that an object that opens in between is not missed.
        let unopened = keeper.host_failure();
        self.update(keeper);
        let refusal = unopened.clone().filter(super::Refusal::is_final);
        let programs = self.groups.iter().filter(|(_, group)| group.is_programs);
        let unrecovered = {
            let state = keeper.state.borrow();
            let lacks = |id: &&GroupId| {
                self.groups.get(*id).map_or(
                    state.descriptions.contains_key(*id) || state.logs.all.contains_key(*id),
                    |group| !group.has_recovery,
                )
            };
            let common = state
                .directory
                .recoveries
                .keys()
                .filter(|id| state.placed(id).is_none());
            common.filter(lacks).count() as u32
        };
        let (used_bytes, free_bytes) = *keeper.planning.space.lock();
        let own = keeper.node.discovery.my_info();
        let mut report = Report {
            keepers: self.keepers.clone(),
            reaches: keeper.running(),
            programs: programs
                .map(|(id, _)| id)
                .chain(&self.dormant)
                .copied()
                .collect(),
            keeps_objects: keeper.host().is_some(),
            objection: keeper
                .check_rule()
                .err()
                .or(refusal)
                .map(|refusal| refusal.detail)
                .or_else(|| self.groups.values().find_map(|group| group.halt.clone())),
            is_disputed: keeper.check_undisputed().is_err(),
            is_newcomer: keeper.is_newcomer(),
            is_stopping: keeper.is_stopping(),
            is_broken: self.any(|group| group.is_broken) || keeper.check_alive().is_err(),
            is_full: self.any(|group| group.is_full),
            used_bytes,
            free_bytes,
            behind: u32::from(unopened.is_some()),
            unrecovered,
            location: own
                .location()
                .map_or_default(|location| location.to_string()),
            tags: own.tags().iter().copied().collect(),
            placed: self.placed(keeper),
            unplaced: keeper.planning.unplaced(),
            ..Report::default()
        };
        for group in self.groups.values().filter(|group| group.holding.is_none()) {
            report.add(&group.facts);
        }
        report
    }
}

impl Keeper {
    /// Like [`Self::survey`], for a group that these servers hold.
    fn survey_placed(&self, group: &Overview, holders: &[Digest], before: &Facts) -> Surveyed {
        let (id, shared) = (group.id(), &group.shared);
        let mut surveyed = self.survey(group, holders, before);
        let facts = &mut surveyed.facts;
        // A member that has not been given these holders could still return a vote to an earlier
        // one.
        let is_steered = are_same(&shared.listed_keepers(), holders);
        let is_settled = is_steered
            && facts.is_copied
            && facts.is_voting
            && !facts.is_moving
            && !surveyed.is_broken
            && shared.is_online();
        let root = shared.root();
        surveyed.holding = Some(Holding {
            leads: self.leads(group) && surveyed.has_recovery,
            settled_on: is_settled.then(|| fingerprint(holders)),
            root: root.map_or(0, |root| u64::from_le_bytes(prefix(&root))),
            term: shared.status.lock().term.as_u64(),
            ..Holding::default()
        });
        let is_released = self.holdings.releases.lock().is_erasing(id).is_some();
        surveyed.is_surplus = !holders.contains(&self.id) && !is_released && !self.is_obsolete(id);
        facts.is_passing |= !is_steered || surveyed.is_surplus;
        surveyed
    }

    fn survey(&self, group: &Overview, holders: &[Digest], before: &Facts) -> Surveyed {
        let (id, shared) = (group.id(), &group.shared);
        let status = shared.status.lock().clone();
        let (is_hosted, record) = {
            let state = self.state.borrow();
            (
                state.descriptions.contains_key(id) && !state.is_machine(id)
                    || shared.shared_log().is_some(),
                self.record(&state, id),
            )
        };
        if group.is_observer || self.is_obsolete(id) || shared.is_dropped() {
            return Surveyed::default();
        }
        let has = |kind: &str| status.problem(kind).is_some();
        let stall = status.stall.as_ref();
        let mut surveyed = Surveyed {
            is_programs: !is_hosted && !group.config.naming.is_internal && id != self.registry.id(),
            is_broken: has(problem_kind::STALLED_DISK)
                || matches!(status.halted, Some(Halted::Storage(_))),
            is_full: has(problem_kind::NO_ROOM_FOR_ITEMS)
                || has(problem_kind::NO_ROOM_FOR_ROWS)
                || stall.is_some_and(|stall| stall.needed_bytes.is_some()),
            is_blocked: shared.is_stuck()
                || has(problem_kind::PAUSED_SHARD)
                || has(problem_kind::DAMAGED_TABLE),
            has_recovery: shared.has_history() && self.check_recovered(group).is_ok(),
            ..Surveyed::default()
        };
        if let Some(halted) = status.halted.as_ref().filter(|_| shared.has_ended()) {
            let label = group.config.subject().label();
            return Surveyed {
                halt: Some(format!("{label} has stopped: {}", halted.summary())),
                facts: Facts::missing(),
                ..surveyed
            };
        }
        let voters = Vec::from_iter(status.voters().map(|voter| node(&voter.peer)));
        let is_online = shared.is_online();
        let member = Sighting {
            has_history: shared.has_history(),
            waits_for_client: self.waits_for_client(id, &status),
            is_online,
            is_changing_leader: shared.is_changing_leader(),
            has_recovery: surveyed.has_recovery,
            has_items: shared.incomplete_topic().is_none(),
            is_voter: voters.contains(&self.id),
            voters,
            is_changing_voters: status.is_joint || !status.is_membership_committed,
            has_lost_voters: !status.lost_voters.is_empty(),
            support: self.leads(group).then(|| Support {
                live_voters: self.live_voters(group).len(),
                can_lose: status.can_lose,
                has_stuck_voter: has(problem_kind::VOTER_NOT_STORING),
            }),
            stall: stall
                .filter(|stall| stall.needed_bytes.is_none())
                .map(|stall| stall.missing.iter().map(node).collect()),
        };
        surveyed.facts = Facts::of(member, record, holders, before);
        surveyed.facts.is_passing |= surveyed.is_broken || surveyed.is_full;
        surveyed
    }

    /// Measures the disk's space periodically. This runs apart from the survey, because a disk may
    /// hang.
    pub(super) async fn measure_disk(&self) {
        while let Some(directory) = self.node.groups.directory() {
            let measured =
                blocking(move || (space::used_bytes(&directory), space::free_bytes(&directory)))
                    .await;
            *self.planning.space.lock() = measured;
            sleep(MEASURE_INTERVAL + 20 * self.node.groups.pause_after_pass()).await;
        }
    }
}

mosaik_peers::util::pinned::shapes!("reports for the planner": Report, mosaik_state::cluster::roster::Roster);
