//! The interface of a log store, which persists all consensus groups of one node.
//!
//! This module defines only the types and rules that the consensus core, its drivers and the
//! simulator share. It does no I/O, and treats hard state, payloads and snapshots as opaque bytes.
//!
//! # Contract of every store
//! - A [`WriteBatch`] is applied atomically, even across a crash.
//! - A store that [is durable](LogStore::is_durable) acknowledges a batch ([`Completion`] with `Ok`)
//!   only once the batch would survive a power loss.
//! - Batches of one group complete in submission order. There is no order between groups.
//! - After a batch fails with a [fatal](StoreError::is_fatal) error, all later batches and reads of
//!   that group fail until the store is reopened.
//! - Reads see every acknowledged batch, and no data that a crash could undo.

mod batch;
mod error;
mod state;

pub use {
    batch::{Chunk, WriteBatch},
    error::{Invalid, StoreError, SubmitError},
    state::{Change, GroupState},
};

use {
    bytes::Bytes,
    core::{ops::RangeInclusive, task::Waker},
    mosaik_primitives::Digest,
};

/// Identifies a group in the store.
pub type GroupId = Digest;

/// Identifies one instance of a member's log.
///
/// A member that has lost its log must rejoin as a new member, so that it cannot vote twice. The
/// caller of [`LogStore::open`] supplies a random value, which is used only if the group is new.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Incarnation(pub u64);

/// The index and term of a log entry. Index 0 precedes the first entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    /// Log index, counted from 1 over all entries, internal ones included.
    pub index: u64,
    /// Term of the entry at `index`; 0 at index 0.
    pub term: u64,
}

/// One entry of a group's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Log index, counted from 1 without gaps.
    pub index: u64,
    /// Term in which the entry was proposed; never decreases along a log.
    pub term: u64,
    /// Encoded content, opaque to the store.
    pub payload: Bytes,
}

impl Entry {
    /// Returns the entry's index and term.
    pub const fn position(&self) -> Position {
        Position {
            index: self.index,
            term: self.term,
        }
    }
}

/// The metadata of a snapshot. Its data is read with [`LogStore::chunk`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotMeta {
    /// The last log entry that the snapshot covers.
    pub last: Position,
    /// Number of chunks, which are numbered from 0.
    pub chunks: u32,
    /// The caller's metadata, such as the membership. Opaque to the store.
    pub meta: Bytes,
}

/// Identifies a submitted batch. Each store handle numbers its submissions consecutively.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Token(pub u64);

/// The result of a submitted batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Completion {
    /// The token that [`LogStore::submit`] returned for the batch.
    pub token: Token,
    /// Group of the batch.
    pub group: GroupId,
    /// `Ok` when the batch is durable.
    pub result: Result<(), StoreError>,
}

/// Limits on the size and number of the batches that a store queues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoreLimits {
    /// Maximum [`WriteBatch::size_bytes`] of one batch. Default: 128 MiB.
    pub batch_bytes: usize,
    /// Maximum number of pending batches across all handles. Default: 16,384.
    pub queued_batches: usize,
    /// Maximum total [`WriteBatch::size_bytes`] of the pending batches. An empty queue accepts any
    /// batch within `batch_bytes`. Default: 256 MiB.
    pub queued_bytes: usize,
}

impl StoreLimits {
    /// The defaults, as listed at each field.
    pub const DEFAULT: Self = Self {
        batch_bytes: 128 << 20,
        queued_batches: 16_384,
        queued_bytes: 256 << 20,
    };
}

impl Default for StoreLimits {
    fn default() -> Self {
        Self::DEFAULT
    }
}

/// Stores the logs, hard states and snapshots of many groups. See the module's contract.
///
/// There are two ways to write. [`submit`](Self::submit) queues a batch without blocking, and
/// [`completed`](Self::completed) reports the result later, so one fsync can cover many batches.
/// [`write`](Self::write) blocks until the batch is durable. A handle may mix both; a `write` is
/// ordered after earlier submissions.
///
/// Reads may block on the disk.
pub trait LogStore: Send {
    /// Returns whether acknowledged batches survive a restart of the process.
    fn is_durable(&self) -> bool;

    /// Returns the stored groups in ascending order.
    fn groups(&mut self) -> Result<Vec<GroupId>, StoreError>;

    /// Queues a batch. On failure, the error contains the batch.
    fn submit(&mut self, batch: WriteBatch) -> Result<Token, SubmitError>;

    /// Appends to `out` the results of this handle's batches that completed since the last call.
    fn completed(&mut self, out: &mut Vec<Completion>);

    /// Registers `waker` to be woken on every later completion, replacing the previous waker.
    ///
    /// To avoid missing a completion, register first, then drain [`completed`](Self::completed),
    /// then sleep.
    fn wake_on_completion(&mut self, waker: &Waker);

    /// Applies a batch and blocks until it is durable. Unlike `submit`, queues no [`Completion`].
    fn write(&mut self, batch: WriteBatch) -> Result<(), StoreError>;

    /// Returns the state of a group, or `None` if the group is not stored.
    ///
    /// The first call for a group after opening the store verifies all its records. A damaged group
    /// fails with [`StoreError::Corrupt`] and becomes unusable; it is never treated as empty.
    fn load(&mut self, group: GroupId) -> Result<Option<GroupState>, StoreError>;

    /// Returns the stored entries in `range`, in order, up to about `max_bytes` of payload.
    ///
    /// The first entry is returned whatever its size. Indices at or below [`GroupState::base`] are
    /// skipped.
    fn entries(
        &mut self,
        group: GroupId,
        range: RangeInclusive<u64>,
        max_bytes: usize,
    ) -> Result<Vec<Entry>, StoreError>;

    /// Returns a chunk of the installed snapshot, or `None` if there is no such chunk.
    fn chunk(&mut self, group: GroupId, number: u32) -> Result<Option<Bytes>, StoreError>;

    /// Loads a group, or creates it with the incarnation `fresh` if it is not stored. An existing
    /// group keeps its incarnation.
    fn open(&mut self, group: GroupId, fresh: Incarnation) -> Result<GroupState, StoreError> {
        if let Some(state) = self.load(group)? {
            return Ok(state);
        }
        self.write(WriteBatch::new(group).create(fresh))?;
        Ok(GroupState::new(fresh))
    }
}
