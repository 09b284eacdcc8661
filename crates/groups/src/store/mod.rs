//! Storage for logs, hard state and snapshots.
//!
//! All durable members of a node share one store and its fsyncs. Entries are opaque here.

mod chunks;
mod disk;
mod memory;
pub(super) mod offline;
pub(super) mod token_floor;

pub use disk::NodeStore;
use memory::MemoryLog;
pub(crate) use {
    chunks::{ChunkReader, ChunkWriter, Saved},
    disk::{Disk, DiskLog, Done, Opened, Purpose, fetch, open},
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
