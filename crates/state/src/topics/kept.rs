//! [`Table`]: the items that a topic keeps apart from the order of its log: delayed ones, and dead
//! letters that are being retried. There can be millions, so the table is compact, and cheap to
//! freeze for a snapshot.

use {
    super::known_ids::Original,
    core::ops::Range,
    serde::{Deserialize, Serialize},
    std::{
        collections::{BTreeMap, BTreeSet},
        sync::Arc,
    },
};

/// The first handle of a retried dead letter. A delayed item's handle is its offset.
pub(super) const RETRIED: u64 = 1 << 62;
/// Marks an item that has become due. Its `due` is then this value plus the number of references to
/// it.
const RELEASED: u64 = 1 << 63;
const CHUNK_LEN: usize = 128;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kept {
    pub handle: u64,
    pub position: u64,
    pub size: u32,
    /// The record's own checksum, by which it is read without the rest of its file.
    pub crc: u32,
    pub(super) due: u64,
    /// The hash of the key, or 0.
    pub(super) key: u64,
    /// The id until the item is due, or zeros.
    pub(super) id: [u8; 16],
    /// Which filters selected the item when it was published: 0 for none, the tag that they share,
    /// or `u32::MAX`.
    pub(super) audience: u32,
    /// The checksum that goes with the id, or 0. It is saved apart from the item.
    #[serde(skip)]
    pub(super) checksum: u32,
}

impl Kept {
    /// Returns when the item is due, unless it already is.
    pub const fn due(&self) -> Option<u64> {
        if self.due < RELEASED {
            Some(self.due)
        } else {
            None
        }
    }

    pub(super) const fn released(self, references: u64) -> Self {
        Self {
            due: RELEASED + references,
            id: [0; 16],
            checksum: 0,
            ..self
        }
    }

    pub(super) const fn original(&self) -> Original {
        Original {
            offset: self.handle,
            checksum: self.checksum,
        }
    }

    pub(super) const fn references(&self) -> u64 {
        self.due.saturating_sub(RELEASED)
    }

    pub(super) fn id(&self) -> Option<u128> {
        Some(u128::from_le_bytes(self.id)).filter(|id| *id != 0)
    }

    fn id_entry(&self) -> Option<[u32; 3]> {
        let id = self.id()?;
        Some([id as u32, (self.handle >> 32) as u32, self.handle as u32])
    }
}

pub(super) type Items = Arc<Vec<Kept>>;

/// Returns the checksums that these items have.
pub(super) fn checksums<'a>(items: impl Iterator<Item = &'a Kept>) -> Vec<Original> {
    let items = items.filter(|item| item.checksum != 0);
    items.map(Kept::original).collect()
}

#[derive(Debug)]
struct Chunk {
    items: Items,
    soonest: u64,
}

#[derive(Debug, Default)]
pub(super) struct Table {
    /// Runs of items in the order of their handles. Each key is at most the run's first handle.
    chunks: BTreeMap<u64, Chunk>,
    /// The earliest due time of each chunk, with the chunk's key.
    soonest: BTreeSet<(u64, u64)>,
    /// A part of each id, followed by the item's handle.
    ids: BTreeSet<[u32; 3]>,
    pub(super) len: usize,
    /// The number of items that are not due.
    pub(super) waiting: usize,
}

impl Table {
    pub(super) fn chunks(&self) -> impl Iterator<Item = &Items> {
        self.chunks.values().map(|chunk| &chunk.items)
    }

    pub(super) fn get(&self, handle: u64) -> Option<&Kept> {
        let items = &self.chunks.range(..=handle).next_back()?.1.items;
        items.get(
            items
                .binary_search_by_key(&handle, |item| item.handle)
                .ok()?,
        )
    }

    fn slices(&self, Range { start, end }: Range<u64>) -> impl Iterator<Item = &[Kept]> {
        let first = self.chunks.range(..=start).next_back();
        let chunks = self.chunks.range(first.map_or(start, |entry| *entry.0)..);
        chunks
            .take_while(move |(first, _)| **first < end && start < end)
            .map(move |(_, Chunk { items, .. })| {
                let [from, upto] =
                    [start, end].map(|at| items.partition_point(|item| item.handle < at));
                &items[from..upto]
            })
    }

    pub(super) fn range(&self, handles: Range<u64>) -> impl Iterator<Item = &Kept> {
        self.slices(handles).flatten()
    }

    pub(super) fn count(&self, handles: Range<u64>) -> u64 {
        self.slices(handles).map(|slice| slice.len() as u64).sum()
    }

    pub(super) fn with_id(&self, id: u128) -> Option<&Kept> {
        self.ids
            .range([id as u32, 0, 0]..=[id as u32, u32::MAX, u32::MAX])
            .filter_map(|[_, high, low]| self.get(u64::from(*high) << 32 | u64::from(*low)))
            .find(|item| item.id() == Some(id))
    }

    pub(super) fn next_due(&self) -> Option<u64> {
        let (due, _) = self.soonest.first()?;
        Some(*due).filter(|due| *due < RELEASED)
    }

    /// Returns the item that is due next, if that is by `now`. Items of the same time go by their
    /// offsets.
    pub(super) fn due_by(&self, now: u64) -> Option<Kept> {
        let due = self.next_due().filter(|due| *due <= now)?;
        let items = &self.chunks.get(&self.soonest.first()?.1)?.items;
        items.iter().find(|item| item.due == due).copied()
    }

    /// Adds an item, or replaces the one with its handle.
    pub(super) fn put(&mut self, item: Kept) {
        self.set(item.handle, Some(item));
    }

    /// Gives a waiting item its saved checksum. Returns `None` if there is no such item with an id.
    pub(super) fn restore_checksum(&mut self, original: Original) -> Option<()> {
        let item = *self.get(original.offset)?;
        item.id()?;
        let checksum = original.checksum;
        self.put(Kept { checksum, ..item });
        Some(())
    }

    pub(super) fn remove(&mut self, handle: u64) -> Option<Kept> {
        self.get(handle)?;
        self.set(handle, None)
    }

    fn set(&mut self, handle: u64, new: Option<Kept>) -> Option<Kept> {
        let fits = |items: &[Kept]| {
            items.len() < CHUNK_LEN || items.last().is_some_and(|last| handle <= last.handle)
        };
        let first = match self.chunks.range(..=handle).next_back() {
            Some((first, chunk))
                if fits(&chunk.items) && (*first < RETRIED) == (handle < RETRIED) =>
            {
                *first
            }
            _ => handle,
        };
        let chunk = self.chunks.entry(first).or_insert_with(|| Chunk {
            items: Items::default(),
            soonest: u64::MAX,
        });
        let items = Arc::make_mut(&mut chunk.items);
        let old = match (items.binary_search_by_key(&handle, |item| item.handle), new) {
            (Ok(at), Some(new)) => Some(core::mem::replace(&mut items[at], new)),
            (Ok(at), None) => Some(items.remove(at)),
            (Err(at), _) => {
                items.splice(at..at, new);
                None
            }
        };
        if items.len() < items.capacity() / 4 {
            items.shrink_to_fit();
        }
        let soonest = if old.is_some_and(|item| item.due == chunk.soonest) {
            items.iter().map(|item| item.due).min().unwrap_or(u64::MAX)
        } else {
            new.map_or(chunk.soonest, |item| item.due.min(chunk.soonest))
        };
        if soonest != chunk.soonest {
            self.soonest.remove(&(chunk.soonest, first));
            self.soonest
                .extend((soonest < RELEASED).then_some((soonest, first)));
            chunk.soonest = soonest;
        }
        if items.is_empty() {
            self.chunks.remove(&first);
        }
        if let Some(old) = old {
            self.len -= 1;
            self.waiting -= usize::from(old.due().is_some());
            if let Some(entry) = old.id_entry() {
                self.ids.remove(&entry);
            }
        }
        if let Some(new) = new {
            self.len += 1;
            self.waiting += usize::from(new.due().is_some());
            self.ids.extend(new.id_entry());
        }
        old
    }
}

/// A set of offsets, with one bit for each where they are dense.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Offsets(BTreeMap<u64, u64>);

impl Offsets {
    pub(super) fn insert(&mut self, offset: u64) {
        *self.0.entry(offset / 64).or_default() |= 1 << (offset % 64);
    }

    pub(super) fn contains(&self, offset: u64) -> bool {
        let bits = self.0.get(&(offset / 64));
        bits.is_some_and(|bits| bits >> (offset % 64) & 1 == 1)
    }

    pub(super) fn count(&self, Range { start, end }: Range<u64>) -> u64 {
        let below = |word: u64, limit: u64| match limit.saturating_sub(word.saturating_mul(64)) {
            bits @ ..64 => (1 << bits) - 1,
            _ => u64::MAX,
        };
        let words = self.0.range(start / 64..=end.max(start) / 64);
        words
            .map(|(word, bits)| (bits & below(*word, end) & !below(*word, start)).count_ones())
            .map(u64::from)
            .sum()
    }

    /// Frees the memory of the offsets well below `first`.
    pub(super) fn forget_before(&mut self, first: u64) {
        self.0 = self.0.split_off(&(first / 64));
    }

    pub(super) fn memory_bytes(&self) -> usize {
        32 * self.0.len()
    }
}
