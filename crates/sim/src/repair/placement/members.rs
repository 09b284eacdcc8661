//! Each server's members of the objects' groups: opens, steers and erases them, and reports on them.

use {
    crate::{
        invariants::node_name,
        nemesis::Unsynced,
        queue::{Nanos, SECOND},
        repair::{
            Checked, REGISTRY, Run,
            server::{digest, group_id, index, lineage_id},
            survey::Surveyed,
        },
    },
    mosaik_primitives::Digest,
    mosaik_protocol::consensus::{Core, Input, Keeping},
    mosaik_state::cluster::planner::{Facts, Holding, Placed, Report, fingerprint},
    std::collections::BTreeMap,
};

/// How long a closed member waits for the registry.
const CATCH_UP_TIMEOUT: Nanos = 4 * SECOND;

#[derive(Default)]
pub(in crate::repair) struct Members {
    /// By group, for each copy on the disk.
    all: BTreeMap<usize, Member>,
    /// What the server's registry says of each group that it lists: the holders, or that all servers have a copy.
    listed: BTreeMap<usize, Option<Vec<Digest>>>,
    /// The number of commands from which `listed` is.
    version: Option<usize>,
}

#[derive(Default)]
struct Member {
    surveyed: Surveyed,
    told: Keeping,
    /// The servers in `told`.
    holders: Vec<Digest>,
    is_untold: bool,
    root: u64,
    /// When the member next asks whether it is surplus.
    due_at: Nanos,
    /// For a member that is closed to be erased, the number of the registry's commands that it must see first.
    closed_at: Option<usize>,
}

impl Members {
    /// Returns the holders of a placed group, if `id` is not one of them.
    fn successors(&self, id: usize, group: usize) -> Option<&[Digest]> {
        let holders = self.listed.get(&group)?.as_deref()?;
        (!holders.contains(&digest(id))).then_some(holders)
    }

    fn unplaced(&self) -> impl Iterator<Item = Option<&Member>> {
        let groups = self.listed.iter().filter(|(_, holders)| holders.is_none());
        groups.map(|(group, _)| self.all.get(group))
    }

    /// Counts the groups that all servers hold.
    pub(in crate::repair) fn add_unplaced(&self, report: &mut Report) {
        let missing = Facts::missing();
        for member in self.unplaced() {
            report.add(member.map_or(&missing, |member| &member.surveyed.facts));
        }
    }

    /// Returns whether the groups that all servers hold have been given this list.
    pub(in crate::repair) fn have(&self, keepers: &[Digest]) -> bool {
        self.unplaced()
            .flatten()
            .all(|member| member.holders == keepers)
    }

    fn is_placed(&self, group: usize) -> bool {
        self.listed.get(&group).is_some_and(Option::is_some)
    }

    pub(in crate::repair) fn is_online(&self, group: usize) -> bool {
        self.all
            .get(&group)
            .is_some_and(|member| member.surveyed.is_online)
    }

    pub(super) fn is_settled(&self, group: usize) -> bool {
        self.all.get(&group).is_some_and(|member| {
            member.surveyed.facts.is_copied && !member.surveyed.facts.is_moving
        })
    }

    pub(in crate::repair) fn counts(&self, id: usize) -> Placed {
        let mut placed = Placed::default();
        for (group, holders) in &self.listed {
            let Some(holders) = holders else { continue };
            let is_holder = holders.contains(&digest(id));
            placed.groups += u32::from(is_holder);
            match self.all.get(group) {
                Some(member) => {
                    placed.add(&member.surveyed.facts, !is_holder);
                    placed.moving += u32::from(is_holder && member.holders != *holders);
                }
                None => placed.behind += u32::from(is_holder),
            }
        }
        placed
    }
}

impl Run {
    pub(in crate::repair) fn open_groups(&self, id: usize) -> impl Iterator<Item = usize> {
        let all = self.process(id).members.all.iter();
        all.filter(|(_, member)| member.closed_at.is_none())
            .map(|(group, _)| *group)
    }

    pub(in crate::repair) fn follow_placement(&mut self, id: usize) -> Checked {
        self.read_placement(id);
        for group in self.object_groups() {
            // A server with many groups takes a while to pass a change to all of them.
            let is_prompt = self.rng.chance(500);
            let (members, now) = (&self.process(id).members, self.now());
            let is_holder =
                members.listed.contains_key(&group) && members.successors(id, group).is_none();
            let can_store = self.servers[id].hung_at.is_none();
            match members.all.get(&group) {
                // A copy is opened at the start, and a new one after a while.
                None if self.servers[id].copies.contains(&group)
                    || is_holder && can_store && is_prompt =>
                {
                    self.open(id, group)?;
                }
                Some(Member {
                    closed_at: Some(at),
                    due_at,
                    ..
                }) => self.finish_closing(id, group, *at, *due_at)?,
                Some(member) if member.is_untold && is_prompt => self.steer(id, group)?,
                Some(member) if member.due_at <= now && can_store => {
                    self.consider_closing(id, group)?;
                }
                // A leader whose disk hangs could not bring a blank learner up to date.
                Some(_) if !can_store && self.groups[group].nodes[id].leads() && is_prompt => {
                    let world = &mut self.groups[group];
                    if world.nodes[id]
                        .core
                        .as_ref()
                        .is_some_and(Core::is_store_stuck)
                    {
                        world.input(id, Input::Transfer(None))?;
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn read_placement(&mut self, id: usize) {
        let groups = self.object_groups();
        let process = self.process_mut(id);
        let (members, state) = (&mut process.members, &process.replica.state);
        let version = (!process.replica.keepers().is_empty()).then_some(process.replica.applied);
        if core::mem::replace(&mut members.version, version) == version {
            return;
        }
        let listed =
            groups.filter(|group| version.is_some() && state.unit_of(&group_id(*group)).is_some());
        members.listed = listed
            .map(|group| (group, state.placed(&group_id(group)).map(<[_]>::to_vec)))
            .collect();
        for member in members.all.values_mut() {
            member.is_untold = true;
        }
    }

    fn open(&mut self, id: usize, group: usize) -> Checked {
        self.tell(|| format!("{} OPENS group {group}", node_name(id)));
        let told = self.keeping(id, group);
        self.groups[group].roles.insert(id, told.clone());
        self.groups[group].start(id)?;
        if self.servers[id].hung_at.is_some() {
            self.groups[group].set_sync_time(id, None);
        }
        self.servers[id].copies.insert(group);
        let member = Member {
            holders: holders(&told),
            told,
            due_at: self.now() + SECOND,
            ..Member::default()
        };
        self.process_mut(id).members.all.insert(group, member);
        Ok(())
    }

    fn member(&mut self, id: usize, group: usize) -> &mut Member {
        self.process_mut(id)
            .members
            .all
            .get_mut(&group)
            .expect("the server has a copy")
    }

    fn steer(&mut self, id: usize, group: usize) -> Checked {
        let keeping = self.keeping(id, group);
        let member = self.member(id, group);
        member.is_untold = false;
        if member.told == keeping {
            return Ok(());
        }
        (member.holders, member.told) = (holders(&keeping), keeping.clone());
        self.groups[group].input(id, Input::Keeping(keeping))
    }

    fn is_surplus(&mut self, id: usize, group: usize) -> bool {
        let Some(holders) = self
            .process(id)
            .members
            .successors(id, group)
            .map(<[_]>::to_vec)
        else {
            return false;
        };
        let inventory = self.inventory(id, holders.iter().map(index));
        self.holding(id, group)
            .is_surplus(&inventory, &group_id(group), &holders)
    }

    fn consider_closing(&mut self, id: usize, group: usize) -> Checked {
        let now = self.now();
        self.member(id, group).due_at = now + SECOND;
        let placement = &self.process(id).replica.state.placement;
        if placement.awaits_first_moves(self.wall_clock()) || !self.is_surplus(id, group) {
            return Ok(());
        }
        self.tell(|| format!("{} CLOSES group {group}", node_name(id)));
        let committed = self.oracle.steps.applied;
        let member = self.member(id, group);
        (member.closed_at, member.due_at, member.surveyed) = (
            Some(committed),
            now + CATCH_UP_TIMEOUT,
            Surveyed::unopened(),
        );
        self.groups[group].stop(id)
    }

    fn finish_closing(
        &mut self,
        id: usize,
        group: usize,
        committed: usize,
        until: Nanos,
    ) -> Checked {
        self.groups[group].crash(id, Unsynced::Kept);
        let process = self.process(id);
        let has_caught_up =
            process.surveyed[REGISTRY].is_online && process.replica.applied >= committed;
        if self.now() < until && (!has_caught_up || self.rng.chance(500)) {
            return Ok(());
        }
        if !has_caught_up || !self.is_surplus(id, group) {
            return self.open(id, group);
        }
        self.tell(|| format!("{} ERASES group {group}", node_name(id)));
        self.judge_erasure(id, group)?;
        self.groups[group].wipe(id);
        self.process_mut(id).members.all.remove(&group);
        self.servers[id].copies.remove(&group);
        self.drop_strays(id);
        Ok(())
    }

    pub(in crate::repair) fn look_at_members(&mut self, id: usize) {
        let mut all = core::mem::take(&mut self.process_mut(id).members.all);
        for (group, member) in all
            .iter_mut()
            .filter(|(_, member)| member.closed_at.is_none())
        {
            let core = self.groups[*group].nodes[id]
                .core
                .as_ref()
                .expect("the member is open");
            member.surveyed = self.survey(id, *group, core, &member.surveyed, &member.holders);
            member.root = lineage_id(core.origin());
        }
        self.process_mut(id).members.all = all;
    }

    fn holding(&self, id: usize, group: usize) -> Holding {
        let (members, node) = (&self.process(id).members, &self.groups[group].nodes[id]);
        let member = &members.all[&group];
        Holding {
            bytes: self.stored_bytes(id, group),
            is_divisible: self.is_divisible(group),
            leads: node.leads() && member.surveyed.has_recovery,
            settled_on: members
                .is_settled(group)
                .then(|| fingerprint(&member.holders)),
            root: member.root,
            term: node.view.term.0,
        }
    }

    pub(super) fn holdings(&self, id: usize) -> BTreeMap<Digest, Holding> {
        let members = &self.process(id).members;
        let placed = members
            .all
            .keys()
            .filter(|group| members.is_placed(**group));
        placed
            .map(|group| (group_id(*group), self.holding(id, *group)))
            .collect()
    }
}

fn holders(keeping: &Keeping) -> Vec<Digest> {
    keeping
        .keepers
        .iter()
        .map(|peer| Digest::from_bytes(peer.0))
        .collect()
}
