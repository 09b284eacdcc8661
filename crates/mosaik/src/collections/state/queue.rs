//! [`Queue`]: the state of priority queues.
//!
//! Unlike other collection states, this one runs user code: the comparison of priorities.

use {
    super::{
        super::OrderedKey,
        Cx, Notes, State,
        item::{Fingerprint, Item, Raw},
        table::{KeyHasher, Table, Tabled},
        timers::{Timer, Timers},
    },
    core::ops::Bound,
    imbl::OrdMap,
    serde::{Deserialize, Serialize},
    std::{
        collections::HashSet,
        panic::{AssertUnwindSafe, catch_unwind},
        sync::Arc,
    },
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Pushed<'a> {
    #[serde(borrow)]
    pub(crate) priority: Raw<'a>,
    #[serde(borrow)]
    pub(crate) key: Raw<'a>,
    #[serde(borrow)]
    pub(crate) value: Raw<'a>,
}

/// An operation on a queue. Add new variants last, because they are encoded by position.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum QueueOperation<'a> {
    Clear,
    Insert(#[serde(borrow)] Pushed<'a>),
    Extend(#[serde(borrow)] Vec<Pushed<'a>>),
    /// Changes an entry's priority. Has no effect if the key is absent.
    SetPriority {
        #[serde(borrow)]
        key: Raw<'a>,
        #[serde(borrow)]
        priority: Raw<'a>,
    },
    /// Changes an entry's value. Has no effect if the key is absent.
    SetValue {
        #[serde(borrow)]
        key: Raw<'a>,
        #[serde(borrow)]
        value: Raw<'a>,
    },
    /// Replaces the value, or removes the entry, if the value is the expected one.
    Exchange {
        #[serde(borrow)]
        key: Raw<'a>,
        #[serde(borrow)]
        expected: Raw<'a>,
        #[serde(borrow)]
        new: Option<Raw<'a>>,
    },
    Remove(#[serde(borrow)] Raw<'a>),
    RemoveMany(#[serde(borrow)] Vec<Raw<'a>>),
    /// Removes all entries whose priority is in this range.
    RemoveRange(
        #[serde(borrow)] Bound<Raw<'a>>,
        #[serde(borrow)] Bound<Raw<'a>>,
    ),
    /// Claims the first unclaimed entry for the given milliseconds.
    Claim(u64),
    /// Restarts a claim's lease.
    Renew {
        /// The index of the command that created the claim.
        claim: u64,
        /// The new lease duration in milliseconds.
        lease: u64,
    },
    /// Ends a worker's claim. Removes the entry if `is_done`, or else lets it be claimed again.
    Settle {
        claim: u64,
        is_done: bool,
    },
}

/// Orders entries of equal priority: the log index of the command that set the priority, then the
/// entry's position within that command.
type Since = (u64, u32);

/// An entry's sort key.
pub(crate) type Rank<P> = (P, Since);

/// The fields packed into a queue item's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Queued<'a> {
    pub(super) since: Since,
    pub(crate) priority: &'a [u8],
    pub(crate) value: &'a [u8],
}

/// Size of a stored entry's header: log index (8), position in the batch (4), priority length (4).
const HEADER_BYTES: usize = 16;

impl<'a> Queued<'a> {
    pub(crate) fn of(item: &'a Item) -> Option<Self> {
        let (head, rest) = item.value().split_first_chunk::<HEADER_BYTES>()?;
        let four = |at: usize| head[at..at + 4].first_chunk().copied();
        let eight = head.first_chunk().copied()?;
        let priority = u32::from_le_bytes(four(12)?) as usize;
        let (priority, value) = rest.split_at_checked(priority)?;
        Some(Self {
            since: (u64::from_le_bytes(eight), u32::from_le_bytes(four(8)?)),
            priority,
            value,
        })
    }

    pub(super) fn item(&self, schema: Fingerprint, key: &[u8]) -> Item {
        let mut head = [0; HEADER_BYTES];
        head[..8].copy_from_slice(&self.since.0.to_le_bytes());
        head[8..12].copy_from_slice(&self.since.1.to_le_bytes());
        head[12..].copy_from_slice(&(self.priority.len() as u32).to_le_bytes());
        Item::of_parts(schema, key, &[&head, self.priority, self.value])
    }
}

/// Items indexed by key and by priority.
#[derive(Clone)]
pub(crate) struct Queue<P> {
    pub(crate) table: Table,
    pub(crate) order: OrdMap<Rank<P>, Item>,
    /// The entries of `order` that no worker has claimed. `None` while there are no claims, in
    /// which case all of `order` is available.
    free: Option<OrdMap<Rank<P>, Item>>,
    /// Claimed keys, by the index of the claiming command.
    claims: OrdMap<u64, Arc<[u8]>>,
    timers: Timers,
    capacity: u64,
}

/// Maximum number of entries that a claim scans shortly after the group was recovered. At
/// that time, only entries pushed since the recovery may be claimed.
const MAX_SCANNED: usize = 1_024;

/// Decodes a priority. Returns `None` if the user's decoder fails or panics.
fn read<P: OrderedKey>(bytes: &[u8]) -> Option<P> {
    let read = catch_unwind(AssertUnwindSafe(|| P::decode(bytes).ok()));
    read.ok().flatten()
}

impl<P: OrderedKey> Queue<P> {
    pub(crate) fn new(key_hasher: KeyHasher, capacity: u64) -> Self {
        Self {
            table: Table::new(key_hasher),
            order: OrdMap::new(),
            free: None,
            claims: OrdMap::new(),
            timers: Timers::default(),
            capacity,
        }
    }

    fn rank(item: &Item) -> Option<Rank<P>> {
        let queued = Queued::of(item)?;
        Some((read(queued.priority)?, queued.since))
    }

    /// Inserts or replaces an entry, keeping any claim on its key.
    fn put(&mut self, rank: Rank<P>, item: Item, notes: &mut Notes) {
        let is_claimed = self.timers.get(item.key()).is_some();
        let before = self.table.insert(item.clone());
        if let Some(old) = &before {
            self.forget(old);
        }
        notes.put(0, before, notes.keep(&item));
        if let Some(free) = self.free.as_mut().filter(|_| !is_claimed) {
            free.insert(rank.clone(), item.clone());
        }
        self.order.insert(rank, item);
    }

    fn forget(&mut self, item: &Item) {
        if let Some(rank) = Self::rank(item) {
            self.order.remove(&rank);
            if let Some(free) = &mut self.free {
                free.remove(&rank);
            }
        }
    }

    fn unclaim(&mut self, key: &[u8]) {
        if let Some(timer) = self.timers.remove(key) {
            self.put_back(key, timer);
        }
    }

    /// Ends the claim on `key`, so that the entry can be claimed again. The caller has already
    /// removed the claim's `timer`.
    fn put_back(&mut self, key: &[u8], timer: Timer) {
        self.claims.remove(&timer.given);
        if self.claims.is_empty() {
            self.free = None;
            return;
        }
        let item = self.table.get(key).cloned();
        let rank = item.as_ref().and_then(Self::rank);
        if let (Some(free), Some(rank), Some(item)) = (&mut self.free, rank, item) {
            free.insert(rank, item);
        }
    }

    /// Marks an existing entry as claimed.
    fn take(&mut self, rank: &Rank<P>, key: Arc<[u8]>, claim: u64) {
        let free = self.free.get_or_insert_with(|| self.order.clone());
        free.remove(rank);
        self.claims.insert(claim, key);
    }

    /// Claims the first free entry.
    fn claim(&mut self, lease: u64, cx: Cx) -> bool {
        let free = self.free.as_ref().unwrap_or(&self.order);
        let first = match self.timers.waiting_since(lease) {
            None => free.get_min().cloned(),
            // The group was recovered recently and may have lost claims that workers still hold.
            // Only entries pushed since then are safe to hand out.
            Some(start) => free
                .iter()
                .take(MAX_SCANNED)
                .find(|((_, (pushed, _)), _)| *pushed >= start)
                .map(|(rank, item)| (rank.clone(), item.clone())),
        };
        let Some((rank, item)) = first else {
            return false;
        };
        self.timers.set(item.key(), lease, cx.index);
        self.take(&rank, item.key().into(), cx.index);
        true
    }

    /// Returns the entry claimed by command `claim`, if the claim is still active.
    pub(crate) fn claimed(&self, claim: u64) -> Option<&Item> {
        self.table.get(self.claims.get(&claim)?)
    }

    pub(crate) const fn token(&self, claim: u64) -> u64 {
        self.timers.token(claim)
    }

    pub(crate) fn has_free(&self) -> bool {
        !self.free.as_ref().unwrap_or(&self.order).is_empty()
    }

    pub(crate) fn first(&self) -> Option<&Item> {
        self.order.get_min().map(|(_, item)| item)
    }

    pub(crate) fn first_of_highest(&self) -> Option<&Item> {
        let ((highest, _), _) = self.order.get_max()?;
        let first: Rank<P> = (highest.clone(), (0, 0));
        self.order.range(first..).next().map(|(_, item)| item)
    }

    fn remove(&mut self, key: &[u8], notes: &mut Notes) -> bool {
        self.unclaim(key);
        let Some(item) = self.table.remove(key) else {
            return false;
        };
        self.forget(&item);
        notes.remove(0, item);
        true
    }

    /// Inserts all entries, or none if they exceed the capacity.
    fn extend(&mut self, entries: &[Pushed<'_>], cx: Cx, notes: &mut Notes) -> bool {
        let is_new = |entry: &&Pushed<'_>| self.table.get(entry.key.0).is_none();
        let new: HashSet<&[u8]> = entries
            .iter()
            .filter(is_new)
            .map(|entry| entry.key.0)
            .collect();
        let ranks = entries.iter().zip(0u32..).map(|(entry, nth)| {
            let priority = read(entry.priority.0)?;
            Some((priority, (cx.index, nth)))
        });
        let Some(ranks) = ranks.collect::<Option<Vec<Rank<P>>>>() else {
            return false;
        };
        if self.table.len() as u64 + new.len() as u64 > self.capacity {
            return false;
        }
        for (entry, rank) in entries.iter().zip(ranks) {
            let queued = Queued {
                since: rank.1,
                priority: entry.priority.0,
                value: entry.value.0,
            };
            // An entry that replaces another is a new job, so release any claim on the old one.
            self.unclaim(entry.key.0);
            self.put(rank, queued.item(cx.schema, entry.key.0), notes);
        }
        !entries.is_empty()
    }

    /// Updates an existing entry's priority, its value, or both. Returns whether it succeeded.
    fn change(
        &mut self,
        key: &[u8],
        priority: Option<(Raw<'_>, Since)>,
        value: Option<(Raw<'_>, Fingerprint)>,
        notes: &mut Notes,
    ) -> bool {
        let Some(old) = self.table.get(key).cloned() else {
            return false;
        };
        let Some(was) = Queued::of(&old) else {
            return false;
        };
        let queued = Queued {
            since: priority.map_or(was.since, |(_, since)| since),
            priority: priority.map_or(was.priority, |(priority, _)| priority.0),
            value: value.map_or(was.value, |(value, _)| value.0),
        };
        let Some(priority) = read(queued.priority) else {
            return false;
        };
        let schema = value.map_or(old.schema(), |(_, schema)| schema);
        self.put((priority, queued.since), queued.item(schema, key), notes);
        true
    }

    fn range(&self, from: Bound<Raw<'_>>, to: Bound<Raw<'_>>) -> Option<Vec<Item>> {
        const FIRST: Since = (0, 0);
        const LAST: Since = (u64::MAX, u32::MAX);
        let edge = |bound: Bound<Raw<'_>>, included: Since, excluded: Since| {
            Some(match bound {
                Bound::Included(priority) => Bound::Included((read(priority.0)?, included)),
                Bound::Excluded(priority) => Bound::Excluded((read(priority.0)?, excluded)),
                Bound::Unbounded => Bound::Unbounded,
            })
        };
        let (from, to): (Bound<Rank<P>>, Bound<Rank<P>>) =
            (edge(from, FIRST, LAST)?, edge(to, LAST, FIRST)?);
        let is_empty = match (&from, &to) {
            (
                Bound::Included(from) | Bound::Excluded(from),
                Bound::Included(to) | Bound::Excluded(to),
            ) => from >= to,
            _ => false,
        };
        let range = (!is_empty).then(|| self.order.range((from, to)));
        Some(
            range
                .into_iter()
                .flatten()
                .map(|(_, item)| item.clone())
                .collect(),
        )
    }

    fn remove_range(
        &mut self,
        from: Bound<Raw<'_>>,
        to: Bound<Raw<'_>>,
        notes: &mut Notes,
    ) -> bool {
        let found = self.range(from, to).unwrap_or_default();
        for item in &found {
            self.remove(item.key(), notes);
        }
        !found.is_empty()
    }
}

impl<P: OrderedKey> Tabled for Queue<P> {
    fn table(&self) -> &Table {
        &self.table
    }
}

impl<P: OrderedKey> State for Queue<P> {
    const KIND: &'static str = "queue";
    const SIZE: &'static str = "mosaik.collections.depq.size";
    const IS_ORDERED: bool = false;
    const HAS_LEASES: bool = true;
    type Operation<'a> = QueueOperation<'a>;
    type Merge = Self;

    fn apply(&mut self, operation: QueueOperation<'_>, cx: Cx, notes: &mut Notes) -> bool {
        match operation {
            QueueOperation::Clear => {
                notes.clear(self);
                self.table.clear();
                self.order = OrdMap::new();
                self.timers.clear();
                (self.free, self.claims) = (None, OrdMap::new());
                true
            }
            QueueOperation::Insert(entry) => self.extend(&[entry], cx, notes),
            QueueOperation::Extend(entries) => self.extend(&entries, cx, notes),
            QueueOperation::SetPriority { key, priority } => {
                self.change(key.0, Some((priority, (cx.index, 0))), None, notes)
            }
            QueueOperation::SetValue { key, value } => {
                self.change(key.0, None, Some((value, cx.schema)), notes)
            }
            QueueOperation::Exchange { key, expected, new } => {
                let current = self.table.get(key.0).and_then(Queued::of);
                if current.map(|queued| queued.value) != Some(expected.0) {
                    return false;
                }
                match new {
                    Some(value) => self.change(key.0, None, Some((value, cx.schema)), notes),
                    None => self.remove(key.0, notes),
                }
            }
            QueueOperation::Remove(key) => self.remove(key.0, notes),
            QueueOperation::RemoveMany(keys) => {
                let removed = keys.into_iter().map(|key| self.remove(key.0, notes));
                removed.fold(false, |any, one| any | one)
            }
            QueueOperation::RemoveRange(from, to) => self.remove_range(from, to, notes),
            QueueOperation::Claim(lease) => self.claim(lease, cx),
            QueueOperation::Renew { claim, lease } => {
                let key = self.claims.get(&claim).cloned();
                if let Some(key) = &key {
                    self.timers.set(key, lease, claim);
                }
                key.is_some()
            }
            QueueOperation::Settle { claim, is_done } => {
                let key = self.claims.get(&claim).cloned();
                match &key {
                    Some(key) if is_done => drop(self.remove(key, notes)),
                    Some(key) => self.unclaim(key),
                    None => {}
                }
                key.is_some()
            }
        }
    }

    fn len(&self) -> usize {
        self.table.len()
    }

    fn clear(&mut self) {
        self.table.clear();
        self.order = OrdMap::new();
        (self.free, self.claims) = (None, OrdMap::new());
        self.timers = Timers::default();
    }

    fn items(&self) -> impl Iterator<Item = &Item> {
        self.table.iter()
    }

    fn add(&mut self, item: Item) -> bool {
        let Some(rank) = Self::rank(&item) else {
            return false;
        };
        self.put(rank, item, &mut Notes::default());
        true
    }

    fn timers(&self) -> Option<&Timers> {
        Some(&self.timers)
    }

    fn timers_mut(&mut self) -> Option<&mut Timers> {
        Some(&mut self.timers)
    }

    fn end(&mut self, key: &[u8], timer: Timer, _: &mut Notes) {
        self.put_back(key, timer);
    }

    fn resume(&mut self, key: &[u8], timer: Timer) -> bool {
        let Some(rank) = self.table.get(key).and_then(Self::rank) else {
            return false;
        };
        self.take(&rank, key.into(), timer.given);
        true
    }
}
