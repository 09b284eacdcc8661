//! The messages between a backup's coordinator and its sources.

use {
    crate::cluster::copies::Note,
    bytes::Bytes,
    mosaik_peers::util::GroupId,
    mosaik_primitives::Digest,
    serde::{Deserialize, Serialize},
    std::collections::BTreeSet,
};

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Request {
    /// A random id for one attempt at a backup.
    pub(super) backup: Digest,
    /// The request's sequence number, by which a source refuses a request that arrives late.
    pub(super) turn: u64,
    pub(super) step: Step,
}

/// The steps of a backup, in their order.
#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Step {
    /// Makes the server a source, if it is in the epoch with this id.
    Reserve(u64),
    /// Keeps the reservation, and asks whether the source is ready.
    Renew,
    Hold,
    /// Ends the hold, and asks for an [`Offer`]. Another hold may follow.
    Release,
    /// Chooses what the following pages contain.
    Export(Selection),
    Page,
    End,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Selection {
    pub(super) groups: BTreeSet<GroupId>,
    /// The topics whose files are wanted.
    pub(super) topics: BTreeSet<GroupId>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Reply {
    Done,
    /// Another backup has reserved the server, or the server is still preparing for this one.
    Wait,
    Offer(Offer),
    /// Empty at the end of the export.
    Page(Bytes),
}

/// What a source has frozen.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Offer {
    pub(super) copies: Vec<Offered>,
    /// The source's file with the shapes of its programs' commands, or nothing.
    pub(super) records: Bytes,
}

/// A source's copy of a group.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Offered {
    pub(super) id: GroupId,
    pub(super) name: String,
    /// Whether the source has led the group from before its hold until after it.
    pub(super) is_led: bool,
    pub(super) is_disputed: bool,
    /// The term and the index of the last entry.
    pub(super) last: (u64, u64),
    pub(super) note: Option<Note>,
    /// An estimate, without the topics' files.
    pub(super) bytes: u64,
    pub(super) topics: BTreeSet<GroupId>,
    pub(super) item_bytes: u64,
    /// Whether the source knows that it has all items of the topics.
    pub(super) is_complete: bool,
}

mosaik_peers::util::pinned::shapes!("backups of spread clusters": Request, Reply);
