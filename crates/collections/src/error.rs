//! Errors of collection operations.

use {
    super::{Unreadable, state::Schema},
    core::fmt,
    mosaik_groups::{CommandError, Halted, QueryError, StateMachine},
    mosaik_peers::{
        primitives::encoding::EncodeError,
        util::{GroupId, PeerId, texts},
    },
    mosaik_primitives::ShortFmtExt,
    std::sync::Arc,
};

/// Why a write failed.
///
/// Most variants return the item being written. Except for [`Error::Unknown`], those variants
/// guarantee that the write will never be applied, so it is safe to retry.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum Error<T> {
    /// No leader accepted the write in time. It will never be applied.
    ///
    /// If the collection is stalled, [`GroupStatus::stall`](mosaik_groups::GroupStatus::stall) and
    /// the log name the cause and the remedy.
    #[error("Offline")]
    Offline(T),
    /// A key or value cannot be encoded, or cannot be decoded from its own encoding.
    #[error("Encoding: {1}")]
    Encoding(T, #[source] EncodeError),
    /// The network is closed. A write in flight may or may not be applied.
    #[error("Network is down")]
    NetworkDown,
    /// The outcome was not known in time. The write is applied at most once, possibly later, so a
    /// retry could duplicate it. Check the content first, or use compare-exchange.
    #[error("The outcome of the write is not known")]
    Unknown(T),
    /// A key, value or batch is too large.
    #[error("{bytes} bytes exceed the limit of {max}")]
    TooLarge {
        /// The rejected item.
        item: T,
        /// The encoded size in bytes.
        bytes: usize,
        /// The maximum encoded size in bytes.
        max: usize,
    },
    /// Too many writes are waiting already.
    #[error("Too many writes are waiting")]
    Overloaded(T),
    /// The collection's value type is incompatible with this program's.
    #[error("{1}")]
    OtherType(T, #[source] Mismatch),
    /// This node has no ticket to write the collection, or its members do not admit this node. See
    /// [`CollectionConfig::require_ticket`](super::CollectionConfig::require_ticket) and
    /// [`CollectionConfig::require_writer_ticket`](super::CollectionConfig::require_writer_ticket).
    #[error("This node has no ticket to write the collection")]
    NotAllowed(T),
    /// The collection has stopped on this node.
    #[error("The collection has stopped on this node: {1}")]
    Halted(T, #[source] Halted),
    /// The operation depends on a stored value that this program cannot decode, or would replace
    /// it.
    #[error("{1}")]
    Unreadable(T, Unreadable),
    /// The stored value has fields that this program does not know, and the write could not keep
    /// them. See [`Map::update`](super::Map::update).
    #[error("The write would erase fields that this program does not know: {reason}")]
    UnknownFields {
        /// The rejected item.
        item: T,
        /// Which value has the fields, and why they cannot be kept.
        reason: String,
    },
    /// Another version of the program is connected as a writer, and could not decode the value.
    /// The text names its node and type. [`Map::lossy`](super::Map::lossy) writes the value anyway.
    #[error("{1}")]
    UnreadableByMember(T, String),
    /// This node was on the losing side of a [merge](super#merging), which has discarded writes
    /// that it may have acknowledged. `displaced()` returns those that conflicted.
    ///
    /// Only the next write or strong read gets this error. It has not run, and can be repeated.
    #[error(
        "A merge has displaced acknowledged writes: check the content, and repeat this operation, which has not run"
    )]
    Displaced(T),
    /// The collection has seen a later [`Token`](super::Token) than this handle's.
    #[error("A later holder of the lock has written to the collection")]
    Fenced(T),
    /// The operation needs a feature that this member's version of mosaik lacks.
    #[error("Member {1} runs an older version of mosaik: upgrade it to use this operation")]
    OutdatedMember(T, PeerId),
    /// An argument of a [dynamic](super::dynamic) handle does not fit the collection's types. The
    /// text names the field.
    #[error("{1}")]
    Invalid(T, String),
    /// This node is a client, and the keepers refuse to create the
    /// collection. Also returned without keepers, if a compatible value type has the content under
    /// another id. The text has the reason and the remedy.
    #[error("The keepers do not keep the collection: {1}")]
    NotKept(T, String),
    /// The collection is sealed, because its content
    /// [moves](super::CollectionConfig::migrating_from) or has moved to the group with this id.
    #[error("The collection is sealed by a migration to group {}: open it with the new types, version, settings and ticket rules, which `mosaik ls` shows", .1.short())]
    Migrated(T, GroupId),
    /// The [migration](super::CollectionConfig::migrating_from) into this collection has failed.
    /// The text has the reason.
    #[error("The migration has failed: {1}")]
    MigrationFailed(T, String),
    /// The servers have reached their limit on data, or
    /// the write has an id, and the collection's ids of the last two minutes fill their memory.
    #[error(
        "The servers are full: remove entries, or raise their --max-bytes or the prefix's `mosaik limit`. After millions of writes with ids, wait two minutes"
    )]
    Full(T),
    /// This node's [credentials](mosaik_peers::credentials) lack a grant, have expired or have been
    /// revoked. The text has the reason and the remedy.
    #[error("{1}")]
    Denied(T, String),
    /// Only a gateway's claims get this, because only they have ids.
    #[doc(hidden)]
    #[error("The first claim with this id has succeeded, and its lease has ended")]
    LeaseEnded,
}

impl<T> fmt::Debug for Error<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = match self {
            Self::Offline(_) => "Offline",
            Self::Encoding(..) => "Encoding",
            Self::NetworkDown => "NetworkDown",
            Self::Unknown(_) => "Unknown",
            Self::TooLarge { .. } => "TooLarge",
            Self::Overloaded(_) => "Overloaded",
            Self::OtherType(..) => "OtherType",
            Self::NotAllowed(_) => "NotAllowed",
            Self::Halted(..) => "Halted",
            Self::Unreadable(..) => "Unreadable",
            Self::UnknownFields { .. } => "UnknownFields",
            Self::UnreadableByMember(..) => "UnreadableByMember",
            Self::Displaced(_) => "Displaced",
            Self::Fenced(_) => "Fenced",
            Self::OutdatedMember(..) => "OutdatedMember",
            Self::Invalid(..) => "Invalid",
            Self::NotKept(..) => "NotKept",
            Self::Migrated(..) => "Migrated",
            Self::MigrationFailed(..) => "MigrationFailed",
            Self::Full(_) => "Full",
            Self::Denied(..) => "Denied",
            Self::LeaseEnded => "LeaseEnded",
        };
        write!(f, "{name}({self})")
    }
}

impl<T> Error<T> {
    /// Returns the item being written, if the error contains it.
    pub fn into_item(self) -> Option<T> {
        let mut found = None;
        self.map(|item| found = Some(item));
        found
    }

    pub(super) fn map<U>(self, of: impl FnOnce(T) -> U) -> Error<U> {
        match self {
            Self::Offline(item) => Error::Offline(of(item)),
            Self::Encoding(item, error) => Error::Encoding(of(item), error),
            Self::NetworkDown => Error::NetworkDown,
            Self::LeaseEnded => Error::LeaseEnded,
            Self::Unknown(item) => Error::Unknown(of(item)),
            Self::TooLarge { item, bytes, max } => Error::TooLarge {
                item: of(item),
                bytes,
                max,
            },
            Self::Overloaded(item) => Error::Overloaded(of(item)),
            Self::OtherType(item, mismatch) => Error::OtherType(of(item), mismatch),
            Self::NotAllowed(item) => Error::NotAllowed(of(item)),
            Self::Halted(item, why) => Error::Halted(of(item), why),
            Self::Unreadable(item, why) => Error::Unreadable(of(item), why),
            Self::UnknownFields { item, reason } => Error::UnknownFields {
                item: of(item),
                reason,
            },
            Self::UnreadableByMember(item, why) => Error::UnreadableByMember(of(item), why),
            Self::Displaced(item) => Error::Displaced(of(item)),
            Self::Fenced(item) => Error::Fenced(of(item)),
            Self::OutdatedMember(item, peer) => Error::OutdatedMember(of(item), peer),
            Self::NotKept(item, reason) => Error::NotKept(of(item), reason),
            Self::Migrated(item, to) => Error::Migrated(of(item), to),
            Self::MigrationFailed(item, reason) => Error::MigrationFailed(of(item), reason),
            Self::Full(item) => Error::Full(of(item)),
            Self::Denied(item, reason) => Error::Denied(of(item), reason),
            Self::Invalid(item, reason) => Error::Invalid(of(item), reason),
        }
    }

    /// Returns whether the write was applied, or `None` if that is unknown.
    ///
    /// After `Some(false)`, it is safe to try again. A call that fails to acquire a lock or to
    /// claim a job may have held it briefly; it is then released, or its lease ends.
    pub const fn has_run(&self) -> Option<bool> {
        match self {
            Self::NetworkDown | Self::Unknown(..) => None,
            Self::LeaseEnded => Some(true),
            Self::Offline(..)
            | Self::Encoding(..)
            | Self::TooLarge { .. }
            | Self::Overloaded(..)
            | Self::OtherType(..)
            | Self::NotAllowed(..)
            | Self::Halted(..)
            | Self::Unreadable(..)
            | Self::UnknownFields { .. }
            | Self::UnreadableByMember(..)
            | Self::Displaced(..)
            | Self::Fenced(..)
            | Self::OutdatedMember(..)
            | Self::Invalid(..)
            | Self::NotKept(..)
            | Self::Migrated(..)
            | Self::MigrationFailed(..)
            | Self::Full(..)
            | Self::Denied(..) => Some(false),
        }
    }

    /// Returns `true` if the write is guaranteed never to be applied.
    pub const fn is_surely_not_done(&self) -> bool {
        matches!(self.has_run(), Some(false))
    }

    pub(super) const fn is_transient(&self) -> bool {
        matches!(
            self,
            Self::Offline(_) | Self::Unknown(_) | Self::Overloaded(_)
        )
    }

    pub(super) fn of_keepers(item: T, why: String) -> Self {
        if texts::is_denial(&why) {
            Self::Denied(item, why)
        } else {
            Self::NotKept(item, why)
        }
    }

    #[doc(hidden)]
    pub fn of_command<M: StateMachine>(error: CommandError<M>, item: T) -> Self {
        match error {
            CommandError::Offline(_) | CommandError::NoCommands => Self::Offline(item),
            CommandError::GroupTerminated => Self::NetworkDown,
            CommandError::Encoding(_, error) => Self::Encoding(item, error),
            CommandError::Unreadable(..) => Self::Encoding(item, EncodeError::SerdeSerCustom),
            CommandError::TooLarge { bytes, max, .. } => Self::TooLarge { item, bytes, max },
            CommandError::TooMany { commands, max } => Self::TooLarge {
                item,
                bytes: commands.len(),
                max,
            },
            CommandError::Overloaded(_) => Self::Overloaded(item),
            CommandError::NotAllowed(_) => Self::NotAllowed(item),
            CommandError::Halted(_, why) => Self::Halted(item, why),
            // `Unknown` and `NoResult`. This answer is also safe for any later variant.
            _ => Self::Unknown(item),
        }
    }
}

impl Error<()> {
    pub(super) fn of_query<M: StateMachine>(error: QueryError<M>) -> Self {
        match error {
            QueryError::GroupTerminated => Self::NetworkDown,
            QueryError::Overloaded(_) => Self::Overloaded(()),
            QueryError::NotAllowed(_) => Self::NotAllowed(()),
            QueryError::Halted(_, why) => Self::Halted((), why),
            _ => Self::Offline(()),
        }
    }
}

/// Another program has opened the collection with incompatible types.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "another program has opened the collection as {:?}, which does not match {:?}: {}",
    self.theirs(), self.ours(), self.differences()
)]
pub struct Mismatch(pub(super) Arc<(String, String, String)>);

impl Mismatch {
    pub(super) fn new(ours: &Schema, theirs: &Schema, why: String) -> Self {
        Self(Arc::new((ours.name.clone(), theirs.name.clone(), why)))
    }

    /// Describes two different collections that share a store id.
    pub(super) fn of_collections(ours: String, theirs: String) -> Self {
        let why = "they are two collections with separate contents".to_owned();
        Self(Arc::new((ours, theirs, why)))
    }

    /// Returns the value type or collection kind that this program uses.
    pub fn ours(&self) -> &str {
        &self.0.0
    }

    /// Returns the value type or collection kind that the other program uses.
    pub fn theirs(&self) -> &str {
        &self.0.1
    }

    /// Describes how the types differ.
    pub fn differences(&self) -> &str {
        &self.0.2
    }
}

/// The reason a write was rejected before submission.
#[derive(Clone, Debug)]
pub(super) enum WriteRejection {
    Encoding(EncodeError),
    TooLarge { bytes: usize, max: usize },
    OtherType(Mismatch),
    NotAllowed,
    Unreadable(Unreadable),
    UnknownFields(String),
    UnreadableByMember(String),
}

#[doc(hidden)]
impl From<WriteRejection> for Error<()> {
    fn from(refusal: WriteRejection) -> Self {
        refusal.error(())
    }
}

impl WriteRejection {
    /// Returns the cause in words that quote none of the program's data.
    pub(super) const fn cause(&self) -> &'static str {
        match self {
            Self::Encoding(_) => "it could not be encoded",
            Self::TooLarge { .. } => "it was too large",
            Self::OtherType(_) => "the collection has values of another type",
            Self::NotAllowed => "this node has no ticket to write",
            Self::UnreadableByMember(_) => "another writer could not have read it",
            Self::Unreadable(_) | Self::UnknownFields(_) => {
                "it would have erased what this program cannot read"
            }
        }
    }

    pub(super) fn error<T>(self, item: T) -> Error<T> {
        match self {
            Self::Encoding(error) => Error::Encoding(item, error),
            Self::TooLarge { bytes, max } => Error::TooLarge { item, bytes, max },
            Self::OtherType(mismatch) => Error::OtherType(item, mismatch),
            Self::NotAllowed => Error::NotAllowed(item),
            Self::Unreadable(why) => Error::Unreadable(item, why),
            Self::UnknownFields(reason) => Error::UnknownFields { item, reason },
            Self::UnreadableByMember(why) => Error::UnreadableByMember(item, why),
        }
    }
}

pub(super) fn invalid(reason: impl fmt::Display) -> Error<()> {
    Error::Invalid((), reason.to_string())
}

/// Fails if a key, a value or an operation has more than `max` bytes.
pub(super) const fn check_size(bytes: usize, max: usize) -> Result<(), WriteRejection> {
    if bytes > max {
        return Err(WriteRejection::TooLarge { bytes, max });
    }
    Ok(())
}
