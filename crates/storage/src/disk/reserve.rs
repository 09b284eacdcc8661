//! [`Reserve`]: disk space set aside for the tables.
//!
//! Acknowledged writes may exist only in the journal. Applying them, and recovering from a crash,
//! needs space but must work on a full disk. The store therefore accepts batches only while a
//! reserve file holds enough space to apply the whole journal. When the disk fills up, that file is
//! truncated so that the tables can catch up. Until the reserve is refilled, the store serves reads
//! and rejects batches. The exception is essential batches, which it applies one frame at a time,
//! for as long as the rest of the reserve covers that frame.

use {
    super::{lock::failed, queue::lock},
    mosaik_protocol::store::StoreError,
    std::{
        fs::{File, Metadata, OpenOptions},
        io,
        path::{Path, PathBuf},
        sync::{
            Mutex,
            atomic::{AtomicU64, Ordering},
        },
    },
};

const RESERVE: &str = "reserve";
/// Disk space to reserve for each byte in the journal. Data takes up to twice as much space once it
/// moves from the journal to the database tables, whose pages can be half empty.
const TABLES_PER_JOURNAL: u64 = 2;
/// Extra space for copy-on-write. A transaction replaces at least one page per changed group, and
/// the old pages are freed only after it commits.
const REPLACED_BYTES: u64 = 4 << 20;
/// The reserve file grows in steps of this size, so it can be partly refilled if space is short.
const STEP_BYTES: u64 = 1 << 20;

#[derive(Debug)]
pub(super) struct Reserve {
    path: PathBuf,
    state: Mutex<State>,
    /// What the latest refill could not allocate. Readable while a slow refill holds `state`.
    missing: AtomicU64,
}

#[derive(Debug)]
struct State {
    wanted: u64,
    held: u64,
}

impl Reserve {
    /// Reads the size of the reserve file in `directory`. A missing or sparse file counts as empty.
    pub(super) fn find(directory: &Path) -> Result<Self, StoreError> {
        let path = directory.join(RESERVE);
        let held = match std::fs::metadata(&path) {
            Ok(metadata) if is_sparse(&metadata) => 0,
            Ok(metadata) => metadata.len(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
            Err(error) => return Err(failed(&path, "find", &error)),
        };
        let state = Mutex::new(State { wanted: 0, held });
        Ok(Self {
            path,
            state,
            missing: AtomicU64::new(0),
        })
    }

    /// Sizes the reserve for a journal of `journal_bytes`. On a full disk this fails, and
    /// [`Self::is_whole`] returns `false` until the reserve is refilled.
    pub(super) fn cover(&self, journal_bytes: u64) -> Result<(), StoreError> {
        lock(&self.state).wanted = space_for(journal_bytes);
        self.refill()
    }

    /// Extends the reserve before the journal grows to `journal_bytes`. On a full disk this fails
    /// and leaves the reserve unchanged, and the journal must not grow.
    pub(super) fn grow(&self, journal_bytes: u64) -> Result<(), StoreError> {
        let mut state = lock(&self.state);
        let State { wanted, held } = *state;
        state.wanted = wanted.max(space_for(journal_bytes));
        let Err(error) = self.fill(&mut state) else {
            return Ok(());
        };
        self.cut(held)?;
        *state = State { wanted, held };
        Err(error)
    }

    /// Returns `true` if the reserve holds enough space to apply the whole journal.
    pub(super) fn is_whole(&self) -> bool {
        let state = lock(&self.state);
        state.held >= state.wanted
    }

    /// Returns `true` if the reserve holds enough space to apply `journal_bytes` of the journal.
    pub(super) fn covers(&self, journal_bytes: u64) -> bool {
        lock(&self.state).held >= space_for(journal_bytes)
    }

    /// Returns how many bytes the reserve lacked after the latest attempt to refill it.
    pub(super) fn missing(&self) -> u64 {
        self.missing.load(Ordering::Relaxed)
    }

    /// Frees the reserved disk space for the database. Returns `false` if there was none.
    pub(super) fn release(&self) -> Result<bool, StoreError> {
        let mut state = lock(&self.state);
        if state.held == 0 {
            return Ok(false);
        }
        self.cut(0)?;
        state.held = 0;
        Ok(true)
    }

    fn cut(&self, len: u64) -> Result<(), StoreError> {
        let file = OpenOptions::new().write(true).open(&self.path);
        let cut = file.and_then(|file| file.set_len(len));
        cut.map_err(|error| failed(&self.path, "resize", &error))
    }

    pub(super) fn refill(&self) -> Result<(), StoreError> {
        let mut state = lock(&self.state);
        let filled = self.fill(&mut state);
        let missing = state.wanted.saturating_sub(state.held);
        self.missing.store(missing, Ordering::Relaxed);
        filled
    }

    fn fill(&self, state: &mut State) -> Result<(), StoreError> {
        if state.held >= state.wanted {
            return Ok(());
        }
        let mut options = super::private::options();
        let file = options.create(true).truncate(false);
        let failed = |error: io::Error| failed(&self.path, "resize", &error);
        let file = file.open(&self.path).map_err(failed)?;
        while state.held < state.wanted {
            let len = STEP_BYTES.min(state.wanted - state.held);
            if let Err(error) = allocate(&file, state.held, len) {
                // Undo a partial allocation, so that the file length matches `held`.
                file.set_len(state.held).map_err(failed)?;
                return Err(failed(error));
            }
            state.held += len;
        }
        Ok(())
    }
}

/// Returns the disk space needed to apply a journal of `journal_bytes`.
pub(super) const fn space_for(journal_bytes: u64) -> u64 {
    TABLES_PER_JOURNAL * journal_bytes + REPLACED_BYTES
}

/// Returns the disk space needed to extend the journal by `bytes`, including the reserve for them.
pub(super) const fn space_to_grow(bytes: u64) -> u64 {
    bytes + TABLES_PER_JOURNAL * bytes
}

/// Returns `true` if the file is sparse, which can happen when the directory is copied.
#[cfg(unix)]
fn is_sparse(metadata: &Metadata) -> bool {
    std::os::unix::fs::MetadataExt::blocks(metadata) * 512 < metadata.len()
}

/// Sparse files are detected only on Unix.
#[cfg(not(unix))]
fn is_sparse(_metadata: &Metadata) -> bool {
    false
}

/// Allocates disk space for a range of the file. No sync is needed: if a power failure
/// undoes the allocation, the space becomes free, so recovery can still use it.
fn allocate(file: &File, offset: u64, len: u64) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    match rustix::fs::fallocate(file, rustix::fs::FallocateFlags::empty(), offset, len) {
        Err(rustix::io::Errno::OPNOTSUPP | rustix::io::Errno::NOSYS) => {}
        allocated => return Ok(allocated?),
    }
    write_incompressible(file, offset, len)
}

/// Allocates space without `fallocate`, by writing data that the file system cannot compress.
fn write_incompressible(mut file: &File, offset: u64, len: u64) -> io::Result<()> {
    use io::{Seek, Write};
    let mut hasher = blake3::Hasher::new();
    hasher.update(&offset.to_le_bytes());
    let mut content = hasher.finalize_xof();
    let mut piece = vec![0; 64 << 10];
    file.seek(io::SeekFrom::Start(offset))?;
    let mut left = len;
    while left > 0 {
        let piece_len = left.min(piece.len() as u64) as usize;
        content.fill(&mut piece[..piece_len]);
        file.write_all(&piece[..piece_len])?;
        left -= piece_len as u64;
    }
    Ok(())
}
