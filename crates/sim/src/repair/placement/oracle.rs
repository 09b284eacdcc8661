//! Checks moves, erasures and the final placement against what has really happened. It reads no report or holding.

use {
    super::objects::group_of,
    crate::{
        invariants::node_names,
        node::Node,
        queue::{Nanos, SECOND},
        repair::{
            Checked, Run,
            oracle::NOTICED,
            server::{digest, group_id, index},
            steps::new_reason,
        },
    },
    mosaik_primitives::Digest,
    mosaik_state::cluster::{
        planner::Decision,
        registry::{Standing, State},
    },
    std::collections::BTreeSet,
};

/// More steps than any history needs on its way to rest.
const MAX_STEPS: usize = 40;
/// How long a group may have no leader before a server reports that.
const STALL_NOTICED: Nanos = 20 * SECOND;

impl Run {
    /// Returns the groups that the registry lists.
    pub(super) fn listed_groups(&self) -> Vec<usize> {
        let state = self.registry();
        let is_listed =
            |id: Digest| state.descriptions.contains_key(&id) || state.logs.all.contains_key(&id);
        self.object_groups()
            .filter(|group| is_listed(group_id(*group)))
            .collect()
    }

    pub(super) fn holders(&self, group: usize) -> Vec<usize> {
        self.registry()
            .holders(&group_id(group))
            .iter()
            .map(index)
            .collect()
    }

    fn bytes_in(&self, group: usize) -> u64 {
        self.objects_in(group).map(|(_, object)| object.bytes).sum()
    }

    /// Returns whether a server's disk has a group's log and all its bytes.
    fn is_complete(&self, id: usize, group: usize) -> bool {
        !self.groups[group].nodes[id]
            .disk
            .written()
            .hard
            .lineage
            .is_none()
            && self.has_objects(id, group)
    }

    pub(in crate::repair) fn describe_placement(&self) -> impl Iterator<Item = String> {
        let groups = self.listed_groups().into_iter().map(move |group| {
            let all = || 0..self.servers.len();
            format!(
                "group {group} with {} MiB: {} hold it, {} vote, {} have a copy, and {} are complete",
                self.bytes_in(group) >> 20,
                node_names(self.holders(group)),
                node_names(self.voters(group)),
                node_names(all().filter(|id| self.servers[*id].copies.contains(&group))),
                node_names(all().filter(|id| self.is_complete(*id, group))),
            )
        });
        groups.chain(
            self.placement
                .plan
                .iter()
                .map(|(at, plan)| format!("at {} s: {plan:?}", at / SECOND)),
        )
    }

    pub(in crate::repair) fn judge_objects(&mut self) -> Checked {
        for group in self.object_groups() {
            if self.groups[group].nodes.iter().any(Node::leads) {
                self.placement.led_at.insert(group, self.now());
            }
            if self.registry().origins.contains_key(&group_id(group)) {
                let now = self.now();
                self.placement.founded_at.entry(group).or_insert(now);
            }
        }
        let votes = |(group, member): &(usize, _)| {
            self.oracle.logs[*group]
                .membership
                .counted()
                .any(|voter| voter == member)
        };
        self.require(
            self.oracle.is_recovering || !self.placement.erased.iter().any(votes),
            "A2: no erased member votes",
        )?;
        let is_kept = |object| (0..self.servers.len()).any(|id| self.lacking(id, object) == 0);
        self.require(
            (0..self.placement.objects.len()).all(is_kept),
            "A2: no object loses its bytes",
        )
    }

    /// Returns whether a group's object is unwritten, or was created in the last ten seconds.
    pub(in crate::repair) fn is_new(&self, group: usize) -> bool {
        let objects = &self.registry().directory.objects;
        objects.get(&group_id(group)).is_some_and(|object| {
            object.standing == Standing::Unwritten || self.wall_clock() < object.created_at + 10_000
        })
    }

    /// Checks a plan that calls the cluster steady.
    pub(in crate::repair) fn judge_steadiness(&self) -> Checked {
        let takes_writes = |(group, founded_at): (&usize, &Nanos)| {
            let led_at = self.placement.led_at.get(group).unwrap_or(founded_at);
            self.now() < led_at + STALL_NOTICED
        };
        self.require(
            self.placement.founded_at.iter().all(takes_writes),
            "R9: under a steady plan, every object takes writes",
        )
    }

    pub(super) fn judge_erasure(&mut self, id: usize, group: usize) -> Checked {
        let others =
            (0..self.servers.len()).filter(|other| *other != id && self.is_complete(*other, group));
        self.require(
            others.count() >= self.copies.min(self.holders(group).len()),
            "A2: a copy is erased only beside the full number of complete ones",
        )?;
        self.placement
            .erased
            .push((group, self.groups[group].nodes[id].member));
        Ok(())
    }

    /// Checks a committed step that has changed the placement.
    pub(in crate::repair) fn judge_placing(&mut self, before: &State, wall_clock: u64) -> Checked {
        (self.placement.steps, self.placement.plan) = (self.placement.steps + 1, None);
        let after = &self.oracle.steps.state;
        self.require(
            new_reason(before, after).is_some_and(|reason| !reason.is_empty()),
            "A3: each step is logged with its reason",
        )?;
        self.require(
            before.roster.paused_until <= wall_clock,
            "a paused planner takes no step",
        )?;
        for (key, unit) in &after.placement.units {
            let Some(old) = before
                .placement
                .units
                .get(key)
                .filter(|old| old.holders != unit.holders)
            else {
                continue;
            };
            self.placement.moves += 1;
            let group = group_of(&unit.groups[0]);
            let log = &mut self.oracle.logs[group];
            log.before_step = log.membership.clone();
            let distinct: BTreeSet<_> = unit.holders.iter().collect();
            self.require(
                distinct.len() == unit.holders.len()
                    && distinct.len() >= old.holders.len().min(before.keepers.len()),
                "A2: no holder is removed without a replacement",
            )?;
            let mut new = unit.holders.iter().filter(|id| !old.holders.contains(id));
            self.require(
                new.all(|id| !before.roster.retired.contains(id)),
                "a retired server gains no vote",
            )?;
            // A step can take long to commit, so this is the time at which it was proposed.
            let planned_at = self.now() - (self.wall_clock() - wall_clock) * crate::queue::MILLI;
            let was_led = self
                .placement
                .led_at
                .get(&group)
                .is_none_or(|at| at + NOTICED >= planned_at);
            self.require(was_led, "A2: a group without a leader keeps its holders")?;
        }
        Ok(())
    }

    /// Returns whether every group that needs the disk of `id` has lost no other. A new group need not
    /// have all its copies yet.
    pub(in crate::repair) fn objects_survive(&self, id: usize) -> bool {
        self.listed_groups().into_iter().all(|group| {
            let members = Vec::from_iter(self.voters(group).chain(self.holders(group)));
            let mut others = members.iter().copied().filter(|other| *other != id);
            if self.oracle.logs[group].whole_at == 0 {
                // A voter that was replaced before it took its seat never gets a copy.
                let has_lost = |other: usize| {
                    self.has_lost_disk_of(other, group)
                        || !self.holders(group).contains(&other) && !self.is_complete(other, group)
                };
                return !members.contains(&id) || !others.any(has_lost);
            }
            !self.servers[id].copies.contains(&group)
                || self.voters(group).count() >= self.copies
                    && others.all(|other| self.is_complete(other, group))
        })
    }

    fn has_lost_disk_of(&self, id: usize, group: usize) -> bool {
        let mut wiped = self.groups[group].wiped.iter();
        self.servers[id].is_destroyed || wiped.any(|member| Node::of_key(member.peer) == id)
    }

    /// Returns how many of these servers, other than `leaving`, are in the location of `id`.
    pub(in crate::repair) fn neighbours(
        &self,
        servers: &[usize],
        leaving: usize,
        id: usize,
    ) -> usize {
        let is_near = |other: &&usize| {
            **other != leaving && self.servers[**other].location == self.servers[id].location
        };
        servers.iter().filter(is_near).count()
    }

    pub(in crate::repair) fn stays(&self, id: usize) -> bool {
        self.runs(id) && !self.is_leaving(id) && !self.is_failing(id)
    }

    /// Returns whether exactly a group's holders vote in it, and they run with all its bytes.
    pub(super) fn is_whole(&self, group: usize) -> bool {
        let holders = self.holders(group);
        self.oracle.logs[group].whole_at == self.now()
            && holders.len() == self.copies
            && self.voters(group).count() == self.copies
            && self.voters(group).all(|voter| holders.contains(&voter))
    }

    /// Returns whether a plan since `since` has found nothing to do, and the copies are where it says.
    fn is_at_rest(&self, since: Nanos) -> bool {
        let state = self.registry();
        let is_planned = |(at, plan): &(Nanos, mosaik_state::cluster::planner::Placing)| {
            *at > since && plan.decision == Decision::Steady
        };
        let staying = || self.running().filter(|id| self.stays(*id));
        self.placement.plan.as_ref().is_some_and(is_planned)
            && state.placement.splits.is_empty()
            && staying().all(|id| !self.process(id).replica.steered.is_empty())
            && (staying().count() == self.copies
                || staying().all(|id| state.placement.servers.contains_key(&digest(id))))
            && self.listed_groups().into_iter().all(|group| {
                let holders = self.holders(group);
                let has_left = |id: usize| {
                    holders.contains(&id)
                        || !self.servers[id].copies.contains(&group)
                        || self.servers[id].hung_at.is_some()
                };
                self.is_whole(group)
                    && holders.iter().all(|id| self.stays(*id))
                    && (!state.is_spread() || self.running().all(has_left))
            })
    }

    /// Requires that the placement comes to rest, in a good state.
    pub(super) fn expect_rest(&mut self) -> Checked {
        let (first, mut rested_at) = (self.placement.steps, None);
        loop {
            // A plan counts only if its questions were asked after the cluster had come to rest.
            let (steps, since) = (
                self.placement.steps,
                rested_at.map_or(0, |at| at + 3 * SECOND / 2),
            );
            self.require(steps < first + MAX_STEPS, "A3: the steps come to an end")?;
            self.expect(
                "A1: every group returns to its full number of copies, and comes to rest",
                |run| run.placement.steps > steps || run.is_at_rest(since),
            )?;
            if self.placement.steps > steps {
                rested_at = None;
            } else if rested_at.replace(self.now()).is_some() {
                break;
            }
        }
        if self.registry().is_spread() {
            self.listed_groups()
                .into_iter()
                .try_for_each(|group| self.judge_spread(group))?;
        }
        Ok(())
    }

    fn judge_spread(&self, group: usize) -> Checked {
        let (state, groups, holders) = (self.registry(), self.listed_groups(), self.holders(group));
        let size = |group: usize| self.bytes_in(group);
        let held = |id: usize| {
            groups
                .iter()
                .copied()
                .filter(move |group| self.holders(*group).contains(&id))
        };
        let load = |id: usize| held(id).map(size).sum::<u64>();
        let staying: Vec<_> = self.running().filter(|id| self.stays(*id)).collect();
        let share = staying.iter().copied().map(load).sum::<u64>() / staying.len() as u64;
        let has_tags = |id: usize| {
            let mut tags = self
                .objects_in(group)
                .filter_map(|(_, object)| state.tag_of(&object.id));
            tags.all(|tag| self.servers[id].tag == Some(tag))
        };
        let has_room = |id: usize| self.servers[id].free_bytes() > 2 * size(group) + (1 << 30);
        for &to in staying
            .iter()
            .filter(|id| !holders.contains(id) && has_tags(**id) && has_room(**id))
        {
            for &from in &holders {
                self.require(has_tags(from), "an object is on servers with its tag")?;
                let [old, new] = [from, to].map(|id| self.neighbours(&holders, from, id));
                self.require(
                    old <= new,
                    "A5: a group's copies are in different locations",
                )?;
                let is_even = size(group) == 0
                    || load(from) <= load(to) + size(group) + share / 4 + (1 << 20);
                self.require(old < new || is_even, "A5: data spreads over all servers")?;
                // Machines and other objects are levelled separately.
                let is_machine = |group: usize| state.is_machine(&group_id(group));
                let alike = held(from).filter(|other| is_machine(*other) == is_machine(group));
                let is_idle =
                    held(to).next().is_none() && held(from).count() > 3 && alike.count() > 1;
                self.require(old < new || !is_idle, "A5: groups spread over all servers")?;
            }
        }
        let is_log = state.logs.all.contains_key(&group_id(group));
        self.require(
            !is_log
                || !self.is_divisible(group)
                || size(group) <= share / 4 + (1 << 20)
                || staying.len() == self.copies,
            "A5: a large log is split",
        )
    }

    /// Requires that the cluster comes to rest and stays there, and that each object has kept its writes.
    pub(super) fn expect_health(&mut self) -> Checked {
        self.expect_rest()?;
        self.expect_repair()?;
        self.expect_rest()?;
        let moves = self.placement.moves;
        self.expect_writes(&self.listed_groups())?;
        self.require(
            self.placement.moves == moves,
            "A3: a healthy cluster moves nothing",
        )
    }

    pub(super) fn expect_writes(&mut self, groups: &[usize]) -> Checked {
        groups
            .iter()
            .try_for_each(|&group| self.expect_write(group, |run, id| run.write(group, id)))
    }

    /// Requires that the plan comes to have a problem with all these words.
    pub(super) fn expect_problem(&mut self, words: &[&str]) -> Checked {
        self.expect("A3: a problem names its cause and its objects", |run| {
            let mut problems = run
                .placement
                .plan
                .iter()
                .flat_map(|(_, plan)| &plan.problems);
            problems.any(|problem| words.iter().all(|word| problem.contains(word)))
        })
    }
}
