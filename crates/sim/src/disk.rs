//! A simulated disk on which a crash may lose unsynced writes.
//!
//! A crash keeps a prefix of the unsynced writes, as the core's storage contract requires. Each
//! write is atomic here; the storage crate's tests cover partial writes.

use {
    crate::{chronicle::membership_of, machine::Machine, nemesis::Unsynced, rng::Rng},
    bytes::Bytes,
    mosaik_protocol::consensus::{
        Entry, HardState, Lineage, LogIndex, Member, Membership, Position, SnapshotMeta, Term,
        Write,
    },
    std::collections::VecDeque,
};

/// A stored snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot {
    /// The lineage in which the snapshot is valid.
    pub lineage: Lineage,
    /// The consensus metadata.
    pub meta: SnapshotMeta,
    /// The state machine after applying [`SnapshotMeta::last`].
    pub machine: Machine,
}

/// The content of a member's disk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Image {
    /// The hard state as the core encoded it.
    pub hard_state: Option<Bytes>,
    /// The decoded `hard_state`, or the default if none has been written.
    pub hard: HardState,
    /// The position just before the first entry.
    pub base: Position,
    /// The entries after `base`.
    pub entries: VecDeque<Entry>,
    /// The latest snapshot.
    pub snapshot: Option<Box<Snapshot>>,
    /// The memberships that the log holds, by index.
    pub memberships: Vec<(LogIndex, Membership)>,
}

impl Image {
    /// Returns the entry at `index`, if the log still holds it.
    pub fn entry(&self, index: LogIndex) -> Option<&Entry> {
        let offset = index.0.checked_sub(self.base.index.0 + 1)?;
        self.entries.get(usize::try_from(offset).ok()?)
    }

    /// The end of the log.
    pub fn last(&self) -> Position {
        self.entries.back().map_or(self.base, Entry::position)
    }

    /// Returns the snapshot, if it belongs to the stored lineage.
    pub fn valid_snapshot(&self) -> Option<&Snapshot> {
        let snapshot = self.snapshot.as_deref();
        snapshot.filter(|snapshot| snapshot.lineage == self.hard.lineage)
    }

    /// Returns the last index of [`Self::valid_snapshot`], or zero.
    pub fn snapshot_index(&self) -> LogIndex {
        self.valid_snapshot()
            .map_or_default(|snapshot| snapshot.meta.last.index)
    }

    /// Returns the highest index covered by the log or by a snapshot of the same lineage.
    pub fn covers(&self) -> LogIndex {
        self.last().index.max(self.snapshot_index())
    }

    /// Returns the term at `index`, which may be that of an entry or of `base`.
    pub fn term(&self, index: LogIndex) -> Option<Term> {
        if index == self.base.index {
            return Some(self.base.term);
        }
        self.entry(index).map(|entry| entry.term)
    }

    fn apply(&mut self, record: Record) {
        match record {
            Record::Snapshot(snapshot) => self.snapshot = Some(snapshot),
            Record::Core(Write::HardState(bytes)) => {
                let before = core::mem::take(&mut self.hard);
                self.hard = HardState::decode(bytes.clone()).expect("stored hard state decodes");
                // A member that moves straight to another lineage keeps its log, so relabel its
                // snapshot as belonging to the new lineage.
                if !self.hard.lineage.is_none()
                    && let Some(snapshot) = &mut self.snapshot
                    && snapshot.lineage == before.lineage
                {
                    snapshot.lineage = self.hard.lineage;
                }
                self.hard_state = Some(bytes);
            }
            Record::Core(Write::Truncate(from)) => {
                assert!(from > self.base.index, "truncation of compacted entries");
                while self.entries.back().is_some_and(|entry| entry.index >= from) {
                    self.entries.pop_back();
                }
                self.memberships.retain(|(index, _)| *index < from);
            }
            Record::Core(Write::Append(entries)) => {
                for entry in entries {
                    assert_eq!(entry.index, self.last().index.next(), "the log has no gaps");
                    assert!(
                        entry.term >= self.last().term,
                        "terms never decrease along a log"
                    );
                    if let Some(membership) = membership_of(&entry) {
                        self.memberships.push((entry.index, membership));
                    }
                    self.entries.push_back(entry);
                }
            }
            Record::Core(Write::Reset(position)) => {
                self.entries.clear();
                self.memberships.clear();
                self.base = position;
            }
            Record::Core(Write::Compact(upto)) => {
                while let Some(entry) = self.entries.pop_front_if(|entry| entry.index <= upto) {
                    self.base = entry.position();
                }
            }
            Record::Core(other) => unreachable!("unsupported write: {other:?}"),
        }
    }
}

/// An atomic write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// A write that the core requested.
    Core(Write),
    /// A snapshot that the driver stores.
    Snapshot(Box<Snapshot>),
}

/// The number of durable records that the journal holds before the tables take them over.
pub const JOURNAL_RECORDS: usize = 64;

/// The disk of one node.
#[derive(Clone, Debug, Default)]
pub struct Disk {
    durable: Image,
    written: Image,
    unsynced: VecDeque<Record>,
    /// The total number of records written.
    count: u64,
    /// The durable content without the records in `journal`.
    tables: Image,
    journal: VecDeque<Record>,
    /// Whether the store has evidence that it dropped a damaged end of its journal.
    pub is_suspect: bool,
}

impl Disk {
    /// Creates a disk from a backup. Clears `hard.member`, so that the invariant checks do not
    /// mistake the backup for the current disk of the member that it was taken from. The node
    /// sets the field again when it next writes its hard state.
    pub fn put_back(mut copy: Image) -> Self {
        copy.hard.member = Member::default();
        Self {
            durable: copy.clone(),
            tables: copy.clone(),
            written: copy,
            ..Self::default()
        }
    }

    /// Returns the synced content, which survives a crash.
    pub fn durable(&self) -> &Image {
        &self.durable
    }

    /// Returns the content including unsynced writes, as the running process sees it.
    pub fn written(&self) -> &Image {
        &self.written
    }

    /// Writes a record and returns its number. Pass that to [`Disk::sync`] to make it durable.
    pub fn write(&mut self, record: Record) -> u64 {
        self.written.apply(record.clone());
        self.unsynced.push_back(record);
        self.count += 1;
        self.count
    }

    /// Makes all records up to number `upto` durable.
    pub fn sync(&mut self, upto: u64) {
        let unsynced = self.unsynced.len() as u64;
        let synced = self.count - unsynced;
        self.make_durable(upto.saturating_sub(synced).min(unsynced) as usize);
    }

    fn make_durable(&mut self, count: usize) {
        for record in self.unsynced.drain(..count) {
            self.durable.apply(record.clone());
            self.journal.push_back(record);
        }
        let old = self.journal.len().saturating_sub(JOURNAL_RECORDS);
        for record in self.journal.drain(..old) {
            self.tables.apply(record);
        }
    }

    /// Loses up to `count` of the last durable records of a crashed node.
    pub fn lose_tail(&mut self, count: usize) {
        self.journal
            .truncate(self.journal.len().saturating_sub(count));
        self.durable = self.tables.clone();
        for record in &self.journal {
            self.durable.apply(record.clone());
        }
        self.written = self.durable.clone();
    }

    /// Simulates a crash, keeping the unsynced records that `unsynced` selects.
    pub fn crash(&mut self, unsynced: Unsynced, rng: &mut Rng) {
        let keep = match unsynced {
            Unsynced::Lost => 0,
            Unsynced::Torn => rng.below(self.unsynced.len() as u64 + 1) as usize,
            Unsynced::Kept => self.unsynced.len(),
        };
        self.make_durable(keep);
        self.unsynced.clear();
        self.written = self.durable.clone();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(index: u64, term: u64) -> Entry {
        Entry {
            index: LogIndex(index),
            term: Term(term),
            body: Bytes::from_static(b"x"),
        }
    }

    fn append(entries: impl IntoIterator<Item = Entry>) -> Record {
        Record::Core(Write::Append(entries.into_iter().collect()))
    }

    #[test]
    fn a_crash_keeps_what_was_synced_and_a_prefix_of_the_rest() {
        for seed in 0..50 {
            let mut disk = Disk::default();
            let first = disk.write(append([entry(1, 1)]));
            disk.write(append([entry(2, 1)]));
            disk.sync(first);
            disk.write(append([entry(3, 1)]));
            let last = |image: &Image| image.last().index.0;
            assert_eq!((last(disk.durable()), last(disk.written())), (1, 3));
            let mut torn = disk.clone();
            torn.crash(Unsynced::Torn, &mut Rng::new(seed));
            assert!((1..=3).contains(&last(torn.durable())));
            assert_eq!(torn.durable(), torn.written());
            disk.crash(Unsynced::Lost, &mut Rng::new(seed));
            assert_eq!(last(disk.written()), 1);
        }
    }

    #[test]
    fn truncation_compaction_and_reset_move_the_log() {
        let mut disk = Disk::default();
        disk.write(append([entry(1, 1), entry(2, 1)]));
        disk.write(Record::Core(Write::Truncate(LogIndex(2))));
        disk.write(append([entry(2, 2), entry(3, 2)]));
        assert_eq!(disk.written().term(LogIndex(2)), Some(Term(2)));
        disk.write(Record::Core(Write::Compact(LogIndex(2))));
        let base = Position::new(Term(2), LogIndex(2));
        assert_eq!(
            (disk.written().base, disk.written().entry(LogIndex(2))),
            (base, None)
        );
        let reset = Position::new(Term(4), LogIndex(9));
        disk.write(Record::Core(Write::Reset(reset)));
        assert_eq!(
            (disk.written().last(), disk.written().entries.len()),
            (reset, 0)
        );
    }
}
