//! [`Drives`]: the files of all members of a shard, and the [`Store`] through which each uses them.
//!
//! A file is durable once it has been written. What goes wrong, and when, is decided by `upkeep`.

use {
    crate::{File, Job, RowPage, Store, Window},
    core::cell::Cell,
    parking_lot::{Mutex, MutexGuard},
    std::{
        collections::BTreeMap,
        io,
        sync::{Arc, Weak},
    },
};

thread_local! {
    static IS_INSPECTING: Cell<bool> = const { Cell::new(false) };
}

/// Runs a check of the simulation's own, for which every file is intact.
pub(super) fn inspect<T>(check: impl FnOnce() -> T) -> T {
    struct Inspection;

    impl Drop for Inspection {
        fn drop(&mut self) {
            IS_INSPECTING.set(false);
        }
    }

    IS_INSPECTING.set(true);
    let _inspection = Inspection;
    check()
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Condition {
    Intact,
    /// The file opens, but cannot be read.
    Damaged,
    /// The file does not open either, as after a read has found the damage.
    Missing,
}

pub(super) struct Slot {
    page: Arc<RowPage>,
    pub(super) condition: Condition,
    handle: Weak<Handle>,
}

impl Slot {
    pub(super) fn is_open(&self) -> bool {
        self.handle.strong_count() > 0
    }
}

#[derive(Default)]
pub(super) struct Drive {
    pub(super) files: BTreeMap<u128, Slot>,
    /// The side of the network, and whether a process answers there.
    pub(super) link: (bool, bool),
    /// The jobs that the replica has started, each with the number of its failures.
    pub(super) jobs: Vec<(u32, Job)>,
    /// How many of the next reads fail.
    pub(super) failing_reads: u64,
    pub(super) is_full: bool,
    /// After how many more files the process crashes.
    pub(super) writes_left: Option<u64>,
    /// Whether a write has met that crash.
    pub(super) has_crashed: bool,
    /// The latest file that the replica has asked for, and that the drive has no trace of.
    pub(super) unknown: Option<u128>,
    pub(super) written: u64,
    pub(super) repaired: u64,
    pub(super) refused: u64,
}

impl Drive {
    pub(super) fn end_faults(&mut self) {
        (self.failing_reads, self.is_full, self.writes_left) = (0, false, None);
    }

    pub(super) fn crash(&mut self) {
        self.jobs.clear();
        (self.writes_left, self.has_crashed) = (None, false);
        for slot in self.files.values_mut() {
            slot.handle = Weak::new();
        }
    }

    pub(super) fn damaged(&self) -> Option<u128> {
        let mut files = self.files.iter();
        let (id, _) = files.find(|(_, slot)| slot.condition != Condition::Intact)?;
        Some(*id)
    }

    fn read(&mut self, id: u128) -> io::Result<Arc<RowPage>> {
        let slot = self.files.get_mut(&id).ok_or(io::ErrorKind::NotFound)?;
        if !IS_INSPECTING.get() {
            if slot.condition != Condition::Intact {
                slot.condition = Condition::Missing;
                return Err(io::ErrorKind::InvalidData.into());
            }
            if let Some(left) = self.failing_reads.checked_sub(1) {
                self.failing_reads = left;
                return Err(io::ErrorKind::TimedOut.into());
            }
        }
        Ok(Arc::clone(&slot.page))
    }
}

#[derive(Clone)]
pub(super) struct Drives(Arc<[Mutex<Drive>]>);

impl Drives {
    pub(super) fn new(members: usize) -> Self {
        Self((0..members).map(|_| Mutex::default()).collect())
    }

    pub(super) fn of(&self, node: usize) -> MutexGuard<'_, Drive> {
        self.0[node].lock()
    }
}

/// One member's view of the drives.
#[derive(Clone)]
pub(super) struct Folder {
    pub(super) drives: Drives,
    pub(super) node: usize,
    pub(super) generation_bytes: usize,
}

impl Folder {
    /// Gets a file from another member, unless this one has it. Returns whether it has it then.
    pub(super) fn obtain(&self, id: u128) -> bool {
        let copy = |page: RowPage| self.write(id, &page).is_ok();
        self.open(id).is_some() || self.fetch(id).is_some_and(copy)
    }
}

struct Handle(Folder, u128);

impl Handle {
    fn page(&self) -> io::Result<Arc<RowPage>> {
        self.0.drives.of(self.0.node).read(self.1)
    }
}

/// A read that fails leaves rubbish behind, which nobody may use.
impl File for Handle {
    fn get(&self, key: &[u8], row: &mut Vec<u8>) -> io::Result<Option<bool>> {
        let page = self.page().inspect_err(|_| row.fill(0xee))?;
        File::get(&*page, key, row)
    }

    fn read(&self, window: Window<'_>, out: &mut RowPage) -> io::Result<()> {
        let page = self.page();
        let page = page.inspect_err(|_| out.push(window.start, Some(&[0xee])))?;
        page.read(window, out)
    }
}

impl Store for Folder {
    fn generation_bytes(&self, _: u32) -> usize {
        self.generation_bytes
    }

    fn is_strict(&self) -> bool {
        true
    }

    fn write(&self, id: u128, page: &RowPage) -> io::Result<Option<Arc<dyn File>>> {
        let mut guard = self.drives.of(self.node);
        let drive = &mut *guard;
        drive.has_crashed |= drive.writes_left == Some(0);
        if drive.is_full || drive.has_crashed {
            drive.refused += 1;
            return Err(io::ErrorKind::StorageFull.into());
        }
        drive.writes_left = drive.writes_left.map(|left| left - 1);
        let slot = drive.files.entry(id).or_insert_with(|| {
            drive.written += 1;
            Slot {
                page: Arc::new(page.clone()),
                condition: Condition::Intact,
                handle: Weak::new(),
            }
        });
        drive.repaired += u64::from(slot.condition != Condition::Intact);
        slot.condition = Condition::Intact;
        drop(guard);
        Ok(self.open(id))
    }

    fn open(&self, id: u128) -> Option<Arc<dyn File>> {
        let mut drive = self.drives.of(self.node);
        let Some(slot) = drive.files.get_mut(&id) else {
            drive.unknown = Some(id);
            return None;
        };
        if slot.condition == Condition::Missing {
            return None;
        }
        let handle = slot.handle.upgrade();
        let handle = handle.unwrap_or_else(|| Arc::new(Handle(self.clone(), id)));
        slot.handle = Arc::downgrade(&handle);
        Some(handle)
    }

    fn fetch(&self, id: u128) -> Option<RowPage> {
        let (side, _) = self.drives.of(self.node).link;
        let mut peers = (0..self.drives.0.len()).filter(|peer| *peer != self.node);
        peers.find_map(|peer| {
            let mut drive = self.drives.of(peer);
            let page = (drive.link == (side, true)).then(|| drive.read(id).ok())??;
            Some(RowPage::clone(&page))
        })
    }

    fn spawn(&self, failures: u32, job: Job) {
        self.drives.of(self.node).jobs.push((failures, job));
    }
}
