//! [`Error`]: why a write failed, or what is known of it if the outcome is unclear.

use {
    super::state::Schema,
    crate::{
        groups::{CommandError, Halted, Hint, QueryError, StateMachine},
        primitives::encoding::EncodeError,
    },
    core::fmt,
    std::sync::Arc,
};

/// Why a write failed.
///
/// Most variants hand back what was to be written. Except for [`Error::Unknown`], this means that it
/// was not and will not be written, so it is safe to write it again.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum Error<T> {
    /// Nobody accepted the write in time. It was not and will not be done.
    ///
    /// If the collection is stalled, the text names the missing voters and the remedy, provided that
    /// you format the error where you receive it (on the same thread, within 5 s).
    /// [`GroupStatus::stall`](crate::groups::GroupStatus::stall) has them as data.
    #[error("Offline{}", Hint)]
    Offline(T),
    /// A key or a value cannot be encoded, or not be decoded again.
    #[error("Encoding: {1}")]
    Encoding(T, #[source] EncodeError),
    /// The network is closed. A write that was under way may or may not be done.
    #[error("Network is down")]
    NetworkDown,
    /// The outcome was not known in time: the write is done once or not at all, or may still be.
    /// Writing again could do it twice. Look at the content, or write with an exchange.
    #[error("The outcome of the write is not known")]
    Unknown(T),
    /// A key, a value, or all that was to be written at once is too large.
    #[error("{bytes} bytes exceed the limit of {max}")]
    TooLarge {
        /// What was to be written.
        item: T,
        /// Size of what is too large, encoded.
        bytes: usize,
        /// The limit.
        max: usize,
    },
    /// Too many writes are waiting already.
    #[error("Too many writes are waiting")]
    Overloaded(T),
    /// The collection holds values of a type that this program's type cannot be read from.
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
        };
        write!(f, "{name}({self})")
    }
}

impl<T> Error<T> {
    /// Returns what was to be written, if the error hands it back.
    pub fn into_item(self) -> Option<T> {
        match self {
            Self::Offline(item)
            | Self::Encoding(item, _)
            | Self::Unknown(item)
            | Self::TooLarge { item, .. }
            | Self::Overloaded(item)
            | Self::OtherType(item, _)
            | Self::NotAllowed(item)
            | Self::Halted(item, _) => Some(item),
            Self::NetworkDown => None,
        }
    }

    /// The same error about something else.
    pub(super) fn map<U>(self, of: impl FnOnce(T) -> U) -> Error<U> {
        match self {
            Self::Offline(item) => Error::Offline(of(item)),
            Self::Encoding(item, error) => Error::Encoding(of(item), error),
            Self::NetworkDown => Error::NetworkDown,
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
        }
    }

    /// Whether it is certain that the write was not and will not be done.
    pub const fn is_surely_not_done(&self) -> bool {
        !matches!(self, Self::Unknown(_) | Self::NetworkDown)
    }

    pub(super) fn of_command<M: StateMachine>(error: CommandError<M>, item: T) -> Self {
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
            CommandError::Unknown { .. } => Self::Unknown(item),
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

/// Another program has opened the collection with other types, and the two do not match.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mismatch(Arc<(String, String, String)>);

impl Mismatch {
    pub(super) fn new(ours: &Schema, theirs: &Schema, why: String) -> Self {
        Self(Arc::new((ours.name.clone(), theirs.name.clone(), why)))
    }

    /// There is another collection with the same id.
    pub(super) fn of_collections(ours: String, theirs: String) -> Self {
        let why = "they are two collections, each with a content of its own".to_owned();
        Self(Arc::new((ours, theirs, why)))
    }

    /// What this program takes it for: the type of its values, or what kind of collection it is.
    pub fn ours(&self) -> &str {
        &self.0.0
    }

    /// What the other program takes it for.
    pub fn theirs(&self) -> &str {
        &self.0.1
    }

    /// What differs.
    pub fn differences(&self) -> &str {
        &self.0.2
    }
}

impl fmt::Display for Mismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (ours, theirs, why) = &*self.0;
        write!(
            f,
            "another program has opened the collection as {theirs:?}, which does not match {ours:?}: \
             {why}"
        )
    }
}

impl core::error::Error for Mismatch {}

/// Why something is not even sent.
#[derive(Clone, Debug)]
pub(super) enum Refusal {
    Encoding(EncodeError),
    TooLarge { bytes: usize, max: usize },
    OtherType(Mismatch),
    NotAllowed,
}

impl Refusal {
    pub(super) fn error<T>(self, item: T) -> Error<T> {
        match self {
            Self::Encoding(error) => Error::Encoding(item, error),
            Self::TooLarge { bytes, max } => Error::TooLarge { item, bytes, max },
            Self::OtherType(mismatch) => Error::OtherType(item, mismatch),
            Self::NotAllowed => Error::NotAllowed(item),
        }
    }
}
