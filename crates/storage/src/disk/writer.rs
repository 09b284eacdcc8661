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

type Results = Vec<Result<(), StoreError>>;

pub(super) struct Writer {
    shared: Arc<Shared>,
    journal: Journal,
    groups: BTreeMap<GroupId, Ahead>,
    frame: FrameBuilder,
}

impl Writer {
    pub(super) fn new(shared: Arc<Shared>, journal: Journal) -> Self {
        Self {
            shared,
            journal,
            groups: BTreeMap::new(),
            frame: FrameBuilder::new(),
        }
    }

    /// Serves the queue until it is closed and empty.
    ///
    /// Callers that have just received a result are likely to submit again at once. The writer
    /// waits briefly for them, so that they share the next fsync with the batches already queued.
    pub(super) fn run(mut self) {
        let shared = Arc::clone(&self.shared);
        let (mut wanted, mut linger) = (1, Duration::ZERO);
        while let Taken::Batches(mut batches) = shared.queue.take(wanted, linger) {
            let began = Instant::now();
            let results = self.commit(&mut batches);
            linger = (began.elapsed() / LINGER_DIVISOR).min(MAX_LINGER);
            wanted = batches.len() + shared.queue.waiting();
            shared
                .queue
                .answer(batches.into_iter().zip(results).collect());
        }
        shared.pipeline.close();
    }

    /// Writes the valid batches to the journal and moves them out of `batches`.
    fn commit(&mut self, batches: &mut [Pending]) -> Results {
        self.frame.clear();
        let mut before: BTreeMap<GroupId, Option<Ahead>> = BTreeMap::new();
        let mut accepted = Vec::with_capacity(batches.len());
        let mut results: Results = Vec::with_capacity(batches.len());
        for Pending { batch, bytes, .. } in batches {
            let known = before.contains_key(&batch.group);
            let undo = if known {
                None
            } else {
                self.groups.get(&batch.group).cloned()
            };
            let result = self.validate(batch);
            if result.is_ok() {
                before.entry(batch.group).or_insert(undo);
                self.frame.push(batch);
                let next = WriteBatch::new(batch.group);
                accepted.push((mem::replace(batch, next), *bytes));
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

    fn journal_frame(&mut self, accepted: Vec<(WriteBatch, usize)>) -> Result<(), StoreError> {
        let pipeline = &self.shared.pipeline;
        let bytes = accepted.iter().map(|(_, bytes)| bytes).sum();
        if let Some(reserve) = &self.shared.home.reserve {
            // Reject writes until enough disk space is reserved to apply them to the tables.
            if !reserve.is_whole() {
                let file = self.shared.file.clone();
                return Err(StoreError::NoSpace { file });
            }
            reserve.grow(self.journal.size_with(self.frame.len()))?;
        }
        let must_be_applied = self.journal.must_be_applied(self.frame.len());
        if must_be_applied > 0 {
            pipeline.wait_checkpoint(must_be_applied)?;
        }
        let sequence = self.journal.append(&mut self.frame).inspect_err(|error| {
            if error.is_fatal() {
                self.shared.stop(error);
                self.shared.pipeline.set_blocked(error.stopped());
            }
        })?;
        let batches = accepted.into_iter().map(|(batch, _)| batch).collect();
        pipeline.push(Frame {
            sequence,
            batches,
            bytes,
        });
        // The journal alternates between two files, and can reuse one only after its frames are
        // durable in the tables. Request that now, so that the next switch need not wait.
        pipeline.want_checkpoint(self.journal.idle_file_last());
        Ok(())
    }

    /// Checks whether a batch is valid, and if so, advances the state of its group.
    fn validate(&mut self, batch: &WriteBatch) -> Result<(), StoreError> {
        let group = batch.group;
        if let Some(stopped) = self.shared.stopped(group) {
            return Err(stopped);
        }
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
