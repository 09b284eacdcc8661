//! [`Fleet`]: servers whose copies follow the registry at once, so that only the planner is tested.

use {
    super::id,
    crate::cluster::{
        Level,
        placement::Change,
        planner::{
            Decision, Holding, Inventory, Placing, REPLACE_AFTER, Report, Timers, View, fingerprint,
        },
        registry::{Command, State, TOPIC_PREFIX},
        roster::{Amendment, Step},
    },
    mosaik_primitives::Digest,
    std::collections::BTreeMap,
};

pub(super) const MIB: u64 = 1 << 20;

pub(super) struct Fleet {
    pub(super) state: State,
    pub(super) reports: BTreeMap<Digest, Report>,
    pub(super) inventory: Inventory,
    /// The bytes of each object.
    pub(super) sizes: BTreeMap<Digest, u64>,
    /// The bytes that new holders have copied.
    pub(super) moved: u64,
    pub(super) timers: Timers,
    now: u64,
}

pub(super) fn log(number: usize) -> Digest {
    Digest::hash(&number.to_le_bytes()).derive("log")
}

impl Fleet {
    /// Servers 0 to 2 are listed, and the others are spares.
    pub(super) fn of(servers: u8) -> Self {
        let mut fleet = Self {
            state: State::default(),
            reports: BTreeMap::new(),
            inventory: Inventory::new(),
            sizes: BTreeMap::new(),
            moved: 0,
            timers: Timers::default(),
            now: 1_000_000,
        };
        fleet.apply(Command::Begin {
            id: 1,
            after: 0,
            founded_at: 1,
        });
        fleet.apply(Command::Raise(Level::OLDEST));
        (0..servers).for_each(|server| fleet.start(server));
        fleet
    }

    pub(super) fn apply(&mut self, command: Command) {
        assert_eq!(self.state.apply(command, self.now), Some(()));
    }

    pub(super) fn start(&mut self, server: u8) {
        let (node, name) = (id(server), format!("s{server}"));
        self.apply(Command::Roster(Amendment::Declare(node, Some(3))));
        self.apply(Command::Enrol { node, name, of: 3 });
        self.reports.insert(node, Report::default());
        let all: Vec<_> = self.reports.keys().copied().collect();
        for report in self.reports.values_mut() {
            report.reaches.clone_from(&all);
            report.keepers.clone_from(&self.state.keepers);
        }
    }

    pub(super) fn kill(&mut self, server: &Digest) {
        self.reports.remove(server);
        self.inventory.remove(server);
        for report in self.reports.values_mut() {
            report.reaches.retain(|other| other != server);
        }
    }

    pub(super) fn report(&mut self, server: &Digest) -> &mut Report {
        self.reports.get_mut(server).unwrap()
    }

    pub(super) fn add_collection(&mut self, name: &str, bytes: u64) -> Digest {
        let store = Digest::hash(name.as_bytes());
        let group = store.derive("group");
        let description = postcard::to_allocvec(&(store, name, "vec of u8")).unwrap();
        self.apply(Command::Describe {
            group,
            description,
            limit: u32::MAX,
        });
        self.apply(Command::Found(group, Vec::new()));
        self.sizes.insert(group, bytes);
        group
    }

    /// Lists a topic in the first log.
    pub(super) fn add_topic(&mut self, name: &str, bytes: u64) {
        let description = [TOPIC_PREFIX, name.as_bytes()].concat();
        let topic = Digest::hash(&description);
        self.apply(Command::Share {
            topic,
            description,
            limit: u32::MAX,
            is_tentative: false,
            log: log(0),
        });
        self.apply(Command::Found(log(0), Vec::new()));
        self.sizes.insert(topic, bytes);
    }

    pub(super) fn view(&self) -> View<'_> {
        View {
            state: &self.state,
            voters: &self.state.keepers,
            has_leader: true,
            reports: &self.reports,
            now: self.now,
            replace_after: REPLACE_AFTER,
        }
    }

    pub(super) fn wait(&mut self, millis: u64) {
        let mut timers = core::mem::take(&mut self.timers);
        for _ in 0..millis.div_ceil(2_000) {
            self.now += 2_000;
            timers.observe(&self.view(), 2_000);
        }
        self.timers = timers;
    }

    pub(super) fn plan(&self) -> Placing {
        let free_log = log(self.state.logs.all.len());
        self.view()
            .place(&self.timers, &self.inventory, Some(free_log))
    }

    pub(super) fn change(&self) -> Option<Change> {
        match self.plan().decision {
            Decision::Take(Step::Place(change), _) => Some(change),
            _ => None,
        }
    }

    pub(super) fn take(&mut self, step: Step) {
        let (basis, reason) = (self.state.basis(), String::new());
        self.apply(Command::Roster(Amendment::Planned {
            basis,
            step,
            reason,
        }));
        for report in self.reports.values_mut() {
            report.keepers.clone_from(&self.state.keepers);
        }
    }

    /// Moves about half of the bytes of each log that is being split.
    fn finish_splits(&mut self) {
        for (from, to) in self.state.placement.splits.clone() {
            let (mut topics, mut halves) = (Vec::new(), [0; 2]);
            for (topic, _) in self
                .state
                .logs
                .homes
                .iter()
                .filter(|(_, home)| home.log == from)
            {
                let moves = halves[1] < halves[0];
                halves[usize::from(moves)] += self.sizes[topic];
                topics.extend(
                    moves.then(|| (*topic, self.state.directory.objects[topic].generation)),
                );
            }
            self.apply(Command::Found(to, Vec::new()));
            self.apply(Command::Transfer {
                from,
                to,
                topics,
                is_last: true,
            });
        }
    }

    /// Gives every running holder a complete copy, and erases the other copies.
    pub(super) fn settle(&mut self) {
        let mut groups = BTreeMap::<_, (u64, u32)>::new();
        for (object, bytes) in &self.sizes {
            let sum = groups.entry(self.state.group_of(object)).or_default();
            *sum = (sum.0 + bytes, sum.1 + 1);
        }
        let mut copies: BTreeMap<_, _> = self.reports.keys().map(|id| (*id, Vec::new())).collect();
        for unit in self.state.placement.units.values() {
            let (bytes, objects) = groups.get(&unit.groups[0]).copied().unwrap_or_default();
            let (settled_on, mut leads) = (Some(fingerprint(&unit.holders)), true);
            for holder in &unit.holders {
                if let Some(own) = copies.get_mut(holder) {
                    let (is_divisible, leads) = (objects > 1, core::mem::take(&mut leads));
                    own.push((
                        unit.groups[0],
                        Holding {
                            bytes,
                            is_divisible,
                            leads,
                            settled_on,
                            root: 1,
                            term: 1,
                        },
                    ));
                }
            }
        }
        self.inventory = copies
            .into_iter()
            .map(|(id, own)| (id, own.into_iter().collect()))
            .collect();
    }

    /// Takes the planner's steps until it has none, and returns their number.
    pub(super) fn rest(&mut self) -> usize {
        let mut steps = 0;
        for _ in 0..1_000 {
            self.finish_splits();
            self.settle();
            self.wait(1);
            match self.plan().decision {
                Decision::Take(step, _) => {
                    if let Step::Place(Change::Assign(moves)) = &step {
                        for step in moves {
                            let group = &self.state.placement.units[&step.unit].groups[0];
                            let copy = step
                                .from
                                .iter()
                                .find_map(|id| self.inventory.get(id)?.get(group));
                            let new = step.to.iter().filter(|id| !step.from.contains(id));
                            self.moved += copy.unwrap().bytes * new.count() as u64;
                        }
                    }
                    self.take(step);
                    steps += 1;
                }
                Decision::Moving(_) => self.wait(4_000),
                _ => return steps,
            }
        }
        panic!("the planner does not come to rest: {:?}", self.plan());
    }

    /// Returns the bytes and the number of groups of each server.
    pub(super) fn loads(&self) -> Vec<(u64, u64)> {
        let load = |own: &BTreeMap<_, Holding>| {
            (own.values().map(|copy| copy.bytes).sum(), own.len() as u64)
        };
        self.inventory.values().map(load).collect()
    }
}
