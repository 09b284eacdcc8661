//! The objects: how they are created, how their bytes are copied, and how a shared log is split.

use {
    crate::{
        finale,
        queue::Nanos,
        repair::{Checked, REGISTRY, Run, group, oracle::Log, server::group_id},
    },
    mosaik_primitives::Digest,
    mosaik_state::{
        cluster::{
            MachineDescription, Shard,
            grants::Target,
            placement::Change,
            planner::{Decision, Placing, Record},
            registry::{Command, TOPIC_PREFIX},
            roster::Step,
        },
        topics::root,
    },
    std::collections::BTreeMap,
};

pub(super) const MIB: u64 = 1 << 20;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Sort {
    Collection,
    Shard,
    Topic,
}

pub(super) struct Object {
    pub(super) id: Digest,
    sort: Sort,
    pub(super) name: String,
    pub(super) bytes: u64,
    pub(super) group: usize,
}

pub(crate) fn describe_collection(name: &str) -> Vec<u8> {
    let text = |text: &str| [&[text.len() as u8], text.as_bytes()].concat();
    [
        &Digest::hash(name.as_bytes()).as_bytes()[..],
        &text(name),
        &text("vec of u8"),
    ]
    .concat()
}

fn description(sort: Sort, name: &str) -> Vec<u8> {
    match sort {
        Sort::Collection => describe_collection(name),
        Sort::Shard => MachineDescription {
            name: name.to_owned(),
            tickets: Vec::new(),
            shard: Shard::default(),
            outputs: Vec::new(),
        }
        .encode(),
        Sort::Topic => [TOPIC_PREFIX, name.as_bytes()].concat(),
    }
}

const fn keeping(object: Digest) -> Command {
    Command::Keep {
        group: object,
        limit: u32::MAX,
        needs_tombstone: false,
    }
}

pub(super) fn group_of(id: &Digest) -> usize {
    usize::from(id.as_bytes()[0])
}

impl Run {
    fn add_group(&mut self) -> Checked<usize> {
        let (index, registry) = (self.groups.len(), &self.groups[REGISTRY]);
        let mut world = group(index, &mut self.rng, registry.trace.clone());
        world.network = registry.network.clone();
        finale::pass(&mut world, self.now())?;
        self.groups.push(world);
        self.promises.push(crate::promises::Promises::default());
        self.oracle.logs.push(Log::default());
        Ok(index)
    }

    /// Lists an object, as written but still without bytes.
    pub(super) fn create(&mut self, sort: Sort, name: &str) -> Checked {
        let object = self.create_unwritten(sort, name)?;
        let id = self.placement.objects[object].id;
        self.expect_write(REGISTRY, |run, server| run.propose(server, keeping(id)))
    }

    pub(super) fn create_unwritten(&mut self, sort: Sort, name: &str) -> Checked<usize> {
        let object = self.add_object(sort, name)?;
        self.expect_write(REGISTRY, |run, server| run.ask_to_list(server, object))?;
        Ok(object)
    }

    /// Asks any server for a new object once, which may fail.
    pub(super) fn try_to_create(&mut self) -> Checked {
        let sorts = [Sort::Collection, Sort::Collection, Sort::Shard, Sort::Topic];
        let sort = *self.rng.pick(&sorts).expect("there are sorts");
        let mut servers: Vec<_> = self.running().collect();
        servers.retain(|id| !self.process(*id).replica.keepers().is_empty());
        if let Some(&server) = self.rng.pick(&servers) {
            let object = self.add_object(sort, &format!("new-{}", self.placement.objects.len()))?;
            self.ask_to_list(server, object)?;
        }
        Ok(())
    }

    /// Writes to a group, unless the registry must first hear that its object is written.
    pub(super) fn write_or_keep(&mut self, group: usize, server: usize) -> Checked {
        let (id, state) = (group_id(group), &self.process(server).replica.state);
        if Record::of(state, &id, 0, 0).is_unwritten {
            self.propose(server, keeping(id)).map(drop)
        } else {
            self.write(group, server).map(drop)
        }
    }

    fn add_object(&mut self, sort: Sort, name: &str) -> Checked<usize> {
        let logs: Vec<_> = self.registry().logs.all.keys().map(group_of).collect();
        let group = match self.rng.pick(&logs) {
            Some(log) if sort == Sort::Topic => *log,
            _ => self.add_group()?,
        };
        let id = if sort == Sort::Topic {
            Digest::hash(&description(sort, name))
        } else {
            group_id(group)
        };
        self.placement.objects.push(Object {
            id,
            sort,
            name: name.to_owned(),
            bytes: 0,
            group,
        });
        Ok(self.placement.objects.len() - 1)
    }

    fn ask_to_list(&mut self, server: usize, object: usize) -> Checked<u64> {
        let Object {
            id,
            sort,
            ref name,
            group,
            ..
        } = self.placement.objects[object];
        let (description, limit, is_tentative) = (description(sort, name), u32::MAX, false);
        let process = self.process(server);
        let command = if sort == Sort::Topic {
            Command::Share {
                topic: id,
                description,
                limit,
                is_tentative,
                log: group_id(group),
            }
        } else if process.replica.state.is_spread() {
            let view = self.view(server, &[], &process.planning.reports);
            let holders =
                view.choose_holders(&Target::described(&id, &description), sort == Sort::Shard);
            Command::Place {
                group: id,
                description,
                limit,
                is_tentative,
                holders,
            }
        } else {
            Command::Describe {
                group: id,
                description,
                limit,
            }
        };
        self.propose(server, command)
    }

    /// Changes an object's size on the servers that are up to date, as if they had all taken the same writes.
    pub(super) fn resize(&mut self, object: usize, bytes: u64) {
        let Object {
            bytes: old, group, ..
        } = self.placement.objects[object];
        for server in self
            .servers
            .iter_mut()
            .filter(|server| server.copies.contains(&group))
        {
            let stored = server.stored.entry(object).or_default();
            *stored = if *stored == old {
                bytes
            } else {
                bytes.min(*stored)
            };
        }
        self.placement.objects[object].bytes = bytes;
    }

    pub(super) fn objects_in(&self, group: usize) -> impl Iterator<Item = (usize, &Object)> {
        self.placement
            .objects
            .iter()
            .enumerate()
            .filter(move |(_, object)| object.group == group)
    }

    pub(super) fn lacking(&self, id: usize, object: usize) -> u64 {
        self.placement.objects[object].bytes - self.servers[id].stored.get(&object).unwrap_or(&0)
    }

    pub(in crate::repair) fn has_objects(&self, id: usize, group: usize) -> bool {
        self.objects_in(group)
            .all(|(object, _)| self.lacking(id, object) == 0)
    }

    pub(super) fn stored_bytes(&self, id: usize, group: usize) -> u64 {
        self.objects_in(group)
            .filter_map(|(object, _)| self.servers[id].stored.get(&object))
            .sum()
    }

    pub(super) fn is_divisible(&self, group: usize) -> bool {
        let filled = self
            .objects_in(group)
            .filter(|(_, object)| object.bytes > 0);
        let mut roots = filled.map(|(_, object)| root(&object.name));
        roots
            .next()
            .is_some_and(|first| roots.any(|other| other != first))
    }

    /// Fetches bytes from any member that has them, voter or not.
    pub(in crate::repair) fn copy_objects(&mut self, id: usize, time: Nanos) {
        for object in 0..self.placement.objects.len() {
            let Object { bytes, group, .. } = self.placement.objects[object];
            let works = |id: usize| {
                self.groups[group].nodes[id].is_up() && self.servers[id].hung_at.is_none()
            };
            let supplies = |other: usize| {
                works(other) && self.reaches(id, other) && self.lacking(other, object) == 0
            };
            if works(id)
                && self.lacking(id, object) > 0
                && !self.groups[group].nodes[id].applied.is_zero()
                && self.running().any(supplies)
            {
                let (lacking, server) = (self.lacking(id, object), &mut self.servers[id]);
                let copied = u128::from(bytes) * u128::from(time) / u128::from(server.copy_time);
                let copied = (copied as u64 + 1).min(lacking).min(server.free_bytes());
                *server.stored.entry(object).or_default() += copied;
            }
        }
    }

    /// Frees the bytes of the objects whose groups the server lacks.
    pub(super) fn drop_strays(&mut self, id: usize) {
        let (server, objects) = (&mut self.servers[id], &self.placement.objects);
        server
            .stored
            .retain(|object, _| server.copies.contains(&objects[*object].group));
    }

    /// Moves each topic to the log in which the registry now has it.
    pub(in crate::repair) fn follow_homes(&mut self) {
        for object in &mut self.placement.objects {
            if let Some(home) = self.oracle.steps.state.logs.homes.get(&object.id) {
                object.group = group_of(&home.log);
            }
        }
        (0..self.servers.len()).for_each(|id| self.drop_strays(id));
    }

    /// Keeps a plan for the oracle, and provides the group of a new log.
    pub(in crate::repair) fn note_plan(&mut self, placing: Placing, is_complete: bool) -> Checked {
        if let Decision::Take(Step::Place(Change::Split { .. }), _) = placing.decision {
            self.add_group()?;
        }
        if is_complete {
            self.placement.plan = Some((self.now(), placing));
        }
        Ok(())
    }

    /// Returns the command with which a log's leader moves the topics of one tag, or about half of the bytes.
    pub(in crate::repair) fn transfer(&self, id: usize) -> Option<Command> {
        let (members, state) = (&self.process(id).members, &self.process(id).replica.state);
        let (&from, &to) = state.placement.splits.iter().find(|(from, to)| {
            self.groups[group_of(from)].nodes[id].leads()
                && [from, to]
                    .iter()
                    .all(|log| members.is_settled(group_of(log)))
        })?;
        let mut families = BTreeMap::<_, Vec<_>>::new();
        for object in self
            .placement
            .objects
            .iter()
            .filter(|object| state.group_of(&object.id) == from)
        {
            families
                .entry((state.tag_of(&object.id), root(&object.name)))
                .or_default()
                .push(object);
        }
        let tags =
            [families.first_key_value()?, families.last_key_value()?].map(|((tag, _), _)| *tag);
        let (mut topics, mut halves) = (Vec::new(), [0; 2]);
        for ((tag, _), family) in &families {
            let moves = if tags[0] == tags[1] {
                halves[1] < halves[0]
            } else {
                *tag == tags[1]
            };
            for object in family {
                halves[usize::from(moves)] += object.bytes;
                if moves || state.is_parted(&object.id, &from, &to) {
                    topics.push((object.id, state.directory.objects[&object.id].generation));
                }
            }
        }
        Some(Command::Transfer {
            from,
            to,
            topics,
            is_last: true,
        })
    }
}
