//! [`Placement`]: the registry's record of which servers hold each object (ADR 70).
//!
//! With as many servers as copies, the record is empty, and the listed servers hold everything. Once
//! further servers are admitted, the cluster is *spread*, and each *unit* has its own *holders*. A unit
//! is a shared log, a machine's shard, or the collections of one name. The registry, and the groups
//! that programs join directly, stay on all servers.

#[cfg(all(test, feature = "planted"))]
mod tests;

use {
    super::{
        Generation, MachineDescription,
        grants::{MAX_PATTERN_BYTES, Target, check_pattern},
        planner::ADMISSION_TIME,
        registry::{State, TOPIC_PREFIX, name_of},
    },
    crate::{
        collections::planted::planted,
        topics::{DEAD, root},
    },
    mosaik_primitives::Digest,
    serde::{Deserialize, Serialize},
    std::collections::{BTreeMap, BTreeSet},
};

/// The most servers that hold objects. Further ones remain spares.
pub const MAX_SERVERS: usize = 48;
pub const MAX_LOGS: usize = 512;
/// The most names and prefixes that require a tag.
pub const MAX_TAG_RULES: usize = 256;
const MAX_TAG_BYTES: usize = 128;

/// Fails with the reason if no rule may name `tag`.
pub fn check_tag(tag: &str) -> Result<(), String> {
    let is_plain = tag.trim() == tag && !tag.contains(char::is_control);
    if is_plain && (1..=MAX_TAG_BYTES).contains(&tag.len()) {
        return Ok(());
    }
    Err(format!(
        "a tag has 1 to {MAX_TAG_BYTES} bytes, without control characters or spaces at its ends"
    ))
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unit {
    pub holders: Vec<Digest>,
    pub groups: Vec<Digest>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    /// The servers that may hold units, with their locations. Empty unless the cluster is spread.
    pub servers: BTreeMap<Digest, String>,
    /// When a server was last admitted.
    pub admitted_at: u64,
    pub units: BTreeMap<Digest, Unit>,
    /// For each log that is being split, the new log that takes a part of its topics.
    pub splits: BTreeMap<Digest, Digest>,
    /// The topics that have left the log in which they began. No log may start them empty.
    pub transferred: BTreeSet<Digest>,
    /// The tag that the holders of a name or prefix need.
    pub tags: BTreeMap<String, String>,
    /// Where the registry has recorded the latest recovery of each object's group, while it was spread.
    pub recovered: BTreeMap<Digest, Generation>,
}

/// Changes a unit's holders, if they are still `from`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    pub unit: Digest,
    pub from: Vec<Digest>,
    pub to: Vec<Digest>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// Lets these servers hold units, or updates their locations. The first admission spreads the cluster.
    Admit(Vec<(Digest, String)>),
    Assign(Vec<Move>),
    /// Lists a `new` log with the same holders, to which the leader of `log` then moves topics.
    Split {
        log: Digest,
        new: Digest,
    },
    /// Removes a server that holds no unit.
    Dismiss(Digest),
    /// Ends the spreading, if the listed servers hold every unit.
    Gather,
}

/// Returns the unit of the collections with this store id. They share their servers, because a
/// migration or a handover of the name reads several of them.
pub fn unit_of_store(store: &Digest) -> Digest {
    store.derive("unit")
}

/// Returns the unit of a collection or a machine's shard.
pub fn unit_of_description(group: &Digest, description: &[u8]) -> Option<Digest> {
    if description.starts_with(TOPIC_PREFIX) {
        return None;
    }
    if MachineDescription::decode(description).is_some() {
        return Some(*group);
    }
    let (store, _) = postcard::take_from_bytes(description).ok()?;
    Some(unit_of_store(&store))
}

/// Returns whether both lists have the same servers.
pub fn are_same(one: &[Digest], other: &[Digest]) -> bool {
    one.len() == other.len() && one.iter().all(|server| other.contains(server))
}

impl Placement {
    /// Returns whether the first moves to newly admitted servers may still be unplanned. Until then,
    /// a former spare keeps its copies, because it would have to fetch many of them again.
    pub const fn awaits_first_moves(&self, now: u64) -> bool {
        now.abs_diff(self.admitted_at) < 2 * ADMISSION_TIME
    }

    /// Returns whether `log` is the new log of a split. It moves only with the old log, whose holders
    /// have the topics' files.
    pub(super) fn is_offshoot(&self, log: &Digest) -> bool {
        self.splits.values().any(|new| new == log)
    }

    fn assign(&mut self, Move { unit, from, to }: &Move) {
        let is_current = |unit: &Unit| unit.holders == *from || planted("moves-from-anywhere");
        if !self.units.get(unit).is_some_and(is_current)
            || self.is_offshoot(unit)
            || to.is_empty()
            || !to.iter().all(|id| self.servers.contains_key(id))
        {
            return;
        }
        for key in [Some(unit), self.splits.get(unit)].into_iter().flatten() {
            if let Some(unit) = self.units.get_mut(key) {
                unit.holders.clone_from(to);
            }
        }
    }
}

impl State {
    pub fn is_spread(&self) -> bool {
        !self.placement.servers.is_empty()
    }

    /// Returns the unit of a group or an object, whether or not the cluster is spread.
    pub fn unit_of(&self, id: &Digest) -> Option<Digest> {
        let group = self.group_of(id);
        if self.logs.all.contains_key(&group) {
            return Some(group);
        }
        unit_of_description(id, self.descriptions.get(id)?)
    }

    /// Returns the holders of a group or an object, unless all servers have a copy.
    pub fn placed(&self, id: &Digest) -> Option<&[Digest]> {
        let unit = self.is_spread().then(|| self.unit_of(id))??;
        Some(&self.placement.units.get(&unit)?.holders)
    }

    /// Returns the servers that are to vote in a group.
    pub fn holders(&self, id: &Digest) -> &[Digest] {
        self.placed(id).unwrap_or(&self.keepers)
    }

    /// Returns whether `server` is to have a copy of a group or an object.
    pub fn assigns(&self, server: &Digest, id: &Digest) -> bool {
        self.placed(id)
            .is_none_or(|holders| holders.contains(server))
    }

    /// Returns whether `server` is listed, or may hold units.
    pub fn is_in_service(&self, server: &Digest) -> bool {
        self.keepers.contains(server) || self.placement.servers.contains_key(server)
    }

    /// Returns the tag that an object's holders need. The most specific rule counts.
    pub fn tag_for(&self, target: &Target) -> Option<&str> {
        let rules = target.covering(&self.placement.tags);
        let rule = rules.max_by_key(|(pattern, _)| (!pattern.ends_with('*'), pattern.len()));
        rule.map(|(_, tag)| tag.as_str())
    }

    /// Like [`Self::tag_for`], for a listed object.
    pub fn tag_of(&self, object: &Digest) -> Option<&str> {
        if self.placement.tags.is_empty() {
            return None;
        }
        self.tag_for(&self.target(object)?)
    }

    /// Returns the log of a listed topic.
    fn log_of_name(&self, name: &str) -> Option<Digest> {
        let name = name_of(&[TOPIC_PREFIX, name.as_bytes()].concat());
        let (topic, _) = self.directory.named(&name).next()?;
        Some(self.logs.homes.get(&topic)?.log)
    }

    /// Returns the logs of the other listed topics that have the same root as `name`.
    fn logs_of_relatives(&self, name: &str) -> impl Iterator<Item = Digest> {
        let own = (name.len() - root(name).len()) / DEAD.len();
        // Look past missing generations, which would join two logs when they are created.
        let depths = (0..=own + 3).filter(move |depth| *depth != own);
        depths
            .filter_map(move |depth| self.log_of_name(&[root(name), &DEAD.repeat(depth)].concat()))
    }

    /// Returns the log that a topic must share: that of its dead letters, or of the topic whose dead
    /// letters it has.
    pub fn log_of_relative(&self, name: &str) -> Option<Digest> {
        self.logs_of_relatives(name).next()
    }

    pub fn topic_name(&self, topic: &Digest) -> Option<&str> {
        str::from_utf8(self.descriptions.get(topic)?.strip_prefix(TOPIC_PREFIX)?).ok()
    }

    /// Returns whether a topic of the log `from` has a relative in the log `to`.
    pub fn is_parted(&self, topic: &Digest, from: &Digest, to: &Digest) -> bool {
        let has_left = |name| self.logs_of_relatives(name).any(|log| log == *to);
        self.group_of(topic) == *from && self.topic_name(topic).is_some_and(has_left)
    }

    /// Adds a newly listed group to its unit. A new unit gets the `wanted` holders, unless the group
    /// exists already, or those servers have left meanwhile.
    pub(super) fn place(&mut self, group: Digest, wanted: &[Digest]) {
        let Some(unit) = self.unit_of(&group).filter(|_| self.is_spread()) else {
            return;
        };
        let servers: BTreeSet<_> = wanted.iter().collect();
        let is_free = !self.origins.contains_key(&group)
            && servers.len() == wanted.len()
            && wanted.len() == self.keepers.len()
            && wanted
                .iter()
                .all(|id| self.placement.servers.contains_key(id));
        let holders = if is_free { wanted } else { &self.keepers };
        // A replacement is listed before it is admitted. A holder must not be forgotten.
        for holder in holders {
            self.placement.servers.entry(*holder).or_default();
        }
        let unit = self.placement.units.entry(unit).or_insert_with(|| Unit {
            holders: holders.to_vec(),
            groups: Vec::new(),
        });
        if !unit.groups.contains(&group) {
            unit.groups.push(group);
        }
    }

    /// Takes an object that is about to be removed out of its unit.
    pub(super) fn unplace(&mut self, object: &Digest) {
        // The logs that the topic has left may still have its commands.
        if self.placement.transferred.remove(object) {
            for log in self.logs.all.values_mut() {
                log.erase_upto = self.directory.index;
            }
        }
        let Some(key) = self.unit_of(object) else {
            return;
        };
        let units = &mut self.placement.units;
        if let Some(unit) = units.get_mut(&key) {
            unit.groups.retain(|group| group != object);
            if unit.groups.is_empty() {
                units.remove(&key);
            }
        }
    }

    /// Lists `new` beside `log`, whose holders have the files of the topics that are to move.
    fn list_beside(&mut self, log: &Digest, new: Digest, now: u64) {
        self.logs.list(new, now);
        if let Some(holders) = self.placed(log).map(<[_]>::to_vec) {
            let groups = vec![new];
            let units = &mut self.placement.units;
            units.entry(new).or_insert(Unit { holders, groups });
        }
    }

    /// Records that the log `to` has taken topics over. The split ends if this batch `is_last`, and has
    /// left no topic apart from its dead letters.
    pub(super) fn transfer(
        &mut self,
        (from, to): (Digest, Digest),
        topics: Vec<(Digest, Generation)>,
        is_last: bool,
        now: u64,
    ) {
        // A recovery may have lost the beginning of the split.
        if !self.logs.all.contains_key(&to) {
            self.list_beside(&from, to, now);
            self.place(to, &[]);
            if self.logs.all.contains_key(&from) && !self.placement.is_offshoot(&from) {
                self.placement.splits.entry(from).or_insert(to);
            }
        }
        for (topic, generation) in topics {
            let listed = self.directory.objects.get(&topic);
            let home = self.logs.homes.get_mut(&topic);
            if let Some(home) = home.filter(|home| home.log == from)
                && listed.is_some_and(|object| object.generation == generation)
            {
                home.log = to;
                self.placement.transferred.insert(topic);
            }
        }
        let mut topics = self.logs.homes.keys();
        if is_last
            && self.placement.splits.get(&from) == Some(&to)
            && !topics.any(|topic| self.is_parted(topic, &from, &to))
        {
            self.placement.splits.remove(&from);
        }
    }

    /// Fails with the reason if a rule for tags is malformed, or one too many.
    pub fn check_tag_rule(&self, pattern: &str, tag: Option<&str>) -> Result<(), String> {
        check_pattern(pattern, MAX_PATTERN_BYTES)?;
        let tags = &self.placement.tags;
        tag.map_or(Ok(()), check_tag)?;
        match tag {
            Some(_) if tags.len() >= MAX_TAG_RULES && !tags.contains_key(pattern) => Err(format!(
                "at most {MAX_TAG_RULES} names and prefixes can require a tag"
            )),
            _ => Ok(()),
        }
    }

    pub(super) fn require_tag(&mut self, pattern: String, tag: Option<String>) -> Option<()> {
        let tags = &mut self.placement.tags;
        tags.remove(&pattern);
        if let Some(tag) = tag {
            (tags.len() < MAX_TAG_RULES).then(|| tags.insert(pattern, tag))?;
        }
        Some(())
    }

    /// Returns whether a topic still has a group of its own, which only the listed servers could move
    /// to a shared log.
    pub fn has_own_groups(&self) -> bool {
        self.descriptions.iter().any(|(id, description)| {
            description.starts_with(TOPIC_PREFIX) && !self.logs.homes.contains_key(id)
        })
    }

    fn admit(&mut self, servers: &[(Digest, String)], now: u64) -> Option<()> {
        let mut all = self.placement.servers.clone();
        for listed in &self.keepers {
            all.entry(*listed).or_default();
        }
        all.extend(servers.iter().cloned());
        let was_spread = self.is_spread();
        // A listed server is always admitted, because a spare may replace one in a full cluster.
        let is_growing = servers.iter().any(|(id, _)| !self.is_in_service(id));
        if is_growing && all.len() > MAX_SERVERS
            || !servers.iter().all(|(id, _)| self.is_enrolled(id))
            || !was_spread && self.has_own_groups()
        {
            return None;
        }
        (self.placement.servers, self.placement.admitted_at) = (all, now);
        if !was_spread {
            let objects = self.descriptions.keys();
            let objects = objects.filter(|id| !self.logs.homes.contains_key(id));
            let groups: Vec<_> = objects.chain(self.logs.all.keys()).copied().collect();
            for group in groups {
                self.place(group, &[]);
            }
        }
        Some(())
    }

    pub(super) fn change_placement(&mut self, change: &Change, now: u64) -> Option<()> {
        let placement = &mut self.placement;
        match change {
            Change::Admit(servers) => self.admit(servers, now)?,
            Change::Assign(moves) => moves.iter().for_each(|step| placement.assign(step)),
            Change::Split { log, new } => {
                let is_free = self.logs.all.contains_key(log)
                    && !self.logs.all.contains_key(new)
                    && !self.origins.contains_key(new)
                    && !placement.splits.contains_key(log)
                    && !placement.is_offshoot(log);
                is_free.then(|| placement.splits.insert(*log, *new))?;
                self.list_beside(log, *new, now);
            }
            Change::Dismiss(server) => {
                let holds = |unit: &Unit| unit.holders.contains(server);
                let is_idle =
                    !self.keepers.contains(server) && !placement.units.values().any(holds);
                is_idle.then(|| placement.servers.remove(server))??;
            }
            Change::Gather => {
                let is_gathered = |unit: &Unit| are_same(&unit.holders, &self.keepers);
                if !placement.splits.is_empty() || !placement.units.values().all(is_gathered) {
                    return None;
                }
                placement.servers.clear();
                placement.units.clear();
            }
        }
        Some(())
    }
}
