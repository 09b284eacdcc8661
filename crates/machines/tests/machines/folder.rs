//! [`Folder`]: a member's files, for scripted histories.

use {
    core::sync::atomic::{AtomicBool, Ordering},
    mosaik_machines::{File, Job, RowPage, Store, Window},
    parking_lot::Mutex,
    std::{collections::BTreeMap, io, sync::Arc},
};

/// Runs jobs at once, and ends a generation after 256 bytes.
#[derive(Default)]
pub(crate) struct Folder {
    pub(crate) files: Mutex<BTreeMap<u128, Arc<Kept>>>,
    /// The member that supplies files.
    pub(crate) peer: Mutex<Option<Arc<Self>>>,
}

pub(crate) struct Kept {
    pub(crate) page: RowPage,
    is_damaged: AtomicBool,
}

impl Kept {
    fn page(&self) -> io::Result<&RowPage> {
        let is_intact = !self.is_damaged.load(Ordering::Relaxed);
        is_intact.ok_or(io::ErrorKind::InvalidData)?;
        Ok(&self.page)
    }
}

impl Folder {
    pub(crate) fn damage_all(&self) {
        for file in self.files.lock().values() {
            file.is_damaged.store(true, Ordering::Relaxed);
        }
    }

    /// Returns the files of which a replica has handles.
    pub(crate) fn in_use(&self) -> Vec<u128> {
        let files = self.files.lock();
        let used = files.iter().filter(|(_, file)| Arc::strong_count(file) > 1);
        used.map(|(id, _)| *id).collect()
    }
}

impl File for Kept {
    fn get(&self, key: &[u8], row: &mut Vec<u8>) -> io::Result<Option<bool>> {
        self.page()?.get(key, row)
    }

    fn read(&self, window: Window<'_>, out: &mut RowPage) -> io::Result<()> {
        self.page()?.read(window, out)
    }
}

impl Store for Folder {
    fn generation_bytes(&self, _: u32) -> usize {
        256
    }

    fn write(&self, id: u128, page: &RowPage) -> io::Result<Option<Arc<dyn File>>> {
        let mut files = self.files.lock();
        let file = files.entry(id).or_insert_with(|| {
            let (page, is_damaged) = (page.clone(), false.into());
            Arc::new(Kept { page, is_damaged })
        });
        file.is_damaged.store(false, Ordering::Relaxed);
        Ok(Some(file.clone()))
    }

    fn open(&self, id: u128) -> Option<Arc<dyn File>> {
        let file = self.files.lock().get(&id)?.clone();
        file.page().is_ok().then_some(file)
    }

    fn fetch(&self, id: u128) -> Option<RowPage> {
        let peer = self.peer.lock().clone()?;
        peer.files.lock().get(&id)?.page().ok().cloned()
    }

    fn spawn(&self, _: u32, job: Job) {
        job();
    }
}
