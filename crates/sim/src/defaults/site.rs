//! The machines and settings of a run, and the simulator's version of the driver's review of founding.

use {
    crate::{
        failure::Failure,
        invariants::node_name,
        node::Node,
        queue::{MILLI, Nanos, SECOND},
        rng::Rng,
        world::World,
    },
    core::ops::Range,
    mosaik_protocol::{
        consensus::{EntryBody, Horizon, Input, Keeping, Lineage, LogIndex, Preference, RoleName},
        founding::{Bar, Subject, are_seeds_silent},
    },
    mosaik_state::collections::planted::planted,
    std::collections::BTreeMap,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Collection {
    Map,
    Lock,
}

/// What the nodes are configured with, besides the network's key.
#[derive(Debug)]
enum Setting {
    Key,
    /// A seed that is no member runs without opening the collection.
    Seeds(Vec<usize>),
    /// The first nodes are keepers, and the others their clients.
    Servers(usize),
}

/// What a process has told its core.
#[derive(Clone, Default)]
struct Driver {
    life: u32,
    bar: Option<Bar>,
    /// When each seed last answered.
    heard: BTreeMap<usize, Nanos>,
}

pub(super) struct Site {
    collection: Collection,
    /// Whether a second founding or holder fails the run.
    pub(super) is_exclusive: bool,
    setting: Setting,
    members: usize,
    /// The only node that may found the lock. Without one or servers, `min_voters` is a majority.
    founder: Option<usize>,
    /// How long the catalog lists a seed that has stopped answering.
    catalog_lag: Nanos,
    drivers: Vec<Driver>,
    /// Whether each node's machine has a note that the node's data directory holds the group.
    is_noted: Vec<bool>,
    /// The lineages that began with an empty log, and their founders.
    foundings: BTreeMap<Lineage, usize>,
}

impl Site {
    pub(super) fn new(seed: u64, collection: Collection) -> (Self, Vec<Node>) {
        let mut rng = Rng::split(seed, "site");
        let mut members = rng.between(2, 5) as usize;
        let mut count = members;
        let setting = match seed % 3 {
            0 => Setting::Key,
            1 => {
                let listed = rng.between(1, 3) as usize;
                count += if rng.chance(300) { listed } else { 0 };
                Setting::Seeds((0..count).rev().take(listed).collect())
            }
            _ => {
                let keepers = [1, 2, 3, 3, 3, 5][rng.below(6) as usize];
                members = keepers + rng.between(2, 3) as usize;
                count = members;
                Setting::Servers(keepers)
            }
        };
        let keepers = match setting {
            Setting::Servers(keepers) => keepers,
            _ => 0,
        };
        let first = rng.below(members as u64) as usize;
        let needs_voters = collection == Collection::Lock && keepers == 0;
        let founder = (rng.chance(500) && needs_voters).then_some(first);
        // A writer without a vote is a reader to the group.
        let reader =
            (rng.chance(400) && keepers == 0 && members > 2).then_some((first + 1) % members);
        let disks = 500 * rng.below(3) as u32;
        let nodes = (0..count).map(|id| {
            let mut node = Node::random(id, &mut rng);
            node.config.merge_fails_proposals = collection == Collection::Lock;
            if id >= members || reader == Some(id) {
                node.config.preference = Preference::Observer;
            }
            node.durable = id < keepers || rng.chance(disks);
            let shares_host = id >= keepers.max(2) && id < members && rng.chance(400);
            node.host = if shares_host { id % 2 } else { id };
            node.sync_time = Some(rng.between(MILLI, 10 * MILLI));
            node.clock.set_rate(0, rng.between(950, 1_050) as u32);
            node
        });
        let mut nodes: Vec<_> = nodes.collect();
        if needs_voters {
            Self::choose_voters(&mut nodes[..members], first, founder.is_some());
        }
        let site = Self {
            collection,
            is_exclusive: collection == Collection::Lock,
            setting,
            members,
            founder,
            catalog_lag: rng.below(30 * SECOND),
            drivers: vec![Driver::default(); members],
            is_noted: vec![false; count],
            foundings: BTreeMap::new(),
        };
        (site, nodes)
    }

    /// Leaves the votes in a lock to the nodes with a data directory, of which `first` is one.
    fn choose_voters(nodes: &mut [Node], first: usize, has_founder: bool) {
        if !planted("defaults-lock-voters-in-memory") {
            nodes[first].durable = true;
            for node in nodes.iter_mut().filter(|node| !node.durable) {
                node.config.preference = Preference::Observer;
            }
        }
        let voters = nodes.iter().filter(|node| !node.is_observer()).count();
        for node in nodes.iter_mut().filter(|_| !has_founder) {
            node.config.min_voters = voters as u32 / 2 + 1;
        }
    }

    /// Returns the nodes that open the collection.
    pub(super) const fn members(&self) -> Range<usize> {
        0..self.members
    }

    pub(super) fn keepers(&self) -> Option<Vec<usize>> {
        match self.setting {
            Setting::Servers(keepers) => Some((0..keepers).collect()),
            _ => None,
        }
    }

    /// Returns the nodes on which a program uses the collection.
    pub(super) const fn users(&self) -> Range<usize> {
        match self.setting {
            Setting::Servers(keepers) => keepers..self.members,
            _ => self.members(),
        }
    }

    pub(super) fn prepare(&self, world: &mut World) {
        let description = self.describe(world);
        world.tell(0, || description);
        if let Setting::Servers(keepers) = self.setting {
            for node in self.members() {
                let mut role = Keeping::default();
                role.is_client = node >= keepers;
                world.roles.insert(node, role);
            }
        }
    }

    fn describe(&self, world: &World) -> String {
        let describe = |node: &Node| {
            let store = if node.durable { "disk" } else { "memory" };
            let (name, preference) = (node_name(node.id), node.config.preference);
            format!("{name} on {} ({store}, {preference:?})", node.host)
        };
        let nodes: Vec<_> = world.nodes[self.members()].iter().map(describe).collect();
        format!(
            "{:?} with {:?}, min_voters {}, founder {}: {}",
            self.collection,
            self.setting,
            world.nodes[0].config.min_voters,
            self.founder.map_or('-', node_name),
            nodes.join(", ")
        )
    }

    pub(super) fn failure(&self, world: &World, what: &'static str, facts: &str) -> Failure {
        world.failure(what, format!("{facts}; {}", self.describe(world)))
    }

    fn subject(&self, node: usize) -> Subject {
        match self.setting {
            Setting::Servers(_) => Subject::Object,
            _ if self.founder.is_some_and(|founder| founder != node) => Subject::Lock,
            _ => Subject::Group,
        }
    }

    fn seeds(&self) -> &[usize] {
        match &self.setting {
            Setting::Seeds(seeds) => seeds,
            _ => &[],
        }
    }

    fn finds(&self, bar: Bar, node: usize, world: &World) -> bool {
        match bar {
            // All nodes have one release, key and type, and either all or none use servers.
            Bar::Refused | Bar::Namesake | Bar::Incompatible | Bar::KeptByServers => false,
            Bar::StoredElsewhere => world.nodes.iter().any(|other| {
                other.id != node && other.host == world.nodes[node].host && self.is_noted[other.id]
            }),
            Bar::NoFounder => true,
            Bar::SilentSeeds => {
                let heard = self.drivers[node].heard.values();
                let answers = heard.filter(|at| world.now() - **at <= self.catalog_lag);
                are_seeds_silent(self.seeds().len(), answers.count())
            }
        }
    }

    /// Tells each running member what bars it from founding.
    pub(super) fn review(&mut self, world: &mut World) -> Result<(), Failure> {
        for node in self.members() {
            let state = &world.nodes[node];
            let Some(core) = &state.core else {
                continue;
            };
            let (life, is_fresh) = (state.life, core.role() == RoleName::Fresh);
            self.is_noted[node] |= state.durable
                && !state.is_observer()
                && !state.view.commit.is_zero()
                && world.roles.is_empty();
            if self.drivers[node].life != life {
                self.drivers[node] = Driver {
                    life,
                    ..Driver::default()
                };
                world.input(node, Input::Horizon(Horizon::Network))?;
            }
            for seed in self.seeds().to_vec() {
                let runs = seed >= self.members || world.nodes[seed].is_up();
                if seed == node || runs && world.network.connected(node, seed) {
                    self.drivers[node].heard.insert(seed, world.now());
                }
            }
            let mut bars = self.subject(node).bars().iter().copied();
            let bar = bars.find(|bar| is_fresh && self.finds(*bar, node, world));
            if core::mem::replace(&mut self.drivers[node].bar, bar) != bar {
                world.tell(0, || format!("{} is barred by {bar:?}", node_name(node)));
                world.input(node, Input::Barred(bar))?;
            }
        }
        Ok(())
    }

    /// Checks each new founding.
    pub(super) fn check(&mut self, world: &World) -> Result<(), Failure> {
        for (lineage, line) in &world.chronicle.lineages {
            if self.foundings.contains_key(lineage) || world.chronicle.parents.contains_key(lineage)
            {
                continue;
            }
            let first = line.entry(LogIndex(1)).map(|first| first.entry.decode());
            let Some(Ok(EntryBody::Genesis(genesis))) = first else {
                continue;
            };
            let founder = Node::of_key(genesis.founder.peer);
            let beside = world.nodes.iter().find(|other| {
                other.host == world.nodes[founder].host && !other.is_up() && self.is_noted[other.id]
            });
            let facts = format!("{} founds {lineage}", node_name(founder));
            if !self.foundings.is_empty() {
                if self.keepers().is_some() {
                    return Err(self.failure(world, "servers found a collection once", &facts));
                }
                if self.is_exclusive {
                    return Err(self.failure(world, "a lock is founded once", &facts));
                }
                if beside.is_some_and(|other| other.view.lineage != *lineage) {
                    let promise = "nothing is founded beside a stopped node's data";
                    return Err(self.failure(world, promise, &facts));
                }
            }
            self.foundings.insert(*lineage, founder);
        }
        Ok(())
    }

    /// Checks that seeds have prevented a fork in a partition that has lasted since the start.
    pub(super) fn check_opening(&self, world: &World) -> Result<(), Failure> {
        // Newcomers on one side can also found twice, if one arrives just as the others decide. They merge at once.
        let is_apart = |one: &usize| {
            self.foundings
                .values()
                .any(|other| one != other && !world.network.connected(*one, *other))
        };
        if !self.seeds().is_empty() && self.foundings.values().any(is_apart) {
            let facts = format!("{:?} were founded", self.foundings);
            let promise = "a node that is cut off from its seeds founds nothing";
            return Err(self.failure(world, promise, &facts));
        }
        Ok(())
    }
}
