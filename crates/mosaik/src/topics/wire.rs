//! The function through which clients use topics, and keepers fetch items from each other.

use {
    super::{
        Error, Start,
        state::{Claim, Filter, Operation, Outcome, Place, Rank, Reach, Settings, Turn, Type},
    },
    crate::{
        compat::{
            Features,
            envelope::Envelope,
            topics::{self as released, Fault},
        },
        discovery::Discovery,
        functions::{CallError, Caller, Functions},
        groups::naming::TOPICS,
        peer::PeerInfo,
        tickets::{Denial, Policy},
        transport::close::ProtocolViolation,
        util::{
            PeerId,
            inspection::{millis, report::TopicReport},
        },
    },
    bytes::Bytes,
    core::time::Duration,
    mosaik_state::{
        cluster::Stamp,
        request::{Class, Repeat},
        work::Standing,
    },
    serde::{Deserialize, Serialize},
    std::time::SystemTime,
};

pub(crate) use super::error::Refusal;

/// How long a keeper waits for items before it answers that there are none.
pub(crate) const POLL: Duration = Duration::from_secs(2);

/// The most requests in one bundle.
pub(crate) const MAX_BUNDLED: usize = 128;
/// Larger requests gain nothing from sharing a call.
const MAX_BUNDLED_BYTES: usize = 16 << 10;
const MAX_BUNDLED_SETTLEMENTS: usize = 32;

/// The encoded [`Envelope`]s that answer a bundle of them, in its order.
pub(crate) type Replies = Vec<Result<Bytes, Fault>>;

pub(crate) type Calls = Caller<Envelope<Call>, Envelope<Reply>, Fault>;

pub(crate) fn caller(functions: &Functions) -> Calls {
    let caller = functions
        .caller()
        .with_function_id(TOPICS)
        .include_local(true);
    caller
        .with_call_timeout(Duration::from_mins(2))
        .online_when(|when| when.minimum_of(0))
        .build()
}

/// Sends a call that expects the data with this stamp. Returns the reply with its stamp.
pub(crate) async fn call(
    calls: &Calls,
    server: &PeerId,
    stamp: Option<Stamp>,
    call: Call,
) -> Result<(Option<Stamp>, Reply), CallError<Fault>> {
    // Keep a copy for a server of 0.6.0, unless the cluster has an epoch and so has no such server.
    let bare = stamp
        .is_none_or(|stamp| stamp.epoch.time == 0)
        .then(|| call.clone());
    match (
        calls
            .call_peer(server, Envelope::Stamped(stamp, call))
            .await,
        bare,
    ) {
        (Err(CallError::Rejected(why)), Some(bare)) if ProtocolViolation == why => {
            let Some(request) = bare.request.downgraded() else {
                return Err(CallError::Application(Fault::Refused(released::outdated())));
            };
            Box::pin(calls.call_peer(server, Envelope::Bare(Call { request, ..bare }))).await
        }
        (reply, _) => reply,
    }
    .map(Envelope::open)
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Call {
    pub(crate) topic: String,
    /// The version of the topic's types that the caller has.
    pub(crate) types: u64,
    pub(crate) request: Request,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Checks that the keeper is current, and that the topic has the declared access rules.
    Hello {
        declared: Settings,
        create: bool,
    },
    List,
    Status,
    Seek(Seek),
    Read(Place),
    Claim(Turn, Claim),
    Execute(Turn, Operation),
    /// Asks for bytes of the segment that starts at `segment`. Only for keepers.
    Fetch {
        segment: u64,
        from: u64,
        len: u32,
    },
    // 0.6.0 knows none of the following.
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

/// The worker behind a claim.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Applicant {
    pub(crate) name: String,
    pub(crate) filter: Option<Filter>,
}

/// Where a listing of unfinished items continues. Its parts come in this order.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Cursor {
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
pub(crate) type Unfinished = (u64, Vec<u8>, Standing);

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Action {
    Retry,
    Skip,
    Discard,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Repair {
    pub(crate) group: String,
    pub(crate) action: Action,
    /// `None` means all dead letters.
    pub(crate) offset: Option<u64>,
    /// The part of the topic of dead letters that is left to search, if an earlier answer has told.
    pub(crate) from: Option<u64>,
    pub(crate) end: Option<u64>,
}

impl Request {
    /// Returns the feature without which a server must not get this request.
    pub(crate) const fn feature(&self) -> Features {
        match self {
            Self::LeaseOnce(..) | Self::Execute(_, Operation::SettleOnce(..)) => Features::SESSIONS,
            Self::Hello { .. }
            | Self::List
            | Self::Status
            | Self::Seek(_)
            | Self::Read(_)
            | Self::Claim(..)
            | Self::Execute(..)
            | Self::Fetch { .. }
            | Self::Lease(..)
            | Self::Select { .. }
            | Self::Pending(..)
            | Self::Repair(..)
            | Self::Preview(_) => Features::NONE,
        }
    }

    pub(crate) const fn class(&self) -> Class {
        match self {
            Self::Hello { .. } | Self::List => Class::Handshake,
            Self::Status
            | Self::Seek(_)
            | Self::Fetch { .. }
            | Self::Pending(..)
            | Self::Preview(_) => Class::Read,
            // A claim whose answer is lost only delays its items until their leases end.
            Self::Read(_)
            | Self::Select { .. }
            | Self::Claim(..)
            | Self::Lease(..)
            | Self::LeaseOnce(..) => Class::Poll,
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

    /// Returns the nearest request that 0.6.0 knows.
    fn downgraded(self) -> Option<Self> {
        match self {
            Self::Execute(turn, new) => Some(Self::Execute(turn, released::operation(new)?)),
            Self::Lease(turn, claim, worker) => {
                worker.filter.is_none().then_some(Self::Claim(turn, claim))
            }
            Self::Select { .. }
            | Self::Pending(..)
            | Self::Repair(..)
            | Self::Preview(_)
            | Self::LeaseOnce(..) => None,
            request => Some(request),
        }
    }

    /// Returns whether the request is small, and takes one commit that may be repeated.
    pub(crate) fn fits_a_bundle(&self) -> bool {
        match self {
            Self::Execute(_, Operation::Publish(drafts) | Operation::Append(drafts, _)) => {
                drafts.len() <= MAX_BUNDLED_BYTES
            }
            Self::Execute(_, Operation::Settle(_, all)) => all.len() <= MAX_BUNDLED_SETTLEMENTS,
            Self::Claim(..) | Self::Lease(..) => true,
            _ => false,
        }
    }
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Seek {
    First,
    Offset(u64),
    Time(u64),
    Now,
}

pub(crate) fn no_lease_ids() -> super::Error {
    super::Error::invalid(
        "a claim or verdict with an id needs servers at feature level 2 (`mosaik cluster upgrade`)",
    )
}

pub(crate) fn unix_ms(time: SystemTime) -> u64 {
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
pub(crate) struct Reply {
    /// Whether the keeper leads the topic and can store items.
    pub(crate) is_preferred: bool,
    /// The number of commands that the keeper has applied.
    pub(crate) version: u64,
    /// The topic's types with their version, unless the caller has them.
    pub(crate) types: Option<(u64, Vec<Type>)>,
    pub(crate) answer: Answer,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) enum Answer {
    /// A poll has found no items, or the topic does not exist.
    #[default]
    Nothing,
    Settings(Settings),
    /// `Reports`, to or from a node of 0.6.0.
    Topics(Vec<released::Report>),
    Found {
        at: Place,
        end: u64,
    },
    Records {
        at: Place,
        records: Bytes,
    },
    /// A command's outcome, with the records that a claim has leased, or [the
    /// end](released::encode_end) before a publish.
    Done(Outcome, Bytes),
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

/// Checks the current tickets of a node.
pub(crate) async fn admit(
    discovery: &Discovery,
    policy: &Policy,
    peer: &PeerId,
) -> Result<(), Refusal> {
    if !policy.needs_tickets() {
        return Ok(());
    }
    let info = discovery
        .any_entry(peer)
        .ok_or_else(|| Refusal::offline("a node's tickets are not known yet".to_owned()))?;
    check_tickets(discovery, policy, &info).await
}

/// Like [`admit`]. A guest's tickets have come with its call.
pub(crate) async fn admit_client(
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

/// The error of a node that would trust any node with a protected topic's items.
pub(crate) fn unguarded(who: &str) -> Error {
    Error::NotAllowed(format!(
        "the topic requires tickets, but {who} would accept any node as a keeper. Give clients and servers a role, and \
         --require-keeper-ticket or --keeper-id (`require_keeper_ticket`, `with_keeper_ids`)"
    ))
}

crate::util::pinned::shapes!("requests to topics": Call, Reply, Fault);
