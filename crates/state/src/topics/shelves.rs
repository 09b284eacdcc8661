//! [`Shelves`]: the files that hold kept items outside the log (ADR 53).
//!
//! A segment that retention removes stays as a shelf while it has such items, and only those count
//! towards the topic's size. The leader then moves them to a new shelf, so that the rest is
//! deleted.

use {
    super::{Appended, Kept, Place, Segment, State},
    core::ops::Range,
    mosaik_storage::segments::Record,
    serde::{Deserialize, Serialize},
    std::collections::BTreeMap,
};

/// The positions of new shelves start here, far beyond those of the log.
pub const SHELF_POSITIONS: u64 = 1 << 62;
const MAX_MOVED_BYTES: u64 = 1 << 20;
/// Shelves are merged once this many are each smaller than a segment divided by this number.
const MERGED: u64 = 8;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Shelf {
    pub(super) file: Segment,
    /// Includes the handles of all of its items.
    pub(super) handles: Range<u64>,
    /// The size of the items that are still kept here.
    #[serde(skip)]
    pub(super) live: u64,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Shelves {
    pub(super) all: BTreeMap<u64, Shelf>,
    /// The size of all shelves that were ever written, so that no id is used twice.
    pub(super) written: u64,
    #[serde(skip)]
    pub(super) live: u64,
}

impl Shelves {
    fn holding(&mut self, item: &Kept) -> Option<&mut Shelf> {
        let (_, shelf) = self.all.range_mut(..=item.position).next_back()?;
        (item.position < shelf.file.end.position).then_some(shelf)
    }

    /// Counts an item, if it lies on a shelf.
    pub(super) fn occupy(&mut self, item: &Kept) {
        if let Some(shelf) = self.holding(item) {
            shelf.live += u64::from(item.size);
            self.live += u64::from(item.size);
        }
    }

    pub(super) fn vacate(&mut self, item: &Kept) {
        let Some(shelf) = self.holding(item) else {
            return;
        };
        shelf.live -= u64::from(item.size);
        if shelf.live == 0 {
            let id = shelf.file.id();
            self.all.remove(&id);
        }
        self.live -= u64::from(item.size);
    }
}

impl State {
    /// Returns the segments and the shelves, by id.
    pub fn files(&self) -> impl Iterator<Item = Segment> {
        let shelves = |ids: Range<u64>| self.shelves.all.range(ids).map(|(_, shelf)| shelf.file);
        shelves(0..SHELF_POSITIONS)
            .chain(self.segments.iter().copied())
            .chain(shelves(SHELF_POSITIONS..u64::MAX))
    }

    /// Returns the first file whose id is at least `id`.
    pub fn file_from(&self, id: u64) -> Option<Segment> {
        let shelf = self
            .shelves
            .all
            .range(id..)
            .next()
            .map(|(_, shelf)| shelf.file);
        let candidates = shelf.into_iter().chain(self.segment_from(id));
        candidates.min_by_key(Segment::id)
    }

    pub fn file_of(&self, item: &Kept) -> Option<Segment> {
        let shelf = self.shelves.all.range(..=item.position).next_back();
        let segment = self.locate(item.handle).ok().flatten();
        let mut files = shelf
            .map(|(_, shelf)| shelf.file)
            .into_iter()
            .chain(segment);
        files.find(|file| (file.id()..file.end.position).contains(&item.position))
    }

    pub fn is_shelf(&self, id: u64) -> bool {
        self.shelves.all.contains_key(&id)
    }

    /// Returns a value that changes whenever a file is no longer needed.
    pub fn removals(&self) -> [u64; 3] {
        let shelves = &self.shelves;
        [
            self.first().position,
            shelves.all.len() as u64,
            shelves.written,
        ]
    }

    /// Keeps a segment that has left the log, if it has delayed items.
    pub(super) fn retire(&mut self, file: Segment) {
        let handles = file.start.offset..file.end.offset;
        let live = self.kept_bytes(handles.clone());
        if live > 0 {
            let shelf = Shelf {
                file,
                handles,
                live,
            };
            self.shelves.all.insert(file.id(), shelf);
            self.shelves.live += live;
        }
    }

    pub(super) fn kept_bytes(&self, handles: Range<u64>) -> u64 {
        self.kept
            .range(handles)
            .map(|item| u64::from(item.size))
            .sum()
    }

    pub(super) fn on_shelf(&self, shelf: &Shelf) -> impl Iterator<Item = &Kept> {
        let positions = shelf.file.id()..shelf.file.end.position;
        let items = self.kept.range(shelf.handles.clone());
        items.filter(move |item| positions.contains(&item.position))
    }

    /// Returns the items that the leader should move next. Moving them frees more than it writes,
    /// or merges files.
    pub fn to_shelve(&self) -> Vec<Kept> {
        let is_small = |shelf: &&Shelf| (shelf.file.len() as u64) < self.segment_bytes() / MERGED;
        let shelves = self.shelves.all.values();
        let merges = shelves.clone().filter(is_small).count() as u64 >= MERGED;
        let chosen = shelves.filter(|shelf| {
            let len = shelf.file.len() as u64;
            // Items that retention has removed must leave the disk.
            shelf.file.id() < SHELF_POSITIONS && shelf.live < len
                || 2 * shelf.live < len
                || merges && is_small(shelf)
        });
        let (mut bytes, max) = (0, MAX_MOVED_BYTES.min(self.segment_bytes()));
        let items = chosen
            .flat_map(|shelf| self.on_shelf(shelf))
            .take_while(|item| {
                let has_room = bytes < max;
                bytes += u64::from(item.size);
                has_room
            });
        items.copied().collect()
    }

    /// Moves the items with these handles and records, unless they have been finished since.
    pub(super) fn shelve(&mut self, handles: &[u64], records: &[u8], out: &mut Vec<Appended>) {
        let (mut moved, mut at) = (BTreeMap::new(), 0);
        for (handle, record) in handles.iter().zip(Record::all(records)) {
            if let Some(item) = self.kept(*handle)
                && records[at..].starts_with(&item.crc.to_le_bytes())
                && item.size as usize == record.size()
                && self.shelves.holding(&item).is_some()
                && moved.insert(*handle, (item, record)).is_none()
            {
                self.shelves.vacate(&item);
            }
            at += record.size();
        }
        self.add_shelf(moved.into_values(), out);
    }

    /// Writes a shelf of these records, and keeps their items with their new places.
    pub(super) fn add_shelf<'a>(
        &mut self,
        items: impl IntoIterator<Item = (Kept, Record<'a>)>,
        out: &mut Vec<Appended>,
    ) {
        let position = SHELF_POSITIONS + self.shelves.written;
        let (mut records, mut checksum) = (Vec::new(), 0);
        let (mut handles, mut offsets) = ([u64::MAX, 0], [u64::MAX, 0]);
        for (item, record) in items {
            let at = records.len();
            checksum = record.encode(checksum, &mut records);
            self.kept.put(Kept {
                position: position + at as u64,
                size: record.size() as u32,
                crc: crc(&records[at..]),
                ..item
            });
            for (range, number) in [(&mut handles, item.handle), (&mut offsets, record.offset)] {
                *range = [range[0].min(number), range[1].max(number.saturating_add(1))];
            }
        }
        let live = records.len() as u64;
        if live == 0 {
            return;
        }
        let [start, end] = [(offsets[0], position), (offsets[1], position + live)]
            .map(|(offset, position)| Place { offset, position });
        let shelf = Shelf {
            file: Segment {
                start,
                end,
                first_time: self.now,
                last_time: self.now,
                checksum,
            },
            handles: handles[0]..handles[1],
            live,
        };
        self.shelves.all.insert(position, shelf);
        self.shelves.written += live;
        self.shelves.live += live;
        out.push(Appended::whole_file(position, records));
    }
}

/// Returns the checksum of the encoded record with which `bytes` start.
pub(super) fn crc(bytes: &[u8]) -> u32 {
    u32::from_le_bytes(*bytes.first_chunk().expect("a record has a header"))
}
