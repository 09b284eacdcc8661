//! The messages between a machine's clients and its members, and the names by which they find each
//! other.

use {
    super::{Error, Types},
    bytes::Bytes,
    mosaik_groups::naming::MACHINE_PREFIX,
    mosaik_machines::{
        Encoded, HistoryPage, Link, MAX_COMMAND_BYTES, Order, Page, Pair, Part, PartName, Pending,
        Shard, Since,
    },
    mosaik_peers::util::FunctionId,
    mosaik_primitives::Digest,
    mosaik_state::{
        cluster::{MachineDescription, Stamp, grants::Need},
        request::{self, Class},
        topics::Turn,
    },
    mosaik_topics::state::check_name,
    serde::{Deserialize, Serialize},
};

/// The most commands in a batch. A batch also ends once it has [`MAX_COMMAND_BYTES`].
pub(super) const MAX_BATCH: usize = 256;
pub(super) const MAX_CALL_BYTES: usize = 3 * MAX_COMMAND_BYTES;
/// The header that carries an output's link in the chain, on items in the outputs' topic.
pub(super) const LINK_HEADER: &str = "mosaik-link";

pub(super) type Refusal = request::Refusal<Error>;

/// Returns the function through which the members of the machine `name` serve its clients.
pub(super) fn function(name: &str) -> FunctionId {
    FunctionId::from(format!("{MACHINE_PREFIX}{name}").as_str())
}

/// Checks a machine's name, and the longer names of the topics of its `count` shards.
pub(super) fn check(name: &str, count: u32) -> Result<(), Error> {
    let last = Shard {
        index: count.saturating_sub(1),
        count,
    };
    check_name(name)
        .and(check_name(&MachineDescription::topic_of(name, last)))
        .map_err(|_| {
            let rule = "1 to 120 bytes, or 116 with shards, without control characters or spaces at its ends";
            Error::Invalid(format!("the name of a machine must have {rule}"))
        })
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Call {
    pub(super) history: Option<Stamp>,
    /// The lineage in which the client has numbered its batch.
    pub(super) lineage: Option<Digest>,
    /// The id of the version that the client takes to be active, and has encoded its values in.
    pub(super) types: Option<u64>,
    pub(super) request: Request,
    /// The shard to ask. `None` means the only shard, or any shard if the request does not depend on it.
    pub(super) shard: Option<Shard>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Request {
    Hello,
    /// Asks for the active version. The answer reflects every earlier activation.
    Version,
    Execute(Turn, Vec<Option<Order>>),
    /// Asks for this many remaining outcomes of a batch, from the member that answered it.
    Unsent(Turn, usize),
    Query(Bytes),
    /// Asks for the outputs after this many, and waits briefly if there are none.
    Outputs(u64),
    /// Waits a moment for the voters, and activates this version.
    Activate(u32),
    /// Continues the shard's stopped pairs.
    AcceptLoss,
    /// From a server that leads another shard.
    Pair(Glance),
    /// Asks any shard which shards own the keys of these commands.
    RouteCommands(Vec<Bytes>),
    RouteQuery(Bytes),
    /// Like `Activate`, but only checks that the version could be activated.
    PrepareActivation(u32),
    /// Lets timers and leaders' tasks run after a restore.
    Resume,
    /// From another member, for the rows of the tables' file with this id.
    File(u128),
    History(Reading),
    /// Drops the history so far.
    ForgetHistory,
    /// Asks for a part of the copy with this number, or else for the first part of a new copy.
    Export(Option<(u64, PartName)>),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Reading {
    pub(super) since: Since,
    /// Only this service's commands are wanted.
    pub(super) sender: Option<String>,
    /// Only the commands that are this variant are wanted.
    pub(super) variant: Option<String>,
    /// Whether the member waits briefly if there is no new entry.
    pub(super) waits: bool,
}

/// Asks a shard for its side of a pair, and for its messages.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Glance {
    /// The shard that asks, and the latest message that it has applied.
    pub(super) from: u32,
    pub(super) received: Link,
    /// The side of the pair that the asking shard last saw. The answer waits a while for a change.
    pub(super) known: Option<Pair>,
    /// Whether the answer must reflect every acknowledged command.
    pub(super) is_strong: bool,
}

impl Request {
    pub(super) const fn class(&self) -> Class {
        match self {
            // A file is named by its content, so it may come from any history.
            Self::Hello | Self::File(_) => Class::Handshake,
            Self::Version
            | Self::Query(_)
            | Self::Unsent(..)
            | Self::RouteCommands(_)
            | Self::RouteQuery(_)
            | Self::Export(_) => Class::Read,
            Self::History(_) | Self::Outputs(_) | Self::Pair(_) => Class::Poll,
            Self::Execute(..)
            | Self::PrepareActivation(_)
            | Self::Activate(_)
            | Self::AcceptLoss
            | Self::ForgetHistory
            | Self::Resume => Class::Write,
        }
    }

    pub(super) const fn is_for_any_shard(&self) -> bool {
        matches!(
            self,
            Self::Hello | Self::Version | Self::RouteCommands(_) | Self::RouteQuery(_)
        )
    }

    pub(super) const fn need(&self) -> Need {
        match self {
            Self::Hello | Self::Version => Need::Reach,
            Self::History(_) | Self::Export(_) => Need::Audit,
            Self::Query(_)
            | Self::Outputs(_)
            | Self::Pair(_)
            | Self::File(_)
            | Self::RouteQuery(_) => Need::Read,
            Self::Execute(..) | Self::Unsent(..) | Self::RouteCommands(_) => Need::Write,
            Self::PrepareActivation(_)
            | Self::Activate(_)
            | Self::AcceptLoss
            | Self::Resume
            | Self::ForgetHistory => Need::Manage,
        }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Response {
    pub(super) history: Option<Stamp>,
    pub(super) lineage: Option<Digest>,
    pub(super) leader: Option<Digest>,
    /// The number of entries that the member has applied.
    pub(super) index: u64,
    /// All versions, the active one last. Empty if the call's version is the only one that matters.
    pub(super) versions: Vec<Types>,
    pub(super) answer: Answer,
    /// The machine's number of shards.
    pub(super) shards: u32,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Answer {
    Done,
    /// The request is not in the active version or the current lineage, and has not run.
    OtherVersion,
    /// The outcomes of the first commands, at least one. The next `unsent` commands have run too,
    /// and any others have not.
    Executed {
        outcomes: Vec<Result<Encoded, Error>>,
        unsent: usize,
    },
    /// The batch has not run now, and the machine cannot tell whether an earlier attempt has.
    Forgotten,
    Answered(Bytes),
    Page(Page),
    /// The outputs are in the topic.
    InTopic,
    /// The request has not run, because it names no shard or assumes another number of shards.
    OtherShards,
    /// The number of pairs that continue, or 1 if the shard's timers and tasks do.
    Resumed(u32),
    Pair(Pair, Option<Pending>),
    /// For each command or query, the shard of its key, if it has one.
    Routes(Vec<Result<Option<Shard>, Error>>),
    /// The version is not active, and all voters can run it.
    Prepared,
    /// `None` if the member has no intact file with that id.
    File(Option<Bytes>),
    /// Has the versions in which the commands are encoded.
    History(HistoryPage, Vec<Types>),
    /// Has the member, and the number of its copy.
    Part(Digest, u64, Part),
}

pub(super) fn unexpected() -> Refusal {
    Refusal::rejected(
        "the member's answer is not known to this release",
        "Upgrade the client.",
    )
    .uncertain(true)
}

mosaik_peers::util::pinned::shapes!("machines' messages": Call, Response, Refusal);
