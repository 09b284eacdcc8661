//! The messages between [`Cluster`](super::Cluster) and a server.

use {
    super::{Erasure, Grants, Object},
    crate::{
        collections::wire::{MAX_BATCH, at_most},
        util::{GroupId, PeerId},
    },
    bytes::Bytes,
    mosaik_primitives::Digest,
    mosaik_state::{
        cluster::{Generation, Stamp, grants::Change},
        request::Repeat,
    },
    serde::{Deserialize, Serialize},
};

#[derive(Clone, Serialize, Deserialize)]
pub(in crate::keepers) struct Call<T> {
    pub(in crate::keepers) history: Option<Stamp>,
    /// Shows that the client knows a collection's secret.
    pub(in crate::keepers) proof: Option<Digest>,
    pub(in crate::keepers) body: T,
}

/// Proves that `client` knows `secret`. Links authenticate the client's id, so no other node can
/// use the proof.
pub(super) fn proof(secret: &Digest, client: &PeerId) -> Digest {
    secret.derive("administration").derive(client.as_bytes())
}

/// One generation of an object.
pub(in crate::keepers) type ObjectRef = (GroupId, Generation);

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

/// A part of an export, on the wire and in the file.
#[derive(Clone, Serialize, Deserialize)]
pub(in crate::keepers) enum Piece {
    Object(GroupId, Bytes),
    Command(Bytes),
    End,
}

crate::util::pinned::shapes!("administration and exports": Call<Request>, Reply, super::route::Refusal, Piece);
