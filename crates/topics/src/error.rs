//! [`Error`]: why an operation on a topic failed.

use {
    super::state::Refusal as StoredError,
    mosaik_peers::util::texts::denial,
    mosaik_state::request::{self, Kind, ObjectError},
    serde::{Deserialize, Serialize},
};

/// Why an operation on a topic failed. Except after `Unknown` and `Closed`, the operation had no
/// effect. Every handle remains usable after an error.
// Programs may have stored these, so add variants only at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// No server could serve the topic within the timeout, for this reason.
    #[error("the topic is unavailable: {0}")]
    Unavailable(String),
    /// The operation was sent but not confirmed, for this reason. It may have taken effect.
    #[error("the operation was not confirmed, and may have taken effect: {0}")]
    Unknown(String),
    /// The network has closed. An operation that had been sent may have taken effect.
    #[error("the network is closed")]
    Closed,
    /// The topic has not been created, or has been deleted.
    #[error("the topic does not exist")]
    NotFound,
    /// The consumer group has not been created, or has been deleted.
    #[error("the topic has no consumer group {0:?}")]
    NoGroup(String),
    /// This node lacks a ticket or a grant, or declares other access rules than the topic has.
    #[error("access to the topic is refused: {0}")]
    NotAllowed(String),
    /// An argument or setting is invalid, or exceeds a limit.
    #[error("{0}")]
    Invalid(String),
    /// The item exceeds [`MAX_ITEM_BYTES`](super::MAX_ITEM_BYTES), or the size of the whole topic.
    #[error("the item has {bytes} bytes, and the limit is {max}")]
    #[non_exhaustive]
    TooLarge {
        /// The item's encoded size.
        bytes: u64,
        /// The limit.
        max: u64,
    },
    /// The topic has reached its size, and its oldest items are not acknowledged, or not due.
    #[error("the topic is full, because {}", full(slowest))]
    #[non_exhaustive]
    Full {
        /// The consumer group that is furthest behind. Empty if delayed items fill the topic, and a
        /// single space if the topic has no consumer group.
        slowest: String,
    },
    /// The servers lack disk space or memory, or cannot write. A topic's ids of the last two
    /// minutes may take 256 MiB, which is room for 74,000 a second.
    #[error("the servers cannot store more items: {0}")]
    DiskFull(String),
    /// More than 65,536 items or 64 MiB are waiting in this handle.
    #[error("too many operations are waiting; await earlier ones first")]
    Overloaded,
    /// The handle's type, or a dynamic value, is incompatible with the topic's types.
    #[error("wrong type: {0}")]
    WrongType(String),
    /// A reader cannot decode one item. The next call continues after that item.
    #[error("item {offset} cannot be decoded: {reason}")]
    #[non_exhaustive]
    Unreadable {
        /// The item's offset.
        offset: u64,
        /// The decoder's message.
        reason: String,
    },
    /// Items were removed before this reader or consumer group got them. The next call continues
    /// after them.
    ///
    /// If `missed` is 0, the topic was recovered, restored, or dropped and created again. Items
    /// that the reader has returned may be gone, and offsets from `first` on may be used again.
    #[error("{}", gap(*missed, *first))]
    #[non_exhaustive]
    Gap {
        /// The number of those items.
        missed: u64,
        /// The offset at which the topic continues.
        first: u64,
    },
    /// The offset lies beyond the topic's end.
    #[error("the offset is beyond the end of the topic, whose next item will have offset {next}")]
    #[non_exhaustive]
    Ahead {
        /// The offset that the next item will get.
        next: u64,
    },
    /// The job's lease has ended, or its consumer group was reset. Another worker may have the
    /// item.
    #[error("the job is no longer leased to this worker")]
    Stale,
    /// No running keeper has an intact copy of some items.
    #[error(
        "no running keeper has an intact copy of the items from offset {first} to before {next}"
    )]
    #[non_exhaustive]
    Damaged {
        /// The first offset that is affected.
        first: u64,
        /// The first offset after those items.
        next: u64,
    },
    /// The item's headers exceed [`MAX_HEADER_BYTES`](super::MAX_HEADER_BYTES).
    #[error("the item's headers have {bytes} bytes, and the limit is {max}")]
    #[non_exhaustive]
    HeadersTooLarge {
        /// Their size so far.
        bytes: u64,
        /// The limit.
        max: u64,
    },
    /// The batch exceeds [`MAX_BATCH_ITEMS`](super::MAX_BATCH_ITEMS) or
    /// [`MAX_BATCH_BYTES`](super::MAX_BATCH_BYTES).
    #[error("a batch can have at most 8,192 items and 2 MiB")]
    BatchTooLarge,
    /// The item would be due after more than [`MAX_DELAY`](super::MAX_DELAY).
    #[error("{}", mosaik_peers::util::progress::DELAY_TOO_LONG)]
    DelayTooLong,
    /// The topic does not end where a batch [expects](super::Batch::expect_end).
    #[error("the topic does not end at the expected offset; its next item will have offset {next}")]
    #[non_exhaustive]
    Conflict {
        /// The offset that the next item will get.
        next: u64,
    },
    /// The worker's filter differs from that of its consumer group, which the text describes.
    #[error("the consumer group selects {0}. Use that filter or none, or delete the group first")]
    OtherFilter(String),
    /// An earlier item with another key or value has this [id](super::Publish::id). The item, or
    /// its whole batch, was not stored. The publisher's other items are not affected.
    ///
    /// Values are compared by their bytes, so a retry gets this error too if its timestamp or the
    /// order of a `HashMap` differs. The first attempt is then stored, and a new id would double
    /// it.
    #[error(
        "the id belongs to item {offset}, which has another key or value. If this is a retry of \
         that item, it is already stored; only a different item needs a new id"
    )]
    #[non_exhaustive]
    IdReused {
        /// The earlier item's offset.
        offset: u64,
    },
}

impl Error {
    /// Returns whether the item was published, or the verdict or change was committed, or `None` if
    /// that is unknown.
    ///
    /// After `Some(false)`, it is safe to try again. The answer does not cover what a handle does
    /// on the way: it may have created its topic or consumer group, and a failed
    /// [`Worker::next`](super::Worker::next) may have leased items, which return when their leases
    /// end.
    pub const fn has_run(&self) -> Option<bool> {
        match self {
            Self::Unknown(..) | Self::Closed => None,
            Self::Unavailable(..)
            | Self::NotFound
            | Self::NoGroup(..)
            | Self::NotAllowed(..)
            | Self::Invalid(..)
            | Self::TooLarge { .. }
            | Self::Full { .. }
            | Self::DiskFull(..)
            | Self::Overloaded
            | Self::WrongType(..)
            | Self::Unreadable { .. }
            | Self::Gap { .. }
            | Self::Ahead { .. }
            | Self::Stale
            | Self::HeadersTooLarge { .. }
            | Self::BatchTooLarge
            | Self::DelayTooLong
            | Self::Conflict { .. }
            | Self::OtherFilter(_)
            | Self::IdReused { .. }
            | Self::Damaged { .. } => Some(false),
        }
    }
}

// The methods for the project's other crates.
#[doc(hidden)]
impl Error {
    pub const fn ahead(next: u64) -> Self {
        Self::Ahead { next }
    }

    pub const fn damaged(first: u64, next: u64) -> Self {
        Self::Damaged { first, next }
    }

    pub fn invalid(why: impl core::fmt::Display) -> Self {
        Self::Invalid(why.to_string())
    }
}

#[doc(hidden)]
impl From<StoredError> for Error {
    fn from(refusal: StoredError) -> Self {
        match refusal {
            StoredError::Unavailable(text) => Self::Unavailable(text),
            StoredError::Unknown(text) => Self::Unknown(text),
            StoredError::Closed => Self::Closed,
            StoredError::NotFound => Self::NotFound,
            StoredError::NoGroup(text) => Self::NoGroup(text),
            StoredError::NotAllowed(text) => Self::NotAllowed(text),
            StoredError::Invalid(text) => Self::Invalid(text),
            StoredError::TooLarge { bytes, max } => Self::TooLarge { bytes, max },
            StoredError::Full { slowest } => Self::Full { slowest },
            StoredError::DiskFull(text) => Self::DiskFull(text),
            StoredError::Overloaded => Self::Overloaded,
            StoredError::WrongType(text) => Self::WrongType(text),
            StoredError::Unreadable { offset, reason } => Self::Unreadable { offset, reason },
            StoredError::Gap { missed, first } => Self::Gap { missed, first },
            StoredError::Ahead { next } => Self::Ahead { next },
            StoredError::Stale => Self::Stale,
            StoredError::Damaged { first, next } => Self::Damaged { first, next },
            StoredError::IdReused { offset } => Self::IdReused { offset },
        }
    }
}

#[doc(hidden)]
pub type Refusal = request::Refusal<Error>;

#[doc(hidden)]
impl ObjectError for Error {
    fn may_be_outdated(&self) -> bool {
        matches!(
            self,
            Self::NotAllowed(_) | Self::DiskFull(_) | Self::Damaged { .. }
        )
    }
}

#[doc(hidden)]
impl From<Error> for Refusal {
    fn from(error: Error) -> Self {
        Self::object(error)
    }
}

#[doc(hidden)]
impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        let text = refusal.to_string();
        let error = match refusal.kind {
            Kind::Unreachable | Kind::Unavailable => Self::Unavailable(text),
            Kind::Rejected | Kind::Excluded | Kind::Unsupported => Self::Invalid(text),
            Kind::Denied | Kind::Untrusted => {
                Self::NotAllowed(denial(&text).unwrap_or(&text).to_owned())
            }
            Kind::Object(error) => error,
        };
        if refusal.may_have_run {
            Self::Unknown(error.to_string())
        } else {
            error
        }
    }
}

fn full(slowest: &str) -> String {
    if mosaik_state::stored::is_delayed_items(slowest) {
        "it has too many delayed items".to_owned()
    } else if mosaik_state::stored::is_no_group(slowest) {
        "it has no consumer group to acknowledge its oldest items. Start a worker, or set `max_age` \
         or `DropOldest` (`mosaik topic configure`)"
            .to_owned()
    } else {
        format!("consumer group {slowest:?} has not acknowledged its oldest items")
    }
}

fn gap(missed: u64, first: u64) -> String {
    match missed {
        0 => format!(
            "the topic has been restored or replaced, so items may be gone; it continues at offset {first}"
        ),
        _ => format!("{missed} items before offset {first} have been removed"),
    }
}
