//! [`TableFile`]: sorted keys and rows in the file format of `lsm-tree`, which has checksums for its
//! blocks, an index, and Bloom filters.

use {
    core::{
        ops::ControlFlow,
        panic::AssertUnwindSafe,
        sync::atomic::{AtomicU64, Ordering},
    },
    lsm_tree::{
        Cache, Checksum, DescriptorTable, InternalValue, SeqNo, Slice, Table, ValueType,
        table::{Writer, filter::standard_bloom},
    },
    parking_lot::{Mutex, RwLock},
    std::{
        io,
        panic::catch_unwind,
        path::{Path, PathBuf},
        sync::{Arc, LazyLock, OnceLock},
        time::{Instant, SystemTime},
    },
};

/// The blocks and the open files that all tables of a process share. The system's cache has the rest.
static BLOCKS: LazyLock<Arc<Cache>> =
    LazyLock::new(|| Arc::new(Cache::with_capacity_bytes(128 << 20)));
static DESCRIPTORS: LazyLock<Arc<DescriptorTable>> =
    LazyLock::new(|| Arc::new(DescriptorTable::new(256)));
/// Takes the blocks of long scans, which would displace those that are in use.
static SCANNED_BLOCKS: LazyLock<Arc<Cache>> =
    LazyLock::new(|| Arc::new(Cache::with_capacity_bytes(1 << 20)));

/// The number of files that the process's tables have.
static FILES: AtomicU64 = AtomicU64::new(0);
/// A lookup in a whole filter and index takes half the time, but only while those are in the cache.
/// Once there are this many files, further ones have them in small blocks.
const MAX_WHOLE_FILTERS: u64 = 384;

fn io_error(error: lsm_tree::Error) -> io::Error {
    match error {
        lsm_tree::Error::Io(error) => error,
        error => io::Error::new(io::ErrorKind::InvalidData, error),
    }
}

/// Durably writes at least one key with its row, or with `None` for a removal, in ascending order.
/// Returns the file's checksum.
pub(super) fn write<'a>(
    path: &Path,
    records: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
) -> io::Result<u128> {
    let writer = Writer::new(path.to_owned(), 0, 0).map_err(io_error)?;
    #[cfg(unix)]
    std::fs::set_permissions(path, std::os::unix::fs::PermissionsExt::from_mode(0o600))?;
    // A hash index spares a lookup the search within a block.
    let mut writer = (writer.use_data_block_hash_ratio(1.33)).use_data_block_restart_interval(8);
    if FILES.load(Ordering::Relaxed) >= MAX_WHOLE_FILTERS {
        writer = writer.use_partitioned_index().use_partitioned_filter();
    }
    for (key, row) in records {
        let kind = row.map_or(ValueType::Tombstone, |_| ValueType::Value);
        let record = InternalValue::from_components(key, row.unwrap_or_default(), 0, kind);
        writer.write(record).map_err(io_error)?;
    }
    let written = writer.finish().map_err(io_error)?;
    let (_, checksum) = written.ok_or_else(|| io::Error::other("a table's file has no rows"))?;
    Ok(checksum.into_u128())
}

/// One file on the disk, which is opened at its first read.
struct Opened {
    path: PathBuf,
    /// Tells the caches this file from all others.
    number: u64,
    /// For lookups and short scans, and for long scans.
    tables: [OnceLock<Table>; 2],
}

impl Opened {
    fn new(path: PathBuf) -> Self {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        FILES.fetch_add(1, Ordering::Relaxed);
        Self {
            path,
            number: COUNT.fetch_add(1, Ordering::Relaxed),
            tables: Default::default(),
        }
    }

    fn table(&self, is_long_scan: bool) -> lsm_tree::Result<&Table> {
        let slot = &self.tables[usize::from(is_long_scan)];
        if let Some(table) = slot.get() {
            return Ok(table);
        }
        let cache = Arc::clone(if is_long_scan {
            &SCANNED_BLOCKS
        } else {
            &BLOCKS
        });
        let (path, files) = (self.path.clone(), Some(Arc::clone(&DESCRIPTORS)));
        let unused = Checksum::from_raw(0);
        let table = Table::recover(path, unused, 0, self.number, cache, files, false, false)?;
        Ok(slot.get_or_init(|| table))
    }
}

impl Drop for Opened {
    fn drop(&mut self) {
        FILES.fetch_sub(1, Ordering::Relaxed);
        // An open file would keep its blocks on the disk after its removal.
        DESCRIPTORS.remove_for_table(&(self.number, 0).into());
    }
}

/// What this process knows about a file's bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Health {
    Unchecked,
    Intact(Instant),
    /// Has no time if a read has found the damage, so that the next check is due at once.
    Damaged(Option<Instant>),
}

/// A file's size and time of modification, or `None` if the file cannot be found.
pub(super) type Stamp = Option<(u64, SystemTime)>;

pub(super) fn stamp(path: &Path) -> Stamp {
    let metadata = path.metadata().ok()?;
    Some((metadata.len(), metadata.modified().ok()?))
}

/// The file with one id. A repair replaces the bytes behind it. All methods block.
pub struct TableFile {
    opened: RwLock<Opened>,
    pub(super) health: Mutex<Health>,
    /// The file's stamp at the time in `health`.
    pub(super) stamp: Mutex<Stamp>,
}

impl core::fmt::Debug for TableFile {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_tuple("TableFile").field(&self.path()).finish()
    }
}

impl TableFile {
    pub(super) fn new(path: PathBuf) -> Self {
        Self {
            opened: RwLock::new(Opened::new(path)),
            health: Mutex::new(Health::Unchecked),
            stamp: Mutex::new(None),
        }
    }

    pub(super) fn path(&self) -> PathBuf {
        self.opened.read().path.clone()
    }

    /// Makes later reads use the intact file at `path`.
    pub(super) fn replace(&self, path: PathBuf) {
        let mut opened = self.opened.write();
        *self.stamp.lock() = stamp(&path);
        (*opened, *self.health.lock()) = (Opened::new(path), Health::Intact(Instant::now()));
    }

    pub(super) fn is_damaged(&self) -> bool {
        matches!(*self.health.lock(), Health::Damaged(_))
    }

    /// Reads the whole file, and fails unless it has its checksum.
    pub fn check(&self) -> io::Result<()> {
        let opened = self.opened.read();
        *self.stamp.lock() = stamp(&opened.path);
        let checked = super::is_intact(&opened.path).and_then(|is_intact| {
            is_intact.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "it is damaged"))
        });
        *self.health.lock() = match checked {
            Ok(()) => Health::Intact(Instant::now()),
            Err(_) => Health::Damaged(Some(Instant::now())),
        };
        checked.map_err(|why| unreadable(&opened.path, &why))
    }

    /// Runs `read`, and once more with a new handle if that fails although the file is intact.
    #[inline]
    fn read<T>(
        &self,
        is_long_scan: bool,
        mut read: impl FnMut(&Table) -> lsm_tree::Result<T>,
    ) -> io::Result<T> {
        let mut attempt = || {
            let opened = self.opened.read();
            // The library may panic at bytes that no checksum covers.
            let result = catch_unwind(AssertUnwindSafe(|| read(opened.table(is_long_scan)?)));
            let result = result.map_err(|_| io::Error::other("its reader has panicked"));
            let result = result.and_then(|result| result.map_err(io_error));
            result.map_err(|why| unreadable(&opened.path, &why))
        };
        attempt().or_else(|_| {
            (self.check()).inspect_err(|_| *self.health.lock() = Health::Damaged(None))?;
            let mut opened = self.opened.write();
            *opened = Opened::new(opened.path.clone());
            drop(opened);
            attempt()
        })
    }

    /// Returns whether `key` has a row, which then replaces the content of `row`, or has been
    /// removed. Returns `None` if the file lacks the key.
    pub fn get(&self, key: &[u8], row: &mut Vec<u8>) -> io::Result<Option<bool>> {
        let hash = standard_bloom::Builder::get_hash(key);
        let found = self.read(false, |table| table.get(key, SeqNo::MAX, hash))?;
        Ok(found.map(|found| {
            row_of(&found)
                .inspect(|found| (*found).clone_into(row))
                .is_some()
        }))
    }

    /// Passes the keys from `start` up to `end` with their rows to `visit`, until that breaks.
    pub fn scan(
        &self,
        (start, end): (&[u8], &[u8]),
        is_backward: bool,
        is_long: bool,
        mut visit: impl FnMut(&[u8], Option<&[u8]>) -> ControlFlow<()>,
    ) -> io::Result<()> {
        let mut count = 0;
        self.read(is_long, |table| {
            let mut records = table.range(Slice::from(start)..Slice::from(end));
            let records = core::iter::from_fn(|| {
                if is_backward {
                    records.next_back()
                } else {
                    records.next()
                }
            });
            // A second attempt leaves out what the first has passed on.
            for (position, record) in records.enumerate() {
                let record = record?;
                if position == count {
                    count += 1;
                    if visit(&record.key.user_key, row_of(&record)).is_break() {
                        break;
                    }
                }
            }
            Ok(())
        })
    }
}

fn row_of(record: &InternalValue) -> Option<&[u8]> {
    (record.key.value_type == ValueType::Value).then_some(&record.value)
}

fn unreadable(path: &Path, why: &io::Error) -> io::Error {
    let text = format!("{} cannot be read: {why}", path.display());
    io::Error::new(why.kind(), text)
}
