//! Shared helpers that create stores on real and simulated disks.
#![allow(dead_code, reason = "each test file uses its own part")]

use {
    mosaik_storage::{
        DiskOptions, DiskStore, Entry, GroupId, OpenError, WriteBatch, conformance::Fixture,
        faulty::SimulatedDisk,
    },
    std::{
        sync::Arc,
        task::{Wake, Waker},
        thread::{self, Thread},
    },
    testkit::TempDir,
};

pub(crate) const GROUP: GroupId = GroupId::from_u8(1);

pub(crate) struct OnDisk {
    name: &'static str,
    directories: Vec<TempDir>,
}

impl OnDisk {
    pub(crate) fn new(name: &'static str) -> Self {
        Self {
            name,
            directories: Vec::new(),
        }
    }
}

impl Fixture for OnDisk {
    type Store = DiskStore;

    fn fresh(&mut self) -> DiskStore {
        let directory = TempDir::new(self.name);
        let store = DiskStore::open(directory.path()).expect("an empty directory opens");
        self.directories.push(directory);
        store
    }

    fn reopen(&mut self, store: DiskStore) -> DiskStore {
        drop(store);
        let directory = self.directories.last().expect("a store was made");
        DiskStore::open(directory.path()).expect("a closed store opens")
    }
}

/// Returns options with a journal so small that it fills up after a few batches.
pub(crate) fn small_journal() -> DiskOptions {
    let mut options = DiskOptions::DEFAULT;
    options.journal_bytes = 16 << 10;
    options
}

pub(crate) fn try_open(disk: &Arc<SimulatedDisk>) -> Result<DiskStore, OpenError> {
    DiskStore::open_media(disk.media(), small_journal())
}

pub(crate) fn open(disk: &Arc<SimulatedDisk>) -> DiskStore {
    try_open(disk).expect("the store opens")
}

/// Creates stores on a simulated disk that loses power before each reopening.
pub(crate) struct OnSimulatedDisk {
    seed: u64,
    disk: Arc<SimulatedDisk>,
}

impl OnSimulatedDisk {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            seed,
            disk: Arc::new(SimulatedDisk::new(seed)),
        }
    }
}

impl Fixture for OnSimulatedDisk {
    type Store = DiskStore;

    fn fresh(&mut self) -> DiskStore {
        self.seed += 1;
        self.disk = Arc::new(SimulatedDisk::new(self.seed));
        open(&self.disk)
    }

    fn reopen(&mut self, store: DiskStore) -> DiskStore {
        self.disk.cut_power_after(0);
        drop(store);
        self.disk.restore_power();
        open(&self.disk)
    }
}

pub(crate) fn batch() -> WriteBatch {
    WriteBatch::new(GROUP)
}

pub(crate) fn entry(index: u64) -> Entry {
    Entry {
        index,
        term: 1 + index / 100,
        payload: format!("payload of {index}").into(),
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

pub(crate) fn unparks_this_thread() -> Waker {
    Waker::from(Arc::new(Unpark(thread::current())))
}
