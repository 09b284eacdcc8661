//! The function through which clients use topics, and keepers fetch items from each other.

use {
    super::{
        Error, Start,
        state::{Claim, Filter, Operation, Outcome, Place, Rank, Reach, Settings, Turn, Type},
    },
    bytes::Bytes,
    core::time::Duration,
    mosaik_groups::naming::TOPICS,
    mosaik_messaging::functions::Functions,
    mosaik_node::cluster::positional::Caller,
    mosaik_peers::{
        discovery::Discovery,
        peer::PeerInfo,
        tickets::{Denial, Policy},
        util::{
            PeerId,
            inspection::{millis, report::TopicReport},
        },
    },
    mosaik_state::{
        cluster::Stamp,
        request::{Class, Repeat},
        work::Standing,
    },
    serde::{Deserialize, Serialize},
    std::time::SystemTime,
};

pub use super::error::Refusal;

/// How long a keeper waits for items before it answers that there are none.
pub const POLL: Duration = Duration::from_secs(2);

/// The most requests in one bundle.
pub const MAX_BUNDLED: usize = 128;
/// The largest publish that joins a bundle. Larger ones gain nothing from sharing a call.
const MAX_BUNDLED_BYTES: usize = 16 << 10;
const MAX_BUNDLED_SETTLEMENTS: usize = 32;

/// The encoded [`Reply`] to each call of a bundle, in its order.
pub type Replies = Vec<Result<Bytes, Refusal>>;

pub type Calls = Caller<Call, Reply, Error>;

pub fn caller(functions: &Functions) -> Calls {
    let caller = functions
        .caller()
        .with_function_id(TOPICS)
        .include_local(true);
    caller
        .with_call_timeout(Duration::from_mins(2))
        .online_when(|when| when.minimum_of(0))
        .build()
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Call {
    pub topic: String,
    /// The stamp of the data that the caller expects.
    pub stamp: Option<Stamp>,
    /// The version of the topic's types that the caller has.
    pub types: Option<u64>,
    pub request: Request,
}

#[derive(Clone, Serialize, Deserialize)]
pub enum Request {
    /// Checks that the keeper is current, and that the topic has the declared access rules.
    Hello {
        declared: Settings,
        create: bool,
        /// Whether a topic that this request creates is tentative, even if the client may publish.
        is_worker: bool,
    },
    List,
    Status,
    Seek(Seek),
    Read(Place),
    Execute(Turn, Operation),
    /// Asks for bytes of the segment that starts at `segment`. Only for keepers.
    Fetch {
        segment: u64,
        from: u64,
        len: u32,
    },
    Lease(Turn, Claim, Applicant),
    /// Like `Read`, for the items before the offset `end` that the filter selects.
    Select {
        at: Place,
        end: u64,
        filter: Filter,
    },
    Pending(String, Cursor),
    Repair(Turn, Repair),
    /// Asks how many items these settings would remove.
    Preview(Settings),
    /// Like `Lease`, with an id.
    LeaseOnce(Turn, Claim, Applicant, u128),
}

/// The name and the filter of the worker that makes a claim.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Applicant {
    pub name: String,
    pub filter: Option<Filter>,
}

/// Where a listing of unfinished items continues. Its parts come in this order.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum Cursor {
    Tried(Option<Rank>),
    Letters(Option<u64>),
    Untried(Option<Rank>),
    Backlog(Reach),
    Delayed(u64),
}

impl Default for Cursor {
    fn default() -> Self {
        Self::Tried(None)
    }
}

/// An item's offset, key and state.
pub type Unfinished = (u64, Vec<u8>, Standing);

#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum Action {
    Retry,
    Skip,
    Discard,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Repair {
    pub group: String,
    pub action: Action,
    /// `None` means all dead letters.
    pub offset: Option<u64>,
    /// `from..end` is the range of the dead-letter topic that is left to search. Both are `None`
    /// until an answer has supplied them.
    pub from: Option<u64>,
    pub end: Option<u64>,
}

impl Request {
    pub const fn class(&self) -> Class {
        match self {
            Self::Hello { .. } | Self::List => Class::Handshake,
            Self::Status
            | Self::Seek(_)
            | Self::Fetch { .. }
            | Self::Pending(..)
            | Self::Preview(_) => Class::Read,
            // A claim whose answer is lost only delays its items until their leases end.
            Self::Read(_) | Self::Select { .. } | Self::Lease(..) | Self::LeaseOnce(..) => {
                Class::Poll
            }
            Self::Execute(..) | Self::Repair(..) => Class::Write,
        }
    }

    /// Returns how the request may be repeated. Every write can be, because it has a sequence
    /// number in a session.
    pub(crate) const fn repeat(&self) -> Repeat {
        if matches!(self.class(), Class::Write) {
            Repeat::Idempotently
        } else {
            Repeat::Freely
        }
    }

    /// Returns whether the keeper may wait for items.
    pub(crate) const fn waits(&self) -> bool {
        matches!(self.class(), Class::Poll)
    }

    /// Returns whether the request is small, and takes one commit that may be repeated.
    pub fn fits_a_bundle(&self) -> bool {
        match self {
            Self::Execute(_, operation) if let Some(drafts) = operation.encoded_drafts() => {
                drafts.len() <= MAX_BUNDLED_BYTES
            }
            Self::Execute(_, Operation::Settle(_, all)) => all.len() <= MAX_BUNDLED_SETTLEMENTS,
            Self::Lease(..) => true,
            _ => false,
        }
    }
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum Seek {
    First,
    Offset(u64),
    Time(u64),
    Now,
}

pub fn unix_ms(time: SystemTime) -> u64 {
    time.duration_since(SystemTime::UNIX_EPOCH)
        .map_or(0, millis)
}

impl From<Start> for Seek {
    fn from(start: Start) -> Self {
        match start {
            Start::First => Self::First,
            Start::Offset(offset) => Self::Offset(offset),
            Start::Time(time) => Self::Time(unix_ms(time)),
            Start::Now => Self::Now,
        }
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Reply {
    pub stamp: Option<Stamp>,
    /// Whether the keeper leads the topic and can store items.
    pub is_preferred: bool,
    /// The number of commands that the keeper has applied.
    pub version: u64,
    /// The topic's types with their version, unless the caller has them.
    pub types: Option<(u64, Vec<Type>)>,
    pub answer: Answer,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub enum Answer {
    /// A poll has found no items, or the topic does not exist.
    #[default]
    Nothing,
    Settings(Settings),
    Found {
        at: Place,
        end: u64,
    },
    Records {
        at: Place,
        records: Bytes,
    },
    /// A command's outcome.
    Done(Outcome, Attached),
    /// The consumer group has acknowledged every item.
    Drained,
    Part(Bytes),
    Reports(Vec<TopicReport>),
    /// The selected records before `next`, and the time of the last record that was examined.
    Selected {
        records: Bytes,
        next: Place,
        last_time: Option<u64>,
    },
    Pending(Vec<Unfinished>, Option<Cursor>),
    /// How many items were changed, and the request for the rest.
    Repaired(u32, Option<Repair>),
    Count(u64),
}

/// The data that a client needs in addition to a command's outcome.
#[derive(Clone, Serialize, Deserialize)]
pub enum Attached {
    Nothing,
    /// The records that a claim has leased.
    Records(Bytes),
    /// The topic's end offset before a publish, which distinguishes new items from repeats.
    End(u64),
}

/// Checks the current tickets of a node.
pub async fn admit(discovery: &Discovery, policy: &Policy, peer: &PeerId) -> Result<(), Refusal> {
    if !policy.needs_tickets() {
        return Ok(());
    }
    let info = discovery
        .any_entry(peer)
        .ok_or_else(|| Refusal::offline("a node's tickets are not known yet".to_owned()))?;
    check_tickets(discovery, policy, &info).await
}

/// Like [`admit`]. A guest's tickets have come with its call.
pub async fn admit_client(
    discovery: &Discovery,
    policy: &Policy,
    client: &PeerInfo,
) -> Result<(), Refusal> {
    if client.is_guest() {
        check_tickets(discovery, policy, client).await
    } else {
        admit(discovery, policy, client.id()).await
    }
}

async fn check_tickets(
    discovery: &Discovery,
    policy: &Policy,
    peer: &PeerInfo,
) -> Result<(), Refusal> {
    match policy
        .admit_when_decided(peer, discovery.links().limits())
        .await
    {
        Ok(_) => Ok(()),
        Err(why) if why == Denial::UNDECIDED || why == Denial::PENDING => {
            Err(Refusal::offline(why.to_string()))
        }
        Err(why) => Err(Error::NotAllowed(format!(
            "node {} has no valid ticket ({why})",
            peer.id().fmt_short()
        ))
        .into()),
    }
}

/// Returns the error for a protected topic whose client or server (`who`) would accept any node as
/// a keeper.
pub fn unguarded(who: &str) -> Error {
    Error::NotAllowed(format!(
        "the topic requires tickets, but {who} would accept any node as a keeper. Give clients and servers a role, and \
         --require-keeper-ticket or --keeper-id (`require_keeper_ticket`, `with_keeper_ids`)"
    ))
}

mosaik_peers::util::pinned::shapes!("requests to topics": Call, Reply, Refusal);
