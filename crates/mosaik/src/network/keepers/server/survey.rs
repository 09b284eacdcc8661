//! [`Survey`]: compiles this server's report for the planner.

use {
    super::Keeper,
    crate::{
        groups::{
            Halted, Overview,
            sweep::{Scope, Sweep},
        },
        util::{
            GroupId, blocking,
            inspection::{node, problem_kind},
            space,
        },
    },
    core::time::Duration,
    mosaik_primitives::Digest,
    mosaik_state::cluster::{
        placement::are_same,
        planner::{Holding, Placed, Report, fingerprint},
    },
    std::collections::{BTreeMap, BTreeSet},
    tokio::time::sleep,
};

const MEASURE_INTERVAL: Duration = Duration::from_secs(5);

/// What one group adds to the report.
#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
struct Facts {
    is_programs: bool,
    is_copied: bool,
    is_behind: bool,
    is_moving: bool,
    is_voting: bool,
    lacks_items: bool,
    /// Why the group has stopped for good on this server.
    halt: Option<String>,
    is_weak: bool,
    is_broken: bool,
    is_full: bool,
    has_recovery: bool,
    awaited: Vec<Digest>,
    /// Whether the facts may change although the group does not.
    is_passing: bool,
    /// Set for a group that only some servers hold. Its size is added when it is asked for.
    holding: Option<Holding>,
    /// Whether other servers are to hold the group.
    is_surplus: bool,
}

#[derive(Default)]
pub(super) struct Survey {
    sweep: Sweep,
    keepers: Vec<Digest>,
    groups: BTreeMap<GroupId, Facts>,
    /// The placed groups that this server is to hold, and the machines of which it is a dormant member.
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
        let mut news = Vec::new();
        for group in keeper.node.groups.overview_with_dormant(&scope) {
            // Skip a group that the program has closed. One that has halted still needs a copy.
            let has_ended = *group.shared.ended.borrow();
            if group.shared.kept.is_none()
                || has_ended && group.shared.status.lock().halted.is_none()
            {
                continue;
            }
            let id = *group.config.group_id();
            if group.shared.is_dormant() && !has_ended {
                self.dormant.insert(id);
                continue;
            }
            let (before, placed) = (
                self.groups.get(&id),
                keeper.state.borrow().placed(&id).map(<[_]>::to_vec),
            );
            let facts = match placed {
                Some(holders) => keeper.placed_facts(&group, &holders, before),
                None => keeper.facts(&group, &self.keepers, before),
            };
            if facts.is_passing {
                self.sweep.again(id);
            }
            news.push((id, facts));
        }
        scope.retain(&mut self.groups, |_, _| false);
        self.groups.extend(news);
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

    fn count(&self, holds: impl Fn(&Facts) -> bool) -> u32 {
        self.groups.values().filter(|facts| holds(facts)).count() as u32
    }

    /// Counts the groups that all servers have.
    fn count_common(&self, holds: fn(&Facts) -> bool) -> u32 {
        self.count(|facts| facts.holding.is_none() && holds(facts))
    }

    fn placed(&self, keeper: &Keeper) -> Placed {
        let (state, mut sizes) = (keeper.state.borrow(), keeper.holdings.sizes.lock());
        let sizes = sizes.of_groups(&state);
        let held = |holds: fn(&Facts) -> bool| {
            self.count(|facts| facts.holding.is_some() && !facts.is_surplus && holds(facts))
        };
        let unopened = self.assigned.iter().filter(|id| {
            !self.groups.contains_key(*id)
                && state.origins.contains_key(*id)
                && !keeper.is_new(&state, id)
        });
        // A released copy is closed, and may yet be needed again.
        let stored = keeper.copies.stored.lock();
        let closed = stored
            .iter()
            .filter(|id| !self.groups.contains_key(*id) && !state.assigns(&keeper.id, id));
        let bytes = self.assigned.iter().filter_map(|id| sizes.get(id));
        Placed {
            groups: self.assigned.len() as u32,
            bytes: bytes.map(|(bytes, _)| bytes).sum(),
            behind: held(|facts| facts.is_behind) + unopened.count() as u32,
            moving: held(|facts| facts.is_moving),
            weak: self.count(|facts| facts.holding.is_some() && facts.is_weak),
            surplus: self.count(|facts| facts.is_surplus) + closed.count() as u32,
        }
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
        let copies = scope.of(&self.groups).filter_map(|(id, facts)| {
            let (bytes, largest) = sizes.get(id).copied().unwrap_or_default();
            let holding = Holding {
                bytes,
                is_divisible: bytes - largest > bytes / 8,
                ..facts.holding.clone()?
            };
            Some((*id, holding))
        });
        copies.collect()
    }

    /// Returns this server's copies of the groups that others are to hold.
    pub(super) fn surplus(&mut self, keeper: &Keeper) -> BTreeMap<GroupId, Holding> {
        self.update(keeper);
        let surplus = self.groups.iter().filter(|(_, facts)| facts.is_surplus);
        surplus
            .filter_map(|(id, facts)| Some((*id, facts.holding.clone()?)))
            .collect()
    }

    pub(super) fn is_moving(&self, group: &GroupId) -> bool {
        let facts = self
            .groups
            .get(group)
            .filter(|facts| facts.holding.is_some());
        facts.is_some_and(|facts| facts.is_moving || facts.is_surplus)
    }

    /// Returns whether the latest report has found a fault that no other server's failure explains.
    pub(super) fn has_own_fault(&self) -> bool {
        self.count(|facts| {
            facts.is_broken
                || facts.is_full
                || facts.lacks_items && facts.holding.is_none()
                || facts.halt.is_some()
        }) > 0
    }

    pub(super) fn report(&mut self, keeper: &Keeper) -> Report {
        // Check this before the update, so that an object that opens in between is not missed.
        let unopened = keeper.host_failure();
        self.update(keeper);
        let refusal = unopened.clone().filter(super::Refusal::is_final);
        let programs = self.groups.iter().filter(|(_, facts)| facts.is_programs);
        let unrecovered = {
            let state = keeper.state.borrow();
            let lacks = |id: &&GroupId| {
                self.groups.get(*id).map_or(
                    state.descriptions.contains_key(*id) || state.logs.all.contains_key(*id),
                    |facts| !facts.has_recovery,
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
        Report {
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
                .or_else(|| self.groups.values().find_map(|facts| facts.halt.clone())),
            is_disputed: keeper.check_undisputed().is_err(),
            is_newcomer: keeper.is_newcomer(),
            is_stopping: keeper.is_stopping(),
            is_broken: self.count(|facts| facts.is_broken) > 0 || keeper.check_alive().is_err(),
            is_full: self.count(|facts| facts.is_full) > 0,
            used_bytes,
            free_bytes,
            copied: self.count_common(|facts| facts.is_copied),
            behind: self.count_common(|facts| facts.is_behind) + u32::from(unopened.is_some()),
            moving: self.count_common(|facts| facts.is_moving),
            voting: self.count_common(|facts| facts.is_voting),
            weak: self.count_common(|facts| facts.is_weak),
            unrecovered,
            awaited: self
                .groups
                .values()
                .filter(|facts| facts.holding.is_none())
                .flat_map(|facts| facts.awaited.iter().copied())
                .collect(),
            location: own
                .location()
                .map_or_default(|location| location.to_string()),
            tags: own.tags().iter().copied().collect(),
            placed: self.placed(keeper),
            unplaced: keeper.planning.unplaced(),
        }
    }
}

impl Keeper {
    /// Like [`Self::facts`], for a group that these servers hold.
    fn placed_facts(&self, group: &Overview, holders: &[Digest], before: Option<&Facts>) -> Facts {
        let (id, shared) = (group.config.group_id(), &group.shared);
        let mut facts = self.facts(group, holders, before);
        // A member that has not been given these holders could still return a vote to an earlier one.
        let is_steered = are_same(&shared.listed_keepers(), holders);
        let is_settled = is_steered
            && facts.is_copied
            && facts.is_voting
            && !facts.is_moving
            && !facts.is_broken
            && shared.leadership.borrow().online;
        let root = shared
            .root()
            .map(|root| *root.as_bytes().first_chunk().expect("32 bytes"));
        facts.holding = Some(Holding {
            leads: self.leads(group) && facts.has_recovery,
            settled_on: is_settled.then(|| fingerprint(holders)),
            root: root.map_or(0, u64::from_le_bytes),
            term: shared.status.lock().term.as_u64(),
            ..Holding::default()
        });
        let is_released = self.holdings.releases.lock().is_erasing(id).is_some();
        facts.is_surplus = !holders.contains(&self.id) && !is_released && !self.is_obsolete(id);
        facts.is_weak |= facts.is_voting && facts.is_behind;
        facts.is_passing |= !is_steered || facts.is_surplus;
        facts
    }

    fn facts(&self, group: &Overview, keepers: &[Digest], before: Option<&Facts>) -> Facts {
        let (id, shared) = (group.config.group_id(), &group.shared);
        let status = shared.status.lock().clone();
        let (is_hosted, is_new, is_founding) = {
            let state = self.state.borrow();
            (
                state.descriptions.contains_key(id) && !state.is_machine(id)
                    || shared.shared_log().is_some(),
                self.is_new(&state, id),
                self.is_founding(&state, id),
            )
        };
        if group.is_observer || self.is_obsolete(id) || shared.is_dropped() {
            return Facts::default();
        }
        let has = |kind: &str| status.problems.iter().any(|problem| problem.kind == kind);
        let mut facts = Facts {
            is_programs: !is_hosted && !group.config.naming.is_internal && id != self.registry.id(),
            is_broken: has(problem_kind::STALLED_DISK)
                || matches!(status.halted, Some(Halted::Storage(_))),
            is_full: has(problem_kind::NO_ROOM_FOR_ITEMS)
                || status
                    .stall
                    .as_ref()
                    .is_some_and(|stall| stall.needed_bytes.is_some()),
            has_recovery: shared.has_history() && self.check_recovered(group).is_ok(),
            ..Facts::default()
        };
        if let Some(halted) = status.halted.as_ref().filter(|_| *shared.ended.borrow()) {
            return Facts {
                halt: Some(format!(
                    "{} has stopped: {halted}",
                    group.config.subject().label()
                )),
                is_behind: true,
                is_passing: true,
                ..facts
            };
        }
        let is_changing_voters = status.is_joint || !status.is_membership_committed;
        facts.is_voting = shared.has_history()
            && (status.voters().any(|voter| node(&voter.peer) == self.id)
                || is_changing_voters && before.is_some_and(|before| before.is_voting));
        let is_due = shared.has_history() || self.exists(id) && !is_new;
        if is_due && !self.waits_for_client(id, &status) {
            let is_online = shared.leadership.borrow().online;
            let is_changing = shared.is_changing_leader();
            let is_online =
                is_online || is_changing && before.is_some_and(|before| before.is_copied);
            facts.is_passing = is_changing;
            let has_items = shared.incomplete_topic().is_none();
            facts.lacks_items = !has_items && is_online && !is_founding;
            facts.is_copied = is_online && facts.has_recovery && has_items;
            let has_keepers = status.voters().count() == keepers.len()
                && status
                    .voters()
                    .all(|voter| keepers.contains(&node(&voter.peer)));
            facts.is_moving = !has_keepers || is_changing_voters || !status.lost_voters.is_empty();
            // Exempt new objects, or clients that keep creating them would keep the cluster from
            // ever being whole.
            facts.is_behind = !facts.is_copied && !is_founding;
            if self.leads(group) && !is_founding {
                // `can_lose` drops whenever a busy voter answers late, so it counts only until it
                // has confirmed the voters.
                let is_confirmed = before
                    .is_some_and(|before| before.is_copied && !before.is_moving && !before.is_weak)
                    || status.can_lose >= Some(keepers.len().saturating_sub(1) as u32 / 2);
                facts.is_weak = !is_confirmed
                    || has(problem_kind::VOTER_NOT_STORING)
                    || self.live_voters(group).len() < keepers.len();
            }
            facts.awaited = status
                .stall
                .iter()
                .flat_map(|stall| &stall.missing)
                .map(node)
                .filter(|id| keepers.contains(id))
                .collect();
        }
        facts.is_passing |= is_founding
            || facts.is_behind
            || facts.is_moving
            || facts.is_weak
            || facts.is_broken
            || facts.is_full;
        facts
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

crate::util::pinned::shapes!("reports for the planner": Report, mosaik_state::cluster::roster::Roster);
