//! The keepers' registry: names the keepers, records how each group began, and lists the objects
//! with their names.

use {
    super::{
        Epoch, Generation, Level, MachineDescription,
        grants::{Change, Grants, Target},
        logs::Logs,
        placement::Placement,
        roster::{Amendment, Roster},
    },
    crate::{
        collections::planted::planted,
        stored::{RAISED, UPGRADED},
        topics::DEAD,
    },
    mosaik_primitives::Digest,
    serde::{Deserialize, Serialize},
    std::collections::{BTreeMap, BTreeSet, VecDeque},
};

type GroupId = Digest;

pub const MAX_KEEPERS: u32 = 15;
pub const MAX_GROUPS: usize = 65_536;
/// Precedes a topic's name in its description.
pub const TOPIC_PREFIX: &[u8] = b"mosaik topic\0";
/// The most nodes that are remembered, including those that wait to be added.
pub const MAX_NODES: usize = 64;
/// The least number of unwritten objects for which there is room.
pub const MIN_UNWRITTEN: usize = 64;
const MIN_UNWRITTEN_OF_PREFIX: u64 = 16;
const MAX_EPOCHS: usize = 1_024;

/// Add variants last, and propose a new one only from the [`Level`] that introduces it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Command {
    /// A node has registered its stored groups. The first `of` nodes become the keepers.
    Enrol {
        node: Digest,
        name: String,
        of: u32,
    },
    /// Records that these groups exist, unless they have a record or a tombstone.
    Adopt(Vec<GroupId>),
    /// Records a group's genesis, unless the group has a record.
    Found(GroupId, Vec<u8>),
    /// Creates an object, unless `limit` objects hold a slot.
    Describe {
        group: GroupId,
        description: Vec<u8>,
        limit: u32,
    },
    /// Replaces the list of keepers, if it is still `from`.
    Change {
        from: Vec<Digest>,
        to: Vec<Digest>,
    },
    /// Begins the epoch of a lineage, or resumes it after it was superseded by the epoch with the
    /// time `after`.
    Begin {
        id: u64,
        after: u64,
        founded_at: u64,
    },
    /// Records the time of a later epoch that has served.
    Superseded(u64),
    /// Like `Found` or `Adopt`, unless that generation has been dropped.
    Record {
        group: GroupId,
        generation: Generation,
        genesis: Option<Vec<u8>>,
    },
    /// Gives an object a slot, unless `limit` objects hold one.
    Keep {
        group: GroupId,
        limit: u32,
        needs_tombstone: bool,
    },
    /// Gives an object a slot and its name, and takes the name from others, if the name still has
    /// this revision.
    Bind {
        group: GroupId,
        revision: Generation,
        released: Vec<GroupId>,
        limit: u32,
    },
    /// Removes objects of one name, if that still has this revision. Later fencing tokens exceed
    /// `token`.
    Drop {
        groups: Vec<GroupId>,
        revision: Generation,
        token: u64,
    },
    /// Removes those of the objects that hold no slot, and the records of adopted groups that no
    /// server has opened.
    Evict(Vec<GroupId>),
    /// Records that these objects are in use.
    Touch(Vec<GroupId>),
    /// Asks every keeper to erase the values that were deleted or have expired.
    Purge,
    Erased(Digest, Erased),
    /// Records that a keeper has a group in a lineage with this many recoveries.
    Recovered {
        group: GroupId,
        keeper: Digest,
        count: u64,
    },
    Grants(Change),
    Raise(Level),
    /// Like `Describe`, for a [tentative](Directory::tentative) object.
    Sketch {
        object: GroupId,
        description: Vec<u8>,
        limit: u32,
    },
    /// Corrects a collection's label or shapes, or a machine's rules, if the description still has
    /// the hash `from`.
    Redescribe {
        group: GroupId,
        from: Digest,
        to: Vec<u8>,
        /// Whether the collection stops being tentative.
        confirms: bool,
    },
    /// Like `Grants`, but does not confirm the grants after a restore.
    AmendGrants(Change),
    Roster(Amendment),
    /// Like `Describe` or `Sketch`, for a topic in a shared log.
    Share {
        topic: GroupId,
        description: Vec<u8>,
        limit: u32,
        is_tentative: bool,
        log: GroupId,
    },
    /// Lists a shared log, and records that it has taken these topics over from their own groups.
    Move {
        log: GroupId,
        topics: Vec<(GroupId, Generation)>,
    },
    /// Like `Describe` or `Sketch`, in a spread cluster. A new unit gets these holders.
    Place {
        group: GroupId,
        description: Vec<u8>,
        limit: u32,
        is_tentative: bool,
        holders: Vec<Digest>,
    },
    /// Records that these topics have moved between two shared logs, and whether that ends the split.
    Transfer {
        from: GroupId,
        to: GroupId,
        topics: Vec<(GroupId, Generation)>,
        is_last: bool,
    },
    /// Awards a keeper's seat in a group's genesis to this incarnation, unless another has claimed it.
    Claim {
        group: GroupId,
        keeper: Digest,
        incarnation: u64,
    },
}

impl Command {
    /// Returns whether a server with a full disk still proposes the command, from its store's reserve.
    /// These are small and rare, and further servers cannot take over without them.
    pub fn is_vital(&self) -> bool {
        matches!(
            self,
            Self::Enrol { .. }
                | Self::Change { .. }
                | Self::Begin { .. }
                | Self::Superseded(_)
                | Self::Recovered { .. }
                | Self::Raise(_)
                | Self::Roster(_)
                | Self::Claim { .. }
        ) && !planted("nothing-is-vital")
    }
}

/// How far a keeper has erased its files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Erased {
    pub upto: u64,
    /// The copies in its data directory that the keeper leaves to the operator.
    pub set_aside: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Standing {
    /// The object has only been opened. It holds no slot, and may be evicted.
    Unwritten,
    /// The object holds a slot, and takes part in migrations.
    Kept,
    /// The object has its name.
    Bound,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Object {
    pub name: Digest,
    pub generation: Generation,
    pub standing: Standing,
    pub created_at: u64,
    pub used_at: u64,
    /// Whether a node may have a copy without knowing its generation.
    pub needs_tombstone: bool,
}

/// The objects that have one kind and name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Name {
    /// Changes whenever the name is bound, or an object with a slot is dropped.
    pub revision: Generation,
    /// In order. Most names have one object, for which a set would take eleven times the memory.
    #[serde(deserialize_with = "from_set")]
    pub groups: Vec<GroupId>,
}

fn from_set<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Vec<GroupId>, D::Error> {
    Ok(BTreeSet::deserialize(from)?.into_iter().collect())
}

/// What has become of a stored copy's object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    Listed,
    Dropped,
    /// The registry's history lacks the object's creation, as after a recovery.
    Unknown,
}

/// The objects and epochs. The oldest format of snapshots lacks this part.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Directory {
    /// The number of commands since the first epoch began.
    pub index: u64,
    pub founded_at: u64,
    pub epoch: Epoch,
    /// Where each earlier epoch ends in this history.
    ends: VecDeque<Generation>,
    pub superseded_by: u64,
    pub objects: BTreeMap<GroupId, Object>,
    pub names: BTreeMap<Digest, Name>,
    pub tombstones: BTreeSet<GroupId>,
    /// How often each group has been recovered, and which keeper says so.
    pub recoveries: BTreeMap<GroupId, (Digest, u64)>,
    pub token_floor: u64,
    /// The indices of the latest drop or purge, and of the latest purge.
    pub erase_upto: u64,
    pub purge_upto: u64,
    pub erased: BTreeMap<Digest, Erased>,
    /// The topics that only workers have opened, and the collections that only services without the
    /// right to write have. They hold no slot until `Keep` or `Bind`. Such a topic is never
    /// evicted, because it has consumer groups.
    #[serde(skip)]
    pub tentative: BTreeSet<GroupId>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct State {
    /// Empty until all of the first keepers have enrolled.
    pub keepers: Vec<Digest>,
    /// The enrolled nodes with their names, the latest last.
    pub nodes: Vec<(Digest, String)>,
    /// The genesis of each group that exists, or `None` if it was adopted.
    pub origins: BTreeMap<GroupId, Option<Vec<u8>>>,
    pub descriptions: BTreeMap<GroupId, Vec<u8>>,
    #[serde(skip)]
    pub directory: Directory,
    #[serde(skip)]
    pub grants: Grants,
    #[serde(skip)]
    pub level: Level,
    #[serde(skip)]
    pub roster: Roster,
    #[serde(skip)]
    pub logs: Logs,
    #[serde(skip)]
    pub placement: Placement,
    #[serde(skip)]
    pub claims: Claims,
}

/// For each group, the incarnations that have got the seats of keepers which missed its founding.
pub type Claims = BTreeMap<GroupId, BTreeMap<Digest, u64>>;

/// Returns the hash of the kind and name in a description.
pub fn name_of(description: &[u8]) -> Digest {
    if let Some(machine) = MachineDescription::decode(description) {
        return Digest::hash(machine.name.as_bytes()).derive(MachineDescription::KIND);
    }
    match postcard::from_bytes::<(Digest, &str, &str)>(description) {
        Ok((store, _, of)) if !description.starts_with(TOPIC_PREFIX) => {
            store.derive(of.split_once(" of ").unwrap_or_default().0)
        }
        _ => Digest::hash(description),
    }
}

/// Decodes a part at the end of a snapshot, which stored snapshots may lack.
fn take_optional<'a, T: Default + Deserialize<'a>>(
    bytes: &'a [u8],
) -> postcard::Result<(T, &'a [u8])> {
    if bytes.is_empty() {
        return Ok((T::default(), bytes));
    }
    postcard::take_from_bytes(bytes)
}

impl Directory {
    pub const fn position(&self) -> Generation {
        Generation {
            epoch: self.epoch.id,
            index: self.index,
        }
    }

    /// Returns the id of the epoch that a restore or recovery has continued.
    pub fn previous_epoch(&self) -> Option<u64> {
        self.ends.front().map(|end| end.epoch)
    }

    /// Returns whether `keeper` has erased what was dropped or purged up to this index.
    pub fn has_erased(&self, keeper: &Digest, upto: u64) -> bool {
        self.erased
            .get(keeper)
            .is_some_and(|erased| erased.upto >= upto)
    }

    pub fn holds_slot(&self, group: &GroupId) -> bool {
        self.is_lasting(group) && !self.tentative.contains(group)
    }

    /// Returns whether the object is listed, and cannot be evicted.
    fn is_lasting(&self, group: &GroupId) -> bool {
        self.objects
            .get(group)
            .is_some_and(|object| object.standing > Standing::Unwritten)
    }

    fn lasting(&self) -> usize {
        self.objects
            .values()
            .filter(|object| object.standing > Standing::Unwritten)
            .count()
    }

    fn tentative_topics(&self) -> usize {
        self.tentative
            .iter()
            .filter(|id| self.is_lasting(id))
            .count()
    }

    pub fn slots(&self) -> usize {
        self.lasting() - self.tentative_topics()
    }

    /// Returns whether fewer than `limit` slots are taken. Counts them only when the answer is in
    /// doubt.
    pub fn has_slot(&self, limit: usize) -> bool {
        self.objects.len() < limit || self.slots() < limit
    }

    /// Returns the objects of a name.
    pub fn named(&self, name: &Digest) -> impl Iterator<Item = (GroupId, &Object)> + use<'_> {
        let groups = self
            .names
            .get(name)
            .into_iter()
            .flat_map(|entry| &entry.groups);
        groups.filter_map(|id| Some((*id, self.objects.get(id)?)))
    }

    /// Returns whether `group` has its name, and no other object does.
    pub fn is_sole_holder(&self, group: &GroupId) -> bool {
        self.objects.get(group).is_some_and(|own| {
            self.named(&own.name)
                .all(|(id, object)| (object.standing == Standing::Bound) == (id == *group))
        })
    }

    fn list(&mut self, group: GroupId, description: &[u8], is_adopted: bool, now: u64) {
        let (name, revision) = (name_of(description), self.position());
        let is_machine = MachineDescription::decode(description).is_some();
        let is_bound = is_adopted
            || is_machine
            || description.starts_with(TOPIC_PREFIX)
            || planted("opening-binds");
        let entry = self.names.entry(name).or_default();
        if is_bound || entry.groups.is_empty() {
            entry.revision = revision;
        }
        if let Err(at) = entry.groups.binary_search(&group) {
            entry.groups.reserve_exact(1);
            entry.groups.insert(at, group);
        }
        self.objects.insert(
            group,
            Object {
                name,
                generation: if is_adopted {
                    Generation::ADOPTED
                } else {
                    revision
                },
                standing: if is_bound {
                    Standing::Bound
                } else {
                    Standing::Unwritten
                },
                created_at: now,
                used_at: now,
                // A machine may have members without a role.
                needs_tombstone: is_adopted || is_machine,
            },
        );
    }

    fn begin(&mut self, id: u64, after: u64, founded_at: u64, now: u64) {
        if self.epoch.time == 0 {
            self.founded_at = founded_at;
        } else if self.epoch.id != id {
            self.ends.push_front(Generation {
                index: self.index - 1,
                ..self.position()
            });
            self.ends.truncate(MAX_EPOCHS);
            // Bind every object, so that content decides which one keeps a name. A recovered
            // registry may lag behind the objects.
            for object in self
                .objects
                .values_mut()
                .filter(|_| !planted("trusts-lagging-registry"))
            {
                object.standing = Standing::Bound;
            }
            self.tentative.clear();
        } else if after < self.epoch.time {
            return;
        }
        let latest = self.epoch.time.max(after).max(self.superseded_by);
        self.epoch = Epoch {
            id,
            time: now.max(latest.saturating_add(1)),
        };
    }

    fn keep(&mut self, group: &GroupId, limit: u32) -> Option<&mut Object> {
        let has_room = self.holds_slot(group) || self.has_slot(limit as usize);
        let object = self.objects.get_mut(group).filter(|_| has_room)?;
        self.tentative.remove(group);
        object.standing = object.standing.max(Standing::Kept);
        Some(object)
    }

    /// Gives the name of `group` a new revision if it has the `expected` one, and returns the name.
    fn revise(&mut self, group: &GroupId, expected: Generation) -> Option<Digest> {
        let (name, revision) = (self.objects.get(group)?.name, self.position());
        self.names
            .get_mut(&name)
            .filter(|entry| entry.revision == expected || planted("any-revision"))?
            .revision = revision;
        Some(name)
    }
}

impl State {
    pub fn encode(&self) -> postcard::Result<Vec<u8>> {
        let parts = (
            self.level,
            self,
            &self.directory,
            &self.directory.tentative,
            &self.grants,
            &self.roster,
            &self.logs,
            &self.placement,
        );
        let bytes = postcard::to_extend(&parts, RAISED.to_vec())?;
        if self.claims.is_empty() {
            return Ok(bytes);
        }
        postcard::to_extend(&self.claims, bytes)
    }

    /// Returns a snapshot's level. Check it before decoding, because a later level may have another format.
    pub fn level_of(snapshot: &[u8]) -> Level {
        let number = snapshot.strip_prefix(RAISED).and_then(<[u8]>::first);
        number.map_or(Level::FIRST, |number| Level::from(*number))
    }

    pub fn decode(bytes: &[u8]) -> postcard::Result<Self> {
        if let Some(bytes) = bytes.strip_prefix(RAISED) {
            let ((level, state, directory, tentative, grants, roster), rest) =
                postcard::take_from_bytes::<(_, Self, Directory, _, _, _)>(bytes)?;
            let (logs, rest) = take_optional(rest)?;
            let (placement, rest) = take_optional(rest)?;
            return Ok(Self {
                directory: Directory {
                    tentative,
                    ..directory
                },
                grants,
                level,
                roster,
                logs,
                placement,
                claims: take_optional(rest)?.0,
                ..state
            });
        }
        if let Some(bytes) = bytes.strip_prefix(UPGRADED) {
            let ((state, directory), rest): ((Self, _), _) = postcard::take_from_bytes(bytes)?;
            return Ok(Self {
                directory,
                grants: take_optional(rest)?.0,
                ..state
            });
        }
        let mut state: Self = postcard::from_bytes(bytes)?;
        for (group, description) in &state.descriptions {
            state.directory.list(*group, description, true, 0);
        }
        Ok(state)
    }

    /// Returns whether the first epoch has begun.
    pub const fn has_begun(&self) -> bool {
        self.directory.epoch.time > 0
    }

    pub fn is_enrolled(&self, node: &Digest) -> bool {
        self.nodes.iter().any(|(id, _)| id == node)
    }

    /// Returns whether `group` has been founded or adopted, or is a topic in a shared log.
    pub fn exists(&self, group: &GroupId) -> bool {
        self.origins.contains_key(group) || self.logs.homes.contains_key(group)
    }

    /// Returns the incarnation that has got the seat of `keeper` in `group`.
    pub fn claimant(&self, group: &GroupId, keeper: &Digest) -> Option<u64> {
        self.claims.get(group)?.get(keeper).copied()
    }

    pub fn target(&self, group: &GroupId) -> Option<Target> {
        Some(Target::described(group, self.descriptions.get(group)?))
    }

    pub fn is_machine(&self, group: &GroupId) -> bool {
        let description = self.descriptions.get(group);
        description.is_some_and(|bytes| MachineDescription::decode(bytes).is_some())
    }

    /// Returns the objects that a limit covers.
    fn covered<'a>(
        &'a self,
        pattern: &'a String,
    ) -> impl Iterator<Item = (&'a GroupId, &'a Object)> {
        self.directory.objects.iter().filter(move |(id, _)| {
            self.target(id).is_some_and(|target| {
                target
                    .covering(&self.grants.limits)
                    .any(|(own, _)| own == pattern)
            })
        })
    }

    /// Returns a limit that leaves no slot for this object, with its prefix. A topic's workers
    /// depend on its dead letters, so those always get one, as do the servers' own machines.
    pub fn reached_limit(&self, group: &GroupId, description: &[u8]) -> Option<(String, u64)> {
        let target = Target::described(group, description);
        if self.directory.holds_slot(group)
            || MachineDescription::decode(description).is_some()
            || description == [TOPIC_PREFIX, target.label().as_bytes(), DEAD.as_bytes()].concat()
        {
            return None;
        }
        let (pattern, max) = target
            .covering(&self.grants.limits)
            .find(|(pattern, max)| {
                self.covered(pattern)
                    .filter(|(id, _)| self.directory.holds_slot(id))
                    .count() as u64
                    >= max.objects
            })?;
        Some((pattern.clone(), max.objects))
    }

    /// Like [`Self::reached_limit`], for a listed object.
    pub fn lacks_slot(&self, group: &GroupId) -> Option<(String, u64)> {
        self.reached_limit(group, self.descriptions.get(group)?)
    }

    /// Returns the bound that leaves no room for this tentative topic. There may be as many of
    /// those as there are slots.
    pub fn reached_tentative_limit(
        &self,
        group: &GroupId,
        description: &[u8],
        limit: u32,
    ) -> Option<u64> {
        description.strip_prefix(TOPIC_PREFIX)?;
        let directory = &self.directory;
        let total = directory.tentative_topics();
        if total >= MIN_UNWRITTEN.max(limit as usize) || directory.objects.len() >= MAX_GROUPS {
            return Some(total as u64);
        }
        let target = Target::described(group, description);
        target
            .covering(&self.grants.limits)
            .find_map(|(pattern, max)| {
                let max = max.objects.max(MIN_UNWRITTEN_OF_PREFIX);
                let topics = self
                    .covered(pattern)
                    .filter(|(id, _)| directory.tentative.contains(id) && directory.is_lasting(id));
                (topics.count() as u64 >= max).then_some(max)
            })
    }

    /// Returns the unwritten object that makes way for a `new` one of its prefix, so that one
    /// tenant's readers do not evict another's.
    fn displaced_by(&self, new: &Target) -> Option<GroupId> {
        new.covering(&self.grants.limits)
            .find_map(|(pattern, max)| {
                let unwritten: Vec<_> = self
                    .covered(pattern)
                    .filter(|(_, object)| object.standing == Standing::Unwritten)
                    .collect();
                let (oldest, _) = unwritten.iter().min_by_key(|(_, object)| object.used_at)?;
                (unwritten.len() as u64 >= max.objects.max(MIN_UNWRITTEN_OF_PREFIX))
                    .then_some(**oldest)
            })
    }

    /// Returns how many recoveries a copy of `group` must have had. Retiring the keeper that has
    /// recovered it gives its writes up.
    pub fn recoveries(&self, group: &GroupId) -> u64 {
        self.directory
            .recoveries
            .get(group)
            .filter(|(keeper, _)| self.holders(group).contains(keeper))
            .map_or(0, |(_, count)| *count)
    }

    pub fn fate(&self, group: &GroupId, generation: Generation) -> Fate {
        let directory = &self.directory;
        let listed = directory.objects.get(group).map(|object| object.generation);
        let was_listed = if generation == Generation::ADOPTED {
            // Keepers' own programs may have founded the id again, without a description.
            directory.tombstones.contains(group)
                && (listed.is_some() || !self.origins.contains_key(group))
        } else {
            let mut ends = directory.ends.iter().copied().chain([directory.position()]);
            ends.any(|end| {
                end.epoch == generation.epoch
                    && (generation.index <= end.index || planted("erases-unknown"))
            })
        };
        if listed == Some(generation) || listed.is_some() && planted("ignores-generation") {
            Fate::Listed
        } else if was_listed {
            Fate::Dropped
        } else {
            Fate::Unknown
        }
    }

    /// Applies a command that was committed at the time `now`. Returns `None` if a condition of it
    /// does not hold.
    pub fn apply(&mut self, command: Command, now: u64) -> Option<()> {
        self.directory.index += u64::from(self.has_begun());
        // Without a limit, the command only records that the object has content.
        if let Command::Keep { group, limit, .. } | Command::Bind { group, limit, .. } = &command
            && *limit < u32::MAX
            && self.lacks_slot(group).is_some()
        {
            return None;
        }
        let directory = &mut self.directory;
        match command {
            Command::Enrol { node, name, of } => self.enrol(node, name, of),
            Command::Adopt(groups) => {
                for group in groups {
                    if !self.directory.tombstones.contains(&group) {
                        self.record(group, None);
                    }
                }
            }
            Command::Found(group, genesis) => self.record(group, Some(genesis)),
            Command::Claim {
                group,
                keeper,
                incarnation,
            } => {
                self.origins.get(&group)?;
                let claims = self.claims.entry(group).or_default();
                claims.entry(keeper).or_insert(incarnation);
            }
            Command::Describe {
                group,
                description,
                limit,
            } => self.list((group, description), limit, false, &[], now),
            Command::Change { from, to } => self.change(&from, to)?,
            Command::Roster(amendment) => self.amend(amendment, now)?,
            Command::Begin {
                id,
                after,
                founded_at,
            } => directory.begin(id, after, founded_at, now),
            Command::Superseded(time) => {
                directory.superseded_by = directory.superseded_by.max(time);
            }
            Command::Record {
                group,
                generation,
                genesis,
            } => {
                if self.fate(&group, generation) != Fate::Dropped || planted("records-dropped") {
                    self.record(group, genesis);
                }
            }
            Command::Keep {
                group,
                limit,
                needs_tombstone,
            } => directory.keep(&group, limit)?.needs_tombstone |= needs_tombstone,
            Command::Bind {
                group,
                revision,
                released,
                limit,
            } => {
                directory.revise(&group, revision)?;
                let object = directory.keep(&group, limit)?;
                (object.standing, object.used_at) = (Standing::Bound, now);
                for other in released {
                    directory
                        .objects
                        .entry(other)
                        .and_modify(|object| object.standing = Standing::Kept);
                }
            }
            Command::Drop {
                groups,
                revision,
                token,
            } => {
                directory.revise(groups.first()?, revision)?;
                directory.token_floor = directory.token_floor.max(token);
                directory.erase_upto = directory.index;
                for group in &groups {
                    self.remove(group);
                }
            }
            Command::Evict(groups) => {
                for group in &groups {
                    let is_spare = match self.directory.objects.get(group) {
                        Some(object) => {
                            object.standing == Standing::Unwritten || planted("evicts-any")
                        }
                        None => self.origins.get(group) == Some(&None),
                    };
                    if is_spare {
                        self.remove(group);
                    }
                }
            }
            Command::Touch(groups) => {
                for group in groups {
                    directory
                        .objects
                        .entry(group)
                        .and_modify(|object| object.used_at = now);
                }
            }
            Command::Recovered {
                group,
                keeper,
                count,
            } => self.record_recovery(group, keeper, count)?,
            Command::Grants(change) => self.grants.apply(change, now, directory.epoch.id)?,
            Command::AmendGrants(change) => self.grants.apply(change, now, self.grants.epoch)?,
            Command::Purge => {
                (directory.erase_upto, directory.purge_upto) = (directory.index, directory.index);
            }
            Command::Erased(node, erased) => drop(directory.erased.insert(node, erased)),
            Command::Raise(level) => self.level = self.level.max(level),
            Command::Sketch {
                object,
                description,
                limit,
            } => self.list((object, description), limit, true, &[], now),
            Command::Place {
                group,
                description,
                limit,
                is_tentative,
                holders,
            } => self.list((group, description), limit, is_tentative, &holders, now),
            Command::Transfer {
                from,
                to,
                topics,
                is_last,
            } => self.transfer((from, to), topics, is_last, now),
            Command::Share {
                topic,
                description,
                limit,
                is_tentative,
                log,
            } => {
                self.list((topic, description), limit, is_tentative, &[], now);
                self.share(topic, log, now);
            }
            Command::Move { log, topics } => {
                self.logs.list(log, now);
                self.place(log, &[]);
                for (topic, generation) in topics {
                    self.record_move(topic, generation, log);
                }
            }
            Command::Redescribe {
                group,
                from,
                to,
                confirms,
            } => {
                let known = self.descriptions.get_mut(&group)?;
                if Digest::hash(known.as_slice()) != from || name_of(known) != name_of(&to) {
                    return None;
                }
                *known = to;
                if confirms {
                    directory.tentative.remove(&group);
                }
            }
        }
        Some(())
    }

    pub(super) fn change(&mut self, from: &[Digest], to: Vec<Digest>) -> Option<()> {
        let is_valid = self.keepers == from && (1..=MAX_KEEPERS as usize).contains(&to.len());
        is_valid.then(|| self.keepers = to)
    }

    fn enrol(&mut self, node: Digest, name: String, of: u32) {
        self.nodes.retain(|(id, _)| *id != node);
        self.nodes.push((node, name));
        if self.keepers.is_empty() && self.nodes.len() >= of.min(MAX_KEEPERS) as usize {
            self.keepers = self.nodes.iter().map(|(id, _)| *id).collect();
        }
        let spare = self
            .nodes
            .iter()
            .position(|(id, _)| !self.is_in_service(id));
        if let Some(oldest) = spare.filter(|_| self.nodes.len() > MAX_NODES) {
            self.directory.erased.remove(&self.nodes.remove(oldest).0);
        }
    }

    fn list(
        &mut self,
        (group, description): (GroupId, Vec<u8>),
        limit: u32,
        is_tentative: bool,
        holders: &[Digest],
        now: u64,
    ) {
        if is_tentative {
            self.sketch(group, description, limit, now);
        } else {
            self.describe(group, description, limit as usize, now);
        }
        if !self.logs.homes.contains_key(&group) {
            self.place(group, holders);
        }
    }

    fn describe(&mut self, group: GroupId, description: Vec<u8>, limit: usize, now: u64) {
        let (directory, objects) = (&self.directory, &self.directory.objects);
        if !directory.has_slot(MAX_GROUPS.min(limit))
            || objects.contains_key(&group)
            || self.reached_limit(&group, &description).is_some()
        {
            return;
        }
        let unwritten = objects
            .iter()
            .filter(|(_, object)| object.standing == Standing::Unwritten);
        if let Some(oldest) = self.displaced_by(&Target::described(&group, &description)) {
            self.remove(&oldest);
        } else if objects.len() >= MAX_GROUPS.min(limit)
            && objects.len() >= MAX_GROUPS.min(directory.lasting() + limit.max(MIN_UNWRITTEN))
            && let Some((&oldest, _)) = unwritten.min_by_key(|(_, object)| object.used_at)
        {
            self.remove(&oldest);
        }
        // Record no time before the first epoch, because the oldest snapshots have none, and all
        // keepers must reach the same state.
        let now = if self.has_begun() { now } else { 0 };
        let is_adopted = !self.has_begun() || self.origins.contains_key(&group);
        self.directory.list(group, &description, is_adopted, now);
        self.descriptions.insert(group, description);
    }

    fn sketch(&mut self, group: GroupId, description: Vec<u8>, limit: u32, now: u64) {
        if self.descriptions.contains_key(&group)
            || self
                .reached_tentative_limit(&group, &description, limit)
                .is_some()
        {
            return;
        }
        self.describe(group, description, limit as usize, now);
        // A group with an origin is adopted, and may have content.
        if self.descriptions.contains_key(&group) && !self.origins.contains_key(&group) {
            self.directory.tentative.insert(group);
        }
    }

    /// Records a group's origin, unless the registry is full. A full registry also bootstraps
    /// nothing, so an unrecorded group is never created twice.
    fn record(&mut self, group: GroupId, genesis: Option<Vec<u8>>) {
        if self.origins.len() < MAX_GROUPS
            && !self.logs.homes.contains_key(&group)
            && self.origins.entry(group).or_insert(genesis).is_none()
        {
            self.directory.keep(&group, u32::MAX);
        }
    }

    fn remove(&mut self, group: &GroupId) {
        self.unplace(group);
        self.origins.remove(group);
        self.claims.remove(group);
        self.descriptions.remove(group);
        self.directory.recoveries.remove(group);
        self.placement.recovered.remove(group);
        self.directory.tentative.remove(group);
        self.logs.remove(group, self.directory.index);
        let directory = &mut self.directory;
        let Some(object) = directory.objects.remove(group) else {
            return;
        };
        let groups = &mut directory.names.entry(object.name).or_default().groups;
        groups.retain(|other| other != group);
        if groups.is_empty() && !planted("keeps-names") {
            directory.names.remove(&object.name);
        }
        if object.needs_tombstone && !planted("no-tombstone") {
            if directory.tombstones.len() == MAX_GROUPS {
                directory.tombstones.pop_first();
            }
            directory.tombstones.insert(*group);
        }
    }
}
