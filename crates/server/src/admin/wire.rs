//! The messages between [`Cluster`](super::Cluster) and a server.

use {
    super::Grants,
    crate::{
        calls::ObjectRef,
        object::{Erasure, Object},
    },
    bytes::Bytes,
    mosaik_collections::wire::{MAX_BATCH, at_most},
    mosaik_peers::util::GroupId,
    mosaik_state::{
        cluster::{Generation, Stamp, grants::Change},
        request::Repeat,
    },
    serde::{Deserialize, Serialize},
};

/// An object's description, and the first of the commands that recreate it.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Head {
    pub(super) id: GroupId,
    pub(super) description: Bytes,
    pub(super) first: Bytes,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Request {
    Hello,
    /// Lists the objects with this name or all, from after this id.
    List(Option<String>, Option<GroupId>),
    /// Drops objects of one name and kind.
    Drop(Vec<ObjectRef>),
    Purge,
    /// Waits briefly until the running servers have erased their files up to this index.
    Erased(u64),
    /// Checks whether `Begin` would succeed.
    Check(Head),
    Begin(Head),
    Import(
        ObjectRef,
        #[serde(deserialize_with = "at_most::<MAX_BATCH, _, _>")] Vec<Bytes>,
    ),
    Grants,
    Change(Change),
}

impl Request {
    pub(super) const fn repeat(&self) -> Repeat {
        match self {
            Self::Hello | Self::List(..) | Self::Erased(_) | Self::Check(_) | Self::Grants => {
                Repeat::Freely
            }
            Self::Drop(_) | Self::Purge | Self::Change(_) => Repeat::Idempotently,
            Self::Begin(_) | Self::Import(..) => Repeat::Never,
        }
    }
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Answer {
    Done,
    Objects {
        objects: Vec<Object>,
        hidden: u64,
        more_after: Option<GroupId>,
    },
    Erasing(u64),
    Erased {
        erasure: Erasure,
        is_final: bool,
    },
    Begun(Generation),
    Grants(Grants),
}

pub(super) type Reply = (Stamp, Answer);

mosaik_peers::util::pinned::shapes!("administration and exports": super::Call<Request>, Reply, crate::calls::Refusal, super::Piece);
