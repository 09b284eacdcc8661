//! The errors of a [`Client`](super::Client).

use bytes::Bytes;

/// Why a client could not connect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ConnectError {
    /// Too few validators answered. The text says what each one did.
    #[error(
        "too few validators answered within 30 s; check the network's name, and get a current charter if they have been replaced ({0})"
    )]
    Timeout(String),
    /// The validators have another key than the charter.
    #[error("the group has a new key: its validators have lost their data, and its state is gone")]
    KeyChanged,
}

/// Why an envelope has no receipt. See [`ExecuteError::has_run`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ExecuteError {
    /// A command could not be encoded.
    #[error("cannot encode the command: {0}")]
    Encode(String),
    /// The envelope would have about this many bytes.
    #[error("an envelope of {0} bytes exceeds the limit of 64 KiB")]
    TooLarge(usize),
    /// The envelope would have this many commands.
    #[error("an envelope holds 1 to 256 commands, not {0}")]
    Count(usize),
    /// The time of a [`Seal::Until`](super::Seal::Until) is too far ahead.
    #[error("a command can be sealed for at most 60 s")]
    SealedTooLong,
    /// A command did not decode, or failed [`Machine::check`](crate::Machine::check). None of the
    /// envelope's commands was applied.
    #[error("the state machine finds the command invalid")]
    Invalid,
    /// The group did not order the envelope within 30 s, or before the time of its seal. It never
    /// will. A command that missed its seal's time may have become readable.
    #[error(
        "the command was not ordered in time; if that happens at once, this machine's clock is behind"
    )]
    Expired,
    /// The state machine panicked, as the bytes of this [`Receipt`](crate::Receipt) prove.
    #[error("the state machine panicked on the command")]
    Panicked(Bytes),
    /// The command was applied, but its result is not of this program's type.
    #[error("the command was applied, but its result has another type: {0}")]
    ResultType(String),
    /// The validators have lost their data, and founded a new group with the same charter. The new
    /// group has not applied the command, and only a new client can use it.
    #[error("the group has a new key: its validators have lost their data, and its state is gone")]
    KeyChanged,
    /// Neither a receipt nor a refusal arrived. The text says what each validator did.
    #[error("no receipt arrived, and the command may or may not be applied ({0})")]
    Unknown(String),
}

impl ExecuteError {
    /// Returns whether the state machine ran the commands, or `None` if that is unknown. Sending a
    /// command again is safe only after `Some(false)`.
    pub const fn has_run(&self) -> Option<bool> {
        match self {
            Self::Unknown(_) | Self::KeyChanged => None,
            Self::Panicked(_) | Self::ResultType(_) => Some(true),
            _ => Some(false),
        }
    }
}
