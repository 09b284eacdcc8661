//! [`Disk`]: a member's store, on which a crash keeps a prefix of the unsynced writes.

use {
    super::Random,
    bytes::Bytes,
    mosaik_protocol::consensus::{
        Entry, HardState, LogIndex, Position, Restored, SnapshotMeta, Write,
    },
    std::{collections::VecDeque, rc::Rc},
};

pub(super) struct Snapshot {
    pub(super) meta: SnapshotMeta,
    pub(super) bytes: Vec<u8>,
    /// The files of its tables.
    pub(super) files: Vec<u128>,
}

#[derive(Clone)]
pub(super) enum Record {
    Core(Write),
    Snapshot(Rc<Snapshot>),
}

#[derive(Clone, Default)]
struct Image {
    hard_state: Option<Bytes>,
    entries: VecDeque<Entry>,
    snapshot: Option<Rc<Snapshot>>,
}

impl Image {
    fn apply(&mut self, record: Record) {
        match record {
            Record::Snapshot(snapshot) => self.snapshot = Some(snapshot),
            Record::Core(Write::HardState(bytes)) => self.hard_state = Some(bytes),
            Record::Core(Write::Append(entries)) => self.entries.extend(entries),
            Record::Core(Write::Truncate(from)) => self.entries.truncate(self.count_before(from)),
            Record::Core(Write::Compact(upto)) => {
                self.entries.drain(..self.count_before(upto.next()));
            }
            Record::Core(Write::Reset(position)) => {
                self.entries.clear();
                self.snapshot.take_if(|_| position == Position::ZERO);
            }
            Record::Core(other) => unreachable!("the disk lacks the write {other:?}"),
        }
    }

    fn count_before(&self, index: LogIndex) -> usize {
        self.entries.partition_point(|entry| entry.index < index)
    }
}

#[derive(Default)]
pub(super) struct Disk {
    durable: Image,
    /// What the running process sees.
    written: Image,
    unsynced: VecDeque<Record>,
}

impl Disk {
    pub(super) fn write(&mut self, record: Record) {
        self.written.apply(record.clone());
        self.unsynced.push_back(record);
    }

    /// Makes the oldest `count` unsynced records durable.
    pub(super) fn sync(&mut self, count: usize) {
        for record in self.unsynced.drain(..count) {
            self.durable.apply(record);
        }
    }

    pub(super) fn crash(&mut self, random: &mut Random) {
        self.sync(random.index(self.unsynced.len() + 1));
        self.unsynced.clear();
        self.written = self.durable.clone();
    }

    pub(super) const fn snapshot(&self) -> Option<&Rc<Snapshot>> {
        self.written.snapshot.as_ref()
    }

    /// Returns the snapshots from which the member may start after a crash.
    pub(super) fn snapshots(&self) -> impl Iterator<Item = &Rc<Snapshot>> {
        let staged = self.unsynced.iter().filter_map(|record| match record {
            Record::Snapshot(snapshot) => Some(snapshot),
            Record::Core(_) => None,
        });
        staged.chain(&self.durable.snapshot)
    }

    /// Returns the entries from `from` to `upto`, or none if the log lacks `from`.
    pub(super) fn read(&self, from: LogIndex, upto: LogIndex, max_bytes: usize) -> Vec<Entry> {
        let entries = self
            .written
            .entries
            .range(self.written.count_before(from)..);
        let (mut read, mut bytes) = (Vec::new(), 0);
        for (entry, index) in entries.zip(from.0..=upto.0) {
            bytes += entry.body.len();
            if entry.index.0 != index || bytes > max_bytes && !read.is_empty() {
                break;
            }
            read.push(entry.clone());
        }
        read
    }

    pub(super) fn restored(&self) -> Restored {
        let hard_state = self.written.hard_state.clone();
        Restored {
            hard_state: hard_state
                .map(|bytes| HardState::decode(bytes).expect("the core has encoded it")),
            snapshot: self.snapshot().map(|snapshot| snapshot.meta.clone()),
            entries: self.written.entries.iter().cloned().collect(),
            place: 1,
            backup: 0,
        }
    }
}
