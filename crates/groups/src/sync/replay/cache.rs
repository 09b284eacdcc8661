//! [`SnapshotCache`]: a short-lived in-memory cache of snapshots for other members.

use {
    super::message::{MAX_PARTS, PART_BYTES},
    crate::{cursor::Cursor, index::Index, machine::StateMachine},
    bytes::{Bytes, BytesMut},
    core::{
        pin::Pin,
        task::{Context, Poll, ready},
        time::Duration,
    },
    mosaik_primitives::{Digest, UniqueId},
    std::{
        io::{self, Write},
        panic::{AssertUnwindSafe, catch_unwind},
    },
    tokio::{
        runtime::{Handle, RuntimeFlavor},
        time::Instant,
    },
};

/// Maximum number of cached snapshots: one that is being downloaded, and a newer one for
/// members that ask later.
const MAX_SNAPSHOTS: usize = 2;
/// A snapshot may be evicted after being idle this long.
const MIN_IDLE_TIME: Duration = Duration::from_secs(5);
/// The pause between saves, as a multiple of the last save's duration.
const PAUSE_FACTOR: u32 = 4;

pub(super) struct SavedState {
    pub(super) position: Cursor,
    pub(super) lineage: Option<UniqueId>,
    parts: Vec<(UniqueId, Bytes)>,
    last_used: Instant,
}

impl SavedState {
    /// Returns the hashes of the snapshot's parts, in order.
    pub(super) fn parts(&self) -> Vec<UniqueId> {
        self.parts.iter().map(|(hash, _)| *hash).collect()
    }
}

/// A snapshot's parts, each with its hash, or `None` if saving failed.
type Saved = Option<Vec<(UniqueId, Bytes)>>;

struct Saving {
    position: Cursor,
    lineage: Option<UniqueId>,
    since: Instant,
    task: mosaik_peers::util::Blocking<Saved>,
}

pub(super) enum Lookup<'a> {
    State(&'a SavedState),
    /// A snapshot is being saved, see [`SnapshotCache::poll`].
    Saving,
    None,
}

pub(super) struct SnapshotCache {
    ttl: Duration,
    held: Vec<SavedState>,
    saving: Option<Saving>,
    /// The earliest time for the next save.
    pause: Option<Instant>,
}

impl SnapshotCache {
    pub(super) const fn new(ttl: Duration) -> Self {
        Self {
            ttl,
            held: Vec::new(),
            saving: None,
            pause: None,
        }
    }

    /// Returns a cached snapshot of `lineage` taken at `min_index` or later. If there is none,
    /// tries to save a new snapshot of `machine`, whose last applied command is at `position`.
    pub(super) fn get<M: StateMachine>(
        &mut self,
        min_index: Index,
        (position, lineage): (Cursor, Option<UniqueId>),
        machine: &M,
    ) -> Lookup<'_> {
        let now = Instant::now();
        let fits = |snapshot: &SavedState| {
            snapshot.position.index() >= min_index && snapshot.lineage == lineage
        };
        let found = match self.held.iter().position(fits) {
            Some(found) => found,
            None if self.saving.is_some() => return Lookup::Saving,
            None if position.index() < min_index || !self.has_capacity(now) => return Lookup::None,
            None => {
                machine.lend_attachments();
                if Handle::try_current().is_ok()
                    && let Some(frozen) = machine.freeze()
                {
                    self.saving = Some(Saving {
                        position,
                        lineage,
                        since: now,
                        task: mosaik_peers::util::spawn_blocking(move || save(&frozen)),
                    });
                    return Lookup::Saving;
                }
                let parts = run_blocking(|| save(machine));
                if !self.keep((position, lineage), parts, now) {
                    return Lookup::None;
                }
                self.held.len() - 1
            }
        };
        let snapshot = &mut self.held[found];
        snapshot.last_used = Instant::now();
        Lookup::State(snapshot)
    }

    /// Caches the result of a save. Returns whether the save succeeded.
    fn keep(
        &mut self,
        (position, lineage): (Cursor, Option<UniqueId>),
        parts: Saved,
        since: Instant,
    ) -> bool {
        let now = Instant::now();
        self.pause = Some(now + now.duration_since(since) * PAUSE_FACTOR);
        let snapshot = parts.map(|parts| SavedState {
            position,
            lineage,
            parts,
            last_used: now,
        });
        let is_saved = snapshot.is_some();
        self.held.extend(snapshot);
        is_saved
    }

    /// Resolves when a background save ends. Stays pending if none is running.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Some(saving) = &mut self.saving else {
            return Poll::Pending;
        };
        let parts = ready!(Pin::new(&mut saving.task).poll(cx));
        if let Some(saving) = self.saving.take() {
            let parts = parts.inspect_err(|error| {
                warn!(%error, "failed to save a snapshot for a lagging member");
            });
            let at = (saving.position, saving.lineage);
            self.keep(at, parts.ok().flatten(), saving.since);
        }
        Poll::Ready(())
    }

    /// Returns whether another snapshot may be saved now, evicting an idle one if needed.
    fn has_capacity(&mut self, now: Instant) -> bool {
        if self.pause.is_some_and(|until| now < until) {
            return false;
        }
        if self.held.len() < MAX_SNAPSHOTS {
            return true;
        }
        let is_idle =
            |snapshot: &SavedState| now.duration_since(snapshot.last_used) >= MIN_IDLE_TIME;
        let found = self.held.iter().position(is_idle);
        found.map(|found| self.held.remove(found)).is_some()
    }

    pub(super) fn part(&mut self, hash: &UniqueId) -> Option<Bytes> {
        self.held.iter_mut().find_map(|snapshot| {
            let (_, part) = snapshot.parts.iter().find(|(known, _)| known == hash)?;
            snapshot.last_used = Instant::now();
            Some(part.clone())
        })
    }

    /// Drops idle snapshots and returns the next expiry.
    pub(super) fn expire(&mut self) -> Option<Instant> {
        let now = Instant::now();
        self.held
            .retain(|snapshot| now < snapshot.last_used + self.ttl);
        self.held
            .iter()
            .map(|snapshot| snapshot.last_used + self.ttl)
            .min()
    }
}

/// Runs blocking code without stalling other tasks, if the runtime is multi-threaded.
pub(super) fn run_blocking<T>(code: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(code),
        _ => code(),
    }
}

fn save<M: StateMachine>(machine: &M) -> Saved {
    let mut out = Parts::default();
    match machine.save(&mut out) {
        Ok(true) => {
            out.seal();
            Some(out.sealed)
        }
        Ok(false) => None,
        Err(error) => {
            warn!(%error, "failed to save a snapshot for a lagging member");
            None
        }
    }
}

/// A writer that splits a snapshot into parts.
#[derive(Default)]
struct Parts {
    sealed: Vec<(UniqueId, Bytes)>,
    open: BytesMut,
}

impl Parts {
    fn seal(&mut self) {
        if !self.open.is_empty() {
            let part = self.open.split().freeze();
            self.sealed.push((Digest::hash(&part), part));
        }
    }
}

impl Write for Parts {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        if self.open.len() == PART_BYTES {
            self.seal();
        }
        if self.sealed.len() == MAX_PARTS {
            return Err(io::Error::other("the state is larger than 16 GiB"));
        }
        let data = &data[..data.len().min(PART_BYTES - self.open.len())];
        self.open.extend_from_slice(data);
        Ok(data.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns whether the machine supports saving, or `None` if the check is inconclusive.
pub(super) fn can_save<M: StateMachine>(machine: &M) -> Option<bool> {
    /// A writer that fails every write, and records whether one was attempted.
    struct Touched(bool);

    impl Write for Touched {
        fn write(&mut self, data: &[u8]) -> io::Result<usize> {
            self.0 |= !data.is_empty();
            Err(io::Error::other(
                "write aborted: only checking for snapshot support",
            ))
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    let mut touched = Touched(false);
    // Catch panics, because `save` may unwrap the write error. If the machine tried to write
    // anything, it supports saving.
    let saved = catch_unwind(AssertUnwindSafe(|| machine.save(&mut touched)));
    match saved {
        _ if touched.0 => Some(true),
        Ok(Ok(can)) => Some(can),
        Ok(Err(_)) | Err(_) => None,
    }
}
