//! Online backup and restore, both of which copy a store record by record.
//!
//! All groups are read from one snapshot of the tables, so the copy has a prefix of the store's writes.
//! Freed pages are not reused until the copy ends. Every record is verified, and
//! unused records are skipped.
//!
//! The copy is an ordinary store with a new journal. An [`Origin`] record marks it as a copy,
//! wherever its files are moved (see `place`). The tables have a temporary name until everything is
//! durable, so a partial copy cannot be opened.

use {
    super::{
        attachments::{Copying, Folder, Transfer, create_folder},
        database::{Database, Reader, corrupt, guard},
        journal::Journal,
        lock::{Access, COPYING, DirectoryLock, LOCK, OpenError, failed, media, sync_directory},
        medium::{JOURNALS, TABLES},
        read,
        record::{self, GroupRecord, NodeRecord, Origin, RecordKey, Space},
        shared::Shared,
        store::random_id,
    },
    crate::{create_private, segments, tables},
    mosaik_protocol::store::{GroupId, StoreError},
    std::{
        collections::BTreeSet,
        fs::{self, File},
        io::{self, Write},
        mem,
        path::{Path, PathBuf},
        sync::Arc,
    },
    thiserror::Error,
};

/// Records are written to the copy in transactions of about this size.
const TRANSACTION_BYTES: usize = 4 << 20;
/// Bytes written between durable commits. Bounds the memory held by non-durable commits.
const DURABLE_BYTES: usize = 64 << 20;
const CACHE_BYTES: usize = 16 << 20;

/// Statistics of a completed backup or restore.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackUp {
    /// The number of groups.
    pub groups: u64,
    /// The number of log entries and snapshot chunks.
    pub records: u64,
    /// The size of these records, in bytes.
    pub bytes: u64,
}

/// A backup or restore failed. The partial copy is removed.
#[derive(Debug, Error)]
#[error("{} was not copied to {}: {reason}", from.display(), to.display())]
#[non_exhaustive]
pub struct BackUpError {
    /// The directory of the store.
    pub from: Box<Path>,
    /// The target directory.
    pub to: Box<Path>,
    /// The cause of the failure.
    pub reason: BackUpFailure,
}

/// Why a store was not copied.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum BackUpFailure {
    /// The target directory is not empty. Its contents are unchanged.
    #[error("the target directory already contains {found}; choose a new or empty directory")]
    Occupied {
        /// The name of one entry in the directory.
        found: String,
    },
    /// The target disk is full, or the source store cannot apply its journal because its own disk
    /// is full.
    #[error("the disk of {file} is full")]
    NoSpace {
        /// The file that could not be written.
        file: String,
    },
    /// The caller cancelled the copy.
    #[error("the copy was cancelled")]
    GivenUp,
    /// The source store is damaged, missing or in use by another process, or the target is in use.
    #[error(transparent)]
    Open(OpenError),
}

impl From<OpenError> for BackUpFailure {
    fn from(error: OpenError) -> Self {
        match error {
            OpenError::Store(StoreError::NoSpace { file }) => Self::NoSpace { file },
            other => Self::Open(other),
        }
    }
}

impl From<StoreError> for BackUpFailure {
    fn from(error: StoreError) -> Self {
        OpenError::from(error).into()
    }
}

struct Target {
    directory: PathBuf,
    is_new: bool,
    lock: DirectoryLock,
}

impl Target {
    fn take(directory: &Path) -> Result<Self, BackUpFailure> {
        let is_new = is_free(directory)?;
        let lock = DirectoryLock::take(directory)?;
        // Check again: another process may have written here before we took the lock.
        is_free(directory)?;
        Ok(Self {
            directory: directory.to_owned(),
            is_new,
            lock,
        })
    }

    /// Removes a failed copy. Deletes the database file first and the `COPYING` file after all
    /// other data, so that an interrupted removal leaves nothing that can be opened as a store.
    fn clear(self, beside: &[&str]) -> io::Result<()> {
        let files = [TABLES].iter().chain(beside).chain(&JOURNALS);
        for name in files.chain(&[segments::DIRECTORY, tables::DIRECTORY, COPYING, LOCK]) {
            let path = self.directory.join(name);
            match if path.is_dir() {
                fs::remove_dir_all(path)
            } else {
                fs::remove_file(path)
            } {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        // On some file systems, a removed file stays in its directory until it is closed.
        drop(self.lock);
        if self.is_new {
            fs::remove_dir(&self.directory)?;
        }
        Ok(())
    }
}

/// Entries allowed in a target directory. `lost+found` exists if the target is a volume's root.
const ALLOWED: [&str; 2] = [LOCK, "lost+found"];

/// Fails if the directory has entries other than [`ALLOWED`]. Returns `true` if it does not exist.
pub(super) fn is_free(directory: &Path) -> Result<bool, BackUpFailure> {
    let listed = match fs::read_dir(directory) {
        Ok(listed) => listed,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(true),
        Err(error) => return Err(failed(directory, "list", &error).into()),
    };
    for entry in listed {
        let entry = entry.map_err(|error| failed(directory, "list", &error))?;
        if !ALLOWED.iter().any(|name| entry.file_name() == *name) {
            let found = entry.file_name().display().to_string();
            return Err(BackUpFailure::Occupied { found });
        }
    }
    Ok(false)
}

/// Writes a store into a new directory. `content` adds the groups, the files of topics and tables, and
/// the files named in `beside`. It returns the size of the topics' and tables' files.
pub(super) fn copy(
    from: &Shared,
    origin: Origin,
    to: &Path,
    beside: &[&str],
    wanted: &dyn Fn() -> bool,
    content: impl FnOnce(&mut Copy) -> Result<u64, StoreError>,
) -> Result<BackUp, BackUpFailure> {
    let target = Target::take(to)?;
    let copied = match fill(from, origin, to, content) {
        Err(_) if !wanted() => Err(BackUpFailure::GivenUp),
        copied => copied,
    };
    if copied.is_err() {
        // Report the copy's error, not the cleanup's. Leftover files cannot be opened as a store.
        let _ = target.clear(beside);
    }
    copied
}

fn fill(
    from: &Shared,
    origin: Origin,
    to: &Path,
    content: impl FnOnce(&mut Copy) -> Result<u64, StoreError>,
) -> Result<BackUp, BackUpFailure> {
    let unfinished = to.join(COPYING);
    super::private::options()
        .create_new(true)
        .open(&unfinished)
        .map_err(|error| failed(&unfinished, "create", &error))?;
    sync_directory(to)?;
    let media = media(to, COPYING, Access::Create)?;
    let source = from.database()?.node()?;
    Journal::initialize(&media.named_journals(), source.journal_bytes)?;

    let name = unfinished.display().to_string();
    let mut copy = Copy::new(Database::create(&media.tables, &name, CACHE_BYTES)?);
    let file_bytes = content(&mut copy)?;
    let mut copied = copy.finish(origin, source)?;
    copied.bytes += file_bytes;
    media
        .tables
        .sync()
        .map_err(|error| failed(&unfinished, "fsync", &error))?;

    from.check_lock()?;
    let tables = to.join(TABLES);
    fs::rename(&unfinished, &tables).map_err(|error| failed(&tables, "rename", &error))?;
    sync_directory(to)?;
    Ok(copied)
}

/// Reads a topic's file, and verifies it if it has a seal.
pub(super) fn read_segment(path: &Path) -> Result<Vec<u8>, StoreError> {
    let bytes = fs::read(path).map_err(|error| failed(path, "read", &error))?;
    if segments::breaks_its_seal(&bytes) {
        let file = path.display().to_string();
        let position = format!("byte {}", segments::verify(&bytes).0);
        return Err(corrupt(&file, position, "an item's checksum differs"));
    }
    Ok(bytes)
}

/// Durably writes a file that only its owner can read.
pub(super) fn write_private(path: &Path, bytes: &[u8]) -> Result<(), StoreError> {
    let mut options = super::private::options();
    let opened = options.create(true).truncate(true).open(path);
    let written = opened.and_then(|mut file| {
        file.write_all(bytes)?;
        super::sync_file(&file)
    });
    written.map_err(|error| failed(path, "write", &error))
}

fn check_wanted(wanted: &dyn Fn() -> bool) -> Result<(), StoreError> {
    if wanted() {
        return Ok(());
    }
    let reason = "the copy was cancelled".to_owned();
    Err(StoreError::Stopped { reason })
}

/// Copies and verifies the topics' files, and returns their size.
fn copy_segments(from: &Path, to: &Path, wanted: &dyn Fn() -> bool) -> Result<u64, StoreError> {
    check_wanted(wanted)?;
    if from.is_file() {
        let bytes = read_segment(from)?;
        return write_private(to, &bytes).map(|()| bytes.len() as u64);
    }
    let entries = match fs::read_dir(from).and_then(Iterator::collect::<io::Result<Vec<_>>>) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(0),
        entries => entries.map_err(|error| failed(from, "list", &error))?,
    };
    create_private(to).map_err(|error| failed(to, "create", &error))?;
    let bytes = entries
        .iter()
        .map(|it| copy_segments(&it.path(), &to.join(it.file_name()), wanted))
        .sum();
    sync_directory(to)?;
    bytes
}

/// Gives the copy `to` these files of a group's tables, and returns their size.
fn copy_tables(
    mut from: Folder,
    ids: &BTreeSet<u128>,
    to: &Path,
    how: Transfer,
    wanted: &dyn Fn() -> bool,
) -> Result<u64, StoreError> {
    let (folder, mut bytes) = (create_folder(to, from.group)?, 0);
    for id in ids {
        check_wanted(wanted)?;
        bytes += from.transfer(*id, &folder, how)?;
    }
    sync_directory(&folder)?;
    Ok(bytes)
}

pub(super) fn copy_beside(from: &Path, to: &Path, beside: &[&str]) -> Result<(), StoreError> {
    for name in beside {
        let (from, to) = (from.join(name), to.join(name));
        let mut source = match File::open(&from) {
            Ok(source) => source,
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            Err(error) => return Err(failed(&from, "open", &error)),
        };
        let file = copy_file(&mut source, &to).map_err(|error| failed(&to, "copy", &error))?;
        let synced = super::sync_file(&file);
        synced.map_err(|error| failed(&to, "fsync", &error))?;
    }
    Ok(())
}

/// Copies the contents and permissions of `source`, and returns the copy still open for writing.
///
/// Windows can only sync a writable handle, and a read-only copy could not be reopened to get one.
fn copy_file(source: &mut File, to: &Path) -> io::Result<File> {
    let mut options = super::private::options();
    options.create(true).truncate(true);
    let mut file = options.open(to)?;
    io::copy(source, &mut file)?;
    file.set_permissions(source.metadata()?.permissions())?;
    Ok(file)
}

pub(super) struct Copy {
    database: Database,
    copied: BackUp,
    /// The copy's next unused key prefix ([`Space`]): one more than the highest one copied.
    next_space: u64,
    waiting: Vec<(RecordKey, Vec<u8>)>,
    waiting_groups: Vec<([u8; 33], Vec<u8>)>,
    waiting_bytes: usize,
    undurable_bytes: usize,
    /// The files that the snapshots list, for each group that has any.
    listed: Vec<(GroupId, BTreeSet<u128>)>,
}

impl Copy {
    fn new(database: Database) -> Self {
        Self {
            database,
            copied: BackUp::default(),
            next_space: 0,
            waiting: Vec::new(),
            waiting_groups: Vec::new(),
            waiting_bytes: 0,
            undurable_bytes: 0,
            listed: Vec::new(),
        }
    }

    /// Copies a whole store, and any existing files named in `beside`. Returns the size of the topics'
    /// and tables' files. Aborts when `wanted` returns `false`.
    pub(super) fn take_store(
        &mut self,
        from: &Arc<Shared>,
        to: &Path,
        beside: &[&str],
        how: Transfer,
        wanted: &dyn Fn() -> bool,
    ) -> Result<u64, StoreError> {
        let _copying = Copying::begin(from);
        self.take_all(from, wanted)?;
        // After the groups, so that the files have every item that their snapshots list.
        let mut bytes = copy_segments(
            &from.directory().join(segments::DIRECTORY),
            &to.join(segments::DIRECTORY),
            wanted,
        )?;
        for (group, ids) in &self.listed {
            bytes += copy_tables(Folder::new(from.directory(), *group), ids, to, how, wanted)?;
        }
        copy_beside(from.directory(), to, beside)?;
        Ok(bytes)
    }

    fn take_all(&mut self, from: &Shared, wanted: &dyn Fn() -> bool) -> Result<(), StoreError> {
        let _tables_stay = super::queue::lock(&from.scrubbing);
        let database = from.database()?;
        // Get the `database` handle before waiting for the journal to be applied. If we waited
        // first, the file could be reopened in between, which can roll back applied commits.
        from.pipeline.wait_applied()?;
        let reader = guard(&from.file, || database.read())?;
        for group in guard(&from.file, || read::groups_in(&database, &reader))? {
            self.take(from, (&database, &reader), group, wanted)?;
        }
        Ok(())
    }

    fn take(
        &mut self,
        from: &Shared,
        (database, reader): (&Arc<Database>, &Reader),
        group: GroupId,
        wanted: &dyn Fn() -> bool,
    ) -> Result<(), StoreError> {
        let (record, ids) = guard(&from.file, || {
            let record = read::visit(database, reader, group, |key, value| {
                check_wanted(wanted)?;
                self.put(key, value)
            })?;
            Ok::<_, StoreError>((record, read::attachments(database, reader, group)?))
        })?;
        if !from.is_current(database) {
            // A full disk forced the file to be reopened, so the records just read may be invalid.
            return Err(from.no_space());
        }
        if let Some(stopped) = from.stopped(group) {
            return Err(stopped);
        }
        if !ids.is_empty() {
            self.listed.push((group, BTreeSet::from_iter(ids)));
        }
        record.map_or(Ok(()), |record| self.put_group(group, &record))
    }

    /// Returns the key prefixes for the next group that [`Self::put_group`] gets.
    pub(super) fn free_spaces(&self) -> [Space; 3] {
        [0, 1, 2].map(|offset| Space(self.next_space + offset))
    }

    pub(super) fn put_group(
        &mut self,
        group: GroupId,
        record: &GroupRecord,
    ) -> Result<(), StoreError> {
        let spaces = [record.log, record.chunks, record.staging];
        let [Space(log), Space(chunks), Space(staging)] = spaces;
        self.next_space = self.next_space.max(log.max(chunks).max(staging) + 1);
        self.copied.groups += 1;
        let value = record::encode_group(&group, record, &mut Vec::new()).to_vec();
        self.waiting_bytes += value.len();
        self.waiting_groups.push((record::group_key(&group), value));
        self.flush_if_large()
    }

    pub(super) fn put(&mut self, key: RecordKey, value: &[u8]) -> Result<(), StoreError> {
        self.waiting.push((key, value.to_vec()));
        self.waiting_bytes += value.len();
        self.copied.records += 1;
        self.copied.bytes += value.len() as u64;
        self.flush_if_large()
    }

    fn flush_if_large(&mut self) -> Result<(), StoreError> {
        if self.waiting_bytes < TRANSACTION_BYTES {
            return Ok(());
        }
        self.flush()
    }

    fn flush(&mut self) -> Result<(), StoreError> {
        self.undurable_bytes += mem::take(&mut self.waiting_bytes);
        let durable = self.undurable_bytes >= DURABLE_BYTES;
        if durable {
            self.undurable_bytes = 0;
        }
        let records = mem::take(&mut self.waiting);
        let groups = mem::take(&mut self.waiting_groups);
        self.database.insert(&records, &groups, durable)
    }

    /// Writes the remaining records and the store's metadata, and closes the tables.
    fn finish(mut self, origin: Origin, source: NodeRecord) -> Result<BackUp, StoreError> {
        self.flush()?;
        let node = NodeRecord {
            next_space: self.next_space,
            applied: 0,
            id: random_id(),
            ..source
        };
        self.database.complete(node, Some(origin))?;
        self.database.close()?;
        Ok(self.copied)
    }
}
