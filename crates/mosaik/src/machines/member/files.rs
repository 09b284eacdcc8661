//! [`Files`]: the [`Store`] of one shard's tables, and the reasons for which their files must stay.
//!
//! A file is needed by the replica's handles, by the stored snapshot, by a snapshot that is being
//! stored, by one that another member is copying, and by a running backup.

use {
    bytes::Bytes,
    core::{ops::ControlFlow, time::Duration},
    mosaik_machines::{File, Job, RowPage, Store, Window},
    mosaik_peers::util::{Backoff, GroupId, space::free_bytes},
    mosaik_storage::{
        DiskStore,
        tables::{Folder, TableFile},
    },
    parking_lot::Mutex,
    std::{
        collections::VecDeque,
        io,
        path::PathBuf,
        sync::{Arc, OnceLock, mpsc::SyncSender},
        thread,
        time::Instant,
    },
    tokio::sync::{Notify, mpsc},
};

/// The space that tables leave free, as topics do. Without it, no command could commit.
const HEADROOM_BYTES: u64 = 128 << 20;
/// A read of this size bypasses the cache of blocks.
const LONG_READ_BYTES: usize = 64 << 10;
const RETRY_DELAY: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(8));
/// How long the files of other members' snapshots stay after the last request. The group offers a
/// snapshot again for 30 s.
const LOAN_DURATION: Duration = Duration::from_secs(45);
const MAX_LOANS: usize = 3;
/// Each fetch in the queue has a thread that waits for it.
const MAX_FETCHES: usize = 4_096;

/// Asks for the rows of a file from another member.
pub(super) type Fetch = (u128, SyncSender<RowPage>);

/// Sorted lists of ids.
#[derive(Default)]
struct Needs {
    /// Those of the snapshots that have been saved since the one that is known to be stored.
    staged: Vec<Vec<u128>>,
    lent: VecDeque<Vec<u128>>,
    lent_until: Option<Instant>,
}

impl Needs {
    fn is_staged(&self, id: u128) -> bool {
        self.staged.iter().any(|ids| ids.binary_search(&id).is_ok())
    }

    fn is_lent(&self, id: u128) -> bool {
        self.lent_until.is_some_and(|until| Instant::now() < until)
            && self.lent.iter().any(|ids| ids.binary_search(&id).is_ok())
    }
}

pub(super) struct Files {
    /// Set once the group has been joined. `None` if the member keeps its tables in memory.
    folder: OnceLock<Option<Folder>>,
    needs: Mutex<Needs>,
    fetches: mpsc::Sender<Fetch>,
    /// The other end of `fetches`, until the member's task takes it.
    pub(super) requests: Mutex<Option<mpsc::Receiver<Fetch>>>,
    /// The damaged files that the replica has yet to learn of, with the causes.
    pub(super) unrepaired: Mutex<Vec<(u128, String)>>,
    pub(super) written: Notify,
}

/// Ends the writes of the background threads when the group lets go of its replica.
pub(super) struct Open(pub(super) Arc<Files>);

impl Open {
    pub(super) fn files(&self) -> Arc<Files> {
        Arc::clone(&self.0)
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        if let Some(Some(folder)) = self.0.folder.get() {
            folder.refuse_writes();
        }
    }
}

struct OnDisk(Arc<TableFile>);

impl File for OnDisk {
    fn get(&self, key: &[u8], row: &mut Vec<u8>) -> io::Result<Option<bool>> {
        self.0.get(key, row)
    }

    fn read(&self, window: Window<'_>, out: &mut RowPage) -> io::Result<()> {
        let (range, is_long) = ((window.start, window.end), window.bytes >= LONG_READ_BYTES);
        self.0.scan(range, window.is_backward, is_long, |key, row| {
            out.push(key, row);
            if out.bytes().len() < window.bytes {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        })
    }
}

impl Store for Files {
    fn write(&self, id: u128, page: &RowPage) -> io::Result<Option<Arc<dyn File>>> {
        let Some(folder) = self.folder() else {
            return Ok(None);
        };
        let needed = HEADROOM_BYTES + page.bytes().len() as u64;
        if free_bytes(folder.path()).is_some_and(|free| free < needed) {
            let why = format!(
                "less than {} MiB of the disk would be free",
                HEADROOM_BYTES >> 20
            );
            return Err(io::Error::new(io::ErrorKind::StorageFull, why));
        }
        let file = folder.write(id, page.records())?;
        self.written.notify_waiters();
        Ok(Some(Arc::new(OnDisk(file))))
    }

    fn open(&self, id: u128) -> Option<Arc<dyn File>> {
        let file = self.folder()?.open(id).inspect_err(|error| {
            tracing::error!(%error, "the directory of a machine's tables cannot be read");
        });
        Some(Arc::new(OnDisk(file.ok()??)))
    }

    fn fetch(&self, id: u128) -> Option<RowPage> {
        let (reply, answer) = std::sync::mpsc::sync_channel(1);
        self.fetches.try_send((id, reply)).ok()?;
        answer.recv().ok()
    }

    fn spawn(&self, failures: u32, job: Job) {
        let delay = failures
            .checked_sub(1)
            .map(|count| RETRY_DELAY.after(count));
        let job = Arc::new(Mutex::new(Some(job)));
        let run = move || job.lock().take().into_iter().for_each(|job| job());
        let later = run.clone();
        let spawned = thread::Builder::new()
            .name("mosaik-tables".to_owned())
            .spawn(move || {
                thread::sleep(delay.unwrap_or_default());
                later();
            });
        if let Err(error) = spawned {
            tracing::warn!(%error, "cannot start a thread, so commands wait for a table's files");
            run();
        }
    }
}

impl Files {
    pub(super) fn new() -> Self {
        let (fetches, requests) = mpsc::channel(MAX_FETCHES);
        Self {
            folder: OnceLock::new(),
            needs: Mutex::default(),
            fetches,
            requests: Mutex::new(Some(requests)),
            unrepaired: Mutex::default(),
            written: Notify::new(),
        }
    }

    pub(super) fn place(&self, directory: Option<PathBuf>) {
        self.folder.get_or_init(|| directory.map(Folder::new));
    }

    /// Only the shard's thread can come before [`Self::place`], and then waits for it.
    pub(super) fn folder(&self) -> Option<&Folder> {
        self.folder.wait().as_ref()
    }

    /// Returns whether the member's tasks have ended.
    pub(super) fn is_abandoned(&self) -> bool {
        self.fetches.is_closed()
    }

    pub(super) fn take_unrepaired(&self) -> Vec<(u128, String)> {
        core::mem::take(&mut self.unrepaired.lock())
    }

    /// Keeps the files of a snapshot until a later one is stored, and returns their ids.
    pub(super) fn stage(&self, ids: Vec<u128>) -> Vec<u128> {
        let staged = &mut self.needs.lock().staged;
        if staged.last() != Some(&ids) {
            staged.push(ids.clone());
        }
        ids
    }

    /// Keeps the files of a snapshot while another member may be fetching them.
    pub(super) fn lend(&self, ids: Vec<u128>) {
        let mut needs = self.needs.lock();
        needs.lent.push_front(ids);
        needs.lent.truncate(MAX_LOANS);
        needs.lent_until = Some(Instant::now() + LOAN_DURATION);
    }

    /// Returns all records of a file, for another member. Blocks.
    pub(super) fn supply(&self, id: u128) -> Option<Bytes> {
        let mut needs = self.needs.lock();
        if needs.is_lent(id) {
            needs.lent_until = Some(Instant::now() + LOAN_DURATION);
        }
        drop(needs);
        let mut page = RowPage::default();
        let read = self.open(id)?.read(Window::ALL, &mut page);
        let read = read.inspect_err(|error| tracing::warn!(%error, "a file cannot be supplied"));
        read.ok().map(|()| page.into_bytes().into())
    }

    /// Removes the files that nothing needs. Returns whether a backup or another member has kept
    /// any. Blocks.
    pub(super) fn sweep(&self, store: &DiskStore, group: GroupId) -> io::Result<bool> {
        let Some(folder) = self.folder() else {
            return Ok(false);
        };
        let mut unused = folder.unused()?;
        if unused.is_empty() {
            return Ok(false);
        }
        let staged = self.needs.lock().staged.len();
        let stored = store.attachments(group).map_err(io::Error::other)?;
        let mut needs = self.needs.lock();
        // An earlier snapshot may have had the same files, or none either.
        let known = needs.staged[..staged]
            .iter()
            .rposition(|ids| *ids == stored);
        needs.staged.drain(..known.unwrap_or(0));
        drop(needs);
        unused.retain(|id| stored.binary_search(id).is_err());
        // A copy that begins from now on has this snapshot, or a later one.
        if store.is_being_copied() {
            return Ok(!unused.is_empty());
        }
        let mut is_held = false;
        for id in unused {
            folder.remove_unless(id, || {
                let needs = self.needs.lock();
                let is_needed = needs.is_lent(id) || needs.is_staged(id);
                is_held |= is_needed;
                is_needed
            })?;
        }
        Ok(is_held)
    }

    /// Forgets the snapshots of a member that no longer has a state.
    pub(super) fn forget_snapshots(&self) {
        self.needs.lock().staged.clear();
    }
}
