//! [`DiskStore`]: a handle to the store in a directory.

use {
    super::{
        applier::Applier,
        attachments::Transfer,
        claim::Claim,
        copy::{self, BackUp, BackUpError, BackUpFailure},
        database::Database,
        frame::StoreId,
        journal::Journal,
        lock::{DirectoryLock, OpenError, failed, open_files, open_files_read_only, set_aside},
        medium::{Media, SyncObserver, io_error},
        pipeline::Pipeline,
        place,
        queue::{Mailbox, Pending, Queue, Reply, Slot, lock},
        read,
        record::{FORMAT, NodeRecord, Origin},
        reserve::{Reserve, space_for},
        scrub::{self, Order},
        shared::{Home, Shared},
        shortage::Shortage,
        view::View,
        writer::Writer,
    },
    crate::checked_size,
    bytes::Bytes,
    core::{ops::RangeInclusive, task::Waker},
    mosaik_protocol::store::{
        Completion, Entry, GroupId, GroupState, LogStore, StoreError, StoreLimits, SubmitError,
        Token, WriteBatch,
    },
    std::{
        fmt,
        hash::{BuildHasher, Hasher, RandomState},
        io,
        panic::{AssertUnwindSafe, catch_unwind},
        path::{Path, PathBuf},
        sync::{Arc, Mutex},
        thread::{self, JoinHandle},
    },
};

/// Settings of a disk store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DiskOptions {
    /// Limits on queued writes.
    pub limits: StoreLimits,
    /// Size of the page cache for the tables, in bytes. With less than four times `journal_bytes`, a checkpoint writes pages
    /// repeatedly. Default: 32 MiB.
    pub cache_bytes: usize,
    /// Size of each of the two journal files of a new store, in bytes. A batch that does not
    /// fit extends the file. Crash recovery reads the journal, so a larger one takes longer to
    /// recover. Default: 8 MiB.
    pub journal_bytes: u64,
}

impl DiskOptions {
    /// The default values, as given for each field.
    pub const DEFAULT: Self = Self {
        limits: StoreLimits::DEFAULT,
        cache_bytes: 32 << 20,
        journal_bytes: 8 << 20,
    };
}

impl Default for DiskOptions {
    fn default() -> Self {
        Self::DEFAULT
    }
}

/// A durable store: one journal and one set of tables for all groups, in a directory that only one
/// store can open at a time.
///
/// Clones are handles to the same store. Each has its own tokens and completions. When the last
/// handle is dropped, the store writes everything that was submitted and closes its files.
///
/// # Errors
/// - A failed fsync stops the store. Each group gets [`StoreError::Io`] once and
///   [`StoreError::Stopped`] from then on. The store does not touch the file again.
/// - If the disk is full, batches fail with [`StoreError::NoSpace`]. Everything stored can still be
///   read, and batches are accepted again once there is room. A store in a directory keeps some space
///   in reserve, so that it can be opened again on a full disk. See also [`Self::shortage`] and
///   [`Self::essential`].
/// - Opening a store discards a last commit that a crash interrupted. Any other damage is an error
///   that names the file and position. Damage to the last commits looks like a power failure, so they
///   are discarded too, and reported by [`Self::damaged_tail`].
pub struct DiskStore {
    shared: Arc<Shared>,
    mailbox: Arc<Mailbox>,
    next_token: u64,
    is_essential: bool,
    place: Arc<Place>,
    damaged_tail: Option<Arc<StoreError>>,
    /// Stops the writer when the last handle is dropped.
    thread: Arc<Thread>,
}

impl fmt::Debug for DiskStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DiskStore")
            .field("file", &self.shared.file)
            .finish_non_exhaustive()
    }
}

/// The state used to detect copies of the store. See [`DiskStore::place`].
struct Place {
    directory: Option<PathBuf>,
    /// The id of the original store and, if this store is a copy, the id of the copy.
    origin: Origin,
    number: Mutex<Option<u64>>,
    claim: Mutex<Option<Claim>>,
}

impl Place {
    const fn new(origin: Origin, directory: Option<PathBuf>) -> Self {
        Self {
            directory,
            origin,
            number: Mutex::new(None),
            claim: Mutex::new(None),
        }
    }
}

struct Thread {
    shared: Arc<Shared>,
    /// The writer and applier threads, in the order in which they exit.
    handles: Mutex<Vec<JoinHandle<()>>>,
}

impl Drop for Thread {
    fn drop(&mut self) {
        self.shared.queue.close();
        for handle in lock(&self.handles).drain(..) {
            // `run_thread` has already handled any panic by stopping the store.
            let _ = handle.join();
        }
    }
}

impl Clone for DiskStore {
    fn clone(&self) -> Self {
        Self {
            shared: Arc::clone(&self.shared),
            mailbox: Arc::default(),
            next_token: 0,
            is_essential: false,
            place: Arc::clone(&self.place),
            damaged_tail: self.damaged_tail.clone(),
            thread: Arc::clone(&self.thread),
        }
    }
}

impl DiskStore {
    /// Opens the store in a directory. Creates the directory and the store if they do not exist.
    pub fn open(directory: impl AsRef<Path>) -> Result<Self, OpenError> {
        Self::open_with(directory, DiskOptions::DEFAULT)
    }

    /// Like [`Self::open`], but reports to `observer` how long each fsync takes.
    pub fn open_observed(
        directory: impl AsRef<Path>,
        observer: &SyncObserver,
    ) -> Result<Self, OpenError> {
        Self::open_directory(directory.as_ref(), DiskOptions::DEFAULT, |media| {
            media.observed(observer)
        })
        .inspect(|store| {
            store
                .shared
                .observer
                .get_or_init(|| scrub::Observer(Arc::clone(observer)));
        })
    }

    /// Like [`Self::open`], but uses `options` instead of the default settings.
    pub fn open_with(directory: impl AsRef<Path>, options: DiskOptions) -> Result<Self, OpenError> {
        Self::open_directory(directory.as_ref(), options, |media| media)
    }

    fn open_directory(
        directory: &Path,
        options: DiskOptions,
        through: impl FnOnce(Media) -> Media,
    ) -> Result<Self, OpenError> {
        // The working directory may change while the store is open.
        let absolute = std::path::absolute(directory);
        let directory = absolute.as_deref().unwrap_or(directory);
        let directory_lock = DirectoryLock::take(directory)?;
        scrub::clear(directory)?;
        let opened = open_files(directory, |media| initialize(media, options)).and_then(|media| {
            let reserve = Reserve::find(directory)?;
            let home = Home {
                reserve: Some(reserve),
                lock: Some(directory_lock),
                is_read_only: false,
            };
            Self::start(through(media), options, home)
        });
        let mut store = opened.map_err(|error| match error {
            OpenError::Store(StoreError::NoSpace { .. }) => no_space(directory, options),
            other => other,
        })?;
        let directory = Some(directory.to_owned());
        store.place = Arc::new(Place::new(store.place.origin, directory));
        if store.damaged_tail.is_some() {
            store.suspect_all()?;
        }
        Ok(store)
    }

    /// Returns where opening found and dropped damaged commits at the end of the journal. They may
    /// have been acknowledged, unless a power failure tore them. A killed process leaves none.
    pub fn damaged_tail(&self) -> Option<&StoreError> {
        self.damaged_tail.as_deref()
    }

    /// Opens the store in a directory read-only, without modifying any file.
    ///
    /// Reads and [`back_up`](Self::back_up) work as usual. Batches fail with [`StoreError::Io`] of
    /// kind [`ReadOnlyFilesystem`](io::ErrorKind::ReadOnlyFilesystem). Crash recovery happens in
    /// memory and needs about the size of the journal.
    ///
    /// Fails with [`OpenError::Missing`] if there is no store, and with [`OpenError::Locked`] if
    /// the store is open for writing. [`open`](Self::open) waits up to 10 s for read-only users to
    /// close the store.
    pub fn open_read_only(directory: impl AsRef<Path>) -> Result<Self, OpenError> {
        let directory = directory.as_ref();
        let directory_lock = DirectoryLock::share(directory)?;
        let media = open_files_read_only(directory)?;
        let home = Home {
            reserve: None,
            lock: Some(directory_lock),
            is_read_only: true,
        };
        Self::start(media, DiskOptions::DEFAULT, home)
    }

    /// Copies the store into a new directory while it is in use.
    ///
    /// The copy contains every write acknowledged before the call. Writes can continue during the
    /// backup: each group is copied from a consistent snapshot. The result is an ordinary store
    /// that is marked as a copy, so its [place id](Self::place) differs from the original's
    /// wherever its files are moved.
    ///
    /// The directory must be empty or not exist; nothing is overwritten. On failure, the partial
    /// copy is removed. After a crash, opening it fails with [`OpenError::Unfinished`].
    ///
    /// Blocks until the copy is durable. Needs 32 MiB of memory, or more for larger records.
    pub fn back_up(&self, directory: impl AsRef<Path>) -> Result<BackUp, BackUpError> {
        self.back_up_with(directory, &[])
    }

    /// Like [`back_up`](Self::back_up), but also copies the files named in `beside` from the
    /// store's directory.
    ///
    /// Missing files are skipped. The backup is complete only once all existing ones are
    /// copied.
    pub fn back_up_with(
        &self,
        directory: impl AsRef<Path>,
        beside: &[&str],
    ) -> Result<BackUp, BackUpError> {
        self.back_up_while(directory, beside, &|| true)
    }

    /// Like [`back_up_with`](Self::back_up_with), but can be cancelled.
    ///
    /// `wanted` is called for every record. If it returns `false`, the backup fails with
    /// [`BackUpFailure::GivenUp`].
    pub fn back_up_while(
        &self,
        directory: impl AsRef<Path>,
        beside: &[&str],
        wanted: &dyn Fn() -> bool,
    ) -> Result<BackUp, BackUpError> {
        let to = directory.as_ref();
        self.write_copy(to, beside, wanted, |copy| {
            copy.take_store(&self.shared, to, beside, Transfer::Copy, wanted)
        })
    }

    /// Like [`back_up_with`](Self::back_up_with), but makes hard links to the files of machines'
    /// tables where it can, without verifying those files. For setting data aside on the same disk.
    #[doc(hidden)]
    pub fn back_up_linked(&self, to: &Path, beside: &[&str]) -> Result<BackUp, BackUpError> {
        self.write_copy(to, beside, &|| true, |copy| {
            copy.take_store(&self.shared, to, beside, Transfer::Link, &|| true)
        })
    }

    /// Returns the ids of the files that a group's installed snapshot lists, as of every write that
    /// was acknowledged before the call. There are none without the group or a snapshot. Blocks.
    #[doc(hidden)]
    pub fn attachments(&self, group: GroupId) -> Result<Vec<u128>, StoreError> {
        self.read(group, |database| {
            read::attachments(database, &database.read()?, group)
        })
    }

    pub(super) const fn shared(&self) -> &Arc<Shared> {
        &self.shared
    }

    /// Writes a store that counts as a copy of this one. See [`copy::copy`].
    pub(super) fn write_copy(
        &self,
        to: &Path,
        beside: &[&str],
        wanted: &dyn Fn() -> bool,
        content: impl FnOnce(&mut copy::Copy) -> Result<u64, StoreError>,
    ) -> Result<BackUp, BackUpError> {
        let from = self.shared.directory();
        let origin = Origin {
            store: self.place.origin.store,
            copy: random_number(),
        };
        let copied = copy::copy(&self.shared, origin, to, beside, wanted, content);
        copied.map_err(|reason| refused(from, to, reason))
    }

    /// Restores the store in `backup` into a new directory, leaving `backup` unchanged.
    ///
    /// Every record is verified. Fails if the new directory is not empty, or if the source is
    /// damaged, incomplete or in use. Otherwise behaves like [`back_up`](Self::back_up).
    pub fn restore(
        backup: impl AsRef<Path>,
        directory: impl AsRef<Path>,
    ) -> Result<BackUp, BackUpError> {
        Self::restore_with(backup, directory, &[])
    }

    /// Like [`restore`](Self::restore), but also copies the files named in `beside` from the backup
    /// directory. Missing files are skipped.
    pub fn restore_with(
        backup: impl AsRef<Path>,
        directory: impl AsRef<Path>,
        beside: &[&str],
    ) -> Result<BackUp, BackUpError> {
        Self::restore_while(backup, directory, beside, &|| true)
    }

    /// Like [`restore_with`](Self::restore_with), but cancelled when `wanted` returns `false`. See
    /// [`back_up_while`](Self::back_up_while).
    pub fn restore_while(
        backup: impl AsRef<Path>,
        directory: impl AsRef<Path>,
        beside: &[&str],
        wanted: &dyn Fn() -> bool,
    ) -> Result<BackUp, BackUpError> {
        let (from, to) = (backup.as_ref(), directory.as_ref());
        let refused = |reason| refused(from, to, reason);
        // Check the target first, because opening the backup can be slow.
        copy::is_free(to).map_err(refused)?;
        let store = Self::open_read_only(from).map_err(|error| refused(error.into()))?;
        store.back_up_while(to, beside, wanted)
    }

    /// Returns `true` if the store was created by [`back_up`](Self::back_up) or
    /// [`restore`](Self::restore).
    ///
    /// If a group in a copy has not saved a [place id](Self::place), callers should assume that its
    /// state came from the original store and may be out of date.
    pub fn is_copy(&self) -> bool {
        self.place.origin.copy != 0
    }

    /// Rewrites the store's files, so that they have no bytes of the records that were removed before the call.
    ///
    /// Blocks, and needs free space for a copy of the records that are in use. Writes continue meanwhile. Fails once `wanted`
    /// returns `false`. The device may keep the old blocks.
    pub fn scrub(&self, wanted: &dyn Fn() -> bool) -> Result<(), StoreError> {
        if self.place.directory.is_none() {
            return Err(scrub::interrupted(
                "the store is read-only, or has no directory",
            ));
        }
        scrub::run(&self.shared, self.place()? ^ self.place.origin.copy, wanted)
    }

    /// Returns whether the store has the format of an earlier release, which can therefore open it.
    pub fn has_earlier_format(&self) -> Result<bool, OpenError> {
        Ok(self.shared.database()?.node()?.format < FORMAT)
    }

    /// Gives the store the newest format, which earlier releases refuse. Blocks until that is durable.
    pub fn raise_format(&self) -> Result<(), StoreError> {
        self.check_writable()?;
        // A scrub would put a copy with the earlier format in place.
        let _turn = lock(&self.shared.scrubbing);
        scrub::ask(&self.shared, |done| {
            self.shared.pipeline.order(Order::RaiseFormat, done);
        })
    }

    /// Returns the random id of this backup or restored store, or 0 if it is not a
    /// [copy](Self::is_copy).
    pub fn copy_id(&self) -> u64 {
        self.place.origin.copy
    }

    /// Makes this handle's batches essential. Clones of the handle are ordinary ones.
    ///
    /// On a full disk, essential batches may use up the store's reserve. If that is not enough,
    /// submitted ones wait for space, in order, and fail with [`StoreError::NoSpace`] only when the
    /// store closes; [`write`](LogStore::write) never waits. The caller should watch
    /// [`shortage`](Self::shortage), and write as little as it can meanwhile.
    #[must_use]
    pub const fn essential(mut self) -> Self {
        self.is_essential = true;
        self
    }

    /// Returns how much disk space the store lacks, or `None` if it accepts all batches.
    pub fn shortage(&self) -> Option<Shortage> {
        let reserve = self.shared.home.reserve.as_ref();
        let missing = reserve.map_or(0, Reserve::missing);
        Shortage::of(missing, self.shared.queue.blocked_bytes())
    }

    /// The directory that holds the store.
    pub fn directory(&self) -> &Path {
        self.shared.directory()
    }

    /// Claims this store's identity until its last handle is dropped, so that no copy of the
    /// store, such as a restored backup, can claim the same identity on this machine.
    ///
    /// Fails with [`OpenError::Copied`] if another copy holds the claim. Enforced only on
    /// Linux, within one network namespace.
    pub fn claim(&self) -> Result<(), OpenError> {
        let Some(directory) = &self.place.directory else {
            return Ok(());
        };
        let mut claim = lock(&self.place.claim);
        if claim.is_none() {
            let staked = Claim::stake(&self.place.origin.store);
            *claim = staked.map_err(|error| failed(directory, "claim", &error))?;
        }
        match &*claim {
            Some(_) => Ok(()),
            None => Err(OpenError::Copied {
                directory: directory.clone(),
            }),
        }
    }

    /// Returns the place id: a number that is stable across restarts, but changes when the
    /// directory or one of the store's files is a copy.
    ///
    /// A changed id means that acknowledged writes may be missing. Rolling back a whole volume or
    /// machine is not detected. The first call writes a small marker file. Returns 0 for a store
    /// opened with [`open_media`](Self::open_media).
    pub fn place(&self) -> Result<u64, StoreError> {
        let Some(directory) = &self.place.directory else {
            return Ok(0);
        };
        let mut number = lock(&self.place.number);
        if let Some(number) = *number {
            return Ok(number);
        }
        // The place id depends on file creation times, which stay the same if a backup is written
        // over the original files. Mix in the backup's random id so that the place id still
        // changes.
        let settled = place::settle(directory)? ^ self.place.origin.copy;
        Ok(*number.insert(settled.max(1)))
    }

    /// Moves the files of a store, unchanged, into a new subdirectory `damaged-N`, and returns
    /// its path. The directory can then hold a new, empty store.
    ///
    /// Use this for a damaged store that is not open. The caller must notify anything that
    /// relied on the store's data that the data is lost. If a crash interrupts the move,
    /// opening the directory reports damage, and this function can be called again. Nothing is
    /// ever deleted.
    pub fn set_aside(directory: impl AsRef<Path>) -> Result<PathBuf, OpenError> {
        set_aside(directory.as_ref())
    }

    /// Opens a store on custom [`Media`], creating it if the tables file is empty. The caller must
    /// ensure exclusive access to the files.
    pub fn open_media(media: Media, options: DiskOptions) -> Result<Self, OpenError> {
        // If the length cannot be read, `Database::open` reports the error.
        if media.tables.is_empty().unwrap_or(false) {
            initialize(&media, options)?;
        }
        Self::start(media, options, Home::default())
    }

    fn start(media: Media, options: DiskOptions, home: Home) -> Result<Self, OpenError> {
        let (file, cache_bytes) = (media.tables_name(), options.cache_bytes);
        let open = || Database::open(&media.tables, &file, cache_bytes);
        let (database, node, verified) = match (open(), &home.reserve) {
            (Err(OpenError::Store(StoreError::NoSpace { .. })), Some(reserve))
                if reserve.release()? =>
            {
                open()?
            }
            (opened, _) => opened?,
        };
        let origin = database.origin().inspect_err(|_| database.seal())?;
        let origin = origin.unwrap_or(Origin {
            store: node.id,
            copy: 0,
        });
        let journals = media.named_journals();
        let opened = Journal::open(journals, node.id, node.journal_bytes, node.applied);
        let (mut journal, replay) = opened.inspect_err(|_| database.seal())?;
        let damaged_tail = journal.damaged_tail.take().map(Arc::new);
        let queue = Queue::new(options.limits);
        let pipeline = Pipeline::new(node.applied);
        let tables = media.tables;
        let shared = Shared::new(database, tables, cache_bytes, queue, pipeline, home);
        let shared = Arc::new(shared);
        for group in verified {
            shared.set_verified(group);
        }
        let mut applier = Applier::new(Arc::clone(&shared), node);
        applier
            .replay(replay)
            .inspect_err(|error| shared.stop(error))?;
        if let Some(reserve) = &shared.home.reserve {
            match reserve.cover(journal.size_with(0)) {
                // Open despite the full disk: reads work, and writes resume once space is freed.
                Err(StoreError::NoSpace { .. }) => {}
                covered => covered.inspect_err(|error| shared.stop(error))?,
            }
        }
        let writer = Writer::new(Arc::clone(&shared), journal);
        let thread = Arc::new(Thread {
            shared: Arc::clone(&shared),
            handles: Mutex::default(),
        });
        let spawn = |name: &str, run: Box<dyn FnOnce() + Send>| -> Result<(), StoreError> {
            let shared = Arc::clone(&shared);
            let builder = thread::Builder::new().name(name.to_owned());
            let handle = builder.spawn(move || run_thread(&shared, run));
            let handle = handle.map_err(|error| io_error(&file, "thread spawn", &error))?;
            lock(&thread.handles).push(handle);
            Ok(())
        };
        spawn("mosaik-journal", Box::new(|| writer.run()))?;
        // If this spawn fails, dropping `thread` stops the writer thread started above.
        spawn("mosaik-tables", Box::new(|| applier.run()))?;
        Ok(Self {
            shared,
            mailbox: Arc::default(),
            next_token: 0,
            is_essential: false,
            place: Arc::new(Place::new(origin, None)),
            damaged_tail,
            thread,
        })
    }

    fn check_writable(&self) -> Result<(), StoreError> {
        if self.shared.home.is_read_only {
            return Err(StoreError::Io {
                file: self.shared.file.clone(),
                operation: "write",
                kind: io::ErrorKind::ReadOnlyFilesystem,
                detail: "the store was opened for reading only".to_owned(),
            });
        }
        Ok(())
    }

    /// Checks that the store is writable and the batch is within the size limit. Returns its size.
    fn check(&self, batch: &WriteBatch) -> Result<usize, StoreError> {
        self.check_writable()?;
        checked_size(batch, self.shared.queue.limits())
    }

    /// Runs a read for `group`. If it finds corruption, the store stops serving that group.
    fn read<T>(
        &self,
        group: GroupId,
        run: impl Fn(&Database) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        if let Some(stopped) = self.shared.stopped(group) {
            return Err(stopped);
        }
        self.shared
            .read_applied(run)
            .inspect_err(|error| match error {
                StoreError::Corrupt { .. } => self.shared.stop_group(group, error),
                StoreError::Io { kind, .. } if *kind != io::ErrorKind::Interrupted => {
                    self.shared.stop(error);
                }
                _ => {}
            })
    }
}

fn refused(from: &Path, to: &Path, reason: BackUpFailure) -> BackUpError {
    let (from, to) = (from.into(), to.into());
    BackUpError { from, to, reason }
}

fn no_space(directory: &Path, options: DiskOptions) -> OpenError {
    let needed = space_to_open(directory).unwrap_or_else(|_| {
        // If the dry run fails, estimate as for a new store: two journal files plus the reserve.
        let journal_bytes = 2 * options.journal_bytes;
        journal_bytes + space_for(journal_bytes)
    });
    OpenError::NoSpace {
        directory: directory.to_owned(),
        needed_bytes: needed,
    }
}

/// Returns an upper bound on the disk space needed to open the store, from a dry run in memory.
fn space_to_open(directory: &Path) -> Result<u64, OpenError> {
    let mut media = open_files_read_only(directory)?;
    let view = View::new(media.tables).map_err(|error| failed(directory, "read", &error))?;
    let view = Arc::new(view);
    media.tables = Arc::clone(&view) as _;
    let home = Home {
        is_read_only: true,
        ..Home::default()
    };
    drop(DiskStore::start(media, DiskOptions::DEFAULT, home)?);
    Ok(view.written_bytes())
}

/// Returns a non-zero random number. Not suitable for secrets.
pub(super) fn random_number() -> u64 {
    RandomState::new().build_hasher().finish().max(1)
}

pub(super) fn random_id() -> StoreId {
    let mut id = StoreId::default();
    id[..8].copy_from_slice(&random_number().to_le_bytes());
    id[8..].copy_from_slice(&random_number().to_le_bytes());
    id
}

fn initialize(media: &Media, options: DiskOptions) -> Result<(), OpenError> {
    let journal_bytes = options.journal_bytes;
    Journal::initialize(&media.named_journals(), journal_bytes)?;
    let node = NodeRecord {
        format: FORMAT,
        next_space: 0,
        applied: 0,
        id: random_id(),
        journal_bytes,
    };
    let (file, cache_bytes) = (media.tables_name(), options.cache_bytes);
    Ok(Database::initialize(
        &media.tables,
        &file,
        cache_bytes,
        node,
    )?)
}

/// Runs a store thread. A panic stops the store, so that callers fail instead of hanging.
fn run_thread(shared: &Shared, run: Box<dyn FnOnce() + Send>) {
    if catch_unwind(AssertUnwindSafe(run)).is_err() {
        let error = StoreError::Stopped {
            reason: "a thread of the store panicked".to_owned(),
        };
        shared.stop(&error);
        shared.pipeline.set_blocked(error);
        shared.queue.abandon();
        shared.pipeline.close();
    }
}

impl LogStore for DiskStore {
    fn is_durable(&self) -> bool {
        true
    }

    fn groups(&mut self) -> Result<Vec<GroupId>, StoreError> {
        self.shared.read_applied(read::groups)
    }

    fn submit(&mut self, batch: WriteBatch) -> Result<Token, SubmitError> {
        let bytes = match self.check(&batch) {
            Ok(bytes) => bytes,
            Err(reason) => {
                return Err(SubmitError::Refused {
                    batch: Box::new(batch),
                    reason,
                });
            }
        };
        if !self
            .mailbox
            .reserve(self.shared.queue.limits().queued_batches)
        {
            return Err(SubmitError::Full(Box::new(batch)));
        }
        let token = Token(self.next_token);
        let reply = Reply::Later {
            handle: Arc::clone(&self.mailbox),
            token,
        };
        if let Err(batch) = self
            .shared
            .queue
            .try_push(batch, bytes, self.is_essential, reply)
        {
            self.mailbox.release();
            return Err(SubmitError::Full(batch));
        }
        self.next_token += 1;
        Ok(token)
    }

    fn completed(&mut self, out: &mut Vec<Completion>) {
        self.mailbox.take(out);
    }

    fn wake_on_completion(&mut self, waker: &Waker) {
        self.mailbox.set_waker(waker);
    }

    fn write(&mut self, batch: WriteBatch) -> Result<(), StoreError> {
        let bytes = self.check(&batch)?;
        let slot = Arc::new(Slot::default());
        let reply = Reply::Waiting(Arc::clone(&slot));
        let pending = Pending::new(batch, bytes, self.is_essential, reply);
        if !self.shared.queue.push(pending) {
            return Err(self.shared.no_space());
        }
        slot.wait()
    }

    fn load(&mut self, group: GroupId) -> Result<Option<GroupState>, StoreError> {
        let verify = !self.shared.is_verified(group);
        let record = self.read(group, |database| read::load(database, group, verify))?;
        self.shared.set_verified(group);
        Ok(record.map(|record| record.state))
    }

    fn entries(
        &mut self,
        group: GroupId,
        range: RangeInclusive<u64>,
        max_bytes: usize,
    ) -> Result<Vec<Entry>, StoreError> {
        self.read(group, |database| {
            read::entries(database, group, &range, max_bytes)
        })
    }

    fn chunk(&mut self, group: GroupId, number: u32) -> Result<Option<Bytes>, StoreError> {
        self.read(group, |database| read::chunk(database, group, number))
    }
}
