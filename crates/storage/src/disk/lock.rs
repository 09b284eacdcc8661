//! The directory of a store: locking it, and creating its files.

use {
    super::{
        database::corrupt,
        medium::{FileMedium, JOURNALS, Media, Medium, TABLES, UNSYNCED, io_error, is_full},
        view::View,
    },
    mosaik_protocol::store::StoreError,
    std::{
        fs::{self, File, TryLockError},
        io,
        path::{Path, PathBuf},
        sync::Arc,
        thread,
        time::{Duration, Instant},
    },
    thiserror::Error,
};

/// Temporary name of a new store's database file, used until it and the journal are
/// durable. The final name thus marks a complete store, in which a missing file indicates
/// corruption.
const UNFINISHED: &str = "groups.redb.new";
pub(super) const LOCK: &str = "LOCK";
/// Locked by a writer while it waits for readers. File locks are not fair, so readers that overlap
/// would otherwise keep the writer out for ever.
const WAITING: &str = "LOCK.waiting";
/// How long opening a store waits for read-only users to release the lock, so that a monitoring
/// tool does not make a service fail to start.
const READER_TIMEOUT: Duration = Duration::from_secs(10);
/// Name of the database file while a backup or restore writes it. It marks the copy as incomplete.
pub(super) const COPYING: &str = "groups.redb.copying";

/// Why a disk store could not be opened.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum OpenError {
    /// Another store has the directory open, in this process or in another.
    #[error("{} is in use by another store", directory.display())]
    Locked {
        /// The directory.
        directory: PathBuf,
    },
    /// Another copy of this store, or its original, is in use on this machine.
    #[error(
        "{} holds the same store as another directory, which is in use on this machine: one is a \
         copy of the other, and both would be the same node. Stop the other one, or start this one \
         from an empty directory",
        directory.display()
    )]
    Copied {
        /// The directory.
        directory: PathBuf,
    },
    /// The directory holds an incomplete backup or restore, for example after a crash.
    #[error(
        "{} contains an incomplete store: the copy was interrupted. Remove the directory and copy \
         the store again",
        directory.display()
    )]
    Unfinished {
        /// The directory.
        directory: PathBuf,
    },
    /// A read-only open found no store in the directory, or no such directory.
    #[error("there is no store in {}", directory.display())]
    Missing {
        /// The directory.
        directory: PathBuf,
    },
    /// The disk is full. No data is lost, and the store can be opened once space is freed.
    #[error(
        "the disk of {} is full, and opening the store takes up to {needed_bytes} bytes: make room \
         there, and try again",
        directory.display()
    )]
    NoSpace {
        /// The store's directory.
        directory: PathBuf,
        /// An upper bound on the free space needed to open the store.
        needed_bytes: u64,
    },
    /// A newer version of this crate wrote the file.
    #[error("{file} has format {found}, this program reads up to {newest}")]
    UnknownFormat {
        /// The file.
        file: String,
        /// The file's format version.
        found: u16,
        /// The newest version that this program can read.
        newest: u16,
    },
    /// The file is damaged, or the disk failed. The files are unchanged.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Creates a directory that only its owner can access (mode 0700 on Unix).
///
/// An existing directory is left unchanged. Missing parents are created with default permissions.
pub fn create_private(directory: &Path) -> io::Result<()> {
    if let Some(parent) = directory.parent() {
        fs::create_dir_all(parent)?;
    }
    let builder = &mut fs::DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(builder, 0o700);
    match builder.create(directory) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists && directory.is_dir() => Ok(()),
        created => created,
    }
}

/// A lock on a directory, held until it is dropped. The operating system releases it when the
/// process ends.
#[derive(Debug)]
pub(super) struct DirectoryLock {
    directory: PathBuf,
    /// `None` if the store was opened read-only and the directory has no lock file.
    file: Option<File>,
}

impl DirectoryLock {
    pub(super) fn take(directory: &Path) -> Result<Self, OpenError> {
        create_private(directory).map_err(|error| failed(directory, "create", &error))?;
        let path = directory.join(LOCK);
        let file = super::private::options()
            .create(true)
            .truncate(false)
            .open(&path);
        let file = file.map_err(|error| failed(&path, "open", &error))?;
        let deadline = Instant::now() + READER_TIMEOUT;
        let mut waiting = None;
        let locked = loop {
            let locked = file.try_lock();
            let is_held = matches!(locked, Err(TryLockError::WouldBlock));
            // Retry while readers hold the lock, but fail at once if a writer does. To tell them
            // apart, try a shared lock, which only a writer blocks. Closing the probe releases it.
            let has_only_readers =
                || File::open(&path).is_ok_and(|probe| probe.try_lock_shared().is_ok());
            if !is_held || !has_only_readers() || Instant::now() >= deadline {
                break locked;
            }
            waiting = waiting.or_else(|| WaitingWriter::announce(directory));
            thread::sleep(Duration::from_millis(5));
        };
        Self::held(file, locked, directory)
    }

    /// Takes a shared lock, which excludes writers, without modifying the directory.
    pub(super) fn share(directory: &Path) -> Result<Self, OpenError> {
        let path = directory.join(LOCK);
        match File::open(&path) {
            Ok(file) => {
                let locked = if WaitingWriter::exists(directory) {
                    Err(TryLockError::WouldBlock)
                } else {
                    file.try_lock_shared()
                };
                Self::held(file, locked, directory)
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self {
                directory: directory.to_owned(),
                file: None,
            }),
            Err(error) => Err(failed(&path, "open", &error).into()),
        }
    }

    /// Fails if the store was opened read-only without a lock file, and a writer has since
    /// created that file.
    pub(super) fn check(&self) -> Result<(), OpenError> {
        let path = self.directory.join(LOCK);
        let found = self.file.is_none() && path.try_exists().unwrap_or(true);
        if found {
            return Err(OpenError::Locked {
                directory: self.directory.clone(),
            });
        }
        Ok(())
    }

    fn held(
        file: File,
        locked: Result<(), TryLockError>,
        directory: &Path,
    ) -> Result<Self, OpenError> {
        match locked {
            Ok(()) => Ok(Self {
                directory: directory.to_owned(),
                file: Some(file),
            }),
            Err(TryLockError::WouldBlock) => Err(OpenError::Locked {
                directory: directory.to_owned(),
            }),
            Err(TryLockError::Error(error)) => {
                Err(failed(&directory.join(LOCK), "lock", &error).into())
            }
        }
    }
}

/// Keeps new readers out of a directory until it is dropped.
struct WaitingWriter {
    path: PathBuf,
    _lock: File,
}

impl WaitingWriter {
    /// Returns `None` on failure, such as a full disk. The writer then waits without priority.
    fn announce(directory: &Path) -> Option<Self> {
        let path = directory.join(WAITING);
        let mut options = super::private::options();
        let file = options.create(true).truncate(false).open(&path).ok()?;
        file.try_lock().ok()?;
        Some(Self { path, _lock: file })
    }

    fn exists(directory: &Path) -> bool {
        File::open(directory.join(WAITING))
            .is_ok_and(|file| matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)))
    }
}

impl Drop for WaitingWriter {
    fn drop(&mut self) {
        // A file that stays behind has no effect, because it is not locked.
        let _ = fs::remove_file(&self.path);
    }
}

pub(super) fn open_files_read_only(directory: &Path) -> Result<Media, OpenError> {
    let tables = directory.join(TABLES);
    if !exists(&tables)? {
        refuse_remains(directory, &tables)?;
        return Err(OpenError::Missing {
            directory: directory.to_owned(),
        });
    }
    Ok(media(directory, TABLES, Access::View)?)
}

/// Opens the files in a locked directory. If there are none, `initialize` fills new ones.
pub(super) fn open_files(
    directory: &Path,
    initialize: impl FnOnce(&Media) -> Result<(), OpenError>,
) -> Result<Media, OpenError> {
    let tables = directory.join(TABLES);
    if !exists(&tables)? {
        refuse_remains(directory, &tables)?;
        initialize(&media(directory, UNFINISHED, Access::Create)?)?;
        let unfinished = directory.join(UNFINISHED);
        fs::rename(unfinished, &tables).map_err(|error| failed(&tables, "rename", &error))?;
        sync_directory(directory)?;
    }
    let media = media(directory, TABLES, Access::Use)?;
    let unsynced = directory.join(UNSYNCED);
    if unsynced.try_exists().unwrap_or(true) {
        let again = media.rewrite();
        again.map_err(|error| failed(directory, "rewrite after a failed fsync", &error))?;
        let removed = fs::remove_file(&unsynced);
        removed.map_err(|error| failed(&unsynced, "remove", &error))?;
    }
    Ok(media)
}

/// Checks a directory that has no database file. Fails if it holds an interrupted copy or a
/// non-empty journal. A new store creates its database file before it writes to the journal, so
/// such a journal means that the database file was lost.
fn refuse_remains(directory: &Path, tables: &Path) -> Result<(), OpenError> {
    let len = |name: &str| match fs::metadata(directory.join(name)) {
        Ok(metadata) => Ok(Some(metadata.len())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(failed(&directory.join(name), "find", &error)),
    };
    if len(COPYING)?.is_some() {
        return Err(OpenError::Unfinished {
            directory: directory.to_owned(),
        });
    }
    if len(UNFINISHED)?.is_some() {
        return Ok(());
    }
    for name in JOURNALS {
        if len(name)?.is_some_and(|len| len > 0) {
            let file = tables.display().to_string();
            let what = format!("the file is missing, but {name} exists");
            return Err(corrupt(&file, "directory", what).into());
        }
    }
    Ok(())
}

/// Moves the files of a closed store, unchanged, into a new subdirectory and returns its path.
pub(super) fn set_aside(directory: &Path) -> Result<PathBuf, OpenError> {
    let _lock = DirectoryLock::take(directory)?;
    let mut number = 1_u32;
    let kept = loop {
        let kept = directory.join(format!("damaged-{number}"));
        match fs::create_dir(&kept) {
            Ok(()) => break kept,
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => number += 1,
            Err(error) => return Err(failed(&kept, "create", &error).into()),
        }
    };
    // Move the database file last. After a crash midway, the next open then finds a database
    // without its journal and reports the store as damaged.
    for name in [
        crate::segments::DIRECTORY,
        crate::tables::DIRECTORY,
        JOURNALS[0],
        JOURNALS[1],
        UNFINISHED,
        COPYING,
        TABLES,
    ] {
        let file = directory.join(name);
        match fs::rename(&file, kept.join(name)) {
            Ok(()) => {}
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(failed(&file, "rename", &error).into()),
        }
    }
    sync_directory(&kept)?;
    Ok(kept)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    /// Creates the files, truncating existing ones.
    Create,
    Use,
    /// Opens the files read-only and keeps writes in memory.
    View,
}

pub(super) fn media(directory: &Path, tables: &str, access: Access) -> Result<Media, StoreError> {
    let open = |name: &str| -> Result<Arc<dyn Medium>, StoreError> {
        let path = directory.join(name);
        let opened = match access {
            Access::Create => FileMedium::open(&path, true).map(|file| Arc::new(file) as _),
            Access::Use => FileMedium::open(&path, false).map(|file| Arc::new(file) as _),
            Access::View => FileMedium::open_to_read(&path)
                .and_then(|file| View::new(Arc::new(file)))
                .map(|view| Arc::new(view) as _),
        };
        opened.map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => {
                let file = path.display().to_string();
                corrupt(&file, "directory", "the file is missing")
            }
            _ => failed(&path, "open", &error),
        })
    };
    let name = directory.display().to_string();
    let journals = [open(JOURNALS[0])?, open(JOURNALS[1])?];
    Ok(Media {
        name,
        tables: open(tables)?,
        journals,
    })
}

#[cfg(unix)]
pub(crate) fn sync_with_ancestors(directory: &Path) -> io::Result<()> {
    // Sync the ancestors too, because the directory and its parents may have just been created.
    for (above, directory) in directory.canonicalize()?.ancestors().enumerate() {
        match File::open(directory).and_then(|directory| super::sync_file(&directory)) {
            // Stop at an inaccessible ancestor, because we did not create anything in it.
            Err(error) if above > 0 && error.kind() == io::ErrorKind::PermissionDenied => break,
            // An ancestor may be on a file system that does not support syncing directories.
            Err(error) if above > 0 && error.kind() == io::ErrorKind::InvalidInput => break,
            synced => synced?,
        }
    }
    Ok(())
}

/// Does nothing, because `File::open` cannot open directories outside Unix.
#[cfg(not(unix))]
pub(crate) fn sync_with_ancestors(_directory: &Path) -> io::Result<()> {
    Ok(())
}

pub(super) fn sync_directory(directory: &Path) -> Result<(), StoreError> {
    sync_with_ancestors(directory).map_err(|error| failed(directory, "fsync", &error))
}

pub(super) fn exists(path: &Path) -> Result<bool, StoreError> {
    path.try_exists()
        .map_err(|error| failed(path, "find", &error))
}

pub(super) fn remove_if_present(path: &Path) -> Result<(), StoreError> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(failed(path, "remove", &error))
        }
        _ => Ok(()),
    }
}

pub(super) fn failed(path: &Path, operation: &'static str, error: &io::Error) -> StoreError {
    let file = path.display().to_string();
    if is_full(error.kind()) {
        return StoreError::NoSpace { file };
    }
    io_error(&file, operation, error)
}
