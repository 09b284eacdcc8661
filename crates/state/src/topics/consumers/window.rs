//! [`Window`]: a group's unfinished items, and which of them are ready.

use {
    crate::{
        topics::{Grant, Place},
        work::{Stage, Standing},
    },
    core::ops::Bound,
    serde::{Deserialize, Serialize},
    std::{
        collections::{BTreeMap, BTreeSet},
        sync::Arc,
    },
};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Phase {
    /// Ready, unless an earlier item has the same key.
    Waiting,
    Leased {
        until: u64,
        is_last: bool,
    },
    Delayed {
        until: u64,
    },
    /// On its way to the topic of dead letters, for this reason.
    Dead(String),
}

/// An item's place in its group's order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Rank {
    pub(super) before: u64,
    nth: u64,
    pub offset: u64,
}

/// The rank of a delayed or retried item. It is the `nth` such item, and precedes the log's item at
/// `before`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Returned {
    pub(super) before: u64,
    pub(super) nth: u64,
    pub(super) handle: u64,
}

/// What only an extended state knows about an item.
#[derive(Clone, Debug, Default)]
pub(super) struct Details {
    pub(super) returned: Option<Returned>,
    /// The latest worker, and the error of the latest failure.
    pub(super) worker: Option<Arc<str>>,
    pub(super) error: Option<Arc<str>>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Pending {
    position: u64,
    pub(super) size: u32,
    key: Option<u64>,
    pub(super) deliveries: u32,
    /// The version of the latest claim.
    pub(super) token: u64,
    pub(super) phase: Phase,
    #[serde(skip)]
    pub(super) details: Details,
}

impl Pending {
    pub(super) fn new(position: u64, size: u32, key: Option<u64>) -> Self {
        Self {
            position,
            size,
            key,
            deliveries: 0,
            token: 0,
            phase: Phase::Waiting,
            details: Details::default(),
        }
    }

    pub(super) const fn grant(&self, offset: u64) -> Grant {
        Grant {
            at: Place {
                offset,
                position: self.position,
            },
            size: self.size,
            deliveries: self.deliveries,
        }
    }

    fn rank(&self, offset: u64) -> Rank {
        let returned = self.details.returned;
        let (before, nth) = returned.map_or((offset, u64::MAX), |returned| {
            (returned.before, returned.nth)
        });
        Rank {
            before,
            nth,
            offset,
        }
    }
}

/// The items by phase.
#[derive(Debug, Default)]
struct Index {
    all: BTreeSet<Rank>,
    ready: BTreeSet<Rank>,
    timers: BTreeSet<(u64, u64)>,
    dead: BTreeSet<u64>,
    /// The items that have a key, except for dead ones.
    keys: BTreeSet<(u64, Rank)>,
}

impl Index {
    fn first_with(&self, key: u64) -> Option<Rank> {
        let (found, rank) = self.keys.range((key, Rank::default())..).next()?;
        (*found == key).then_some(*rank)
    }

    fn enter(&mut self, rank: Rank, pending: &Pending) {
        match pending.phase {
            Phase::Waiting
                if pending
                    .key
                    .is_some_and(|key| self.first_with(key) != Some(rank)) => {}
            Phase::Waiting => {
                self.ready.insert(rank);
            }
            Phase::Leased { until, .. } | Phase::Delayed { until } => {
                self.timers.insert((until, rank.offset));
            }
            Phase::Dead(_) => {
                self.dead.insert(rank.offset);
                self.free_key(rank, pending);
            }
        }
    }

    /// Ends an item's phase. The item keeps blocking its key.
    fn leave(&mut self, rank: Rank, pending: &Pending) {
        match pending.phase {
            Phase::Waiting => self.ready.remove(&rank),
            Phase::Leased { until, .. } | Phase::Delayed { until } => {
                self.timers.remove(&(until, rank.offset))
            }
            Phase::Dead(_) => self.dead.remove(&rank.offset),
        };
    }

    fn free_key(&mut self, rank: Rank, pending: &Pending) {
        if let Some(key) = pending.key
            && self.keys.remove(&(key, rank))
        {
            // A lost or skipped item may have waited behind one that is still leased.
            self.ready
                .extend(self.first_with(key).filter(|next| *next > rank));
        }
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub(super) struct Window {
    items: BTreeMap<u64, Pending>,
    #[serde(skip)]
    index: Index,
}

impl Window {
    /// Completes a window that has been decoded.
    pub(super) fn reindex(&mut self, details: impl Iterator<Item = (u64, Details)>) {
        for (offset, details) in details {
            if let Some(pending) = self.items.get_mut(&offset) {
                pending.details = details;
            }
        }
        let mut items = Vec::from_iter(core::mem::take(self).items);
        items.sort_by_key(|(offset, pending)| pending.rank(*offset));
        for (offset, pending) in items {
            self.add(offset, pending);
        }
    }

    pub(super) fn len(&self) -> usize {
        self.items.len()
    }

    pub(super) fn get(&self, offset: u64) -> Option<&Pending> {
        self.items.get(&offset)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (u64, &Pending)> {
        self.items
            .iter()
            .map(|(offset, pending)| (*offset, pending))
    }

    pub(super) fn ranks(&self, after: Option<Rank>) -> impl DoubleEndedIterator<Item = Rank> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.index.all.range((from, Bound::Unbounded)).copied()
    }

    pub(super) fn ready_len(&self) -> usize {
        self.index.ready.len()
    }

    pub(super) fn first_ready(&self) -> Option<(u64, &Pending)> {
        let offset = self.index.ready.first()?.offset;
        Some((offset, self.get(offset)?))
    }

    /// Returns the end and the offset of the lease or delay that ends first.
    pub(super) fn next_timer(&self) -> Option<(u64, u64)> {
        self.index.timers.first().copied()
    }

    pub(super) fn timed(&self) -> impl Iterator<Item = &Pending> {
        self.index
            .timers
            .iter()
            .filter_map(|timer| self.get(timer.1))
    }

    pub(super) fn dead(&self) -> impl Iterator<Item = (u64, &Pending, &str)> {
        self.index.dead.iter().filter_map(|offset| {
            let pending = self.get(*offset)?;
            match &pending.phase {
                Phase::Dead(why) => Some((*offset, pending, why.as_str())),
                _ => None,
            }
        })
    }

    pub(super) fn standing(&self, offset: u64) -> Option<Standing> {
        let pending = self.get(offset)?;
        let (mut error, mut next_try) = (pending.details.error.as_deref(), None);
        let stage = match &pending.phase {
            Phase::Waiting if self.index.ready.contains(&pending.rank(offset)) => Stage::Ready,
            Phase::Waiting => Stage::Blocked,
            Phase::Leased { .. } => Stage::Claimed,
            Phase::Delayed { until } => {
                next_try = Some(*until);
                Stage::Delayed
            }
            Phase::Dead(why) => {
                error = Some(why);
                Stage::Dead
            }
        };
        let worker = pending.details.worker.as_deref();
        Some(Standing {
            stage,
            attempts: pending.deliveries,
            worker: worker.filter(|_| pending.deliveries > 0).map(str::to_owned),
            error: error.map(str::to_owned),
            next_try,
        })
    }

    /// Adds an item that ranks behind all others, unless its offset is taken. Returns whether it
    /// was added.
    pub(super) fn add(&mut self, offset: u64, pending: Pending) -> bool {
        let std::collections::btree_map::Entry::Vacant(free) = self.items.entry(offset) else {
            return false;
        };
        let rank = pending.rank(offset);
        self.index.all.insert(rank);
        self.index.keys.extend(pending.key.map(|key| (key, rank)));
        self.index.enter(rank, &pending);
        free.insert(pending);
        true
    }

    pub(super) fn change(&mut self, offset: u64, change: impl FnOnce(&mut Pending)) {
        let pending = self.items.get_mut(&offset).expect("it is in the window");
        let rank = pending.rank(offset);
        self.index.leave(rank, pending);
        change(pending);
        self.index.enter(rank, pending);
    }

    pub(super) fn remove(&mut self, offset: u64) -> Pending {
        let pending = self.items.remove(&offset).expect("it is in the window");
        let rank = pending.rank(offset);
        self.index.leave(rank, &pending);
        self.index.free_key(rank, &pending);
        self.index.all.remove(&rank);
        pending
    }
}
