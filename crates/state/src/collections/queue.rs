//! [`Queue`]: the state of priority queues.
//!
//! Unlike other collection states, this one runs user code: it decodes and compares priorities. A
//! member that cannot decode a priority stores the entry, but leaves it out of its order.
//!
//! A queue counts no attempts until the first operation that [upgrades](QueueOperation::upgrades)
//! it, so that stored logs from before those operations replay unchanged (ADR 16).

mod claims;
mod eviction;
mod operation;
mod remarks;
mod schedule;
#[cfg(test)]
mod tests;

pub use operation::{End, Failures, Next, Policy, Pushed, QueueOperation, Repair};
use {
    super::{
        Census, Cx, Notes, Remark, State,
        item::{Fingerprint, Item, Raw},
        table::{KeyHasher, Table, Tabled},
        timers::{Timer, Timers},
    },
    crate::cluster::grants::Need,
    claims::Progress,
    core::ops::Bound,
    eviction::Evictions,
    imbl::{OrdMap, OrdSet},
    mosaik_primitives::Datum,
    remarks::Remarks,
    schedule::Schedule,
    std::{
        collections::HashSet,
        panic::{AssertUnwindSafe, catch_unwind},
        sync::Arc,
    },
};

/// Orders entries of equal priority: the log index of the command that set the priority, then the
/// entry's position within that command.
type Since = (u64, u32);

const FIRST: Since = (0, 0);
const LAST: Since = (u64::MAX, u32::MAX);

/// A type by which a queue orders its entries.
pub trait Priority: Clone + Datum + Ord + Sync {}

impl<P: Clone + Datum + Ord + Sync> Priority for P {}

/// An entry's sort key.
type Rank<P> = (P, Since);

/// The fields packed into a queue item's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Queued<'a> {
    pub since: Since,
    pub priority: &'a [u8],
    pub value: &'a [u8],
}

/// Size of a stored entry's header: log index (8), position in the batch (4), priority length (4).
const HEADER_BYTES: usize = 16;

impl<'a> Queued<'a> {
    pub fn of(item: &'a Item) -> Option<Self> {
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
pub struct Queue<P> {
    pub table: Table,
    /// The entries whose priority this program can decode.
    pub order: OrdMap<Rank<P>, Item>,
    /// The entries of `order` that are not claimed, delayed or dead. `None` if that is all of them.
    free: Option<OrdMap<Rank<P>, Item>>,
    /// Claimed keys, by the index of the claiming command.
    claims: OrdMap<u64, Arc<[u8]>>,
    /// The leases of claimed entries, and the delays of failed ones.
    timers: Timers,
    /// The entries that have been tried. This includes every dead letter.
    progress: OrdMap<Arc<[u8]>, Progress>,
    dead: OrdSet<Arc<[u8]>>,
    schedule: Schedule,
    remarks: OrdMap<Arc<[u8]>, Remarks>,
    evictions: Evictions,
    is_upgraded: bool,
    is_extended: bool,
    capacity: u64,
    read: fn(&[u8]) -> Option<P>,
}

/// Decodes a priority. Returns `None` if the user's decoder fails or panics.
fn read<P: Priority>(bytes: &[u8]) -> Option<P> {
    let read = catch_unwind(AssertUnwindSafe(|| P::decode(bytes).ok()));
    read.ok().flatten()
}

impl<P: Priority> Queue<P> {
    pub fn new(key_hasher: KeyHasher, capacity: u64) -> Self {
        Self {
            table: Table::new(key_hasher),
            order: OrdMap::new(),
            free: None,
            claims: OrdMap::new(),
            timers: Timers::default(),
            progress: OrdMap::new(),
            dead: OrdSet::new(),
            evictions: Evictions::default(),
            schedule: Schedule::default(),
            remarks: OrdMap::new(),
            is_upgraded: false,
            is_extended: false,
            capacity,
            read,
        }
    }

    /// Sets the function that decodes priorities, for a handle that learns their type at run time.
    pub fn with_reader(mut self, read: fn(&[u8]) -> Option<P>) -> Self {
        self.read = read;
        self
    }

    fn rank(&self, item: &Item) -> Option<Rank<P>> {
        let queued = Queued::of(item)?;
        Some(((self.read)(queued.priority)?, queued.since))
    }

    /// Inserts or replaces an entry, keeping any claim on its key.
    fn put(&mut self, item: Item, notes: &mut Notes) {
        let is_held = self.is_held(item.key());
        let before = self.table.insert(item.clone());
        if let Some(old) = &before {
            self.forget(old);
        }
        notes.put(0, before, notes.keep(&item));
        let Some(rank) = self.rank(&item) else {
            return;
        };
        if let Some(free) = self.free.as_mut().filter(|_| !is_held) {
            free.insert(rank.clone(), item.clone());
        }
        self.order.insert(rank, item);
    }

    fn forget(&mut self, item: &Item) {
        if let Some(rank) = self.rank(item) {
            self.order.remove(&rank);
            if let Some(free) = &mut self.free {
                free.remove(&rank);
            }
        }
    }

    /// Iterates from the highest priority down. Entries of equal priority come oldest first.
    pub fn highest_first(&self) -> impl Iterator<Item = &Item> {
        let highest = self.order.get_max().map(|((priority, _), _)| priority);
        let priorities = core::iter::successors(highest, |priority| {
            let lower = self.order.range(..((*priority).clone(), FIRST)).next_back();
            lower.map(|((priority, _), _)| priority)
        });
        priorities.flat_map(|priority| self.with_priority(priority))
    }

    fn with_priority(&self, priority: &P) -> impl DoubleEndedIterator<Item = &Item> {
        let all = (priority.clone(), FIRST)..=(priority.clone(), LAST);
        self.order.range(all).map(|(_, item)| item)
    }

    /// Returns the entries whose priority this program cannot decode.
    pub fn unranked(&self) -> impl Iterator<Item = &Item> {
        let unranked = self.table.iter().filter(|item| self.rank(item).is_none());
        unranked.take(self.table.len().saturating_sub(self.order.len()))
    }

    /// Logs that the result of an operation on the order may be specific to this member.
    fn report_unranked(operation: &str) {
        tracing::error!(
            target: "mosaik::collections::state::queue",
            operation,
            "this program cannot decode some of a queue's priorities, so its copy of the queue may \
             now differ: upgrade the program, and let this node leave the queue and open it again",
        );
    }

    fn remove(&mut self, key: &[u8], notes: &mut Notes) -> bool {
        self.reset(key);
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
        if self.table.len() as u64 + new.len() as u64 > self.capacity {
            return false;
        }
        for (entry, nth) in entries.iter().zip(0u32..) {
            let queued = Queued {
                since: (cx.index, nth),
                priority: entry.priority.0,
                value: entry.value.0,
            };
            self.replace_job(entry.key.0);
            self.put(queued.item(cx.schema, entry.key.0), notes);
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
        let schema = value.map_or(old.schema(), |(_, schema)| schema);
        self.put(queued.item(schema, key), notes);
        true
    }

    fn range(&self, from: Bound<Raw<'_>>, to: Bound<Raw<'_>>) -> Option<Vec<Item>> {
        let edge = |bound: Bound<Raw<'_>>, included: Since, excluded: Since| {
            Some(match bound {
                Bound::Included(priority) => Bound::Included(((self.read)(priority.0)?, included)),
                Bound::Excluded(priority) => Bound::Excluded(((self.read)(priority.0)?, excluded)),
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
        let found = self.range(from, to);
        if found.is_none() || self.order.len() < self.table.len() {
            Self::report_unranked("remove_range");
        }
        let found = found.unwrap_or_default();
        for item in &found {
            self.remove(item.key(), notes);
        }
        !found.is_empty()
    }

    fn remove_all(&mut self) {
        self.table.clear();
        self.order = OrdMap::new();
        self.timers.clear();
        (self.free, self.claims) = (None, OrdMap::new());
        (self.progress, self.dead) = (OrdMap::new(), OrdSet::new());
        (self.schedule, self.remarks) = Default::default();
    }
}

impl<P: Priority> Tabled for Queue<P> {
    fn table(&self) -> &Table {
        &self.table
    }
}

impl<P: Priority> State for Queue<P> {
    const KIND: &'static str = "queue";
    const SIZE: &'static str = "mosaik.collections.depq.size";
    const IS_ORDERED: bool = false;
    const HAS_LEASES: bool = true;
    type Operation<'a> = QueueOperation<'a>;
    type Merge = Self;

    fn apply(&mut self, operation: QueueOperation<'_>, cx: Cx, notes: &mut Notes) -> bool {
        self.is_upgraded |= operation.upgrades();
        self.is_extended |= operation.extends();
        match operation {
            QueueOperation::Clear => {
                notes.clear(self);
                self.remove_all();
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
            QueueOperation::Claim(lease) => !self.is_upgraded && self.claim_first(lease, cx),
            QueueOperation::Renew { claim, lease } => self.renew(claim, lease),
            QueueOperation::Settle { claim, is_done } => self.settle(claim, is_done, notes),
            QueueOperation::Take {
                candidates,
                lease,
                policy,
            } => self.take(&candidates, lease, policy, cx, notes),
            QueueOperation::Fail { claim, next } => self.fail(claim, next, notes),
            QueueOperation::Requeue(key) => self.requeue(key.0),
            QueueOperation::InsertIfAbsent(entry) => {
                self.table.get(entry.key.0).is_none() && self.extend(&[entry], cx, notes)
            }
            QueueOperation::InsertEvicting(entry, end) => {
                self.make_room(entry, end, cx, notes);
                self.extend(&[entry], cx, notes)
            }
            QueueOperation::Adopt {
                key,
                value,
                failures,
                token,
            } => {
                self.timers.raise_tokens(token);
                self.adopt(key.0, value, failures, notes);
                true
            }
            QueueOperation::Schedule(entry, due) => {
                let is_added = self.apply(QueueOperation::InsertIfAbsent(entry), cx, notes);
                if is_added && due.time(cx.at) > cx.at {
                    self.schedule(entry.key.0, due.time(cx.at));
                }
                is_added
            }
            QueueOperation::Repair(key, repair) => self.repair(key.0, repair, notes),
        }
    }

    fn apply_remarked(
        &mut self,
        operation: QueueOperation<'_>,
        remark: Remark<'_>,
        cx: Cx,
        notes: &mut Notes,
    ) -> bool {
        let held = match remark {
            Remark::Error(claim, _) => self.claims.get(&claim).cloned(),
            Remark::Worker(_) => None,
        };
        let has_effect = self.apply(operation, cx, notes);
        self.note(remark, held.as_deref(), cx.index);
        has_effect
    }

    fn remarks(&self) -> Vec<u8> {
        self.saved_remarks()
    }

    fn restore_remarks(&mut self, saved: &[u8]) {
        self.restore_saved_remarks(saved);
    }

    fn wake(&mut self, now: u64) {
        self.release_due(now);
    }

    fn values<'a>(operation: &Self::Operation<'a>) -> Vec<Raw<'a>> {
        match operation {
            QueueOperation::Insert(job)
            | QueueOperation::InsertIfAbsent(job)
            | QueueOperation::InsertEvicting(job, _)
            | QueueOperation::Schedule(job, _) => vec![job.value],
            QueueOperation::Extend(jobs) => jobs.iter().map(|job| job.value).collect(),
            QueueOperation::SetValue { value, .. }
            | QueueOperation::Exchange {
                new: Some(value), ..
            } => vec![*value],
            _ => Vec::new(),
        }
    }

    fn grows(operation: &QueueOperation<'_>) -> bool {
        matches!(
            operation,
            QueueOperation::Insert(_)
                | QueueOperation::Extend(_)
                | QueueOperation::SetValue { .. }
                | QueueOperation::Exchange { new: Some(_), .. }
                | QueueOperation::InsertIfAbsent(_)
                | QueueOperation::InsertEvicting(..)
                | QueueOperation::Schedule(..)
        )
    }

    fn need(operation: &QueueOperation<'_>) -> Need {
        match operation {
            QueueOperation::Claim(_)
            | QueueOperation::Take { .. }
            | QueueOperation::Renew { .. }
            | QueueOperation::Settle { .. }
            | QueueOperation::Fail { .. } => Need::Work,
            QueueOperation::SetPriority { .. } => Need::Grow,
            _ => Need::Write,
        }
    }

    fn bytes(&self) -> usize {
        self.table.bytes()
    }

    fn len(&self) -> usize {
        self.table.len()
    }

    fn clear(&mut self) {
        self.remove_all();
        self.timers = Timers::default();
        (self.evictions, self.is_upgraded, self.is_extended) = Default::default();
    }

    fn items(&self) -> impl Iterator<Item = &Item> {
        self.table.iter()
    }

    fn add(&mut self, item: Item) -> bool {
        let is_entry = Queued::of(&item).is_some();
        if is_entry {
            self.put(item, &mut Notes::default());
        }
        is_entry
    }

    fn census(&self) -> Option<Census<'_>> {
        /// How many jobs at each end of the order are searched for the oldest. Old jobs are either
        /// next in line, or passed over for their priority.
        const SEARCHED: usize = 4_096;
        let rest = self.order.len().saturating_sub(SEARCHED).min(SEARCHED);
        let ends = self
            .order
            .iter()
            .take(SEARCHED)
            .chain(self.order.iter().rev().take(rest));
        let live = ends.filter(|(_, item)| {
            !self.dead.contains(item.key()) && !self.schedule.by_key.contains_key(item.key())
        });
        Some(Census::Queue {
            depth: self.len().saturating_sub(self.dead.len()) as u64,
            claimed: self.claims.len() as u64,
            dead_letters: self.dead.len() as u64,
            oldest: live.map(|((_, (index, _)), _)| *index).min(),
        })
    }

    fn timers(&self) -> Option<&Timers> {
        Some(&self.timers)
    }

    fn timers_mut(&mut self) -> Option<&mut Timers> {
        Some(&mut self.timers)
    }

    fn end(&mut self, key: &[u8], timer: Timer, _: &mut Notes) {
        self.expire(key, timer);
    }

    fn resume(&mut self, key: &[u8], timer: Timer) -> bool {
        self.restore_timer(key, timer)
    }

    fn is_upgraded(&self) -> bool {
        self.is_upgraded
    }

    fn records(&self) -> impl Iterator<Item = Vec<u8>> {
        self.saved_progress().chain(self.saved_schedule())
    }

    fn restore_records(&mut self, records: &[Vec<u8>]) -> bool {
        self.is_upgraded = true;
        records.iter().all(|record| {
            self.restore_schedule(record)
                .unwrap_or_else(|| self.restore_progress(record))
        })
    }
}
