//! [`Memtable`]: the writes of one generation.
//!
//! Most tables are only read by key, so the records are hashed, and sorted only on demand.

use {
    super::page::{self, Page, Record, Window},
    core::hash::BuildHasher,
    hashbrown::{DefaultHashBuilder, HashTable, hash_table::Entry},
    parking_lot::Mutex,
};

/// The start of a key's latest record, and half of the key's hash.
#[derive(Clone, Copy)]
struct Slot {
    start: u32,
    hash: u32,
}

/// The table takes its position from the low bits, and its tag from the high ones.
const fn widen(hash: u32) -> u64 {
    hash as u64 * 0x1_0000_0001
}

/// The start of each key's first record, in sorted runs that are followed by the newest keys.
#[derive(Clone, Default)]
struct Order {
    starts: Vec<u32>,
    /// Where each run begins in `starts`. Each is less than half as long as the one before.
    runs: Vec<usize>,
    sorted: usize,
}

impl Order {
    fn sort(&mut self, bytes: &[u8]) {
        let (mut from, len) = (self.sorted, self.starts.len());
        if from == len {
            return;
        }
        while let Some(run) = self.runs.pop_if(|run| from - *run <= 2 * (len - from)) {
            from = run;
        }
        self.starts[from..].sort_by_key(|start| page::at(bytes, *start).0);
        self.runs.push(from);
        self.sorted = len;
    }

    fn runs(&self) -> impl Iterator<Item = &[u32]> {
        let ends = self.runs.iter().skip(1).chain([&self.sorted]);
        let bounds = self.runs.iter().zip(ends);
        bounds.map(|(start, end)| &self.starts[*start..*end])
    }
}

#[derive(Default)]
pub(super) struct Memtable {
    /// Every write, including those that a later one has replaced.
    bytes: Vec<u8>,
    slots: HashTable<Slot>,
    hasher: DefaultHashBuilder,
    order: Mutex<Order>,
    greatest: Option<u32>,
}

impl Clone for Memtable {
    fn clone(&self) -> Self {
        let mut bytes = Vec::with_capacity(self.bytes.capacity());
        bytes.extend_from_slice(&self.bytes);
        Self {
            bytes,
            slots: self.slots.clone(),
            hasher: self.hasher.clone(),
            order: Mutex::new(self.order.lock().clone()),
            greatest: self.greatest,
        }
    }
}

impl Memtable {
    pub(super) fn of(page: &Page) -> Self {
        let mut memtable = Self::default();
        page.records().for_each(|record| memtable.put(record));
        memtable
    }

    /// Returns an empty memtable with room for as many writes as this one has.
    pub(super) fn successor(&self) -> Self {
        Self {
            bytes: Vec::with_capacity(self.bytes.len() + self.bytes.len() / 64),
            slots: HashTable::with_capacity(self.slots.len()),
            ..Self::default()
        }
    }

    pub(super) const fn bytes(&self) -> usize {
        self.bytes.len()
    }

    pub(super) fn greatest(&self) -> Option<&[u8]> {
        Some(page::at(&self.bytes, self.greatest?).0)
    }

    /// Returns the key's row, or `Some(None)` if the key has been removed.
    #[inline]
    #[expect(clippy::option_option, reason = "a removal is a record")]
    pub(super) fn get(&self, key: &[u8]) -> Option<Option<&[u8]>> {
        let hash = self.hasher.hash_one(key) as u32;
        let is_key = |slot: &Slot| slot.hash == hash && page::at(&self.bytes, slot.start).0 == key;
        let slot = self.slots.find(widen(hash), is_key)?;
        Some(page::at(&self.bytes, slot.start).1)
    }

    #[inline]
    pub(super) fn put(&mut self, record: Record<'_>) {
        let (key, start) = (record.0, page::put(&mut self.bytes, record));
        let (hash, bytes) = (self.hasher.hash_one(key) as u32, &self.bytes);
        let is_key = |slot: &Slot| slot.hash == hash && page::at(bytes, slot.start).0 == key;
        match (self.slots).entry(widen(hash), is_key, |slot| widen(slot.hash)) {
            Entry::Occupied(mut slot) => slot.get_mut().start = start,
            Entry::Vacant(slot) => {
                slot.insert(Slot { start, hash });
                self.order.get_mut().starts.push(start);
                if self.greatest().is_none_or(|greatest| greatest < key) {
                    self.greatest = Some(start);
                }
            }
        }
    }

    /// Appends the first records of `window` to `out`.
    pub(super) fn read(&self, window: Window<'_>, out: &mut Page) {
        let (mut order, key_at) = (self.order.lock(), |at: &u32| page::at(&self.bytes, *at).0);
        order.sort(&self.bytes);
        let before = |run: &[u32], key| run.partition_point(|start| key_at(start) < key);
        let runs = order.runs();
        let runs = runs.map(|run| &run[before(run, window.start)..before(run, window.end)]);
        let mut runs: Vec<_> = runs.collect();
        let keys = core::iter::from_fn(|| {
            runs.retain(|run| !run.is_empty());
            let runs = runs.iter_mut();
            if window.is_backward {
                let run = runs.max_by_key(|run| run.last().map(key_at))?;
                run.split_off_last().map(key_at)
            } else {
                let run = runs.min_by_key(|run| run.first().map(key_at))?;
                run.split_off_first().map(key_at)
            }
        });
        out.fill(keys.map(|key| (key, self.get(key).flatten())), window.bytes);
    }

    /// Returns each key's latest record, in order.
    pub(super) fn sorted(&self, has_removals: bool) -> Page {
        // In the order of the writes, memory is read in sequence, and ascending keys are sorted.
        let mut starts: Vec<_> = self.slots.iter().map(|slot| slot.start).collect();
        starts.sort_unstable();
        let key_at = |start: u32| page::at(&self.bytes, start).0;
        let greatest = self.greatest().unwrap_or_default();
        let shared = starts.iter().fold(greatest, |shared, start| {
            let key = key_at(*start);
            if key.starts_with(shared) {
                return shared;
            }
            let pairs = key.iter().zip(shared);
            &shared[..pairs.take_while(|(one, other)| one == other).count()]
        });
        // Comparing numbers is several times faster than comparing the keys.
        let head = |start: u32| {
            let (rest, mut head) = (&key_at(start)[shared.len()..], [0; 8]);
            head[..rest.len().min(8)].copy_from_slice(&rest[..rest.len().min(8)]);
            (u64::from_be_bytes(head), start)
        };
        let mut heads: Vec<_> = starts.into_iter().map(head).collect();
        heads.sort_unstable_by_key(|(head, _)| *head);
        for alike in heads.chunk_by_mut(|one, other| one.0 == other.0) {
            alike.sort_unstable_by_key(|(_, start)| key_at(*start));
        }
        let mut sorted = Page::with_capacity(self.bytes.len(), heads.len());
        let records = heads.iter().map(|(_, start)| page::at(&self.bytes, *start));
        let records = records.filter(|(_, row)| has_removals || row.is_some());
        sorted.fill(records, usize::MAX);
        sorted
    }
}
