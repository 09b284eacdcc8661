//! Passes journaled commits to the applier thread, which writes them to the tables.

use {
    super::{
        queue::{lock, wait},
        scrub::{Done, Order},
    },
    mosaik_protocol::store::{StoreError, WriteBatch},
    std::{
        collections::VecDeque,
        mem,
        sync::{Condvar, Mutex, PoisonError},
        time::{Duration, Instant},
    },
};

/// How far the tables can lag behind the journal, in bytes. This bounds memory use and how long a
/// read waits.
const BACKLOG_BYTES: usize = 32 << 20;

/// How long the applier collects journaled batches before it commits them to the tables, unless a
/// read is waiting. A commit of one batch costs about as much as a commit of a hundred.
const BATCH_LINGER: Duration = Duration::from_millis(10);
/// Once this many batches or bytes are waiting, they are committed without delay. Larger commits
/// would keep a processor from the groups for too long.
const FLUSH_BATCHES: usize = 1_024;
const FLUSH_BYTES: usize = 1 << 20;
/// These replace `BATCH_LINGER` and `FLUSH_BYTES` while a compaction is expected. Entries that are
/// compacted while they wait never reach the tables, so each compaction restarts the wait, and the
/// count of batches. The journal's next checkpoint ends the wait at the latest.
const HELD_LINGER: Duration = Duration::from_secs(1);
const HELD_BYTES: usize = BACKLOG_BYTES / 2;

/// A commit in the journal that is not in the tables yet.
#[derive(Debug)]
pub(super) struct Frame {
    pub(super) sequence: u64,
    pub(super) batches: Vec<WriteBatch>,
    pub(super) bytes: usize,
}

impl Frame {
    pub(super) fn compacts(&self) -> bool {
        let mut batches = self.batches.iter();
        batches.any(|batch| batch.compact_through.is_some())
    }
}

#[derive(Debug)]
pub(super) struct Pipeline {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    frames: VecDeque<Frame>,
    order: Option<(Order, Done)>,
    /// The number of batches in `frames` since the latest compaction.
    batches: usize,
    compacted_at: Option<Instant>,
    expects_compaction: bool,
    backlog_bytes: usize,
    journaled: u64,
    applied: u64,
    checkpointed: u64,
    wanted_checkpoint: u64,
    /// The number of threads waiting for the tables to catch up.
    waiters: usize,
    /// Why the tables cannot catch up: a full disk (recoverable) or a fatal error.
    blocked: Option<StoreError>,
    closed: bool,
}

#[derive(Debug)]
pub(super) struct Work {
    pub(super) frames: Vec<Frame>,
    pub(super) order: Option<(Order, Done)>,
    pub(super) checkpoint: bool,
    /// Whether the wait for work timed out.
    pub(super) idle: bool,
    /// Whether the store is closing and no more work will come.
    pub(super) closed: bool,
}

impl State {
    fn is_urgent(&self) -> bool {
        let flush_bytes = if self.expects_compaction {
            HELD_BYTES
        } else {
            FLUSH_BYTES
        };
        self.waiters > 0
            || self.order.is_some()
            || self.closed
            || self.wanted_checkpoint > self.checkpointed
            || self.batches >= FLUSH_BATCHES
            || self.backlog_bytes > flush_bytes
    }
}

impl Pipeline {
    pub(super) fn new(sequence: u64) -> Self {
        let state = State {
            journaled: sequence,
            applied: sequence,
            checkpointed: sequence,
            ..State::default()
        };
        Self {
            state: Mutex::new(state),
            changed: Condvar::new(),
        }
    }

    /// Queues a journaled frame for the applier thread, and blocks while the backlog is too
    /// large. Does not block while an error stalls the applier. In that case, the journal's
    /// size limits the backlog.
    pub(super) fn push(&self, frame: Frame, expects_compaction: bool) {
        let mut state = lock(&self.state);
        state.expects_compaction = expects_compaction;
        if frame.compacts() {
            (state.batches, state.compacted_at) = (0, Some(Instant::now()));
        }
        state.batches += frame.batches.len();
        state.journaled = frame.sequence;
        state.backlog_bytes += frame.bytes;
        state.frames.push_back(frame);
        // An applier that already has frames is collecting more, and wakes up by its own timeout.
        if state.frames.len() == 1 || state.is_urgent() {
            self.changed.notify_all();
        }
        while state.backlog_bytes > BACKLOG_BYTES && state.blocked.is_none() {
            state = wait(&self.changed, state);
        }
    }

    /// Asks the applier to make the tables durable up to `sequence`. Does not wait.
    pub(super) fn want_checkpoint(&self, sequence: u64) {
        let mut state = lock(&self.state);
        if sequence > state.wanted_checkpoint {
            state.wanted_checkpoint = sequence;
            self.changed.notify_all();
        }
    }

    pub(super) fn order(&self, order: Order, done: Done) {
        lock(&self.state).order = Some((order, done));
        self.changed.notify_all();
    }

    /// Waits until the tables are durable up to `sequence`.
    pub(super) fn wait_checkpoint(&self, sequence: u64) -> Result<(), StoreError> {
        self.want_checkpoint(sequence);
        self.wait(|state| state.checkpointed >= sequence)
    }

    /// Waits until the tables contain everything that is in the journal now.
    pub(super) fn wait_applied(&self) -> Result<(), StoreError> {
        let journaled = lock(&self.state).journaled;
        self.wait(|state| state.applied >= journaled)
    }

    fn wait(&self, reached: impl Fn(&State) -> bool) -> Result<(), StoreError> {
        let mut state = lock(&self.state);
        if reached(&state) {
            return Ok(());
        }
        state.waiters += 1;
        self.changed.notify_all();
        let result = loop {
            if reached(&state) {
                break Ok(());
            }
            if let Some(blocked) = &state.blocked {
                break Err(blocked.clone());
            }
            state = wait(&self.changed, state);
        };
        state.waiters -= 1;
        result
    }

    /// Blocks until there is work for the applier, or until `max_wait` has elapsed.
    pub(super) fn take(&self, max_wait: Option<Duration>) -> Work {
        let mut state = lock(&self.state);
        let mut idle = false;
        while state.frames.is_empty()
            && state.order.is_none()
            && state.wanted_checkpoint <= state.checkpointed
            && !state.closed
            && !idle
        {
            state = match max_wait {
                None => wait(&self.changed, state),
                Some(max_wait) => {
                    let waited = self.changed.wait_timeout(state, max_wait);
                    let (state, timeout) = waited.unwrap_or_else(PoisonError::into_inner);
                    idle = timeout.timed_out();
                    state
                }
            };
        }
        // A read must wait for held frames, and so for a disk that hangs meanwhile.
        let linger = if state.expects_compaction {
            HELD_LINGER
        } else {
            BATCH_LINGER
        };
        let began = Instant::now();
        while !state.frames.is_empty() && !state.is_urgent() {
            let deadline = state.compacted_at.map_or(began, |at| at.max(began)) + linger;
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                break;
            }
            let waited = self.changed.wait_timeout(state, left);
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
        state.batches = 0;
        Work {
            frames: mem::take(&mut state.frames).into(),
            order: state.order.take(),
            checkpoint: state.wanted_checkpoint > state.checkpointed,
            idle,
            closed: state.closed,
        }
    }

    /// Records that the frames up to `sequence` are applied, and removes `bytes` from the backlog.
    pub(super) fn set_applied(&self, sequence: u64, bytes: usize, durable: bool) {
        let mut state = lock(&self.state);
        state.applied = sequence;
        state.backlog_bytes -= bytes;
        state.blocked = None;
        if durable {
            state.checkpointed = sequence;
        }
        self.changed.notify_all();
    }

    /// Records that the tables were rolled back to their last durable commit.
    pub(super) fn set_reverted(&self) {
        let mut state = lock(&self.state);
        state.applied = state.checkpointed;
    }

    /// Records the error that prevents the applier from updating the tables.
    pub(super) fn set_blocked(&self, error: StoreError) {
        lock(&self.state).blocked = Some(error);
        self.changed.notify_all();
    }

    pub(super) fn close(&self) {
        lock(&self.state).closed = true;
        self.changed.notify_all();
    }
}

#[test]
fn only_the_batches_since_the_latest_compaction_end_the_wait() {
    let batch = WriteBatch::new(mosaik_protocol::store::GroupId::from_bytes([1; 32]));
    let pipeline = Pipeline::new(0);
    let is_urgent_after = |batches| {
        let frame = Frame {
            sequence: 1,
            batches,
            bytes: 0,
        };
        pipeline.push(frame, true);
        lock(&pipeline.state).is_urgent()
    };
    for _ in 0..3 {
        assert!(!is_urgent_after(vec![batch.clone().compact_through(1)]));
        assert!(!is_urgent_after(vec![batch.clone(); FLUSH_BATCHES - 2]));
    }
    assert!(is_urgent_after(vec![batch]));
}
