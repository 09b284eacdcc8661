//! [`Layout`]: the servers and units of a spread cluster, in the form that the planner searches.

use {
    super::{
        Timers, View,
        holding::{Holding, Inventory},
        timers::Trouble,
    },
    crate::{
        cluster::{
            placement::{Move, Unit},
            registry::State,
        },
        collections::planted::planted,
    },
    mosaik_primitives::Digest,
    std::collections::{BTreeMap, BTreeSet},
};

/// The bytes that must stay free after a move which only improves the balance. Otherwise a full
/// server would get back what it has just handed over.
const HEADROOM: u64 = 512 << 20;

/// Why a server is to hold nothing more, or to hand its units over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Condition {
    Sound,
    /// The server keeps its units, and gets no others.
    Unfit,
    Stopping,
    /// The server does not answer or store, and may still return in time.
    Silent,
    Full,
    Retired,
    Missing,
}

pub(super) struct Server<'a> {
    pub(super) id: Digest,
    pub(super) location: &'a str,
    pub(super) condition: Condition,
    tags: Option<&'a BTreeSet<Digest>>,
    /// The free bytes of the disk, less those of the units that are on their way.
    room: u64,
    /// The [weight](Item::weight) of the server's units.
    pub(super) bytes: u64,
    /// The number of other units, and that of machines' shards, which cost processor time rather than space.
    pub(super) counts: [u32; 2],
    /// The number and the bytes of the units that are on their way.
    pub(super) arriving: (u32, u64),
    /// Whether the server still stores a unit that it has handed over.
    pub(super) is_shedding: bool,
}

#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub(super) struct Item<'a> {
    pub(super) key: Digest,
    pub(super) unit: &'a Unit,
    /// The new log, while the unit is being split.
    pub(super) offshoot: Option<&'a Digest>,
    /// Positions in [`Layout::servers`].
    pub(super) holders: Vec<usize>,
    pub(super) bytes: u64,
    /// The server and the size of each copy of the unit's groups.
    stored: Vec<(usize, u64)>,
    pub(super) is_machine: bool,
    pub(super) is_divisible: bool,
    /// Whether each group has a leader, or has never been founded.
    pub(super) is_led: bool,
    pub(super) is_settled: bool,
    /// The tag that the unit's objects require, or each of them. Several make a log split.
    pub(super) tags: BTreeSet<Option<&'a str>>,
    required: Vec<Digest>,
}

pub(super) struct Layout<'a> {
    pub(super) servers: Vec<Server<'a>>,
    /// The largest first.
    pub(super) items: Vec<Item<'a>>,
    /// How many leading parts the locations of two servers have in common.
    shared: Vec<Vec<u32>>,
}

/// An entry of the [`Inventory`].
struct Entry<'a> {
    group: &'a Digest,
    /// A position in [`Layout::servers`], unless the server is out of service.
    server: Option<usize>,
    holding: &'a Holding,
}

impl<'a> Entry<'a> {
    /// Returns all entries, ordered by group.
    fn all(servers: &[Server<'_>], inventory: &'a Inventory) -> Vec<Self> {
        let mut all = Vec::new();
        for (id, holdings) in inventory {
            let server = servers.binary_search_by_key(id, |server| server.id).ok();
            all.extend(holdings.iter().map(|(group, holding)| Self {
                group,
                server,
                holding,
            }));
        }
        all.sort_by_key(|copy| copy.group);
        all
    }

    fn of<'s>(all: &'s [Self], group: &Digest) -> &'s [Self] {
        let rest = &all[all.partition_point(|copy| copy.group < group)..];
        &rest[..rest.iter().take_while(|copy| copy.group == group).count()]
    }
}

fn tags_by_group(state: &State) -> BTreeMap<Digest, BTreeSet<Option<&str>>> {
    let mut tags = BTreeMap::<_, BTreeSet<_>>::new();
    if !state.placement.tags.is_empty() {
        for object in state.descriptions.keys() {
            let of_group = tags.entry(state.group_of(object)).or_default();
            of_group.insert(state.tag_of(object));
        }
    }
    tags
}

/// Returns how likely two locations are to fail together.
pub(super) fn nearness(one: &str, other: &str) -> u32 {
    let parts = one.split('/').zip(other.split('/'));
    parts.take_while(|(one, other)| one == other).count() as u32
}

impl View<'_> {
    pub(super) fn condition(&self, server: &Digest, timers: &Timers) -> Condition {
        let report = self.reports.get(server);
        let trouble = timers.of(server).map(|(trouble, _)| trouble);
        match (trouble, timers.is_given_up(server)) {
            _ if self.state.roster.retired.contains(server) => Condition::Retired,
            (Some(Trouble::Full), true) => Condition::Full,
            (Some(_), true) => Condition::Missing,
            (Some(Trouble::Unreachable), false) => Condition::Silent,
            _ if report.is_none_or(|report| report.is_broken) => Condition::Silent,
            _ if report.is_some_and(|report| report.is_stopping) => Condition::Stopping,
            _ if self.check_holder(server).is_err() => Condition::Unfit,
            _ => Condition::Sound,
        }
    }
}

impl<'a> Layout<'a> {
    pub(super) fn new(view: &View<'a>, timers: &Timers, inventory: &'a Inventory) -> Self {
        let (state, placement) = (view.state, &view.state.placement);
        let servers = placement.servers.iter().map(|(id, location)| {
            let report = view.reports.get(id);
            let condition = view.condition(id, timers);
            Server {
                id: *id,
                location,
                condition: match condition {
                    Condition::Sound if !inventory.contains_key(id) => Condition::Unfit,
                    condition => condition,
                },
                tags: report.map(|report| &report.tags),
                room: report
                    .and_then(|report| report.free_bytes)
                    .unwrap_or(u64::MAX),
                bytes: 0,
                counts: [0; 2],
                arriving: (0, 0),
                is_shedding: false,
            }
        });
        let mut servers: Vec<_> = servers.collect();
        let (copies, tags) = (Entry::all(&servers, inventory), tags_by_group(state));
        let mut items = Vec::with_capacity(placement.units.len());
        for (key, unit) in &placement.units {
            if placement.is_offshoot(key) {
                continue;
            }
            let position = |id| servers.binary_search_by_key(id, |server| server.id).ok();
            let mut item = Item {
                key: *key,
                unit,
                offshoot: placement.splits.get(key),
                holders: unit.holders.iter().filter_map(position).collect(),
                bytes: 0,
                stored: Vec::new(),
                is_machine: unit.groups[0] == *key && state.is_machine(key),
                is_divisible: false,
                is_led: true,
                is_settled: true,
                tags: BTreeSet::new(),
                required: Vec::new(),
            };
            let mut confirmed = Vec::new();
            for group in unit.groups.iter().chain(item.offshoot) {
                let all = Entry::of(&copies, group);
                item.bytes = (item.bytes)
                    .saturating_add(all.iter().map(|copy| copy.holding.bytes).max().unwrap_or(0));
                let leader = all.iter().find(|copy| copy.holding.leads);
                item.is_led &= leader.is_some() || !state.origins.contains_key(group);
                item.is_divisible |= leader.is_some_and(|copy| copy.holding.is_divisible);
                item.tags.extend(tags.get(group).into_iter().flatten());
                for Entry {
                    server, holding, ..
                } in all
                {
                    if let Some(at) = *server {
                        item.stored.push((at, holding.bytes));
                        confirmed.extend(holding.confirms(&unit.holders).then_some(at));
                    }
                }
            }
            item.required
                .extend(item.tags.iter().flatten().map(|tag| Digest::from(*tag)));
            let groups = item.groups().count();
            for at in &item.holders {
                let has_arrived = confirmed.iter().filter(|other| *other == at).count() == groups;
                item.is_settled &= has_arrived;
                servers[*at].add(&item, (!has_arrived).then(|| item.lacking(*at)));
            }
            for (at, _) in &item.stored {
                servers[*at].is_shedding |= !item.holders.contains(at);
            }
            items.push(item);
        }
        items.sort_by_key(|item| core::cmp::Reverse(item.bytes));
        let row = |one: &Server<'_>| {
            let others = servers.iter();
            others
                .map(|other| nearness(one.location, other.location))
                .collect()
        };
        Self {
            shared: servers.iter().map(row).collect(),
            servers,
            items,
        }
    }

    pub(super) fn sound(&self) -> impl Iterator<Item = (usize, &Server<'a>)> {
        let servers = self.servers.iter().enumerate();
        servers.filter(|(_, server)| server.condition == Condition::Sound)
    }

    /// Returns the number of servers that are to hold units. One lost answer must not change the balance.
    pub(super) fn sharers(&self) -> u64 {
        let stays = |server: &&Server<'_>| {
            !matches!(
                server.condition,
                Condition::Full | Condition::Retired | Condition::Missing
            )
        };
        self.servers.iter().filter(stays).count().max(1) as u64
    }

    /// Returns the bytes that each of those would hold in a perfect balance.
    pub(super) fn share(&self) -> u64 {
        let total = self.servers.iter().map(|server| server.bytes);
        total.fold(0, u64::saturating_add) / self.sharers()
    }

    /// Returns how near a server is to the holders of `item` other than `leaving`.
    pub(super) fn crowding(&self, item: &Item<'_>, leaving: Option<usize>, server: usize) -> u32 {
        if planted("ignores-locations") {
            return 0;
        }
        let others = item.holders.iter().filter(|at| Some(**at) != leaving);
        others.map(|other| self.shared[server][*other]).sum()
    }

    /// Returns whether a server could become a further holder of `item`.
    pub(super) fn accepts(&self, at: usize, item: &Item<'_>, is_optional: bool) -> bool {
        self.servers[at].has_tags(item) && self.has_room(at, item, is_optional)
    }

    /// Like [`Self::accepts`], whatever the server's tags.
    fn has_room(&self, at: usize, item: &Item<'_>, is_optional: bool) -> bool {
        let (server, margin) = (
            &self.servers[at],
            item.bytes / 4 + HEADROOM * u64::from(is_optional),
        );
        server.condition == Condition::Sound
            && !item.holders.contains(&at)
            && (server.room >= item.lacking(at).saturating_add(margin) || planted("ignores-room"))
    }

    /// Returns the best server with the item's tags to take the place of `leaving`.
    pub(super) fn successor(
        &self,
        item: &Item<'_>,
        leaving: Option<usize>,
        is_optional: bool,
    ) -> Option<usize> {
        self.best(item, leaving, |at| self.accepts(at, item, is_optional))
    }

    /// Like [`Self::successor`], for a repair. Unless that is optional, a copy matters more than a tag.
    pub(super) fn replacement(
        &self,
        item: &Item<'_>,
        leaving: Option<usize>,
        is_optional: bool,
    ) -> Option<usize> {
        let untagged = |at| !is_optional && self.has_room(at, item, false);
        self.successor(item, leaving, is_optional)
            .or_else(|| self.best(item, leaving, untagged))
    }

    /// Chooses among the servers that are `eligible`. One that still has a copy needs no other.
    fn best(
        &self,
        item: &Item<'_>,
        leaving: Option<usize>,
        eligible: impl Fn(usize) -> bool,
    ) -> Option<usize> {
        let candidates = (0..self.servers.len()).filter(|at| eligible(*at));
        candidates.min_by_key(|at| {
            let server = &self.servers[*at];
            let has_copy = item.stored.iter().any(|(other, _)| other == at);
            let count = server.counts[usize::from(item.is_machine)];
            let bytes = if item.is_small() { 0 } else { server.bytes };
            (self.crowding(item, leaving, *at), !has_copy, bytes, count)
        })
    }

    /// Replaces one holder of an item, or adds or removes one.
    pub(super) fn swap(&mut self, item: usize, from: Option<usize>, to: Option<usize>) {
        let item = &mut self.items[item];
        if let Some(from) = from {
            item.holders.retain(|at| *at != from);
            let server = &mut self.servers[from];
            server.bytes = server.bytes.saturating_sub(item.weight());
            server.counts[usize::from(item.is_machine)] -= 1;
            server.is_shedding = true;
        }
        if let Some(to) = to {
            item.holders.push(to);
            self.servers[to].add(item, Some(item.lacking(to)));
        }
        item.is_settled = false;
    }

    /// Returns the swaps so far.
    pub(super) fn moves(&self) -> impl Iterator<Item = (&Item<'a>, Move)> {
        self.items.iter().filter_map(|item| {
            let to = || item.holders.iter().map(|at| self.servers[*at].id);
            let has_changed = !to().eq(item.unit.holders.iter().copied());
            has_changed.then(|| {
                let from = item.unit.holders.clone();
                (
                    item,
                    Move {
                        unit: item.key,
                        from,
                        to: to().collect(),
                    },
                )
            })
        })
    }
}

impl Server<'_> {
    /// Counts a unit. If that has not settled here, the server has `lacking` bytes left to copy.
    fn add(&mut self, item: &Item<'_>, lacking: Option<u64>) {
        self.bytes = self.bytes.saturating_add(item.weight());
        self.counts[usize::from(item.is_machine)] += 1;
        if let Some(bytes) = lacking {
            self.arriving = (self.arriving.0 + 1, self.arriving.1.saturating_add(bytes));
            self.room = self.room.saturating_sub(bytes);
        }
    }

    /// A server that does not answer is given the benefit of the doubt.
    pub(super) fn has_tags(&self, item: &Item<'_>) -> bool {
        let has_all = |tags: &BTreeSet<_>| item.required.iter().all(|tag| tags.contains(tag));
        self.tags.is_none_or(has_all) || planted("ignores-tags")
    }
}

impl Item<'_> {
    pub(super) fn groups(&self) -> impl Iterator<Item = &Digest> {
        self.unit.groups.iter().chain(self.offshoot)
    }

    /// Returns the bytes that a server has yet to copy.
    fn lacking(&self, server: usize) -> u64 {
        let own = self.stored.iter().filter(|(at, _)| *at == server);
        own.fold(self.bytes, |left, (_, bytes)| left.saturating_sub(*bytes))
    }

    /// Returns whether the unit only counts by number.
    pub(super) const fn is_small(&self) -> bool {
        self.bytes <= 16 << 10
    }

    /// Returns the bytes with which the unit counts in the balance.
    pub(super) const fn weight(&self) -> u64 {
        if self.is_small() { 0 } else { self.bytes }
    }
}
