//! The messages between catalogs. Their encoding is a `u16` version followed by postcard.

use {
    super::types::{Announcement, Farewell, NodeKey, Signature, Suspicion, Topic, Version},
    bytes::Bytes,
    mosaik_primitives::{Digest, codec::Versioned, time::UnixMillis},
    serde::{Deserialize, Serialize},
};

/// Content that is broadcast to the whole network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Gossip {
    /// A complete signed entry that is new or has changed.
    Entry(Bytes),
    /// A signed heartbeat. It is broadcast in place of an entry that is too large for gossip,
    /// or to show that a peer is alive, such as after it was suspected to have failed.
    Announcement(Announcement),
    /// A peer leaves.
    Farewell(Farewell),
    /// Reports that a peer is suspected to have failed because it does not answer.
    Suspicion(Suspicion),
    /// Announces an entry that is too large to broadcast, with its topics, so that only interested
    /// nodes of a large network pull it.
    Call {
        /// Identifies the new entry.
        announcement: Announcement,
        /// Some or all of the entry's topics, sorted. Only helps receivers decide whether to fetch
        /// it.
        topics: Vec<Topic>,
    },
}

impl Versioned for Gossip {
    const VERSION: u16 = 1;
}

/// A message to one peer. Messages do not depend on each other, and any of them can be lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// Content that is usually broadcast, sent to this peer directly.
    Direct(Gossip),
    /// Starts or continues a comparison of two catalogs, to find the entries in which they differ.
    Compare {
        /// The id of the comparison, chosen by the peer that started it and repeated in each
        /// message.
        session: u32,
        /// Whether the sender started the comparison.
        opener: bool,
        /// Key ranges in ascending order. The first begins at the lowest key.
        ranges: Vec<Range>,
        /// The timestamps of the announcements held by the peer that started the comparison. The
        /// receiver uses them to find out which side has the newer announcement of each peer. Sent
        /// when `ranges` consists of a single fingerprint.
        ages: Option<AgeWindow>,
    },
    /// The comparison is over.
    End {
        /// The id of the comparison that has ended.
        session: u32,
        /// Whether the sender's reply was truncated, so that the receiver should compare again.
        more: bool,
    },
    /// Delivers and requests announcements.
    Announcements {
        /// Announcements that are newer than the receiver's.
        fresh: Vec<CompactAnnouncement>,
        /// The peers whose latest announcements the sender requests.
        wanted: Vec<KeyPrefix>,
    },
    /// Complete entries that the receiver lacks or has requested.
    Entries(Vec<Carried>),
    /// Entries that the receiver lacks, but that are too large to send without a request.
    Offer(Vec<Item>),
    /// Requests entries.
    Pull(Vec<Request>),
    /// Requested entries that the sender does not have.
    Lacking(Vec<NodeKey>),
    /// The sender's wall-clock time. Sent after rejecting a timestamp from the receiver, so that
    /// the two nodes can detect that their clocks differ.
    Clock {
        /// The sender's wall clock.
        wall: UnixMillis,
        /// Whether the receiver should reply with its own time.
        asks: bool,
    },
    /// Like `Compare`, for large networks. Covers only the entries that have one of `topics`,
    /// and the entries of the few peers that every node keeps (the landmarks).
    CompareShared {
        /// The topics to compare, in ascending order. The same in all messages of a comparison.
        topics: Vec<Topic>,
        /// Identifies the comparison. Chosen by the peer that started it.
        session: u32,
        /// Whether the sender is the peer that started the comparison.
        opener: bool,
        /// The key ranges to compare, each with a description of the sender's entries in it.
        ranges: Vec<Range>,
        /// Like `ages` in `Compare`, but only for the entries that this comparison covers.
        ages: Option<AgeWindow>,
    },
}

impl Versioned for Message {
    const VERSION: u16 = 1;
}

/// A complete entry, with the peer's latest announcement if that is newer than the entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Carried {
    /// The signed entry.
    pub entry: Bytes,
    /// The fields of the latest [`Announcement`] that cannot be derived from the entry.
    pub latest: Option<Dated>,
}

/// The fields of an [`Announcement`] that cannot be derived from the announced entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dated {
    /// When the announcement was signed.
    pub issued: UnixMillis,
    /// See [`Announcement::incarnation`].
    pub incarnation: u64,
    /// The peer's signature over the full announcement, including the fields omitted here.
    pub signature: Signature,
}

/// Describes an entry without its content.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Item {
    /// The peer that the entry describes.
    pub peer: NodeKey,
    /// The version of the entry.
    pub version: Version,
    /// The digest of the entry.
    pub digest: Digest,
    /// The date of the peer's latest known announcement.
    pub issued: UnixMillis,
}

/// A requested entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// The peer that the entry describes.
    pub peer: NodeKey,
    /// The lowest acceptable version.
    pub version: Version,
}

/// A range of keys in a comparison. It starts where the previous range ends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Range {
    /// The first key after the range, or `None` for the end of the key space.
    pub end: Option<NodeKey>,
    /// The sender's entries in the range.
    pub content: RangeContent,
}

/// Describes the sender's entries in a range of keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RangeContent {
    /// The range needs no further comparison in this round.
    Skip,
    /// Summarizes the range by its number of entries and a single hash over all of them.
    Fingerprint {
        /// The number of entries.
        count: u32,
        /// Computed from the peer, version and digest of each entry.
        fingerprint: [u8; 16],
    },
    /// The complete list of entries.
    Items(Vec<Item>),
}

/// The timestamps of the announcements that the sender holds for a run of consecutive
/// entries, in key order.
///
/// Entries are identified by position, so the timestamps can be used only if both sides
/// have the same entries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgeWindow {
    /// The position, in key order, of the entry that the first byte of `ages` describes.
    pub first: u32,
    /// One byte per entry: the time at which its announcement was signed, in units of 4 s, modulo
    /// 256. The values wrap around, so they are compared with serial number arithmetic (RFC 1982).
    pub ages: Bytes,
}

/// The first bytes of a node's key. If several keys have this prefix, the receiver tries
/// each of them until the announcement's signature verifies.
pub type KeyPrefix = [u8; 4];

/// A shortened [`Announcement`] that omits what the receiver knows from the peer's catalog entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompactAnnouncement {
    /// Identifies the peer that announces itself.
    pub prefix: KeyPrefix,
    /// When the announcement was signed.
    pub issued: UnixMillis,
    /// See [`Announcement::incarnation`].
    pub incarnation: u64,
    /// The peer's signature over the full announcement, including the fields omitted here.
    pub signature: Signature,
}
