//! [`Machine`]: connects a topic's state and files to its group.

use {
    super::{files::Files, marks::Marks},
    crate::{
        groups::{ApplyContext, LogReplaySync, StateMachine},
        topics::{
            state::{Entry, Frozen, Kept, Outcome, Segment, State},
            wire::unix_ms,
        },
    },
    core::sync::atomic::{AtomicBool, AtomicU64, Ordering},
    mosaik_primitives::Digest,
    parking_lot::{Mutex, RwLock},
    std::{collections::BTreeMap, io, path::PathBuf, sync::Arc, time::SystemTime},
    tokio::sync::{Notify, watch},
};

const FORMAT: u8 = 1;
/// The same encoding, for a state with holes, which 0.6.0 would misread.
const FORMAT_WITH_HOLES: u8 = 2;
/// The same encoding, followed by what 0.6.0 does not know.
const EXTENDED_FORMAT: u8 = 3;
/// The same encoding, for a state that counts missed items differently from 0.7.0.
const EXACT_FORMAT: u8 = 4;
/// The amounts of unwritten records at which the background task writes, at which applying waits
/// for the disk, and at which the group stops on this node.
const FLUSH_BYTES: u64 = 1 << 20;
const BLOCK_BYTES: u64 = 32 << 20;
const HALT_BYTES: u64 = 512 << 20;

/// Marks a segment whose file must not be served until it has been verified.
#[derive(Clone, Copy, Default)]
pub(super) struct Unverified {
    /// The segment's end when it was marked. Verifying fewer bytes does not clear the mark.
    upto: u64,
    /// Whether the file has failed a check. Otherwise it is known from a snapshot, and not checked
    /// yet.
    pub(super) is_missing: bool,
}

/// One keeper's copy of a topic.
pub(super) struct Store {
    pub(super) state: RwLock<State>,
    pub(super) files: Files,
    pub(super) marks: Marks,
    /// Lock this after `state`.
    pub(super) unverified: Mutex<BTreeMap<u64, Unverified>>,
    /// Whether the state has caught up since it was last replaced. Until then, it may be
    /// arbitrarily old.
    pub(super) is_current: AtomicBool,
    /// Signals each command, and anything else that a waiting request or a background task must
    /// look at.
    pub(super) changed: watch::Sender<()>,
    /// How often the server has asked for the files to be reviewed.
    pub(super) reviews: AtomicU64,
    pub(super) should_flush: Notify,
    /// When the next delayed item is due.
    pub(super) due: watch::Sender<Option<u64>>,
}

impl Store {
    pub(super) fn new(directory: PathBuf) -> Self {
        Self {
            state: RwLock::default(),
            files: Files::new(directory),
            marks: Marks::default(),
            unverified: Mutex::default(),
            is_current: AtomicBool::new(false),
            changed: watch::Sender::new(()),
            reviews: AtomicU64::new(0),
            should_flush: Notify::new(),
            due: watch::Sender::new(None),
        }
    }

    fn note_due(&self, state: &State) {
        let next = state.next_due();
        self.due
            .send_if_modified(|due| core::mem::replace(due, next) != next);
    }

    pub(super) fn locate_delayed(&self, handle: u64) -> Option<(Kept, Segment)> {
        let state = self.state.read();
        let item = state.kept(handle)?;
        Some((item, state.file_of(&item)?))
    }

    pub(super) fn wake(&self) {
        self.changed.send_replace(());
    }

    pub(super) fn is_current(&self) -> bool {
        self.is_current.load(Ordering::Acquire)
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
    pub(super) fn record_check(&self, segment: &Segment, is_intact: bool) {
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
                tracing::warn!(file = %self.files.path(segment.id()).display(), "a topic's file is damaged or missing; check the disk");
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

    fn replace(&self, new: State) {
        self.is_current.store(false, Ordering::Release);
        self.files.flush();
        let lost_from = self.state.read().end.position - self.files.unwritten_bytes();
        self.files.discard(u64::MAX);
        let (mut state, mut unverified) = (self.state.write(), self.unverified.lock());
        for segment in new.files() {
            if state.segment(segment.id()) != Some(segment) || segment.end.position > lost_from {
                unverified.entry(segment.id()).or_default().upto = segment.end.position;
            }
        }
        *state = new;
        self.note_due(&state);
        self.marks.clear();
        self.wake();
    }
}

pub(super) fn wall_clock() -> u64 {
    unix_ms(SystemTime::now())
}

fn snapshot(state: &State) -> (u8, Frozen) {
    let format = match state.holes().next() {
        _ if state.counts_exactly => EXACT_FORMAT,
        _ if state.is_extended => EXTENDED_FORMAT,
        Some(_) => FORMAT_WITH_HOLES,
        None => FORMAT,
    };
    (format, state.freeze())
}

pub(super) fn restored(snapshot: &[u8]) -> io::Result<State> {
    match snapshot {
        [
            FORMAT | FORMAT_WITH_HOLES | EXTENDED_FORMAT | EXACT_FORMAT,
            state @ ..,
        ] => State::decode(state).map_err(io::Error::other),
        _ => Err(io::Error::other(
            "the topic was saved by a later version of mosaik",
        )),
    }
}

pub(super) struct Machine {
    store: Arc<Store>,
    frozen: Option<(u8, Frozen)>,
}

impl Machine {
    pub(super) const fn new(store: Arc<Store>) -> Self {
        Self {
            store,
            frozen: None,
        }
    }
}

impl StateMachine for Machine {
    type Command = Entry;
    type Query = ();
    type QueryResult = Outcome;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> Digest {
        Digest::hash(b"mosaik topic")
    }

    fn apply(&mut self, command: Entry, context: &dyn ApplyContext) {
        self.apply_with_result(command, context);
    }

    fn apply_with_result(&mut self, command: Entry, context: &dyn ApplyContext) -> Option<Outcome> {
        let Store {
            state,
            files,
            changed,
            should_flush,
            ..
        } = &*self.store;
        // Flush before an import, because queued records must be consecutive, and an export may
        // have holes.
        if matches!(command, Entry::Import(_)) {
            files.flush();
        }
        let (mut state, mut appended) = (state.write(), Vec::new());
        let outcome = state.apply_entry(command, unix_ms(context.committed_time()), &mut appended);
        for records in appended {
            files.append(records);
        }
        self.store.note_due(&state);
        drop(state);
        changed.send_replace(());
        match files.backlog_bytes() {
            ..FLUSH_BYTES => {}
            FLUSH_BYTES..BLOCK_BYTES => should_flush.notify_one(),
            BLOCK_BYTES..HALT_BYTES => files.flush(),
            // Panic, because a state machine has no other way to stop its group. The log still has
            // these items.
            _ => {
                let why = files
                    .failure
                    .get_or_init(|| format!("items cannot be written: {:?}", files.trouble_text()));
                panic!("{why}")
            }
        }
        Some(outcome)
    }

    fn query(&self, (): ()) -> Outcome {
        Outcome::Done
    }

    fn start_over(&mut self) -> bool {
        self.store.replace(State::default());
        true
    }

    fn freeze(&self) -> Option<Self> {
        Some(Self {
            store: Arc::clone(&self.store),
            frozen: Some(snapshot(&self.store.state.read())),
        })
    }

    fn save(&self, out: &mut dyn io::Write) -> io::Result<bool> {
        // Sync the files first, because the snapshot replaces the log entries that were the items'
        // only durable copy.
        self.store.files.sync()?;
        let current = self
            .frozen
            .is_none()
            .then(|| snapshot(&self.store.state.read()));
        for (format, state) in self.frozen.iter().chain(&current) {
            out.write_all(&[*format])?;
            state.write(out)?;
        }
        Ok(true)
    }

    fn restore(&mut self, from: &mut dyn io::Read) -> io::Result<bool> {
        let mut bytes = Vec::new();
        from.read_to_end(&mut bytes)?;
        self.store.replace(restored(&bytes)?);
        Ok(true)
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}
