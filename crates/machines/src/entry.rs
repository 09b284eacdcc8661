//! [`Entry`]: the commands of a machine's group, and the [`Reply`] to each. Only members propose
//! entries, so a client can neither name a sender nor act as the leader.

#![allow(missing_docs, reason = "these items are hidden")]

use {
    crate::{Delivery, Error, Link, Retention, Shard, Skipped, Step, Types, panics::Panic},
    bytes::Bytes,
    mosaik_primitives::Digest,
    mosaik_state::topics::Turn,
    serde::{Deserialize, Serialize},
};

/// The largest encoded size of a command or a query.
pub const MAX_COMMAND_BYTES: usize = 1 << 20;

/// The first byte of an entry. Another format needs another byte.
const FORMAT: u8 = 1;

/// An `era` identifies one term in one history. An entry that names another era than the one in
/// which it is applied does nothing, as when a later leader appends it, or a merge submits it again.
// These are stored, so add variants only at the end.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Entry {
    /// Starts the machine at a version, unless it has started.
    Found {
        types: Types,
        state: Bytes,
    },
    Statement(Statement),
    /// Asks every member for a new statement, because an earlier one may be from another build.
    RollCall,
    /// Activates `version`, if all `voters` have stated since `roll` that they can run it.
    Activate {
        era: u64,
        roll: u64,
        version: u32,
        voters: Vec<Digest>,
    },
    Execute(Batch),
    /// Begins a leader's era.
    Lead,
    /// Asks the `voters` for their digests at this position.
    Mark {
        era: u64,
        subject: Subject,
        voters: Vec<Digest>,
    },
    Vote {
        mark: u64,
        member: Digest,
        digest: u64,
    },
    /// Sets whether outputs wait for a topic.
    Destination {
        era: u64,
        is_topic: bool,
    },
    /// Removes the first `count` outputs of all time, which the topic has stored.
    Stored {
        era: u64,
        count: u64,
    },
    /// Like `Found`, for one of several shards.
    FoundShard {
        types: Types,
        state: Bytes,
        shard: Shard,
    },
    /// Applies other shards' messages, which are encoded in the [`Types`] with this id, and forgets
    /// this shard's own up to those that their receivers have applied.
    Exchange {
        era: u64,
        types: u64,
        deliveries: Vec<Delivery>,
        confirmations: Vec<(u32, Link)>,
    },
    /// Like `SubmitWhole`, but ends early if the outcomes grow large. Only for groups that never
    /// merge, because the batch could end elsewhere on the winning fork.
    Submit(Batch),
    /// Like `Execute`. From the first such entry on, the ids of commands stay for a time.
    SubmitWhole(Batch),
    /// Tells a voter's clock, and runs the timers that are due by the clocks of most `voters`.
    Tick {
        era: u64,
        member: Digest,
        clock_ms: u64,
        voters: Vec<Digest>,
    },
    /// Lets timers and leaders' tasks run in this lineage, and notes whether there are such tasks.
    Resume {
        era: u64,
        lineage: Digest,
        has_tasks: bool,
    },
    /// Removes the outputs of this name up to `link`, which their topic has stored.
    Published {
        era: u64,
        name: String,
        link: Link,
    },
    /// Bars these members from serving until their next statements, so that a skip need not wait
    /// for them.
    Absent(Vec<Digest>),
    /// Says that a process has panicked at a command, and so has shown nobody an effect of it.
    Panicked {
        era: u64,
        process: Process,
        failure: Box<Failure>,
    },
    /// An operator's order to skip the command at a position.
    Skip {
        era: u64,
        position: u64,
    },
    /// Rewrites the tables' files without the rows that have been replaced or removed.
    Purge,
    /// Sets how much history the shard keeps. The first such entry begins the history.
    Retain(Retention),
    /// Drops the history so far.
    Forget,
    /// Applies entries from a backup location, in place of itself. Only a restore writes this.
    Replay {
        steps: Vec<Step>,
        is_last: bool,
    },
    /// Marks the tables, and lets the replica `process` try the migration to `types`.
    Try {
        era: u64,
        process: u64,
        types: Types,
    },
    /// Like `Activate`, for a migration whose trial since the mark at the index `tried` has passed.
    Migrate {
        era: u64,
        roll: u64,
        version: u32,
        voters: Vec<Digest>,
        tried: u64,
    },
    /// Converts up to this many rows or timers after a migration.
    Convert(u16),
}

/// A member, and one of its operating system's processes.
pub(crate) type Process = (Digest, u32);

/// Returns the process of a replica, whose number it shares with the earlier replicas there. Those
/// have had the same build, so one report stands for all of them.
pub(crate) const fn process_of(member: Digest, replica: u64) -> Process {
    (member, replica as u32)
}

/// A command that has panicked.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Failure {
    pub(crate) position: u64,
    /// The processes that may serve at that command.
    pub(crate) serving: Vec<Process>,
    /// Whether somebody would learn of a skip.
    pub(crate) has_caller: bool,
    pub(crate) panic: Panic,
}

impl Entry {
    pub fn encode(&self) -> Bytes {
        let bytes = postcard::to_extend(self, vec![FORMAT]);
        bytes.expect("an entry always encodes").into()
    }

    pub(crate) fn into_batch(self) -> Option<Batch> {
        match self {
            Self::Execute(batch) | Self::Submit(batch) | Self::SubmitWhole(batch) => Some(batch),
            _ => None,
        }
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        postcard::from_bytes(bytes.strip_prefix(&[FORMAT])?).ok()
    }
}

/// The versions that a member's process can run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Statement {
    pub(crate) member: Digest,
    /// Tells the member's processes apart.
    pub(crate) process: u64,
    pub(crate) name: String,
    /// The latest roll call that the process has seen.
    pub(crate) roll: u64,
    pub(crate) oldest: u32,
    pub(crate) newest: u32,
    /// The types of `newest`, while that is above the active version.
    pub(crate) types: Option<Types>,
}

/// What a digest covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Subject {
    /// All outcomes and outputs so far.
    Effects,
    State,
}

/// Commands of one caller, which are applied in order.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Batch {
    /// The id of the [`Types`] in which the commands are encoded.
    pub types: u64,
    pub origin: Origin,
    /// `None` keeps the place of a command that was refused before it reached the log.
    pub orders: Vec<Option<Order>>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Origin {
    Client { turn: Turn, sender: Option<String> },
    Leader { era: u64 },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Order {
    /// The hash of the caller's id, and of its service.
    pub id: Option<u128>,
    pub command: Bytes,
}

/// A value, and the id of the [`Types`] in which it is encoded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Encoded {
    pub types: u64,
    pub bytes: Bytes,
}

/// Why one command of a batch was not applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Refused {
    Omitted,
    OutboxFull,
    IdInUse,
    TooManyIds,
    Skipped(Skipped),
    /// An earlier command of the batch was skipped.
    AfterSkip,
}

impl From<Refused> for Error {
    fn from(refused: Refused) -> Self {
        match refused {
            Refused::Omitted => Self::WrongType("a member has refused the command".to_owned()),
            Refused::OutboxFull => Self::OutboxFull,
            Refused::IdInUse => Self::IdInUse,
            Refused::TooManyIds => Self::TooManyIds,
            Refused::Skipped(Skipped { location }) => Self::Skipped { location },
            Refused::AfterSkip => {
                Self::Unavailable("an earlier command of this client has panicked".to_owned())
            }
        }
    }
}

pub type Outcomes = Vec<Result<Encoded, Refused>>;

/// The result of an entry, for the member that proposed it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    Done,
    /// The entry names another era.
    Stale,
    /// The number of a new roll call.
    Roll(u64),
    NotActivated(Error),
    /// The batch's outcomes, and the number of entries so far.
    Executed(Outcomes, u64),
    /// The batch is not in the active version, and was not decoded.
    OtherVersion,
    /// The batch was skipped, because the state cannot tell whether it has run before. Has the
    /// number of entries so far.
    Forgotten(u64),
    /// The member is paused or must not serve, so it cannot tell what the entry does.
    Withheld,
}
