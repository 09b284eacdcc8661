//! [`Medium`]: the file operations that the disk store uses. Tests replace them to inject faults.

use {
    super::{database::corrupt, queue::lock},
    mosaik_protocol::store::StoreError,
    redb::{BackendError, StorageBackend, backends::FileBackend},
    std::{
        fmt,
        fs::File,
        io,
        path::{Path, PathBuf},
        sync::{Arc, Mutex},
        time::{Duration, Instant},
    },
};

/// A random-access file. Written data survives a power failure only after [`sync`](Self::sync).
pub trait Medium: fmt::Debug + Send + Sync + 'static {
    /// The length in bytes.
    fn len(&self) -> io::Result<u64>;
    /// Returns `true` if the file is empty.
    fn is_empty(&self) -> io::Result<bool> {
        self.len().map(|len| len == 0)
    }
    /// Fills `out` with the data at `offset`, or fails with `UnexpectedEof`.
    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()>;
    /// Truncates the file, or extends it with zeros.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Writes all of `data` at `offset`. The range must lie within the file.
    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()>;
    /// Returns once everything written so far, and the length, would survive a power failure.
    fn sync(&self) -> io::Result<()>;
}

/// The files of a store.
#[derive(Clone, Debug)]
pub struct Media {
    /// Prefix of the file names in error messages, usually the directory.
    pub name: String,
    /// The redb database file, `groups.redb`.
    pub tables: Arc<dyn Medium>,
    /// The two files that make up the journal, `journal-0` and `journal-1`.
    pub journals: [Arc<dyn Medium>; 2],
}

/// Receives the duration of each successful [`Medium::sync`] of a store, on the thread that waited
/// for it.
pub type SyncObserver = Arc<dyn Fn(Duration) + Send + Sync>;

struct Observed {
    medium: Arc<dyn Medium>,
    observer: SyncObserver,
}

impl fmt::Debug for Observed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.medium.fmt(f)
    }
}

impl Medium for Observed {
    fn len(&self) -> io::Result<u64> {
        self.medium.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.medium.read(offset, out)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.medium.set_len(len)
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.medium.write(offset, data)
    }

    fn sync(&self) -> io::Result<()> {
        let started = Instant::now();
        self.medium.sync()?;
        (self.observer)(started.elapsed());
        Ok(())
    }
}

impl Media {
    /// Wraps the files so that their syncs are reported to `observer`.
    #[must_use]
    pub fn observed(self, observer: &SyncObserver) -> Self {
        let observed = |medium| {
            let observer = Arc::clone(observer);
            Arc::new(Observed { medium, observer }) as Arc<dyn Medium>
        };
        Self {
            name: self.name,
            tables: observed(self.tables),
            journals: self.journals.map(observed),
        }
    }

    /// Rewrites and syncs all files, so that the disk matches the page cache after a failed fsync.
    pub(super) fn rewrite(&self) -> io::Result<()> {
        let mut piece = vec![0; 1 << 20];
        for medium in self.journals.iter().chain([&self.tables]) {
            let (mut at, len) = (0, medium.len()?);
            while at < len {
                let piece_len = piece.len().min((len - at) as usize);
                let piece = &mut piece[..piece_len];
                medium.read(at, piece)?;
                medium.write(at, piece)?;
                at += piece_len as u64;
            }
            medium.sync()?;
        }
        Ok(())
    }

    pub(super) fn named_journals(&self) -> [(Arc<dyn Medium>, String); 2] {
        [0, 1].map(|number| {
            let name = Path::new(&self.name).join(JOURNALS[number]);
            (
                Arc::clone(&self.journals[number]),
                name.display().to_string(),
            )
        })
    }

    pub(super) fn tables_name(&self) -> String {
        Path::new(&self.name).join(TABLES).display().to_string()
    }
}

pub(super) const TABLES: &str = "groups.redb";
pub(super) const JOURNALS: [&str; 2] = ["journal-0", "journal-1"];

/// Name of the marker file that records a failed fsync until the store's files are rewritten.
///
/// After such a failure, the OS may keep the unwritten pages cached and treat them as clean. The
/// marker only has to last as long as the page cache, so it is not synced.
pub(super) const UNSYNCED: &str = "unsynced";

/// A file in the file system.
#[derive(Debug)]
pub struct FileMedium {
    file: FileBackend,
    /// A second handle to the file, used only on Apple systems to sync with [`super::sync_file`].
    sync_handle: Option<File>,
    unsynced: PathBuf,
}

impl FileMedium {
    /// Opens a file for reading and writing. With `create`, creates it if it does not exist, and
    /// empties it if it does.
    pub fn open(path: &Path, create: bool) -> io::Result<Self> {
        let file = super::private::options()
            .read(true)
            .create(create)
            .truncate(create)
            .open(path)?;
        #[cfg(unix)]
        super::private::restrict(&file)?;
        Self::of(file, path)
    }

    pub(super) fn open_to_read(path: &Path) -> io::Result<Self> {
        Self::of(File::open(path)?, path)
    }

    fn of(file: File, path: &Path) -> io::Result<Self> {
        let sync_handle = cfg!(target_vendor = "apple")
            .then(|| file.try_clone())
            .transpose()?;
        let file = FileBackend::new(file);
        let unsynced = path.with_file_name(UNSYNCED);
        Ok(Self {
            file,
            sync_handle,
            unsynced,
        })
    }
}

impl Medium for FileMedium {
    fn len(&self) -> io::Result<u64> {
        Ok(self.file.len()?)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        Ok(self.file.read(offset, out)?)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        Ok(self.file.set_len(len)?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        Ok(self.file.write(offset, data)?)
    }

    fn sync(&self) -> io::Result<()> {
        let synced = match &self.sync_handle {
            Some(file) => super::sync_file(file),
            None => self.file.sync_data().map_err(io::Error::from),
        };
        synced.inspect_err(|_| {
            // Best effort: the sync error is returned even if the marker file cannot be created.
            let _ = super::private::options()
                .create(true)
                .truncate(true)
                .open(&self.unsynced);
        })
    }
}

/// The first I/O error that occurred on a file.
#[derive(Debug)]
struct Fault {
    operation: &'static str,
    error: io::Error,
}

/// Wraps the database file for redb. After the first failed write, it refuses all further
/// writes. It also records the I/O error, because redb's own errors do not include it.
#[derive(Clone, Debug)]
pub(super) struct Watched {
    medium: Arc<dyn Medium>,
    fault: Arc<Mutex<Option<Fault>>>,
}

impl Watched {
    pub(super) fn new(medium: Arc<dyn Medium>) -> Self {
        Self {
            medium,
            fault: Arc::default(),
        }
    }

    /// Refuses all further writes.
    pub(super) fn seal(&self) {
        lock(&self.fault).get_or_insert_with(|| Fault {
            operation: "use after a fatal error",
            error: io::Error::other("the file is sealed"),
        });
    }

    fn watch<T>(
        &self,
        operation: &'static str,
        run: impl FnOnce(&dyn Medium) -> io::Result<T>,
    ) -> io::Result<T> {
        let copy = |error: &io::Error| io::Error::new(error.kind(), error.to_string());
        let mut fault = lock(&self.fault);
        if let Some(earlier) = &*fault {
            return Err(copy(&earlier.error));
        }
        run(&*self.medium).inspect_err(|error| {
            let error = copy(error);
            *fault = Some(Fault { operation, error });
        })
    }

    /// Converts a redb error to a [`StoreError`], using the recorded I/O failure if there is one.
    pub(super) fn error(&self, file: &str, error: redb::Error) -> StoreError {
        match (error, &*lock(&self.fault)) {
            (redb::Error::Corrupted(what), _) => corrupt(file, "b-tree", what),
            (redb::Error::Io(error), None) if error.kind() == io::ErrorKind::InvalidData => {
                // redb reports a wrong magic number as `InvalidData`.
                corrupt(file, "byte 0", error.to_string())
            }
            (redb::Error::Io(error), None) if error.kind() == io::ErrorKind::UnexpectedEof => {
                let what = "the file is shorter than its header says";
                corrupt(file, "end of file", what)
            }
            (_, Some(fault)) => medium_error(file, fault.operation, &fault.error),
            (redb::Error::Io(error), None) => io_error(file, "read", &error),
            (other, None) => io_error(file, "transaction", &io::Error::other(other.to_string())),
        }
    }
}

pub(super) fn io_error(file: &str, operation: &'static str, error: &io::Error) -> StoreError {
    StoreError::Io {
        file: file.to_owned(),
        operation,
        kind: error.kind(),
        detail: error.to_string(),
    }
}

/// Converts the error of a [`Medium`], whose disk may be full.
pub(super) fn medium_error(file: &str, operation: &'static str, error: &io::Error) -> StoreError {
    // Never report a failed fsync as the recoverable `NoSpace`, because it is unknown which
    // data reached the disk.
    if is_full(error.kind()) && operation != "fsync" {
        let file = file.to_owned();
        return StoreError::NoSpace { file };
    }
    io_error(file, operation, error)
}

pub(super) fn is_full(kind: io::ErrorKind) -> bool {
    matches!(
        kind,
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded | io::ErrorKind::FileTooLarge
    )
}

impl StorageBackend for Watched {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.medium.len()?)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        Ok(self.medium.read(offset, out)?)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        Ok(self.watch("resize", |medium| medium.set_len(len))?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(self.watch("fsync", Medium::sync)?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        Ok(self.watch("write", |medium| medium.write(offset, data))?)
    }
}
