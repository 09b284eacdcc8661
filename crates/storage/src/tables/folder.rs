//! [`Folder`]: the files of one group's tables.

use {
    super::{
        file::{self, Health, TableFile},
        file_name, parse_name,
    },
    crate::{create_private, disk::sync_with_ancestors},
    core::{
        sync::atomic::{AtomicBool, AtomicU64, Ordering},
        time::Duration,
    },
    parking_lot::{MappedMutexGuard, Mutex, MutexGuard, RwLock},
    std::{
        collections::BTreeMap,
        fs, io,
        path::{Path, PathBuf},
        sync::Arc,
    },
};

/// The extension of a file that is being written.
const UNFINISHED: &str = "new";

type Files = BTreeMap<u128, Arc<TableFile>>;

/// A directory that is created with its first file. Most methods block.
#[derive(Debug)]
pub struct Folder {
    path: PathBuf,
    /// `None` until the directory has been listed.
    files: Mutex<Option<Files>>,
    has_files: AtomicBool,
    is_closed: AtomicBool,
    /// Each write holds this for reading.
    writes: RwLock<()>,
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

impl Folder {
    /// Does no I/O.
    pub const fn new(path: PathBuf) -> Self {
        Self {
            path,
            files: Mutex::new(None),
            has_files: AtomicBool::new(false),
            is_closed: AtomicBool::new(false),
            writes: RwLock::new(()),
        }
    }

    /// Returns the directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns whether a file has been found or written. Does not block.
    pub fn has_files(&self) -> bool {
        self.has_files.load(Ordering::Relaxed)
    }

    fn files(&self) -> io::Result<MappedMutexGuard<'_, Files>> {
        let mut files = self.files.lock();
        if files.is_none() {
            *files = Some(self.list()?);
        }
        Ok(MutexGuard::map(files, Option::get_or_insert_default))
    }

    /// Finds the files, and removes what a crash has left.
    fn list(&self) -> io::Result<Files> {
        let mut files = Files::new();
        let entries = match fs::read_dir(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(files),
            entries => entries?,
        };
        for entry in entries {
            let path = entry?.path();
            match path.file_name().and_then(|name| parse_name(name.to_str()?)) {
                // A repair has left both the damaged file and its replacement.
                Some((id, _)) if files.get(&id).is_some_and(|other| other.check().is_ok()) => {
                    remove(&path)?;
                }
                Some((id, _)) => {
                    let other = files.insert(id, Arc::new(TableFile::new(path)));
                    other.map_or(Ok(()), |other| remove(&other.path()))?;
                }
                None if path.extension().is_some_and(|end| end == UNFINISHED) => remove(&path)?,
                None => {}
            }
        }
        // An earlier process may have ended just after a rename.
        sync_with_ancestors(&self.path)?;
        self.has_files.store(!files.is_empty(), Ordering::Relaxed);
        Ok(files)
    }

    /// Returns a file that is not known to be damaged. The file stays while the handle exists.
    pub fn open(&self, id: u128) -> io::Result<Option<Arc<TableFile>>> {
        let file = self.files()?.get(&id).cloned();
        Ok(file.filter(|file| !file.is_damaged()))
    }

    /// Durably writes ascending keys with their rows, unless the file with this id is intact. A
    /// damaged file is removed only once its replacement is durable.
    pub fn write<'a>(
        &self,
        id: u128,
        records: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    ) -> io::Result<Arc<TableFile>> {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        let _write = self.writes.read();
        if self.is_closed.load(Ordering::Acquire) {
            return Err(io::Error::other("the machine has stopped"));
        }
        if let Some(file) = self.open(id)?.filter(|file| file.check().is_ok()) {
            return Ok(file);
        }
        if !self.path.is_dir() {
            self.path.parent().map_or(Ok(()), create_private)?;
            create_private(&self.path)?;
        }
        let (process, count) = (std::process::id(), COUNT.fetch_add(1, Ordering::Relaxed));
        let unfinished = self.path.join(format!("{process}-{count}.{UNFINISHED}"));
        let written = file::write(&unfinished, records).and_then(|checksum| {
            let path = self.path.join(file_name(id, checksum));
            fs::rename(&unfinished, &path).map(|()| path)
        });
        // After a second failure, the next start removes the file.
        let path = written.inspect_err(|_| drop(remove(&unfinished)))?;
        sync_with_ancestors(&self.path).inspect_err(|_| drop(remove(&path)))?;
        let mut files = self.files()?;
        let file = files.entry(id);
        let file = file.or_insert_with(|| Arc::new(TableFile::new(path.clone())));
        let earlier = file.path();
        file.replace(path.clone());
        self.has_files.store(true, Ordering::Relaxed);
        if earlier != path {
            remove(&earlier)?;
        }
        Ok(Arc::clone(file))
    }

    /// Returns the ids of the files that have no handle.
    pub fn unused(&self) -> io::Result<Vec<u128>> {
        let files = self.files()?;
        let unused = files
            .iter()
            .filter(|(_, file)| Arc::strong_count(file) == 1);
        Ok(unused.map(|(id, _)| *id).collect())
    }

    /// Removes a file, unless it has a handle or `is_needed`. No handle can appear during that call.
    pub fn remove_unless(&self, id: u128, is_needed: impl FnOnce() -> bool) -> io::Result<()> {
        let mut files = self.files()?;
        let unused = files.get(&id).filter(|file| Arc::strong_count(file) == 1);
        if let Some(file) = unused.filter(|_| !is_needed()) {
            remove(&file.path())?;
            files.remove(&id);
        }
        Ok(())
    }

    /// Forgets the checks of the files that have since been changed or removed. Reads no file.
    pub fn notice_changes(&self) -> io::Result<()> {
        // A handle would keep the file from being removed, and the lock would delay reads.
        let describe =
            |(id, file): (&u128, &Arc<TableFile>)| (*id, file.path(), *file.stamp.lock());
        let mut all: Vec<_> = self.files()?.iter().map(describe).collect();
        all.retain(|(_, path, stamp)| file::stamp(path) != *stamp);
        let files = self.files()?;
        for file in all.iter().filter_map(|(id, ..)| files.get(id)) {
            *file.health.lock() = Health::Unchecked;
        }
        Ok(())
    }

    /// Returns the file whose check is most overdue, and whether it is unchecked. A check is due
    /// after `interval`.
    pub fn next_to_check(
        &self,
        interval: Duration,
    ) -> io::Result<Option<(u128, Arc<TableFile>, bool)>> {
        let checked_at = |file: &TableFile| match *file.health.lock() {
            Health::Unchecked => None,
            Health::Intact(at) => Some(at),
            Health::Damaged(at) => at,
        };
        let files = self.files()?;
        let all = files.iter().map(|(id, file)| (checked_at(file), *id, file));
        let oldest = all.min_by_key(|(at, ..)| *at);
        let due = oldest.filter(|(at, ..)| at.is_none_or(|at| at.elapsed() >= interval));
        Ok(due.map(|(at, id, file)| (id, Arc::clone(file), at.is_none())))
    }

    /// Makes later writes fail. Does not block.
    pub fn refuse_writes(&self) {
        self.is_closed.store(true, Ordering::Release);
    }

    /// Like [`Self::refuse_writes`], and waits for the writes that have begun.
    pub fn close(&self) {
        self.refuse_writes();
        drop(self.writes.write());
    }
}
