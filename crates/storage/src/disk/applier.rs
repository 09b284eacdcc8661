//! The applier thread: copies commits from the write-ahead journal to the database tables.
//!
//! The applier's transactions need no fsync, because the journal can replay them. The
//! tables are made durable before the journal reuses a file, and when the store closes.

use {
    super::{
        database::{Database, guard},
        group::{Attempt, Tables, compacted_through},
        lock::sync_directory,
        medium::Medium,
        pipeline::{Frame, Work},
        place,
        record::{FORMAT, GroupRecord, NodeRecord},
        scrub::{self, MAX_RETAINED_BYTES, Order, SCRUBBED, interrupted},
        shared::Shared,
    },
    mosaik_protocol::store::{GroupId, StoreError, WriteBatch},
    std::{
        collections::{BTreeMap, VecDeque},
        sync::Arc,
        time::Duration,
    },
};

/// Maximum number of obsolete records to delete in a commit that also applies new writes.
const GARBAGE_WHEN_BUSY: usize = 512;
/// Maximum number of unused records deleted per commit while the store is idle.
const GARBAGE_WHEN_IDLE: usize = 16_384;
/// How long the store must be idle before unused records are deleted in a commit of their own.
const IDLE_DELAY: Duration = Duration::from_millis(50);
/// How long the applier waits before it retries a write that failed on a full disk.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The target transaction size in bytes, during journal replay or while the disk is full.
const PIECE_BYTES: usize = 1 << 20;

pub(super) struct Applier {
    shared: Arc<Shared>,
    node: NodeRecord,
    /// Records of the groups that have changed since the store was opened.
    groups: BTreeMap<GroupId, GroupRecord>,
    has_garbage: bool,
    waiting: VecDeque<Frame>,
    /// The size of the frames that were taken from the pipeline but still count towards its
    /// backlog, because they have not been reported as applied.
    uncounted_bytes: usize,
    /// Journal frames applied since the last fsync. A full disk forces the database to reopen,
    /// which rolls these frames back, so they are kept to be applied again.
    applied: VecDeque<Frame>,
    /// While the tables are being copied, the durable frames that the copy may lack, and their size.
    retained: Option<(VecDeque<Frame>, usize)>,
    must_reopen: bool,
    /// Whether the reserved disk space was already released in order to reopen the database.
    has_reserve: bool,
}

impl Applier {
    pub(super) fn new(shared: Arc<Shared>, node: NodeRecord) -> Self {
        Self {
            shared,
            node,
            groups: BTreeMap::new(),
            // A crash may have left obsolete records behind, so assume that there are some.
            has_garbage: true,
            waiting: VecDeque::new(),
            uncounted_bytes: 0,
            applied: VecDeque::new(),
            retained: None,
            must_reopen: false,
            has_reserve: false,
        }
    }

    /// Applies the commits that the tables lack, and makes them durable.
    pub(super) fn replay(&mut self, replay: Vec<Frame>) -> Result<(), StoreError> {
        if replay.is_empty() {
            return Ok(());
        }
        self.waiting.extend(replay);
        let applied = self.apply_in_pieces();
        applied.or_else(|error| self.use_reserve(error))
    }

    /// Applies the waiting frames in small durable transactions, so that each transaction can reuse
    /// the space freed by earlier ones.
    fn apply_in_pieces(&mut self) -> Result<(), StoreError> {
        loop {
            let mut bytes = 0;
            let piece = self.waiting.iter().take_while(|frame| {
                let fits = bytes < PIECE_BYTES;
                bytes += frame
                    .batches
                    .iter()
                    .map(WriteBatch::size_bytes)
                    .sum::<usize>();
                fits
            });
            let later = self.waiting.split_off(piece.count());
            let applied = self.step(0, true);
            self.waiting.extend(later);
            applied?;
            if self.waiting.is_empty() {
                return Ok(());
            }
        }
    }

    /// If `error` reports a full disk, releases the reserved space and applies the waiting frames.
    /// Otherwise returns `error`.
    fn use_reserve(&mut self, error: StoreError) -> Result<(), StoreError> {
        let is_full = matches!(error, StoreError::NoSpace { .. });
        let Some(reserve) = self.shared.home.reserve.as_ref().filter(|_| is_full) else {
            return Err(error);
        };
        let has_reserve = std::mem::take(&mut self.has_reserve);
        if !reserve.release()? && !has_reserve {
            return Err(error);
        }
        self.apply_in_pieces()?;
        if self.has_garbage {
            // Deleting records also needs disk space, so do it while the reserved space is free.
            self.step(GARBAGE_WHEN_IDLE, true)?;
        }
        Ok(())
    }

    /// Refills the disk space reserve. Returns `true` if the disk is too full to refill it all.
    fn refill_reserve(&self) -> Result<bool, StoreError> {
        let reserve = self.shared.home.reserve.as_ref();
        let Some(reserve) = reserve.filter(|reserve| !reserve.is_whole()) else {
            return Ok(false);
        };
        match reserve.refill() {
            Err(StoreError::NoSpace { .. }) => Ok(true),
            refilled => refilled.map(|()| false),
        }
    }

    /// Works until the pipeline is closed and empty, and makes the tables durable at the end.
    pub(super) fn run(mut self) {
        let shared = Arc::clone(&self.shared);
        loop {
            self.has_garbage &= !shared.home.is_read_only;
            let lacks_reserve = match self.refill_reserve() {
                Ok(lacks_reserve) => lacks_reserve,
                Err(error) => return shared.give_up(&error),
            };
            let max_wait = match (self.must_reopen, self.has_garbage) {
                (true, _) => Some(RETRY_DELAY),
                (false, true) => Some(IDLE_DELAY),
                (false, false) if lacks_reserve => Some(RETRY_DELAY),
                (false, false) => None,
            };
            let Work {
                frames,
                order,
                checkpoint,
                idle,
                closed,
            } = shared.pipeline.take(max_wait);
            self.uncounted_bytes += frames.iter().map(|frame| frame.bytes).sum::<usize>();
            self.waiting.extend(frames);
            if let Some((order, done)) = order {
                let result = self.obey(order);
                // The caller has gone only if the store has stopped.
                let _ = done.send(result);
            }
            let garbage = if idle {
                GARBAGE_WHEN_IDLE
            } else {
                GARBAGE_WHEN_BUSY
            };
            let durable = checkpoint || closed;
            let has_work = self.must_reopen || self.has_garbage || !self.waiting.is_empty();
            if !has_work && !durable {
                continue;
            }
            let applied = self.step(garbage, durable);
            if let Err(error) = applied.or_else(|error| self.use_reserve(error)) {
                if error.is_fatal() {
                    return shared.give_up(&error);
                }
                shared.pipeline.set_blocked(error);
                // Do not wait for free space at shutdown: every commit is safe in the journal.
                if closed {
                    return;
                }
                std::thread::sleep(RETRY_DELAY);
            } else if closed {
                return;
            }
        }
    }

    fn obey(&mut self, order: Order) -> Result<(), StoreError> {
        match order {
            Order::Begin => {
                while self.has_garbage {
                    self.step_or_stop(GARBAGE_WHEN_IDLE)?;
                }
                self.retained = Some(Default::default());
            }
            Order::Replace {
                database,
                medium,
                place,
            } => {
                self.step_or_stop(0)?;
                let (frames, _) = self
                    .retained
                    .take()
                    .ok_or_else(|| interrupted("too much was written during the copy"))?;
                self.replace(database, medium, frames, place)?;
            }
            Order::Cancel => self.retained = None,
            Order::RaiseFormat => {
                // Reopening the file would replace the node's record.
                self.step_or_stop(0)?;
                self.node.format = FORMAT;
                self.step_or_stop(0)?;
            }
        }
        Ok(())
    }

    fn step_or_stop(&mut self, garbage: usize) -> Result<(), StoreError> {
        self.step(garbage, true)
            .inspect_err(|error| self.shared.give_up_if_fatal(error))
    }

    /// Brings a copy of the tables up to date with `frames`, and continues with it.
    fn replace(
        &mut self,
        copy: Database,
        medium: Arc<dyn Medium>,
        frames: VecDeque<Frame>,
        place: u64,
    ) -> Result<(), StoreError> {
        let node = copy
            .node()
            .map_err(|error| interrupted(&error.to_string()))?;
        let behind = Self {
            waiting: frames,
            ..Self::new(Arc::clone(&self.shared), node)
        };
        let node = guard(&self.shared.file, || {
            let (txn, attempt) = behind.prepare(&copy, 0, true)?;
            txn.commit().map_err(copy.error())?;
            Ok::<_, StoreError>(attempt.node)
        })?;
        assert_eq!(node.applied, self.node.applied, "the copy has every commit");
        let directory = self.shared.directory();
        place::mark(directory, place, Some(SCRUBBED))?;
        scrub::put_in_place(directory)?;
        self.shared.replace(copy, medium);
        (self.node, self.has_garbage) = (node, true);
        self.groups.clear();
        // The journal may be reused from now on, so the old file must not return.
        sync_directory(directory).inspect_err(|error| self.shared.give_up(error))?;
        place::mark(directory, place, None)
    }

    fn step(&mut self, garbage: usize, durable: bool) -> Result<(), StoreError> {
        if self.must_reopen {
            (self.node, self.has_reserve) = self.shared.reopen()?;
            self.must_reopen = false;
        }
        let database = self.shared.database()?;
        self.transact(&database, garbage, durable)
            .inspect_err(|error| {
                if matches!(error, StoreError::NoSpace { .. }) {
                    // The database must now be reopened, which rolls back its unsynced commits.
                    // Queue their frames again.
                    self.must_reopen = true;
                    self.shared.pipeline.set_reverted();
                    self.groups.clear();
                    while let Some(frame) = self.applied.pop_back() {
                        self.waiting.push_front(frame);
                    }
                }
            })
    }

    fn transact(
        &mut self,
        database: &Database,
        garbage: usize,
        durable: bool,
    ) -> Result<(), StoreError> {
        let file = self.shared.file.clone();
        let (txn, attempt) = guard(&file, || self.prepare(database, garbage, durable))?;
        guard(&file, || txn.commit().map_err(database.error()))?;
        self.node = attempt.node;
        self.has_garbage = attempt.has_garbage;
        for (group, record) in attempt.groups {
            if let Some(record) = record {
                self.groups.insert(group, record);
            } else {
                self.groups.remove(&group);
                self.shared.forget(group);
            }
        }
        for &group in &attempt.created {
            self.shared.set_verified(group);
        }
        if durable {
            for frame in self.applied.drain(..).chain(self.waiting.drain(..)) {
                if let Some((frames, bytes)) = &mut self.retained {
                    *bytes += frame.bytes;
                    frames.push_back(frame);
                }
            }
            self.retained
                .take_if(|(_, bytes)| *bytes > MAX_RETAINED_BYTES);
        } else {
            self.applied.append(&mut self.waiting);
        }
        let bytes = std::mem::take(&mut self.uncounted_bytes);
        self.shared
            .pipeline
            .set_applied(self.node.applied, bytes, durable);
        Ok(())
    }

    fn prepare(
        &self,
        database: &Database,
        garbage: usize,
        durable: bool,
    ) -> Result<(redb::WriteTransaction, Attempt), StoreError> {
        let txn = database.begin_write(durable)?;
        let mut attempt = Attempt::new(self.node, self.has_garbage);
        {
            let mut tables = Tables::open(database, &txn)?;
            // Skip frames that are already in the tables, as some may be after reopening the file.
            let applied = self.node.applied;
            let mut batches = Vec::new();
            for frame in self.waiting.iter().filter(|frame| frame.sequence > applied) {
                batches.extend(&frame.batches);
                attempt.node.applied = frame.sequence;
            }
            for batch in batches.iter().copied().zip(compacted_through(&batches)) {
                attempt.apply_checked(&mut tables, &self.groups, batch, &self.shared)?;
            }
            attempt.finish(&mut tables, garbage)?;
        }
        Ok((txn, attempt))
    }
}
