//! State shared between a store's handles and its threads.

use {
    super::{
        OpenError,
        database::{Database, corrupt, guard},
        lock::DirectoryLock,
        medium::Medium,
        pipeline::Pipeline,
        queue::{Queue, lock},
        record::NodeRecord,
        reserve::Reserve,
    },
    mosaik_protocol::store::{GroupId, StoreError},
    std::{
        collections::{BTreeMap, BTreeSet},
        path::Path,
        sync::{
            Arc, Mutex, OnceLock,
            atomic::{AtomicU64, Ordering},
        },
        thread,
        time::{Duration, Instant},
    },
};

/// How long reads wait for the applier to reopen the file.
const REOPEN_TIMEOUT: Duration = Duration::from_secs(2);
const REOPEN_POLL_INTERVAL: Duration = Duration::from_millis(5);

#[derive(Debug)]
pub(super) struct Shared {
    /// The open database. `None` after the store has stopped, or after a full disk until the
    /// applier reopens the file.
    database: Mutex<Option<Arc<Database>>>,
    /// How often a full disk has forced the file to be reopened.
    reopenings: AtomicU64,
    /// The number of copies that are being made. See `attachments::Copying`.
    pub(super) copies: AtomicU64,
    status: Mutex<Status>,
    pub(super) queue: Queue,
    pub(super) pipeline: Pipeline,
    pub(super) file: String,
    medium: Mutex<Arc<dyn Medium>>,
    pub(super) cache_bytes: usize,
    pub(super) scrubbing: Mutex<()>,
    pub(super) observer: OnceLock<super::scrub::Observer>,
    /// Declared last, so that the directory lock is released only after the file is closed.
    pub(super) home: Home,
}

/// A store's directory lock and reserved disk space. Both are unset if it has no directory.
#[derive(Debug, Default)]
pub(super) struct Home {
    /// Disk space reserved for the tables.
    pub(super) reserve: Option<Reserve>,
    pub(super) lock: Option<DirectoryLock>,
    /// Whether the store is read-only, in which case it rejects batches and collects no garbage.
    pub(super) is_read_only: bool,
}

#[derive(Debug, Default)]
struct Status {
    store: Option<StoreError>,
    groups: BTreeMap<GroupId, StoreError>,
    verified: BTreeSet<GroupId>,
}

impl Shared {
    pub(super) fn new(
        database: Database,
        medium: Arc<dyn Medium>,
        cache_bytes: usize,
        queue: Queue,
        pipeline: Pipeline,
        home: Home,
    ) -> Self {
        Self {
            file: database.file().to_owned(),
            database: Mutex::new(Some(Arc::new(database))),
            reopenings: AtomicU64::new(0),
            copies: AtomicU64::new(0),
            status: Mutex::default(),
            queue,
            pipeline,
            medium: Mutex::new(medium),
            scrubbing: Mutex::default(),
            observer: OnceLock::new(),
            cache_bytes,
            home,
        }
    }

    pub(super) fn database(&self) -> Result<Arc<Database>, StoreError> {
        if let Some(error) = &lock(&self.status).store {
            return Err(error.clone());
        }
        let database = lock(&self.database).clone();
        database.ok_or_else(|| self.no_space())
    }

    pub(super) fn no_space(&self) -> StoreError {
        let file = self.file.clone();
        StoreError::NoSpace { file }
    }

    /// Reads from the tables without waiting for them to catch up with the journal.
    pub(super) fn read<T>(
        &self,
        run: impl Fn(&Database) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        let mut since = None;
        loop {
            let (result, is_current) = match self.database() {
                Ok(database) => {
                    let result = guard(&self.file, || run(&database));
                    (result, self.is_current(&database))
                }
                Err(error) => (Err(error), true),
            };
            // Retry for a while: after a full disk, reads fail until the applier reopens the file.
            if matches!(result, Err(StoreError::NoSpace { .. }))
                && since.get_or_insert_with(Instant::now).elapsed() < REOPEN_TIMEOUT
            {
                thread::sleep(REOPEN_POLL_INTERVAL);
            } else if is_current {
                return result;
            }
        }
    }

    /// Reads from the tables once they contain everything that is in the journal now.
    pub(super) fn read_applied<T>(
        &self,
        run: impl Fn(&Database) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        self.read(|database| {
            // Wait for the journal to be applied only after acquiring `database`. If we waited
            // first, the file could be reopened in between, which can roll back applied commits.
            self.pipeline.wait_applied()?;
            run(database)
        })
    }

    /// Returns `true` if `database` is still the open instance. A full disk causes a reopen, after
    /// which pages read through the old instance may have been overwritten.
    pub(super) fn is_current(&self, database: &Arc<Database>) -> bool {
        let current = lock(&self.database);
        current
            .as_ref()
            .is_some_and(|current| Arc::ptr_eq(current, database))
    }

    /// While this stays the same, an instance that a scrub has replaced can still be read.
    pub(super) fn reopenings(&self) -> u64 {
        self.reopenings.load(Ordering::Acquire)
    }

    pub(super) fn directory(&self) -> &Path {
        Path::new(&self.file).parent().unwrap_or(Path::new(""))
    }

    /// Fails if a writer has opened the directory in the meantime. That can happen to a read-only
    /// store, which holds no lock if the directory had no lock file.
    pub(super) fn check_lock(&self) -> Result<(), OpenError> {
        self.home.lock.as_ref().map_or(Ok(()), DirectoryLock::check)
    }

    /// Reopens the file, which reverts non-durable commits. Must not be called after a failed
    /// fsync.
    ///
    /// Returns the store's metadata, and whether opening required freeing the reserved disk
    /// space.
    pub(super) fn reopen(&self) -> Result<(NodeRecord, bool), StoreError> {
        // Hold the lock throughout, so that reads wait until the file is open again.
        let mut current = lock(&self.database);
        *current = None;
        self.reopenings.fetch_add(1, Ordering::AcqRel);
        let open = || Database::open(&lock(&self.medium), &self.file, self.cache_bytes);
        let mut is_released = false;
        let opened = match (open(), &self.home.reserve) {
            (Err(OpenError::Store(StoreError::NoSpace { .. })), Some(reserve))
                if reserve.release()? =>
            {
                is_released = true;
                open()
            }
            (opened, _) => opened,
        };
        match opened {
            Ok((database, node, _)) => {
                *current = Some(Arc::new(database));
                Ok((node, is_released))
            }
            Err(OpenError::Store(error)) => Err(error),
            Err(other) => Err(corrupt(&self.file, "header", other.to_string())),
        }
    }

    /// Continues with a scrubbed copy of the tables.
    pub(super) fn replace(&self, database: Database, medium: Arc<dyn Medium>) {
        let old = {
            let mut current = lock(&self.database);
            *lock(&self.medium) = medium;
            current.replace(Arc::new(database))
        };
        // Closing takes time, during which reads must not wait.
        drop(old);
    }

    pub(super) fn forget(&self, group: GroupId) {
        lock(&self.status).verified.remove(&group);
    }

    /// Stops the store because of `error`. Nothing writes to the file from now on.
    pub(super) fn stop(&self, error: &StoreError) {
        let mut status = lock(&self.status);
        status.store.get_or_insert_with(|| error.stopped());
        if let Some(database) = lock(&self.database).take() {
            database.seal();
        }
    }

    /// Stops the store, and fails those who wait for the tables.
    pub(super) fn give_up(&self, error: &StoreError) {
        self.stop(error);
        self.pipeline.set_blocked(error.stopped());
    }

    pub(super) fn give_up_if_fatal(&self, error: &StoreError) {
        if error.is_fatal() {
            self.give_up(error);
        }
    }

    pub(super) fn stop_group(&self, group: GroupId, error: &StoreError) {
        lock(&self.status)
            .groups
            .entry(group)
            .or_insert_with(|| error.stopped());
    }

    /// Returns the error that stopped the store or this group, if either has stopped.
    pub(super) fn stopped(&self, group: GroupId) -> Option<StoreError> {
        let status = lock(&self.status);
        status
            .store
            .as_ref()
            .or_else(|| status.groups.get(&group))
            .cloned()
    }

    pub(super) fn is_verified(&self, group: GroupId) -> bool {
        lock(&self.status).verified.contains(&group)
    }

    pub(super) fn set_verified(&self, group: GroupId) {
        lock(&self.status).verified.insert(group);
    }
}
