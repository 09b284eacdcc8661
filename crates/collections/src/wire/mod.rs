//! The messages between a handle without a replica and the node that serves it.

pub(super) mod witness;

use {
    super::{
        Error, Mismatch, Token, Version,
        state::{
            self, Declared, Fingerprint, Item, ItemChange, Policy, Raw, Schema, State,
            snapshot::Content,
        },
    },
    bytes::Bytes,
    core::{fmt, time::Duration},
    mosaik_groups::GroupConfig,
    mosaik_peers::util::{GroupId, PeerId, inspection::node, texts},
    mosaik_primitives::Digest,
    mosaik_state::{
        cluster::Stamp,
        collections::sessions::{Tag, WriteId},
        request::{self, Class, Kind, ObjectError},
        topics::Turn,
    },
    serde::{Deserialize, Deserializer, Serialize, de},
    std::sync::Arc,
    witness::{Position, Witness},
};

/// The error of one operation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Fault {
    Offline,
    Unknown,
    Overloaded,
    NotAllowed,
    Fenced,
    Full,
    TooLarge(u64, u64),
    OtherType(Box<str>, Box<str>, Box<str>),
    OutdatedMember(Digest),
    Migrated(GroupId),
    MigrationFailed(String),
    NotKept(String),
    Invalid(String),
    UnreadableByMember(String),
    Displaced,
    /// No write of the batch has run, because one has an outdated [`Write::known_types`].
    OutdatedTypes,
}

impl ObjectError for Fault {}

/// Why a whole request has failed.
pub(crate) type Refusal = request::Refusal<Fault>;

/// The most reads or writes in one request.
pub const MAX_BATCH: usize = 1_024;
/// The size at which a request, reply or page takes no more entries.
pub const BATCH_BYTES: usize = 1 << 20;
/// The most jobs that a worker can pass over as unreadable.
pub(crate) const MAX_SKIPPED: usize = 4_096;
/// How often a quiet watch hears that its server still has a majority.
pub(crate) const HEARTBEAT: Duration = Duration::from_secs(4);

/// Decodes a list of up to `MAX` elements. Messages are decoded before their proof is checked, and
/// an element takes far more memory than bytes.
pub fn at_most<'de, const MAX: usize, D: Deserializer<'de>, T: Deserialize<'de>>(
    from: D,
) -> Result<Vec<T>, D::Error> {
    struct Bounded<T>(Vec<T>, usize);

    impl<'de, T: Deserialize<'de>> de::Visitor<'de> for Bounded<T> {
        type Value = Vec<T>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            write!(f, "at most {} elements", self.1)
        }

        fn visit_seq<A: de::SeqAccess<'de>>(mut self, mut list: A) -> Result<Vec<T>, A::Error> {
            while let Some(element) = list.next_element()? {
                if self.0.len() == self.1 {
                    return Err(de::Error::invalid_length(self.1 + 1, &self));
                }
                self.0.push(element);
            }
            Ok(self.0)
        }
    }

    from.deserialize_seq(Bounded(Vec::new(), MAX))
}

/// Proves that `from` has the group's key. Links authenticate both ids, so no other pair can use
/// it.
pub(crate) fn proof(config: &GroupConfig, from: &PeerId, to: &PeerId) -> Digest {
    config.key().secret().derive(
        [
            &b"client proof"[..],
            config.group_id().as_bytes(),
            from.as_bytes(),
            to.as_bytes(),
        ]
        .concat(),
    )
}

/// Compares in constant time.
pub fn is_proof(shown: &Digest, expected: &Digest) -> bool {
    blake3::Hash::from(*shown.as_bytes()) == *expected.as_bytes()
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Call<T> {
    pub(crate) group: GroupId,
    pub(crate) proof: Digest,
    /// The stamp of the types that the client knows.
    pub(crate) stamp: Option<u64>,
    pub(crate) body: T,
    /// The stamp that the client expects, if it uses a cluster.
    pub(crate) history: Option<Stamp>,
    /// The sequence number of a batch of writes that the client may repeat. A server that cannot
    /// honour it refuses the batch.
    pub(crate) sequence: Option<Sequence>,
    /// Makes the server refuse the call if a merge may have discarded the client's writes.
    pub(crate) witness: Option<Witness>,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Sequence {
    pub(crate) turn: Turn,
    /// Whether an earlier attempt may have run.
    pub(crate) is_repeat: bool,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Asks whether the node can serve. `applied` in the answer tells whether a migration has
    /// ended, and `item` why the node refuses writes.
    Hello,
    Read(#[serde(deserialize_with = "at_most::<MAX_BATCH, _, _>")] Vec<Read>),
    Write(#[serde(deserialize_with = "at_most::<MAX_BATCH, _, _>")] Vec<Write>),
    Take(Box<Take>),
    /// Long poll: returns when the version differs from this one, or after 2 s.
    Wait(u64),
}

impl Request {
    pub(crate) const fn class(&self) -> Class {
        match self {
            Self::Hello => Class::Handshake,
            Self::Read(_) => Class::Read,
            Self::Wait(_) => Class::Poll,
            Self::Write(_) | Self::Take(_) => Class::Write,
        }
    }

    /// Returns whether the request has a caller's id, and so needs a session.
    pub(crate) fn has_id(&self) -> bool {
        match self {
            Self::Write(writes) => writes.iter().any(|write| write.id.is_some()),
            Self::Take(take) => take.id.is_some(),
            Self::Hello | Self::Read(_) | Self::Wait(_) => false,
        }
    }

    /// Returns whether the request may fail with [`Fault::Displaced`]. Renewing or ending a claim
    /// may not, because that also happens in the background.
    pub(crate) fn takes_notice(&self) -> bool {
        match self {
            Self::Write(writes) => writes.iter().any(|write| write.claim.is_none()),
            Self::Read(_) | Self::Take(_) => true,
            Self::Hello | Self::Wait(_) => false,
        }
    }

    pub(crate) const fn is_write(&self) -> bool {
        matches!(self.class(), Class::Write)
    }
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Read {
    Len,
    Get(Bytes),
    /// Like `Get`, without the item. `applied` tells whether there is one.
    Has(Bytes),
    /// Reads the state of a lock for one attempt to acquire it. A standalone lock has no name.
    Lock {
        name: Bytes,
        attempt: Bytes,
        lease: u64,
    },
}

/// The handle on whose behalf the server writes.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Author {
    pub(crate) schema: Fingerprint,
    /// Sent until the client knows that the collection has its type.
    pub(crate) declared: Option<Type>,
    pub(crate) token: Option<Token>,
    pub(crate) is_lossy: bool,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Write {
    pub(crate) author: Author,
    /// May be followed by a `Remark`.
    pub(crate) operation: Bytes,
    /// The claim that the operation names, and its job's key. A merge or recovery may reuse the
    /// number.
    pub(crate) claim: Option<(u64, Bytes)>,
    /// Whether the answer should include the item that was written.
    pub(crate) wants_item: bool,
    /// The stamp under which the claim was granted.
    pub(crate) claimed_in: Option<Stamp>,
    /// The caller's id for the write. It is ignored in a call without a sequence number.
    pub(crate) id: Option<WriteId>,
    /// For a write that replaces values, the stamp of the types from which the client has concluded
    /// that it erases nothing.
    pub(crate) known_types: Option<u64>,

    /// The server derives this from the call's sequence number.
    #[serde(skip)]
    pub(crate) tag: Option<Tag>,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Take {
    pub(crate) author: Author,
    pub(crate) lease: u64,
    pub(crate) policy: Policy,
    /// The hashes of the items that the worker cannot decode.
    #[serde(deserialize_with = "at_most::<MAX_SKIPPED, _, _>")]
    pub(crate) skipped: Vec<Digest>,
    pub(crate) worker: String,
    /// The caller's id for the claim, as for a [`Write`]. For a repeat, the answer is `applied`,
    /// and has the job if the first claim still holds.
    pub(crate) id: Option<WriteId>,
    #[serde(skip)]
    pub(crate) tag: Option<Tag>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Reply {
    pub(crate) proof: Digest,
    pub(crate) leader: Option<Digest>,
    /// The successor, if the collection is sealed.
    pub(crate) successor: Option<GroupId>,
    pub(crate) types: Option<Types>,
    /// One for each read or write. The client repeats the reads that did not fit.
    #[serde(deserialize_with = "at_most::<MAX_BATCH, _, _>")]
    pub(crate) answers: Vec<Result<Answer, Fault>>,
    /// Set by keepers.
    pub(crate) history: Option<Stamp>,
    /// Whether a migration has changed the meaning of the values.
    pub(crate) has_new_meaning: bool,
    /// The collection's version, if the server takes writes in sessions.
    pub(crate) session_version: Option<u64>,
    /// For the client's [`Witness`]. Locks have none, because a guard reports its own loss.
    pub(crate) position: Option<Position>,
}

/// The fields that do not apply to a request have their defaults.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Answer {
    pub(crate) version: u64,
    pub(crate) len: u64,
    pub(crate) applied: bool,
    /// Whether a write in a session had no effect, and its token is stale. [`Fault::Fenced`] would
    /// not do, because an error from a repeated batch says nothing about the first attempt.
    pub(crate) is_fenced_out: bool,
    /// Whether a recent recovery delays new leases.
    pub(crate) is_waiting_out: bool,
    pub(crate) item: Option<Bytes>,
    pub(crate) ttl: Option<u64>,
    pub(crate) attempts: u32,
    pub(crate) token: Option<Token>,
    pub(crate) view: Option<View>,
}

/// What a waiter knows about a lock from a replica.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct View {
    pub(crate) is_free: bool,
    pub(crate) turn: state::Turn,
    /// The log index of the last command that the replica has applied.
    pub(crate) version: u64,
}

impl Answer {
    pub(crate) fn of_write(version: Version) -> Self {
        Self {
            version: version.as_u64(),
            applied: version.applied(),
            ..Self::default()
        }
    }

    pub(crate) fn version(&self) -> Version {
        Version::new(self.version.into(), self.applied)
    }

    pub(crate) fn item(&self) -> Result<Option<Item>, Error<()>> {
        self.item.as_deref().map(unpack).transpose()
    }
}

/// Returns whether a server has run none of these operations, although another one might.
pub(crate) fn is_declined(answers: &[Result<Answer, Fault>]) -> bool {
    answers
        .iter()
        .all(|answer| matches!(answer, Err(Fault::Offline)))
}

pub(crate) fn pack(item: &Item) -> Bytes {
    Bytes::copy_from_slice(item.bytes())
}

pub(crate) fn unpack(bytes: &[u8]) -> Result<Item, Error<()>> {
    Item::from_bytes(bytes)
        .ok_or_else(|| Error::Invalid((), "the server has sent a malformed entry".to_owned()))
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Type(Fingerprint, String, Bytes);

impl Type {
    pub(crate) fn of(schema: &Schema) -> Self {
        let Declared {
            fingerprint,
            name,
            shape,
        } = schema.declared();
        Self(
            fingerprint,
            name.to_owned(),
            Bytes::copy_from_slice(shape.0),
        )
    }

    pub(crate) fn declared(&self) -> Declared<'_> {
        Declared {
            fingerprint: self.0,
            name: &self.1,
            shape: Raw(&self.2),
        }
    }
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Types {
    pub(crate) retyped: u32,
    #[serde(deserialize_with = "at_most::<MAX_BATCH, _, _>")]
    pub(crate) declared: Vec<Type>,
    /// Any stored key, against which untyped handles check their shape of keys.
    pub(crate) key: Option<Bytes>,
}

impl Types {
    /// Returns the collection's types, unless the client has them.
    pub(crate) fn unless<S: State>(stamp: Option<u64>, content: &Content<S>) -> Option<Self> {
        (stamp != Some(content.schemas.stamp())).then(|| Self {
            retyped: content.succession.retyped,
            declared: content
                .schemas
                .iter()
                .map(|schema| Type::of(schema))
                .collect(),
            key: content
                .state
                .items()
                .next()
                .map(|item| Bytes::copy_from_slice(item.key())),
        })
    }
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Scan {
    pub(crate) selection: Selection,
    /// Whether the changes follow the content.
    pub(crate) is_watch: bool,
    /// Asks a queue for items of the type [`STANDING`], in place of its jobs.
    pub(crate) wants_standings: bool,
    /// Leaves the content out of a watch, if the server still has the changes after this version.
    pub(crate) since: Option<Since>,
    /// Asks a listing for one page, whose `is_last` tells whether other entries follow.
    pub(crate) window: Option<Window>,
}

impl Scan {
    pub(crate) const fn new(selection: Selection, is_watch: bool) -> Self {
        Self {
            selection,
            is_watch,
            wants_standings: false,
            since: None,
            window: None,
        }
    }
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Since {
    /// Identifies the epoch and generation that issued `version`.
    pub(crate) history: u64,
    pub(crate) version: u64,
}

/// The first `limit` entries whose keys follow this one.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Window {
    pub(crate) after: Option<Bytes>,
    pub(crate) limit: u32,
}

/// The type of an item that has a job's key and its `Standing`.
pub(crate) const STANDING: Fingerprint = Fingerprint::MAX;

#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Selection {
    All,
    /// The keys that are text with this prefix.
    Prefix(String),
    DeadLetters,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Page {
    pub(crate) types: Option<Types>,
    pub(crate) version: u64,
    pub(crate) part: Part,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Part {
    Content { items: Vec<Bytes>, is_last: bool },
    Changed(Vec<Edit>),
    Heartbeat,
}

/// A change to one item, or to all if there is neither an old nor a new one.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Edit {
    pub(crate) before: Option<Bytes>,
    pub(crate) after: Option<Bytes>,
    pub(crate) is_expiry: bool,
}

impl Edit {
    pub(crate) fn of(change: &ItemChange) -> Self {
        let [before, after] = change.items().map(|item| item.map(pack));
        Self {
            before,
            after,
            is_expiry: matches!(change, ItemChange::Expired(..)),
        }
    }
}

/// Fails a whole request with the error of its operations.
impl From<Fault> for Refusal {
    fn from(fault: Fault) -> Self {
        match fault {
            // Without a reason, the node may not be a server of this collection at all.
            Fault::Offline => Self::unreachable(""),
            Fault::Unknown => Self::unreachable("").uncertain(true),
            Fault::NotKept(why) if texts::is_denial(&why) => Self::new(Kind::Denied, why, ""),
            Fault::NotKept(why) => Self::rejected(why, ""),
            fault => Self::object(fault),
        }
    }
}

/// Gives each operation of a refused request its error.
impl From<Refusal> for Fault {
    fn from(refusal: Refusal) -> Self {
        let text = refusal.to_string();
        match refusal.kind {
            _ if refusal.may_have_run => Self::Unknown,
            Kind::Unreachable | Kind::Unavailable => Self::Offline,
            Kind::Rejected | Kind::Excluded | Kind::Denied | Kind::Untrusted => Self::NotKept(text),
            Kind::Unsupported => Self::Invalid(text),
            Kind::Object(fault) => fault,
        }
    }
}

impl From<Error<()>> for Fault {
    fn from(error: Error<()>) -> Self {
        match error {
            Error::Offline(()) | Error::Halted(..) => Self::Offline,
            Error::Unknown(()) | Error::NetworkDown => Self::Unknown,
            Error::Overloaded(()) => Self::Overloaded,
            Error::NotAllowed(()) => Self::NotAllowed,
            Error::Fenced(()) => Self::Fenced,
            Error::UnreadableByMember((), why) => Self::UnreadableByMember(why),
            Error::Full(()) => Self::Full,
            Error::TooLarge { bytes, max, .. } => Self::TooLarge(bytes as u64, max as u64),
            Error::OtherType((), mismatch) => Self::OtherType(
                mismatch.ours().into(),
                mismatch.theirs().into(),
                mismatch.differences().into(),
            ),
            Error::OutdatedMember((), peer) => Self::OutdatedMember(node(&peer)),
            Error::Migrated((), to) => Self::Migrated(to),
            Error::MigrationFailed((), why) => Self::MigrationFailed(why),
            Error::NotKept((), why) | Error::Denied((), why) => Self::NotKept(why),
            other => Self::Invalid(other.to_string()),
        }
    }
}

#[doc(hidden)]
impl From<Fault> for Error<()> {
    fn from(fault: Fault) -> Self {
        match fault {
            Fault::Offline | Fault::OutdatedTypes => Self::Offline(()),
            Fault::Unknown => Self::Unknown(()),
            Fault::Overloaded => Self::Overloaded(()),
            Fault::NotAllowed => Self::NotAllowed(()),
            Fault::Fenced => Self::Fenced(()),
            Fault::Displaced => Self::Displaced(()),
            Fault::UnreadableByMember(why) => Self::UnreadableByMember((), why),
            Fault::Full => Self::Full(()),
            Fault::TooLarge(bytes, max) => Self::TooLarge {
                item: (),
                bytes: bytes as usize,
                max: max as usize,
            },
            Fault::OtherType(ours, theirs, why) => Self::OtherType(
                (),
                Mismatch(Arc::new((ours.into(), theirs.into(), why.into()))),
            ),
            Fault::OutdatedMember(id) => PeerId::from_bytes(id.as_bytes())
                .map_or(Self::Offline(()), |peer| Self::OutdatedMember((), peer)),
            Fault::Migrated(to) => Self::Migrated((), to),
            Fault::MigrationFailed(why) => Self::MigrationFailed((), why),
            Fault::NotKept(why) => Self::of_keepers((), why),
            Fault::Invalid(why) => Self::Invalid((), why),
        }
    }
}

#[cfg(any(fuzzing, feature = "testing"))]
pub fn fuzz(bytes: &[u8]) -> bool {
    use {mosaik_node::cluster::positional::Message, mosaik_primitives::Datum};
    [
        Message::<Call<Request>>::decode(bytes).is_ok(),
        Message::<Call<Scan>>::decode(bytes).is_ok(),
        Message::<Reply>::decode(bytes).is_ok(),
        Message::<Page>::decode(bytes).is_ok(),
        unpack(bytes).is_ok(),
    ]
    .contains(&true)
}

mosaik_peers::util::pinned::shapes!("calls of clients": Call<Request>, Reply, Call<Scan>, Page, Refusal);
