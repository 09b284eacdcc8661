//! Removes the bytes of deleted records from a store's files.
//!
//! redb leaves such bytes in free pages, and in the unused parts of others. So the caller copies the tables to a new file
//! while the store goes on. The applier then repeats the commits since on the copy, and puts it in place.

use {
    super::{
        database::{Database, META, RECORDS, guard},
        lock::{Access, exists, failed, media, remove_if_present},
        medium::{Medium, SyncObserver, TABLES},
        queue::lock,
        shared::Shared,
    },
    core::time::Duration,
    mosaik_protocol::store::StoreError,
    redb::ReadableTable,
    std::{
        fs, io,
        path::Path,
        sync::{Arc, mpsc},
    },
};

pub(super) const SCRUBBED: &str = "groups.redb.scrubbed";
/// The name of the old tables during [`replace_in_steps`].
const REPLACED: &str = "groups.redb.replaced";
/// The most commits that the applier keeps for the copy.
pub(super) const MAX_RETAINED_BYTES: usize = 256 << 20;
const TRANSACTION_BYTES: usize = 8 << 20;

pub(super) type Done = mpsc::SyncSender<Result<(), StoreError>>;

/// What the applier is asked to do.
#[derive(Debug)]
pub(super) enum Order {
    /// Deletes all unused records, and starts to keep commits.
    Begin,
    Replace {
        database: Database,
        medium: Arc<dyn Medium>,
        place: u64,
    },
    Cancel,
    /// Give the tables the newest format.
    RaiseFormat,
}

pub(super) fn interrupted(why: &str) -> StoreError {
    StoreError::Io {
        file: SCRUBBED.to_owned(),
        operation: "write",
        kind: io::ErrorKind::Interrupted,
        detail: why.to_owned(),
    }
}

/// Removes an unfinished copy, and undoes an unfinished [`replace_in_steps`].
pub(super) fn clear(directory: &Path) -> Result<(), StoreError> {
    let (tables, replaced) = (directory.join(TABLES), directory.join(REPLACED));
    if !exists(&tables)? && exists(&replaced)? {
        fs::rename(&replaced, &tables).map_err(|error| failed(&tables, "rename", &error))?;
    }
    remove_if_present(&directory.join(SCRUBBED))?;
    remove_if_present(&replaced)
}

/// Replaces the tables, which are still open, with the copy.
pub(super) fn put_in_place(directory: &Path) -> Result<(), StoreError> {
    let tables = directory.join(TABLES);
    match fs::rename(directory.join(SCRUBBED), &tables) {
        Err(error) if cfg!(windows) && error.kind() == io::ErrorKind::PermissionDenied => {
            replace_in_steps(directory)
        }
        renamed => renamed,
    }
    .map_err(|error| failed(&tables, "rename", &error))
}

/// For the file systems of Windows that can rename an open file, but not replace it.
fn replace_in_steps(directory: &Path) -> io::Result<()> {
    let tables = directory.join(TABLES);
    fs::rename(&tables, directory.join(REPLACED))?;
    fs::rename(directory.join(SCRUBBED), tables)
}

/// Waits for one of the store's threads, which end without an answer when the store stops.
pub(super) fn ask(shared: &Shared, send: impl FnOnce(Done)) -> Result<(), StoreError> {
    let (done, result) = mpsc::sync_channel(1);
    send(done);
    loop {
        match result.recv_timeout(Duration::from_millis(100)) {
            Ok(result) => return result,
            Err(mpsc::RecvTimeoutError::Disconnected) => {
                return Err(interrupted("the store has stopped"));
            }
            Err(mpsc::RecvTimeoutError::Timeout) => {
                if let Some(error) = shared.database().err().filter(StoreError::is_fatal) {
                    return Err(error);
                }
            }
        }
    }
}

pub(super) fn run(
    shared: &Shared,
    place: u64,
    wanted: &dyn Fn() -> bool,
) -> Result<(), StoreError> {
    let _turn = lock(&shared.scrubbing);
    let order = |order| ask(shared, |done| shared.pipeline.order(order, done));
    clear(shared.directory())?;
    ask(shared, |done| shared.queue.wipe_journal(done))?;
    order(Order::Begin)?;
    let replaced = guard(&shared.file, || copy(shared, wanted)).and_then(|(database, medium)| {
        order(Order::Replace {
            database,
            medium,
            place,
        })
    });
    if replaced.is_err() {
        order(Order::Cancel)?;
    }
    clear(shared.directory())?;
    replaced
}

fn copy(
    shared: &Shared,
    wanted: &dyn Fn() -> bool,
) -> Result<(Database, Arc<dyn Medium>), StoreError> {
    let from = shared.database()?;
    let reader = from.read()?;
    let path = shared.directory().join(SCRUBBED);
    // `Access::Create` would empty the journal too.
    super::private::options()
        .create_new(true)
        .open(&path)
        .map_err(|error| failed(&path, "create", &error))?;
    let mut media = media(shared.directory(), SCRUBBED, Access::Use)?;
    if let Some(observer) = shared.observer.get() {
        media = media.observed(&observer.0);
    }
    let to = Database::create(&media.tables, &shared.file, shared.cache_bytes)?;
    copy_table((&from, &reader.meta), (&to, META), wanted)?;
    copy_table((&from, &reader.records), (&to, RECORDS), wanted)?;
    // Pages that were read after a full disk forced a reopening may be invalid.
    if shared.is_current(&from) {
        Ok((to, media.tables))
    } else {
        Err(shared.no_space())
    }
}

fn copy_table<K: redb::Key>(
    (from, source): (&Database, &redb::ReadOnlyTable<K, &'static [u8]>),
    (to, definition): (&Database, redb::TableDefinition<'_, K, &'static [u8]>),
    wanted: &dyn Fn() -> bool,
) -> Result<(), StoreError> {
    let mut rows = source.iter().map_err(from.error())?;
    while wanted() {
        let (txn, mut bytes) = (to.begin_write(true)?, 0);
        let mut table = txn.open_table(definition).map_err(to.error())?;
        while bytes < TRANSACTION_BYTES
            && let Some(row) = rows.next()
        {
            let (key, value) = row.map_err(from.error())?;
            bytes += value.value().len();
            table
                .insert(key.value(), value.value())
                .map_err(to.error())?;
        }
        drop(table);
        txn.commit().map_err(to.error())?;
        if bytes < TRANSACTION_BYTES {
            return Ok(());
        }
    }
    Err(interrupted("the caller has cancelled"))
}

/// Times the syncs of the new file too.
pub(super) struct Observer(pub(super) SyncObserver);

impl core::fmt::Debug for Observer {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("Observer")
    }
}
