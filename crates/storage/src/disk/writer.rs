//! The writer thread: takes all queued batches, writes them to the journal as one frame, and
//! delivers the results.

use {
    super::{
        ahead::Ahead,
        database::guard,
        frame::FrameBuilder,
        journal::Journal,
        pipeline::Frame,
        queue::{Pending, Taken},
        read,
        reserve::space_to_grow,
        shared::Shared,
    },
    mosaik_protocol::store::{GroupId, GroupState, StoreError, WriteBatch},
    std::{
        collections::{BTreeMap, btree_map::Entry},
        mem,
        sync::Arc,
        time::{Duration, Instant},
    },
};

/// Maximum time that the writer waits for more batches before it commits.
const MAX_LINGER: Duration = Duration::from_millis(2);
/// Before a commit, the writer waits for more batches for up to `1 / LINGER_DIVISOR` of the time
/// that the previous commit took.
const LINGER_DIVISOR: u32 = 8;
/// How long batches that lack disk space wait before the next attempt.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// How long batches must have waited before the store counts as blocked. Shorter waits are normal
/// on a full disk, while the applier uses the reserve.
const BLOCKED_AFTER: Duration = Duration::from_millis(500);

type Results = Vec<Result<(), StoreError>>;

const fn lacks_space(result: &Result<(), StoreError>) -> bool {
    matches!(result, Err(StoreError::NoSpace { .. }))
}

pub(super) struct Writer {
    shared: Arc<Shared>,
    journal: Journal,
    groups: BTreeMap<GroupId, Ahead>,
    frame: FrameBuilder,
    /// The bytes that have been journaled since a log was last compacted.
    since_compaction: u64,
}

impl Writer {
    pub(super) fn new(shared: Arc<Shared>, journal: Journal) -> Self {
        Self {
            shared,
            journal,
            groups: BTreeMap::new(),
            frame: FrameBuilder::new(),
            since_compaction: u64::MAX,
        }
    }

    /// Serves the queue until it is closed and empty.
    ///
    /// Callers that have just received a result are likely to submit again at once. The writer
    /// waits briefly for them, so that they share the next fsync with the batches already queued.
    pub(super) fn run(mut self) {
        let shared = Arc::clone(&self.shared);
        let (mut wanted, mut linger) = (1, Duration::ZERO);
        // Batches that wait for disk space, and since when some have been waiting.
        let (mut held, mut held_since) = (Vec::new(), None);
        let mut is_closed = false;
        while !is_closed {
            let mut batches = mem::take(&mut held);
            match shared.queue.take(wanted, linger, !batches.is_empty()) {
                Taken::Batches(taken) => batches.extend(taken),
                Taken::Closed => is_closed = true,
            }
            let began = Instant::now();
            let results = self.commit(&mut batches);
            linger = (began.elapsed() / LINGER_DIVISOR).min(MAX_LINGER);
            wanted = batches.len() + shared.queue.waiting();
            let mut ended = Vec::with_capacity(batches.len());
            for (pending, result) in batches.into_iter().zip(results) {
                if lacks_space(&result) && pending.waits_for_space() && !is_closed {
                    held.push(pending);
                } else {
                    ended.push((pending, result));
                }
            }
            if !held.is_empty() {
                (wanted, linger) = (1, RETRY_DELAY);
                if held_since.get_or_insert(began).elapsed() >= BLOCKED_AFTER {
                    let needed = space_to_grow(self.journal_growth());
                    shared.queue.set_blocked_bytes(Some(needed));
                }
            } else if held_since.take().is_some() {
                shared.queue.set_blocked_bytes(None);
            }
            shared.queue.answer(ended);
            if let Some(done) = shared.queue.take_wipe() {
                // The caller has gone only if the store has stopped.
                let _ = done.send(self.wipe_journal());
            }
        }
        shared.pipeline.close();
    }

    /// Writes the valid batches to the journal and, if that succeeds, moves them out of `batches`.
    fn commit(&mut self, batches: &mut [Pending]) -> Results {
        self.frame.clear();
        let mut before: BTreeMap<GroupId, Option<Ahead>> = BTreeMap::new();
        let mut accepted = Vec::with_capacity(batches.len());
        let mut results: Results = Vec::with_capacity(batches.len());
        let reserve = self.shared.home.reserve.as_ref();
        let is_short = reserve.is_some_and(|reserve| !reserve.is_whole());
        // Once a batch has to wait, later ones must not overtake it.
        let mut is_held_up = false;
        for pending in batches {
            let batch = &pending.batch;
            let known = before.contains_key(&batch.group);
            let undo = if known {
                None
            } else {
                self.groups.get(&batch.group).cloned()
            };
            let has_space = !is_held_up && (pending.is_essential || !is_short);
            let result = match self.shared.stopped(batch.group) {
                Some(stopped) => Err(stopped),
                None if has_space => self.validate(batch),
                None => Err(self.shared.no_space()),
            };
            is_held_up |= lacks_space(&result) && pending.waits_for_space();
            if result.is_ok() {
                before.entry(batch.group).or_insert(undo);
                self.frame.push(batch);
                accepted.push(pending);
            }
            results.push(result);
        }
        if accepted.is_empty() {
            return results;
        }
        match self.journal_frame(accepted) {
            Ok(()) => results,
            Err(error) => {
                for (group, ahead) in before {
                    match ahead {
                        Some(ahead) => drop(self.groups.insert(group, ahead)),
                        None => drop(self.groups.remove(&group)),
                    }
                }
                results
                    .into_iter()
                    .map(|result| result.and(Err(error.clone())))
                    .collect()
            }
        }
    }

    /// Returns by how many bytes the current frame would extend the journal's files.
    fn journal_growth(&self) -> u64 {
        self.journal.size_with(self.frame.len()) - self.journal.size_with(0)
    }

    fn wipe_journal(&mut self) -> Result<(), StoreError> {
        self.shared.database()?;
        // A journal without the tables' last commit counts as damaged, so an empty commit stays.
        self.frame.clear();
        self.journal_frame(Vec::new())?;
        self.shared.pipeline.wait_checkpoint(self.journal.last())?;
        self.groups.retain(|_, ahead| ahead.state.is_some());
        self.journal
            .wipe()
            .inspect_err(|error| self.shared.give_up_if_fatal(error))
    }

    /// Fails unless enough disk space is reserved to apply the current frame to the tables.
    fn reserve_space(&self, is_essential: bool) -> Result<(), StoreError> {
        let Some(reserve) = &self.shared.home.reserve else {
            return Ok(());
        };
        if reserve.is_whole() {
            return reserve.grow(self.journal.size_with(self.frame.len()));
        }
        if is_essential && self.journal_growth() == 0 {
            // With all earlier frames in the tables, the reserve has to cover only this one.
            self.shared.pipeline.wait_checkpoint(self.journal.last())?;
            if reserve.covers(self.frame.len()) {
                return Ok(());
            }
        }
        Err(self.shared.no_space())
    }

    fn journal_frame(&mut self, accepted: Vec<&mut Pending>) -> Result<(), StoreError> {
        self.reserve_space(accepted.iter().all(|pending| pending.is_essential))?;
        let pipeline = &self.shared.pipeline;
        let bytes = accepted.iter().map(|pending| pending.bytes).sum();
        let must_be_applied = self.journal.must_be_applied(self.frame.len());
        if must_be_applied > 0 {
            pipeline.wait_checkpoint(must_be_applied)?;
        }
        let sequence = self
            .journal
            .append(&mut self.frame)
            .inspect_err(|error| self.shared.give_up_if_fatal(error))?;
        let take = |pending: &mut Pending| {
            let empty = WriteBatch::new(pending.batch.group);
            mem::replace(&mut pending.batch, empty)
        };
        let frame = Frame {
            sequence,
            batches: accepted.into_iter().map(take).collect(),
            bytes,
        };
        let compacts = frame.compacts();
        self.since_compaction = if compacts {
            0
        } else {
            self.since_compaction.saturating_add(self.frame.len())
        };
        let expects_compaction = self.since_compaction < self.journal.capacity();
        // Release the shared data, which an idle store must not keep.
        self.frame.clear();
        pipeline.push(frame, expects_compaction);
        // The journal alternates between two files, and can reuse one only after its frames are
        // durable in the tables. Request that early, so that the next switch need not wait. A
        // checkpoint has least to write right after a compaction.
        if compacts || !expects_compaction || self.journal.is_nearly_full() {
            pipeline.want_checkpoint(self.journal.idle_file_last());
        }
        Ok(())
    }

    /// Checks whether a batch is valid, and if so, advances the state of its group.
    fn validate(&mut self, batch: &WriteBatch) -> Result<(), StoreError> {
        let group = batch.group;
        let shared = &self.shared;
        let validated = guard(&shared.file, || {
            let ahead = match self.groups.entry(group) {
                Entry::Occupied(known) => known.into_mut(),
                // The writer is not tracking this group, so none of its batches wait in the journal
                // and its record in the database is up to date.
                Entry::Vacant(unknown) => {
                    let record = shared.read(|database| read::record(database, group))?;
                    unknown.insert(Ahead::new(record.map(|record| record.state)))
                }
            };
            GroupState::after(ahead.state.as_ref(), batch, |index| {
                match ahead.recent_term(index) {
                    Some(term) => Ok(term),
                    None => shared.read(|database| read::term_at(database, group, index)),
                }
            })
        });
        let change = match validated {
            Ok(change) => change.map_err(|reason| StoreError::Invalid { group, reason })?,
            Err(error) => {
                match &error {
                    StoreError::Corrupt { .. } => shared.stop_group(group, &error),
                    error if error.is_fatal() => shared.stop(error),
                    _ => {}
                }
                return Err(error);
            }
        };
        let ahead = self.groups.get_mut(&group).expect("inserted above");
        ahead.apply(batch, change);
        Ok(())
    }
}
