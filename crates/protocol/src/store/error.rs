//! Store errors, and their consequences for the failed batch and its group.

use {
    super::{GroupId, WriteBatch},
    std::io,
    thiserror::Error,
};

/// Why a batch or a read failed.
///
/// | error | was the batch applied | later batches of the group |
/// |---|---|---|
/// | [`Io`](Self::Io) | perhaps: known when the store is opened again | fail |
/// | [`Corrupt`](Self::Corrupt) | no | fail |
/// | [`Stopped`](Self::Stopped) | no | fail |
/// | [`NoSpace`](Self::NoSpace) | no | are tried |
/// | [`Invalid`](Self::Invalid), [`TooLarge`](Self::TooLarge) | no | are tried |
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum StoreError {
    /// A disk operation failed. The file is not used again until the store is reopened: after a
    /// failed fsync its content is unknown, and a second fsync could falsely report success.
    #[error("{file}: {operation} failed: {detail}")]
    Io {
        /// The affected file or directory.
        file: String,
        /// The operation that failed, such as "write" or "fsync".
        operation: &'static str,
        /// Kind of the operating system's error.
        kind: io::ErrorKind,
        /// Text of the operating system's error.
        detail: String,
    },
    /// The disk is full. The batch was not applied and can be retried.
    #[error("{file}: no space left for the batch")]
    NoSpace {
        /// The affected file.
        file: String,
    },
    /// Stored data is corrupt. The store has not repaired or reset it.
    #[error("{file}: damaged at {position}: {what}")]
    Corrupt {
        /// The affected file.
        file: String,
        /// Where in the file: byte offset, or table and key.
        position: String,
        /// A description of the damage.
        what: String,
    },
    /// The group stopped after an earlier fatal error.
    #[error("group stopped after an earlier error: {reason}")]
    Stopped {
        /// The message of the earlier error.
        reason: String,
    },
    /// The batch breaks a rule of [`WriteBatch`], or the read names an unknown group.
    #[error("group {group}: {reason}")]
    Invalid {
        /// Group of the batch or read.
        group: GroupId,
        /// The rule that was broken.
        reason: Invalid,
    },
    /// The batch is larger than [`StoreLimits::batch_bytes`](super::StoreLimits::batch_bytes).
    #[error("batch of {bytes} bytes is larger than the limit of {limit}")]
    TooLarge {
        /// The size of the batch, as given by [`WriteBatch::size_bytes`].
        bytes: usize,
        /// The maximum size of a batch, in bytes.
        limit: usize,
    },
}

impl StoreError {
    /// Returns whether the group is unusable until the store is reopened.
    pub const fn is_fatal(&self) -> bool {
        matches!(
            self,
            Self::Io { .. } | Self::Corrupt { .. } | Self::Stopped { .. }
        )
    }

    /// Returns whether the failed batch may have reached the disk anyway.
    pub const fn may_be_applied(&self) -> bool {
        matches!(self, Self::Io { .. })
    }

    /// Returns the error to report for the group's later operations after this fatal error.
    #[must_use]
    pub fn stopped(&self) -> Self {
        match self {
            Self::Stopped { .. } => self.clone(),
            other => Self::Stopped {
                reason: other.to_string(),
            },
        }
    }
}

/// A rule that a batch or a read broke.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum Invalid {
    /// The group was never created, or was removed.
    #[error("the store does not hold the group")]
    UnknownGroup,
    /// The batch tries to create a group that already exists.
    #[error("the group exists already")]
    GroupExists,
    /// A snapshot chunk neither starts a new snapshot (number 0) nor follows the previous chunk.
    #[error("snapshot chunk {number} staged out of order, expected {expected}")]
    ChunkOutOfOrder {
        /// The chunk's number.
        number: u32,
        /// The expected chunk number, which equals the number of chunks written so far.
        expected: u32,
    },
    /// The chunk count in `install` differs from the number of staged chunks.
    #[error("snapshot of {named} chunks installed with {staged} staged")]
    ChunksMissing {
        /// The expected number of chunks, from
        /// [`SnapshotMeta::chunks`](super::SnapshotMeta::chunks).
        named: u32,
        /// The number of snapshot chunks that have been staged so far.
        staged: u32,
    },
    /// The snapshot in `install` is older than the current snapshot or the start of the log.
    #[error("snapshot at index {index} is behind index {existing}")]
    SnapshotRegressed {
        /// Index of the new snapshot.
        index: u64,
        /// The index of the installed snapshot or of the last compacted entry, whichever is higher.
        existing: u64,
    },
    /// `truncate_from` reaches into the compacted prefix.
    #[error("cannot truncate from index {from}: the log is compacted through {base}")]
    TruncateCompacted {
        /// The index of the first log entry to remove.
        from: u64,
        /// The index of the last log entry that compaction has removed.
        base: u64,
    },
    /// An appended entry does not follow the one before it.
    #[error("entry {index} appended out of order, expected {expected}")]
    Gap {
        /// Index of the entry.
        index: u64,
        /// The index that the next entry must have.
        expected: u64,
    },
    /// An appended entry has a lower term than the one before it.
    #[error("entry {index} of term {term} appended after term {last}")]
    TermRegressed {
        /// Index of the entry.
        index: u64,
        /// Term of the entry.
        term: u64,
        /// The term of the log entry that precedes the rejected entry.
        last: u64,
    },
    /// `compact_through` names an index that the log does not have yet.
    #[error("compaction through index {through} beyond the last entry {last}")]
    CompactBeyondEnd {
        /// The index of the last log entry to remove.
        through: u64,
        /// Last index of the log.
        last: u64,
    },
}

/// Why a batch was not queued. The batch had no effect and is returned in the error.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum SubmitError {
    /// The queue is full. Drain the completions and try again.
    #[error("the store's queue is full")]
    Full(Box<WriteBatch>),
    /// The batch was refused permanently.
    #[error("batch refused: {reason}")]
    Refused {
        /// The batch.
        batch: Box<WriteBatch>,
        /// Why the batch was refused.
        reason: StoreError,
    },
}

impl SubmitError {
    /// Returns the batch that was not queued.
    pub fn into_batch(self) -> WriteBatch {
        match self {
            Self::Full(batch) | Self::Refused { batch, .. } => *batch,
        }
    }
}
