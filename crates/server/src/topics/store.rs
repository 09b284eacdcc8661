//! [`Store`]: one topic's state and files on one server.

use {
    super::{
        agenda::{Progress, Task},
        files::{Files, Part},
        log::{Label, Site},
        marks::Marks,
        quotas::SessionQuota,
    },
    core::{
        sync::atomic::{AtomicBool, AtomicU8, Ordering},
        time::Duration,
    },
    mosaik_peers::util::GroupId,
    mosaik_state::parts,
    mosaik_topics::state::{Entry, Frozen, Kept, Outcome, Segment, State},
    parking_lot::{Mutex, RwLock},
    std::{
        collections::BTreeMap,
        io,
        sync::{Arc, OnceLock, Weak},
    },
    tokio::sync::{Semaphore, watch},
};

const FORMAT: u8 = 1;
/// The same encoding, for a state with holes.
const FORMAT_WITH_HOLES: u8 = 2;
/// The same encoding, followed by the extensions.
const EXTENDED_FORMAT: u8 = 3;
/// The same encoding, for a state that counts missed items exactly.
const EXACT_FORMAT: u8 = 4;
/// The streamed encoding of a state whose ids stay for a time.
const TIMED_FORMAT: u8 = 5;
/// The amounts of unwritten records at which the server writes without delay (`FLUSH_BYTES`),
/// applying waits for the disk (`BLOCK_BYTES`), and the log stops on this server (`HALT_BYTES`).
const FLUSH_BYTES: u64 = 1 << 20;
const BLOCK_BYTES: u64 = 32 << 20;
const HALT_BYTES: u64 = 512 << 20;
/// How many bytes of items a server proposes for one topic at a time. Other topics' commands wait
/// behind at most this much of a flood.
pub(super) const PROPOSED_BYTES: u32 = 2 << 20;

/// Marks a segment whose file must not be served until it has been verified.
#[derive(Clone, Copy, Default)]
pub(super) struct Unverified {
    /// The segment's end when it was marked. Verifying fewer bytes does not clear the mark.
    upto: u64,
    /// Whether the file has failed a check. Otherwise it is known from a snapshot, and not checked
    /// yet.
    pub(super) is_missing: bool,
}

/// A topic's state at one position of its log.
pub(super) struct Saved {
    format: u8,
    state: Frozen,
    /// Where the topic's records ended.
    pub(super) end: u64,
}

fn format_of(state: &State) -> u8 {
    match state.holes().next() {
        _ if state.keeps_ids() => TIMED_FORMAT,
        _ if state.counts_exactly => EXACT_FORMAT,
        _ if state.is_extended => EXTENDED_FORMAT,
        Some(_) => FORMAT_WITH_HOLES,
        None => FORMAT,
    }
}

impl Saved {
    /// Returns bytes for [`Self::read`] that depend only on the commands which the state has
    /// applied.
    pub(super) fn canonical(state: &State) -> Vec<u8> {
        let mut bytes = state.encode();
        bytes.insert(0, format_of(state));
        bytes
    }

    fn of(state: &State) -> Self {
        Self {
            format: format_of(state),
            state: state.freeze(),
            end: state.end.position,
        }
    }

    pub(super) fn write(&self, out: &mut dyn io::Write) -> io::Result<()> {
        out.write_all(&[self.format])?;
        self.state.write(out)
    }

    /// Writes the state so that [`Self::read_framed`] finds its end. The ids can take hundreds of
    /// megabytes, so a state that has them follows an empty part, instead of being copied into one.
    pub(super) fn write_framed(&self, out: &mut dyn io::Write) -> io::Result<()> {
        if self.state.is_streamed() {
            parts::write(out, &[])?;
            return self.state.write(out);
        }
        let mut bytes = Vec::new();
        self.write(&mut bytes)?;
        parts::write(out, &bytes)
    }

    pub(super) fn read_framed(from: &mut dyn io::Read) -> io::Result<State> {
        match &parts::read(from)?[..] {
            [] => State::read(from),
            bytes => Self::read(bytes),
        }
    }

    pub(super) fn read(bytes: &[u8]) -> io::Result<State> {
        match bytes {
            [
                FORMAT | FORMAT_WITH_HOLES | EXTENDED_FORMAT | EXACT_FORMAT | TIMED_FORMAT,
                state @ ..,
            ] => State::decode(state),
            _ => Err(io::Error::other(
                "the topic was saved by a later version of mosaik",
            )),
        }
    }
}

/// A topic's part of a snapshot. It is encoded when the snapshot is written, or before the state
/// changes if that is earlier, so that a snapshot pauses its log for one topic at a time.
pub(super) struct Pending {
    pub(super) store: Arc<Store>,
    saved: Arc<OnceLock<Saved>>,
}

impl Pending {
    pub(super) fn saved(&self) -> &Saved {
        self.store.settle_snapshots(&self.store.state.read());
        self.saved.get().expect("the store has filled its slots")
    }
}

pub(super) struct Store {
    pub(super) name: String,
    pub(super) id: GroupId,
    /// The group that holds the topic. This is `id` unless the group is a shared log.
    pub(super) log: GroupId,
    pub(super) label: Mutex<Label>,
    site: Arc<Site>,
    pub(super) state: RwLock<State>,
    pub(super) files: Files,
    pub(super) marks: Marks,
    /// Lock this after `state`.
    pub(super) unverified: Mutex<BTreeMap<u64, Unverified>>,
    /// The snapshots that have yet to encode the current state. Lock this after `state`.
    snapshots: Mutex<Vec<Weak<OnceLock<Saved>>>>,
    /// See [`Table::is_current`](super::log::Table::is_current).
    is_current: Arc<AtomicBool>,
    /// Whether the topic has applied its last command in this log.
    pub(super) is_closed: AtomicBool,
    /// Whether the closed group is compacted, so that a restart writes none of its items again.
    pub(super) is_parked: AtomicBool,
    /// Whether the topic has been removed from this log.
    is_retired: AtomicBool,
    /// See [`Self::subscribe`]. A channel is large, so an idle topic has none.
    changed: Mutex<Option<watch::Sender<()>>>,
    /// The background tasks that already wait for the latest change, one bit each.
    pub(super) scheduled: AtomicU8,
    pub(super) progress: Mutex<Progress>,
    pub(super) sessions: Mutex<SessionQuota>,
    /// Has [`PROPOSED_BYTES`] permits.
    pub(super) proposing: Semaphore,
    /// Held while a segment is fetched, so that many readers fetch it once.
    pub(super) repairing: tokio::sync::Mutex<()>,
    /// Held while a worker that had to wait claims, so that one item does not cost a command for
    /// each idle worker.
    pub(super) waking: tokio::sync::Mutex<()>,
}

impl Store {
    pub(super) fn new(
        site: &Arc<Site>,
        (log, is_current): (GroupId, &Arc<AtomicBool>),
        id: GroupId,
        label: Label,
    ) -> Arc<Self> {
        let store = Arc::new(Self {
            name: label.name.clone(),
            id,
            log,
            files: site.files(&id, &label.key),
            label: Mutex::new(label),
            site: Arc::clone(site),
            state: RwLock::default(),
            marks: Marks::default(),
            unverified: Mutex::default(),
            snapshots: Mutex::default(),
            is_current: Arc::clone(is_current),
            is_closed: false.into(),
            is_parked: false.into(),
            is_retired: false.into(),
            changed: Mutex::default(),
            scheduled: AtomicU8::new(0),
            progress: Mutex::default(),
            sessions: Mutex::default(),
            proposing: Semaphore::new(PROPOSED_BYTES as usize),
            repairing: tokio::sync::Mutex::new(()),
            waking: tokio::sync::Mutex::new(()),
        });
        // Measure the disk before the first item arrives.
        store.schedule(Task::Write, Duration::ZERO);
        store
    }

    pub(super) fn is_shared(&self) -> bool {
        self.log != self.id
    }

    pub(super) fn is_current(&self) -> bool {
        self.is_current.load(Ordering::Acquire)
    }

    pub(super) fn is_retired(&self) -> bool {
        self.is_retired.load(Ordering::Acquire)
    }

    /// Returns whether the topic has been dropped, or continues in another log.
    pub(super) fn has_ended(&self) -> bool {
        self.is_retired() || self.is_closed.load(Ordering::Acquire)
    }

    /// Returns whether this server has every item.
    pub(super) fn is_complete(&self) -> bool {
        self.is_current() && self.unverified.lock().is_empty()
    }

    /// Signals each command, and anything else that a waiting request must look at.
    pub(super) fn subscribe(&self) -> watch::Receiver<()> {
        let mut changed = self.changed.lock();
        changed.get_or_insert_default().subscribe()
    }

    /// Wakes the waiting requests, and schedules the background tasks.
    pub(super) fn wake(self: &Arc<Self>) {
        self.changed
            .lock()
            .take_if(|changed| changed.send(()).is_err());
        if self.scheduled.load(Ordering::SeqCst) != Task::ALL_BITS {
            self.site.with_agenda(|agenda| agenda.note_change(self));
        }
    }

    pub(super) fn schedule(self: &Arc<Self>, task: Task, delay: Duration) {
        self.site
            .with_agenda(|agenda| agenda.schedule(self, task, delay));
    }

    /// Ends the topic's requests and background tasks. Its files must be closed too, which may
    /// block.
    pub(super) fn retire(self: &Arc<Self>) {
        self.is_retired.store(true, Ordering::Release);
        self.wake();
    }

    pub(super) fn locate_delayed(&self, handle: u64) -> Option<(Kept, Segment)> {
        let state = self.state.read();
        let item = state.kept(handle)?;
        Some((item, state.file_of(&item)?))
    }

    /// Returns whether the next item could go into a segment that may be damaged.
    pub(super) fn is_open_segment_unverified(&self) -> bool {
        let state = self.state.read();
        state.is_open
            && state
                .segments
                .back()
                .is_some_and(|last| self.unverified.lock().contains_key(&last.id()))
    }

    /// Records whether a segment's file has passed a check.
    pub(super) fn record_check(self: &Arc<Self>, segment: &Segment, is_intact: bool) {
        let (state, mut unverified) = (self.state.read(), self.unverified.lock());
        let upto = unverified
            .get(&segment.id())
            .map_or(0, |mark| mark.upto)
            .max(segment.end.position);
        if is_intact && upto == segment.end.position || state.segment(segment.id()).is_none() {
            if unverified.remove(&segment.id()).is_some() {
                self.wake();
            }
        } else if !is_intact {
            if !unverified.contains_key(&segment.id()) {
                warn!(file = %self.files.path(segment.id()).display(), "a topic's file is damaged or missing; check the disk");
            }
            unverified.insert(
                segment.id(),
                Unverified {
                    upto,
                    is_missing: true,
                },
            );
            self.wake();
        }
    }

    /// Adds the current state to a snapshot.
    pub(super) fn freeze(self: &Arc<Self>) -> Pending {
        let saved = Arc::default();
        self.snapshots.lock().push(Arc::downgrade(&saved));
        Pending {
            store: Arc::clone(self),
            saved,
        }
    }

    fn settle_snapshots(&self, state: &State) {
        let mut slots = self.snapshots.lock();
        for slot in slots.drain(..).filter_map(|slot| slot.upgrade()) {
            slot.get_or_init(|| Saved::of(state));
        }
    }

    pub(super) fn apply(self: &Arc<Self>, entry: Entry, now: u64) -> Outcome {
        let files = &self.files;
        // Flush before an import, because queued records must be consecutive, and an export may
        // have holes.
        if matches!(entry, Entry::Import(_)) {
            files.flush();
        }
        let (mut state, mut appended) = (self.state.write(), Vec::new());
        self.settle_snapshots(&state);
        let due_before = state.next_due();
        let outcome = state.apply_entry(entry, now, &mut appended);
        for records in appended {
            files.append_new(records);
        }
        let due = state.next_due().filter(|due| Some(*due) != due_before);
        drop(state);
        self.wake();
        if let Some(due) = due {
            self.schedule(Task::Tick, super::leading::time_until_due(due));
        }
        let backlog = files.backlog_bytes();
        if backlog >= FLUSH_BYTES && files.trouble.lock().is_none() {
            // Slow the log down only for a disk that falls behind. One topic's failing files must
            // not delay its neighbours.
            if backlog >= BLOCK_BYTES {
                files.flush();
            } else {
                self.schedule(Task::Write, Duration::ZERO);
            }
        } else if backlog >= HALT_BYTES {
            // Panic, because a state machine has no other way to stop its group. The log or its
            // snapshot still has these items.
            let why = files
                .failure
                .get_or_init(|| format!("items cannot be written: {:?}", files.trouble_text()));
            panic!("{why}")
        }
        outcome
    }

    /// Reopens the store, and replaces the state. The `tail` has its last records, if the files may
    /// lack them.
    pub(super) fn replace(self: &Arc<Self>, new: State, tail: Vec<Part>) {
        // Reopen the store first, because a move treats the state of a closed store as final.
        self.is_parked.store(false, Ordering::Release);
        self.is_closed.store(false, Ordering::Release);
        if self.files.backlog_bytes() > 0 {
            self.files.flush();
        }
        let end = self.state.read().end.position;
        let lost_from = end.saturating_sub(self.files.unwritten_bytes());
        self.files.discard(u64::MAX);
        let (mut state, mut unverified) = (self.state.write(), self.unverified.lock());
        self.settle_snapshots(&state);
        for segment in new.files() {
            if state.segment(segment.id()) != Some(segment) || segment.end.position > lost_from {
                unverified.entry(segment.id()).or_default().upto = segment.end.position;
            }
        }
        *state = new;
        for part in tail {
            self.files.append(part);
        }
        self.marks.clear();
        self.wake();
    }
}
