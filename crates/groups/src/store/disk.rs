//! Stores the groups' logs and snapshots in the node's disk store.

use {
    super::ChunkReader,
    crate::Cursor,
    bytes::Bytes,
    core::{future::poll_fn, task::Poll, time::Duration},
    mosaik_primitives::{Digest, time::Instant},
    mosaik_protocol::consensus::{
        self, Entry, EntryBody, HardState, LogIndex, Position, Restored, Term, Token, Write,
    },
    mosaik_storage::{
        DiskStore, GroupState, Incarnation, LogStore, Sealed, Shortage, SnapshotMeta, StoreError,
        SubmitError, WriteBatch, is_sealed,
    },
    std::{
        collections::{HashMap, VecDeque},
        path::Path,
    },
};

/// A handle to the node's store, which encrypts its records if the node is a member of a zone.
pub type NodeStore = Sealed<DiskStore>;

/// Bytes of a log read at a time when a member starts.
const READ_BYTES: usize = 8 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Writes that the consensus core requested. The token acknowledges them to the core, so if
    /// they are split into several batches, only the last batch carries it.
    Step(Option<Token>),
    /// A snapshot installation, with the attempt's id.
    Install(u64),
}

#[derive(Debug)]
pub(crate) struct Done {
    pub(crate) group: Digest,
    pub(crate) purpose: Purpose,
    pub(crate) result: Result<(), StoreError>,
    pub(crate) took: Duration,
}

#[derive(Debug)]
struct Waiting {
    group: Digest,
    purpose: Purpose,
    since: Instant,
}

#[derive(Debug)]
pub(crate) struct Disk {
    store: NodeStore,
    waiting: HashMap<u64, Waiting>,
    /// Batches that wait for the end of the driver's round, or for capacity in the store's queue.
    queued: VecDeque<(WriteBatch, Waiting)>,
    /// Batches that the store rejected on submission.
    refused: Vec<Done>,
    /// Groups whose snapshot is being written through a separate handle to the store.
    saving: Vec<Digest>,
}

impl Disk {
    pub(crate) fn new(store: NodeStore) -> Self {
        Self {
            store: store.map(DiskStore::essential),
            waiting: HashMap::new(),
            queued: VecDeque::new(),
            refused: Vec::new(),
            saving: Vec::new(),
        }
    }

    pub(crate) fn reader(&self) -> NodeStore {
        self.store.clone()
    }

    pub(crate) fn directory(&self) -> &Path {
        self.store.inner().directory()
    }

    pub(crate) fn shortage(&self) -> Option<Shortage> {
        self.store.inner().shortage()
    }

    pub(crate) fn is_writing(&self) -> bool {
        !self.waiting.is_empty() || !self.queued.is_empty() || !self.saving.is_empty()
    }

    /// Queues writes that the consensus core requested. [`Disk::done`] reports the result.
    pub(crate) fn persist(
        &mut self,
        log: &mut DiskLog,
        token: Token,
        writes: Vec<Write>,
        now: Instant,
    ) {
        let mut batches = log.batches(writes).into_iter().peekable();
        while let Some(batch) = batches.next() {
            let token = batches.peek().is_none().then_some(token);
            self.submit(batch, Purpose::Step(token), now);
        }
    }

    /// Atomically installs the staged snapshot and its metadata, after all earlier writes. Empties
    /// the log if it does not lead up to the snapshot.
    pub(crate) fn install(
        &mut self,
        log: &DiskLog,
        meta: &consensus::SnapshotMeta,
        (chunks, attempt): (u32, u64),
        now: Instant,
    ) {
        let batch = installation(log.group, meta, chunks);
        self.submit(batch, Purpose::Install(attempt), now);
    }

    /// Returns whether the group's log or snapshot is being written, so a read could be outdated.
    pub(crate) fn is_busy(&self, group: &Digest) -> bool {
        let queued = self.queued.iter().map(|(_, waiting)| waiting);
        let mut all = self.waiting.values().chain(queued);
        all.any(|waiting| waiting.group == *group) || self.saving.contains(group)
    }

    /// Records that the group's snapshot is being written through a separate handle to the store.
    pub(crate) fn start_saving(&mut self, log: &DiskLog) -> Digest {
        self.saving.push(log.group);
        log.group
    }

    pub(crate) fn end_saving(&mut self, group: &Digest) {
        if let Some(at) = self.saving.iter().position(|saving| saving == group) {
            self.saving.swap_remove(at);
        }
    }

    pub(crate) fn remove(&mut self, group: Digest, now: Instant) {
        self.submit(WriteBatch::new(group).remove(), Purpose::Step(None), now);
    }

    fn submit(&mut self, batch: WriteBatch, purpose: Purpose, since: Instant) {
        let waiting = Waiting {
            group: batch.group,
            purpose,
            since,
        };
        self.queued.push_back((batch, waiting));
    }

    /// Passes the queued batches to the store. Batches that arrive together share an fsync.
    pub(crate) fn flush(&mut self) {
        while let Some((batch, waiting)) = self.queued.pop_front()
            && self.try_submit(batch, waiting)
        {}
    }

    /// Submits a batch. If the store is full, puts the batch back and returns `false`.
    fn try_submit(&mut self, batch: WriteBatch, waiting: Waiting) -> bool {
        match self.store.submit(batch) {
            Ok(token) => {
                self.waiting.insert(token.0, waiting);
                true
            }
            Err(SubmitError::Full(batch)) => {
                self.queued.push_front((*batch, waiting));
                false
            }
            Err(refused) => {
                let reason = match refused {
                    SubmitError::Refused { reason, .. } => reason,
                    other => StoreError::Stopped {
                        reason: other.to_string(),
                    },
                };
                self.refused.push(Done {
                    group: waiting.group,
                    purpose: waiting.purpose,
                    result: Err(reason),
                    took: Duration::ZERO,
                });
                true
            }
        }
    }

    /// Waits until every queued batch has completed, and adds the results to `done`. Can be
    /// cancelled.
    pub(crate) async fn drain(&mut self, now: impl Fn() -> Instant, done: &mut Vec<Done>) {
        self.flush();
        while !(self.waiting.is_empty() && self.queued.is_empty() && self.refused.is_empty()) {
            done.extend(self.done(&now).await);
            self.flush();
        }
    }

    /// Waits for flushed batches to complete.
    pub(crate) async fn done(&mut self, now: impl Fn() -> Instant) -> Vec<Done> {
        let mut completions = Vec::new();
        poll_fn(|cx| {
            if !self.refused.is_empty() {
                return Poll::Ready(());
            }
            self.store.wake_on_completion(cx.waker());
            self.store.completed(&mut completions);
            if completions.is_empty() {
                Poll::Pending
            } else {
                Poll::Ready(())
            }
        })
        .await;
        let now = now();
        let mut done = std::mem::take(&mut self.refused);
        done.extend(completions.into_iter().filter_map(|completion| {
            let waiting = self.waiting.remove(&completion.token.0)?;
            Some(Done {
                group: completion.group,
                purpose: waiting.purpose,
                result: completion.result,
                took: now.since(waiting.since),
            })
        }));
        done
    }
}

#[derive(Debug)]
pub(crate) struct DiskLog {
    group: Digest,
    incarnation: Incarnation,
    /// The latest hard state, kept so that it can be written again when the log is reset.
    hard_state: Option<Bytes>,
    /// Whether the store had dropped a damaged tail when the log was opened.
    pub(crate) is_suspect: bool,
}

/// The stored state that a member resumes from.
#[derive(Debug)]
pub(crate) struct Opened {
    pub(crate) log: DiskLog,
    pub(crate) restored: Restored,
    /// The number of chunks in the stored snapshot.
    pub(crate) chunks: u32,
}

/// Opens or creates a group in the store and loads its state. May block.
pub(crate) fn open(
    store: &mut impl LogStore,
    group: Digest,
    fresh: u64,
) -> Result<Opened, StoreError> {
    let state = store.open(group, Incarnation(fresh))?;
    let unreadable = |what: &str| StoreError::Corrupt {
        file: "the node's store".to_owned(),
        position: format!("group {group}"),
        what: what.to_owned(),
    };
    if state.hard_state.as_deref().is_some_and(is_sealed) {
        return Err(unreadable("the store belongs to a zone, and is encrypted"));
    }
    let hard_state = state
        .hard_state
        .clone()
        .map(HardState::decode)
        .transpose()
        .map_err(|_| unreadable("hard state"))?;
    let snapshot = state
        .snapshot
        .as_ref()
        .map(|snapshot| consensus::SnapshotMeta::decode(snapshot.meta.clone()))
        .transpose()
        .map_err(|_| unreadable("snapshot"))?;
    let entries = read_all(store, group, &state)?;
    if entries.len() as u64 != state.last.index - state.base.index {
        return Err(unreadable("log entries are missing"));
    }
    let log = DiskLog {
        group,
        incarnation: state.incarnation,
        hard_state: state.hard_state,
        is_suspect: false,
    };
    let mut restored = Restored {
        backup: 0,
        hard_state,
        snapshot,
        entries,
        place: 0,
    };
    let chunks = state.snapshot.map_or(0, |snapshot| snapshot.chunks);
    commit_saved_commands(&mut restored, || {
        // If the snapshot cannot be read, restoring it reports the cause.
        Some(ChunkReader::new(store, group, chunks).ok()?.1)
    });
    Ok(Opened {
        log,
        restored,
        chunks,
    })
}

/// Marks the entries that the saved state includes as committed. `saved` returns where that state
/// ends.
///
/// The machine keeps applying commands until it saves, so the state can be ahead of both the
/// snapshot's metadata and the stored commit index. Unless those entries count as committed, the
/// core may replace them.
fn commit_saved_commands(restored: &mut Restored, saved: impl FnOnce() -> Option<Cursor>) {
    let (Some(hard), Some(meta)) = (&mut restored.hard_state, &restored.snapshot) else {
        return;
    };
    let entries = &restored.entries;
    let later = &entries[entries.partition_point(|entry| entry.index <= meta.last.index)..];
    let has_uncommitted = later.last().is_some_and(|last| last.index > hard.commit);
    let Some(saved) = has_uncommitted.then(saved).flatten() else {
        return;
    };
    let mut commands = meta.commands.0;
    for entry in later {
        if commands >= saved.index().into() {
            return;
        }
        if let Ok(EntryBody::Commands(batch)) = entry.decode() {
            commands += u64::from(batch.count);
            // A state from another member can be ahead of the log. Only an entry of the same term
            // is part of it.
            if entry.term.0 == u64::from(saved.term()) {
                hard.commit = hard.commit.max(entry.index);
            }
        }
    }
}

fn read_all(
    store: &mut impl LogStore,
    group: Digest,
    state: &GroupState,
) -> Result<Vec<Entry>, StoreError> {
    let mut entries = Vec::new();
    let mut next = state.base.index + 1;
    while next <= state.last.index {
        let read = store.entries(group, next..=state.last.index, READ_BYTES)?;
        let Some(last) = read.last() else {
            break;
        };
        next = last.index + 1;
        entries.extend(read.into_iter().map(from_stored));
    }
    Ok(entries)
}

/// Reads log entries. May block.
pub(crate) fn fetch(
    store: &mut NodeStore,
    group: Digest,
    range: (LogIndex, LogIndex),
    max_bytes: usize,
) -> Result<Vec<Entry>, StoreError> {
    let (from, upto) = range;
    let entries = store.entries(group, from.0..=upto.0, max_bytes)?;
    // Return nothing if the entry at `from` is gone, because the result would have a gap.
    let found = entries.first().is_some_and(|first| first.index == from.0);
    Ok(if found {
        entries.into_iter().map(from_stored).collect()
    } else {
        Vec::new()
    })
}

/// Builds the batch that installs the staged chunks as a group's snapshot.
fn installation(group: Digest, meta: &consensus::SnapshotMeta, chunks: u32) -> WriteBatch {
    WriteBatch::new(group).install(SnapshotMeta {
        last: mosaik_storage::Position {
            index: meta.last.index.0,
            term: meta.last.term.0,
        },
        chunks,
        meta: meta.encode(),
    })
}

fn from_stored(entry: mosaik_storage::Entry) -> Entry {
    Entry {
        index: LogIndex(entry.index),
        term: Term(entry.term),
        body: entry.payload,
    }
}

fn to_stored(entry: Entry) -> mosaik_storage::Entry {
    mosaik_storage::Entry {
        index: entry.index.0,
        term: entry.term.0,
        payload: entry.body,
    }
}

impl DiskLog {
    pub(crate) const fn incarnation(&self) -> u64 {
        self.incarnation.0
    }

    pub(crate) const fn group(&self) -> Digest {
        self.group
    }

    /// Converts the consensus core's writes to atomic batches. The store executes a batch's
    /// operations in a fixed order by kind, so a new batch is started wherever that order would
    /// differ from the order of `writes`.
    fn batches(&mut self, writes: Vec<Write>) -> Vec<WriteBatch> {
        let (mut batches, mut batch) = (Vec::new(), WriteBatch::new(self.group));
        for write in writes {
            let (appends, compacts) = (!batch.append.is_empty(), batch.compact_through.is_some());
            let starts_batch = match &write {
                Write::Truncate(_) => appends || compacts,
                Write::Append(_) => compacts,
                Write::Reset(_) => appends || compacts || batch.truncate_from.is_some(),
                _ => false,
            };
            if starts_batch {
                batches.push(batch);
                batch = WriteBatch::new(self.group);
            }
            batch = self.add(batch, write);
        }
        batches.push(batch);
        batches
    }

    fn add(&mut self, mut batch: WriteBatch, write: Write) -> WriteBatch {
        match write {
            Write::HardState(bytes) => {
                self.hard_state = Some(bytes.clone());
                batch.hard_state(bytes)
            }
            Write::Truncate(from) => {
                let from = batch.truncate_from.map_or(from.0, |at| at.min(from.0));
                batch.truncate_from(from)
            }
            Write::Append(entries) => batch.append(entries.into_iter().map(to_stored)),
            Write::Reset(Position::ZERO) => {
                batch = batch.remove().create(self.incarnation);
                match self.hard_state.clone() {
                    Some(bytes) => batch.hard_state(bytes),
                    None => batch,
                }
            }
            Write::Compact(upto) => batch.compact_through(upto.0),
            // A `Reset` to a snapshot's position needs no write, because installing the snapshot
            // has already emptied the log.
            _ => batch,
        }
    }
}

#[cfg(test)]
mod tests;
