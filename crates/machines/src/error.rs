//! Why a request to a machine failed, and why a member has stopped.

use {
    mosaik_state::request::{Kind, ObjectError, Refusal},
    serde::{Deserialize, Serialize},
};

/// Why an operation on a machine failed. [`has_run`](Self::has_run) tells whether a command took
/// effect. Every handle remains usable after an error.
// Members send these to clients, so add variants only at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// No member could serve the request within the timeout, for this reason.
    #[error("the machine is unavailable: {0}")]
    Unavailable(String),
    /// The command was sent but not confirmed, for this reason. It may have run.
    #[error("the command was not confirmed, and may have run: {0}")]
    Unknown(String),
    /// The network has closed. A command that had been sent may have run.
    #[error("the network is closed")]
    Closed,
    /// This node lacks a ticket or a grant.
    #[error("access to the machine is refused: {0}")]
    NotAllowed(String),
    /// An argument or setting is invalid, or the machine has panicked at a query.
    #[error("{0}")]
    Invalid(String),
    /// The handle's types, or a dynamic value, are incompatible with the machine's types.
    #[error("wrong type: {0}")]
    WrongType(String),
    /// The value uses a variant or a field that the active version lacks.
    #[error("version {active} of the machine is active, and cannot express this: {reason}")]
    NotInVersion {
        /// The active version.
        active: u32,
        /// What that version lacks.
        reason: String,
    },
    /// The command or query is too large.
    #[error("the request has {bytes} bytes, and the limit is {max}")]
    TooLarge {
        /// The encoded size.
        bytes: u64,
        /// The limit.
        max: u64,
    },
    /// Too many commands are waiting in this handle.
    #[error("too many commands are waiting; await earlier ones first")]
    Overloaded,
    /// The machine takes no commands until the servers have stored its outputs, or other shards have
    /// applied what it has sent them.
    #[error(
        "the machine's outputs are not being stored, or its commands to other shards are not being \
         applied; `mosaik inspect` has the cause"
    )]
    OutboxFull,
    /// The machine remembers the id from a command with other content.
    #[error("the id has been used for another command")]
    IdInUse,
    /// The term in which this member led has ended, so the command had no effect.
    #[error("the leader's term has ended")]
    TermEnded,
    /// The version was not activated, because these voters did not confirm that they can run it.
    #[error("version {version} was not activated: {}", voters.join("; "))]
    VotersLackVersion {
        /// The version that was requested.
        version: u32,
        /// One text for each voter, with its name and its versions.
        voters: Vec<String>,
    },
    /// The handle's type cannot decode an outcome, an answer or an output. A command **has run**.
    /// A reader's next call continues after that output.
    #[error("the machine's value cannot be decoded: {0}")]
    Unreadable(String),
    /// The next output does not follow the reader's position. Outputs were removed before the
    /// reader got them, or the machine has gone back to an earlier state. The next call continues
    /// after the gap.
    #[error("outputs are missing, or the machine has been restored or dropped")]
    Gap,
    /// The ids of the last two minutes, with their outcomes, fill their memory. The machine takes
    /// commands with a new id again once older ids have expired.
    #[error("the machine's ids of the last two minutes fill their memory; try again later")]
    TooManyIds,
    /// The command has panicked, and all members have undone it. The same command will probably
    /// panic again. `mosaik inspect` has the panic's message.
    #[error("the command has panicked at {location}, and had no effect")]
    Skipped {
        /// The file and the line of the panic.
        location: String,
    },
    /// The request was sent to a shard that does not own its [key](crate::Machine::key).
    #[error(
        "the key {key:?} belongs to another shard; leave the choice of the shard to the machine"
    )]
    WrongShard {
        /// The key, or its first 100 characters.
        key: String,
    },
    /// Some shards have activated the version, so **no member can go back**. Remove the cause, and
    /// repeat the activation.
    #[error(
        "version {version} is active only in the shards {shards:?}, so no member can go back; \
         repeat the activation once this is resolved: {cause}"
    )]
    PartlyActivated {
        /// The version that was requested.
        version: u32,
        /// The indices of the shards that have confirmed the version.
        shards: Vec<u32>,
        /// Why another shard has not.
        cause: String,
    },
    /// The history lacks the commands that a reader has asked for, or the machine has gone back
    /// behind the reader. The text says where the reader's next call continues.
    #[error("{0}")]
    HistoryGap(String),
    /// A member is still trying a migration. A client waits for that.
    #[doc(hidden)]
    #[error("the migration is still being tried")]
    Trying,
}

/// A command from [`Context::call`](crate::Context::call) has panicked, and had no effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("the command has panicked at {location}, and had no effect")]
#[non_exhaustive]
pub struct Skipped {
    /// The file and the line of the panic. This is the same on every member.
    pub location: String,
}

impl Error {
    /// Returns whether a command has run, or `None` if that is unknown. After `Some(false)`, it is
    /// safe to try again.
    pub const fn has_run(&self) -> Option<bool> {
        match self {
            Self::Unknown(_) | Self::Closed | Self::PartlyActivated { .. } => None,
            Self::Unreadable(_) => Some(true),
            _ => Some(false),
        }
    }
}

#[doc(hidden)]
impl ObjectError for Error {}

#[doc(hidden)]
impl From<Error> for Refusal<Error> {
    fn from(error: Error) -> Self {
        match error {
            Error::Unavailable(why) => Self::offline(why),
            Error::Unknown(why) => Self::unconfirmed(why),
            error => Self::object(error),
        }
    }
}

#[doc(hidden)]
impl From<Refusal<Self>> for Error {
    fn from(refusal: Refusal<Self>) -> Self {
        let text = refusal.to_string();
        match refusal.kind {
            Kind::Object(error) if refusal.may_have_run => Self::Unknown(error.to_string()),
            Kind::Object(error) => error,
            _ if refusal.may_have_run => Self::Unknown(text),
            Kind::Unreachable | Kind::Unavailable => Self::Unavailable(text),
            Kind::Rejected | Kind::Excluded | Kind::Unsupported => Self::Invalid(text),
            Kind::Denied | Kind::Untrusted => Self::NotAllowed(text),
        }
    }
}

/// Why a member has stopped, instead of giving a command another meaning than the other members
/// do. Except after a drop, its stored data is unchanged, and the others continue if they are a
/// majority.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Stopped {
    /// This build cannot run a version that its log or its snapshot needs.
    #[error(
        "the machine's data needs version {needed}, but this build runs {}; \
         start a build that has version {needed}",
        describe_versions(*oldest, *newest)
    )]
    #[non_exhaustive]
    Version {
        /// The version that was active at this point of the log.
        needed: u32,
        /// The build's [`OLDEST`](crate::Machine::OLDEST).
        oldest: u32,
        /// The build's [`VERSION`](crate::Machine::VERSION).
        newest: u32,
    },
    /// This build's types cannot read what the active version has written.
    #[error(
        "this build cannot read {what} of version {version}: {reason}. {}",
        advise(what)
    )]
    #[non_exhaustive]
    Unreadable {
        /// The active version.
        version: u32,
        /// The kind of value, such as `the state`.
        what: &'static str,
        /// What differs.
        reason: String,
    },
    /// The machine has produced a value that the active version's types cannot express.
    #[error(
        "version {version} is active, and cannot express {what}: {reason}. Use new fields and \
         variants only once `Context::version` has reached a new `VERSION`"
    )]
    #[non_exhaustive]
    NotInVersion {
        /// The active version.
        version: u32,
        /// The kind of value, such as `an outcome`.
        what: &'static str,
        /// What that version lacks.
        reason: String,
    },
    /// This member's digest differs from the one that a majority has recorded.
    #[error(
        "this member differs in {what} from the majority's record at command {index}. A rule has \
         changed without a new `VERSION`, or the machine is not deterministic. Start the previous \
         build again; if that stops too, start it with an empty data directory"
    )]
    #[non_exhaustive]
    Diverged {
        /// The position of the record's digest in the log.
        index: u64,
        /// `its outcomes and outputs`, or `its state`.
        what: &'static str,
    },
    /// An entry or a snapshot has a format that this release of mosaik does not know.
    #[error("{what} has an unknown format; it may be from a later release of mosaik")]
    #[non_exhaustive]
    Format {
        /// `a command`, or `the snapshot`.
        what: &'static str,
    },
    /// The machine was dropped while this server was away, so the server erases its copy.
    #[error("the machine has been dropped; a program that opens it again creates an empty one")]
    Dropped,
    /// The machine was created with another number of shards.
    #[error(
        "the machine has `shards: {stored}`, but this build has `shards: {configured}`. The number \
         cannot change, so start the previous build again"
    )]
    #[non_exhaustive]
    Shards {
        /// The number in the machine's data.
        stored: u32,
        /// The build's number.
        configured: u32,
    },
    /// This member has panicked at a command or was told to skip it, but other members have applied it.
    #[error(
        "this member has not applied the command at position {position}, but others have. Start \
         their build, and do not skip that command"
    )]
    #[non_exhaustive]
    Paused {
        /// The command's position in the log.
        position: u64,
    },
    /// The other members have skipped a command, and this member cannot restore its state from
    /// before that command.
    #[error(
        "the command at position {position} has been skipped, and this member cannot undo it. \
         Start the member again; if it stops again, start it with an empty data directory"
    )]
    #[non_exhaustive]
    CannotUndo {
        /// The command's position in the log.
        position: u64,
    },
}

/// What [`Stopped::Unreadable`] names if a build lists other tables than a version has.
pub(crate) const TABLE_LIST: &str = "the list of tables";
/// What it names if a build lacks a migration.
pub(crate) const MIGRATION: &str = "the migration";

fn advise(what: &str) -> &'static str {
    match what {
        TABLE_LIST => "Keep the names of the old tables, and raise `VERSION` for a new one",
        MIGRATION => "Start a build that has the machine's `migration`",
        _ => {
            "Keep the old fields and variants, and give new fields `#[serde(default)]`, or write a `migration`"
        }
    }
}

pub(crate) fn describe_versions(oldest: u32, newest: u32) -> String {
    if oldest == newest {
        format!("only version {newest}")
    } else {
        format!("versions {oldest} to {newest}")
    }
}
