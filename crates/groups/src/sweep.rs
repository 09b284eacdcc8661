//! [`Sweep`]: selects the groups that a periodic task visits, so that idle groups cost it little
//! (ADR 51).
//!
//! Each round has the groups that have changed, and a few of the others in rotation. The rotation
//! bounds how long a change can go unnoticed if nothing has announced it.

use {
    super::Groups,
    core::{
        sync::atomic::{AtomicU64, Ordering::Relaxed},
        time::Duration,
    },
    mosaik_peers::util::GroupId,
    parking_lot::Mutex,
    std::{
        collections::{BTreeMap, BTreeSet, VecDeque},
        sync::Arc,
    },
    tokio::time::Instant,
};

/// The most changes that are retained. A task that falls further behind visits all groups.
const MAX_CHANGES: usize = 16_384;
/// With up to this many groups and topics, every round visits all of them.
const FEW_GROUPS: usize = 16;
/// Unchanged groups are visited `FEW_GROUPS` per step, or more if a whole cycle would otherwise
/// take longer than `CYCLE_DURATION`.
const STEP_INTERVAL: Duration = Duration::from_millis(450);
const CYCLE_DURATION: Duration = Duration::from_mins(2);

/// The groups of one round.
#[derive(Debug, PartialEq, Eq)]
pub enum Scope {
    All,
    Only(BTreeSet<GroupId>),
}

impl Scope {
    /// Returns the entries of `map` that are in the scope.
    pub fn of<'a, V>(
        &'a self,
        map: &'a BTreeMap<GroupId, V>,
    ) -> impl Iterator<Item = (&'a GroupId, &'a V)> {
        let (all, only) = match self {
            Self::All => (Some(map), None),
            Self::Only(ids) => (None, Some(ids)),
        };
        let only = only
            .into_iter()
            .flatten()
            .filter_map(|id| map.get_key_value(id));
        all.into_iter().flatten().chain(only)
    }

    /// Removes the entries in the scope for which `keeps` is false.
    pub fn retain<V>(&self, map: &mut BTreeMap<GroupId, V>, keeps: impl Fn(&GroupId, &V) -> bool) {
        let gone = self.of(map).filter(|(id, value)| !keeps(id, value));
        for id in gone.map(|(id, _)| *id).collect::<Vec<_>>() {
            map.remove(&id);
        }
    }
}

#[derive(Default)]
struct Log {
    /// The position of the first of `groups`.
    first: u64,
    groups: VecDeque<GroupId>,
    /// No sweep has read beyond this position.
    read: u64,
    /// The number of topics in shared logs. They are not groups, but their changes are noted too.
    shared_topics: usize,
}

impl Log {
    fn end(&self) -> u64 {
        self.first + self.groups.len() as u64
    }

    fn push(&mut self, group: GroupId) {
        if self.groups.len() == MAX_CHANGES {
            self.groups.pop_front();
            self.first += 1;
        }
        self.groups.push_back(group);
    }
}

/// A node's latest changes. Note a change after making it, and before waking a task.
#[derive(Clone, Default)]
pub struct Changes(Arc<Mutex<Log>>);

impl Changes {
    pub fn note(&self, groups: impl IntoIterator<Item = GroupId>) {
        let mut log = self.0.lock();
        groups.into_iter().for_each(|group| log.push(group));
    }

    pub fn note_all(&self) {
        let mut log = self.0.lock();
        (log.first, log.groups) = (log.end() + 1, VecDeque::new());
    }

    pub fn set_shared_topics(&self, count: usize) {
        self.0.lock().shared_topics = count;
    }

    pub(super) fn shared_topics(&self) -> usize {
        self.0.lock().shared_topics
    }

    pub(super) fn of(&self, group: GroupId) -> OwnChanges {
        OwnChanges {
            changes: self.clone(),
            group,
            noted: AtomicU64::new(0),
        }
    }

    fn since(&self, position: &mut Option<u64>) -> Scope {
        let mut log = self.0.lock();
        log.read = log.end();
        match position
            .replace(log.read)
            .and_then(|position| position.checked_sub(log.first))
        {
            Some(seen) => Scope::Only(log.groups.range(seen as usize..).copied().collect()),
            None => Scope::All,
        }
    }
}

/// Notes the changes of one group, once between any two rounds.
pub(crate) struct OwnChanges {
    changes: Changes,
    group: GroupId,
    /// The position after the group's latest note.
    noted: AtomicU64,
}

impl OwnChanges {
    pub(super) fn note(&self) {
        let mut log = self.changes.0.lock();
        if self.noted.load(Relaxed) <= log.read {
            log.push(self.group);
            self.noted.store(log.end(), Relaxed);
        }
    }
}

/// One task's progress. Its first round has all groups.
#[derive(Default)]
pub struct Sweep {
    position: Option<u64>,
    again: BTreeSet<GroupId>,
    /// The unchanged group that was visited last, and when.
    visited: Option<(GroupId, Instant)>,
}

impl Sweep {
    pub fn next(&mut self, groups: &Groups) -> Scope {
        match (self.next_scope(groups), core::mem::take(&mut self.again)) {
            (Scope::Only(mut ids), again) => {
                ids.extend(again);
                Scope::Only(ids)
            }
            (Scope::All, _) => Scope::All,
        }
    }

    /// Includes `group` in the next round.
    pub fn again(&mut self, group: GroupId) {
        self.again.insert(group);
    }

    /// Includes all groups in the next round.
    pub const fn restart(&mut self) {
        self.position = None;
    }

    /// Visits groups until there are `limit` findings. A group is visited again in the next call,
    /// unless `look` returns `None` for it. `all` lists the groups that the caller knows.
    pub fn find<T>(
        &mut self,
        groups: &Groups,
        all: impl FnOnce() -> Vec<GroupId>,
        limit: usize,
        mut look: impl FnMut(&GroupId) -> Option<Vec<T>>,
    ) -> Vec<T> {
        match self.next_scope(groups) {
            Scope::All => self.again.extend(all()),
            Scope::Only(ids) => self.again.extend(ids),
        }
        let (mut found, mut cleared) = (Vec::new(), Vec::new());
        for id in &self.again {
            match look(id) {
                Some(findings) => found.extend(findings),
                None => cleared.push(*id),
            }
            if found.len() >= limit {
                break;
            }
        }
        for id in cleared {
            self.again.remove(&id);
        }
        found
    }

    fn next_scope(&mut self, groups: &Groups) -> Scope {
        let changed = groups.changes().since(&mut self.position);
        let topics = groups.changes().shared_topics();
        groups.with_joined(|joined| {
            let is_few = joined.len() + topics <= FEW_GROUPS;
            let changed = if is_few { Scope::All } else { changed };
            self.widen(changed, joined, Instant::now())
        })
    }

    /// Adds the unchanged groups that are next in the rotation.
    fn widen<V>(&mut self, changed: Scope, joined: &BTreeMap<GroupId, V>, now: Instant) -> Scope {
        let (last, at) = self.visited.get_or_insert((GroupId::zero(), now));
        let Scope::Only(mut ids) = changed else {
            *at = now;
            return Scope::All;
        };
        if now - *at >= STEP_INTERVAL {
            let share = (now - *at).div_duration_f64(CYCLE_DURATION) * joined.len() as f64;
            let count = (share.ceil() as usize).max(FEW_GROUPS).min(joined.len());
            let later = joined
                .range(*last..)
                .skip(usize::from(joined.contains_key(last)));
            for (id, _) in later.chain(joined).take(count) {
                ids.insert(*id);
                *last = *id;
            }
            *at = now;
        }
        Scope::Only(ids)
    }
}

#[cfg(test)]
mod tests {
    use {super::*, mosaik_primitives::prng::Prng};

    fn id(number: u64) -> GroupId {
        GroupId::hash(&number.to_le_bytes())
    }

    #[test]
    fn every_sweep_learns_of_every_change_however_rarely_it_looks() {
        let (changes, mut random) = (Changes::default(), Prng::new(1));
        let groups: Vec<_> = (0..20).map(|number| changes.of(id(number))).collect();
        let mut sweeps = vec![(None, BTreeSet::new()); 3];
        let mut narrow = 0;
        for _ in 0..20_000 {
            let group = &groups[random.next() as usize % groups.len()];
            match random.next() % 1_000 {
                0 => changes.note_all(),
                1 => changes.note(core::iter::repeat_n(group.group, MAX_CHANGES)),
                _ => group.note(),
            }
            for ((position, changed), period) in sweeps.iter_mut().zip([2, 30, 500]) {
                changed.insert(group.group);
                if random.next().is_multiple_of(period) {
                    let changed = core::mem::take(changed);
                    if let Scope::Only(ids) = changes.since(position) {
                        assert_eq!(ids, changed);
                        narrow += 1;
                    }
                }
            }
            assert!(changes.0.lock().groups.len() <= MAX_CHANGES);
        }
        assert!(narrow > 5_000, "{narrow}");
    }

    #[test]
    fn unchanged_groups_are_visited_once_in_a_cycle_and_few_at_a_time() {
        for (count, millis) in [(17, 500), (1_000, 50), (10_000, 250), (10_000, 1_000)] {
            let joined: BTreeMap<_, _> = (0..count).map(|number| (id(number), number)).collect();
            let (mut sweep, started, mut seen) =
                (Sweep::default(), Instant::now(), BTreeSet::new());
            let interval = Duration::from_millis(millis);
            for round in 0..=(CYCLE_DURATION + STEP_INTERVAL)
                .as_millis()
                .div_ceil(millis.into()) as u32
            {
                let unchanged = Scope::Only(BTreeSet::new());
                let Scope::Only(ids) = sweep.widen(unchanged, &joined, started + interval * round)
                else {
                    panic!("a round has all of {count} groups");
                };
                assert!(ids.len() <= FEW_GROUPS.max(joined.len() / 100));
                seen.extend(ids);
            }
            assert_eq!(seen.len(), joined.len());
        }
    }
}
