//! Storage for logs, hard state and snapshots.
//!
//! All durable members of a node share one store and its fsyncs. Entries are opaque here.

mod chunks;
mod disk;
mod memory;
pub(super) mod offline;
pub(super) mod token_floor;

pub use disk::NodeStore;
pub(crate) use {
    chunks::{ChunkReader, ChunkWriter, Saved},
    disk::{Disk, DiskLog, Done, Opened, Purpose, fetch, open},
};
use {
    memory::MemoryLog,
    mosaik_protocol::consensus::{Entry, LogIndex, Write},
};

#[derive(Debug)]
pub(crate) enum Store {
    Memory(MemoryLog),
    Disk(DiskLog),
}

impl Store {
    pub(crate) fn memory() -> Self {
        Self::Memory(MemoryLog::default())
    }
}

impl MemoryLog {
    pub(crate) fn persist(&mut self, writes: Vec<Write>) {
        for write in writes {
            self.write(write);
        }
    }

    pub(crate) fn fetch(&self, from: LogIndex, upto: LogIndex, max_bytes: usize) -> Vec<Entry> {
        self.read(from, upto, max_bytes)
    }
}
