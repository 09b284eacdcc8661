//! [`Copies`]: a short-lived in-memory cache of snapshots for other members.

use {
    super::message::{PART_BYTES, PARTS},
    crate::groups::{cursor::Cursor, index::Index, machine::StateMachine},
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
        task::JoinHandle,
        time::Instant,
    },
};

/// Cache capacity: one snapshot being fetched, and one for members that need a newer one.
const COPIES: usize = 2;
/// A snapshot may be evicted after being idle this long.
const FETCHED: Duration = Duration::from_secs(5);
/// The pause between saves, as a multiple of the last save's duration.
const PAUSES: u32 = 4;

pub(super) struct SavedState {
    pub(super) position: Cursor,
    pub(super) lineage: Option<UniqueId>,
    parts: Vec<(UniqueId, Bytes)>,
    asked: Instant,
}

impl SavedState {
    /// Returns the hashes of the snapshot's parts, in order.
    pub(super) fn parts(&self) -> Vec<UniqueId> {
        self.parts.iter().map(|(hash, _)| *hash).collect()
    }
}

/// A snapshot's parts, or `None` if saving failed.
type Saved = Option<Vec<(UniqueId, Bytes)>>;

/// A snapshot being saved on a blocking thread.
struct Saving {
    position: Cursor,
    lineage: Option<UniqueId>,
    since: Instant,
    task: JoinHandle<Saved>,
}

/// The result of a snapshot lookup.
pub(super) enum Copy<'a> {
    State(&'a SavedState),
    /// A snapshot is being saved, see [`Copies::poll`].
    Soon,
    None,
}

pub(super) struct Copies {
    /// How long an idle snapshot is kept.
    kept: Duration,
    held: Vec<SavedState>,
    saving: Option<Saving>,
    /// The earliest time for the next save.
    pause: Option<Instant>,
}

impl Copies {
    pub(super) const fn new(kept: Duration) -> Self {
        Self {
            kept,
            held: Vec::new(),
            saving: None,
            pause: None,
        }
    }

    /// Returns a cached snapshot of this lineage that covers `least`, or else saves the machine,
    /// which is at `position`.
    pub(super) fn get<M: StateMachine>(
        &mut self,
        least: Index,
        (position, lineage): (Cursor, Option<UniqueId>),
        machine: &M,
    ) -> Copy<'_> {
        let now = Instant::now();
        let fits = |copy: &SavedState| copy.position.index() >= least && copy.lineage == lineage;
        let place = match self.held.iter().position(fits) {
            Some(place) => place,
            None if self.saving.is_some() => return Copy::Soon,
            None if position.index() < least || !self.has_room(now) => return Copy::None,
            None => {
                let frozen = Handle::try_current().ok().zip(machine.freeze());
                if let Some((runtime, frozen)) = frozen {
                    self.saving = Some(Saving {
                        position,
                        lineage,
                        since: now,
                        task: runtime.spawn_blocking(move || save(&frozen)),
                    });
                    return Copy::Soon;
                }
                let parts = aside(|| save(machine));
                if !self.keep((position, lineage), parts, now) {
                    return Copy::None;
                }
                self.held.len() - 1
            }
        };
        let copy = &mut self.held[place];
        copy.asked = Instant::now();
        Copy::State(copy)
    }

    /// Caches the result of a save. Returns whether the save succeeded.
    fn keep(
        &mut self,
        (position, lineage): (Cursor, Option<UniqueId>),
        parts: Saved,
        since: Instant,
    ) -> bool {
        let now = Instant::now();
        self.pause = Some(now + now.duration_since(since) * PAUSES);
        let copy = parts.map(|parts| SavedState {
            position,
            lineage,
            parts,
            asked: now,
        });
        let is_there = copy.is_some();
        self.held.extend(copy);
        is_there
    }

    /// Resolves when a background save ends. Stays pending if none is running.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Some(saving) = &mut self.saving else {
            return Poll::Pending;
        };
        let parts = ready!(Pin::new(&mut saving.task).poll(cx));
        if let Some(Saving {
            position,
            lineage,
            since,
            ..
        }) = self.saving.take()
        {
            let parts = parts.inspect_err(|error| {
                tracing::warn!(%error, "the state cannot be saved for a member that lacks it");
            });
            self.keep((position, lineage), parts.ok().flatten(), since);
        }
        Poll::Ready(())
    }

    /// Returns whether another snapshot may be saved now, evicting an idle one if needed.
    fn has_room(&mut self, now: Instant) -> bool {
        if self.pause.is_some_and(|until| now < until) {
            return false;
        }
        if self.held.len() < COPIES {
            return true;
        }
        let left = |copy: &SavedState| now.duration_since(copy.asked) >= FETCHED;
        let place = self.held.iter().position(left);
        place.map(|place| self.held.remove(place)).is_some()
    }

    pub(super) fn part(&mut self, hash: &UniqueId) -> Option<Bytes> {
        self.held.iter_mut().find_map(|copy| {
            let (_, part) = copy.parts.iter().find(|(known, _)| known == hash)?;
            copy.asked = Instant::now();
            Some(part.clone())
        })
    }

    /// Drops idle snapshots and returns the next expiry.
    pub(super) fn expire(&mut self) -> Option<Instant> {
        let now = Instant::now();
        self.held.retain(|copy| now < copy.asked + self.kept);
        self.held.iter().map(|copy| copy.asked + self.kept).min()
    }
}

/// Runs blocking code without stalling other tasks, if the runtime is multi-threaded.
pub(super) fn aside<T>(code: impl FnOnce() -> T) -> T {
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
            tracing::warn!(%error, "the state cannot be saved for a member that lacks it");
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
        if self.sealed.len() == PARTS {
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
    /// A writer that records the first write and fails it.
    struct Touched(bool);

    impl Write for Touched {
        fn write(&mut self, data: &[u8]) -> io::Result<usize> {
            self.0 |= !data.is_empty();
            Err(io::Error::other("enough is known"))
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    let mut touched = Touched(false);
    // A machine may unwrap the write error. Having written, it still supports saving.
    let saved = catch_unwind(AssertUnwindSafe(|| machine.save(&mut touched)));
    match saved {
        _ if touched.0 => Some(true),
        Ok(Ok(can)) => Some(can),
        Ok(Err(_)) | Err(_) => None,
    }
}
