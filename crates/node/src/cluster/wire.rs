//! The function through which clients reach the keepers.

use {
    super::{FeatureLevel, Refusal},
    mosaik_peers::{
        credentials::{Question, Verdicts},
        util::{FunctionId, GroupId, inspection::plan::Plan},
    },
    mosaik_primitives::Digest,
    mosaik_state::cluster::{Stamp, grants::Need},
    serde::{Deserialize, Serialize},
};

/// The most groups that one request or command registers.
pub(super) const MAX_BATCH: usize = 1_024;

pub(crate) fn function() -> FunctionId {
    FunctionId::from(mosaik_groups::naming::KEEPERS)
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Request {
    /// Groups that the client knows to have a history, and which must therefore never be founded.
    pub(super) existing: Vec<GroupId>,
    /// The group that the client wants kept.
    pub(super) group: Option<GroupId>,
    /// How a server opens that group. Empty for a custom state machine, or if the key is withheld.
    pub(super) description: Vec<u8>,
    /// The client's cluster and epoch, and the generation of the group that it has used.
    pub(super) stamp: Option<Stamp>,
    /// Asks for the collections that have this name.
    pub(super) lookup: Option<Digest>,
    /// The first lineage of the client's copy of the group.
    pub(super) root: Option<Digest>,
    /// Whether the client has a replica of the group.
    pub(super) has_replica: bool,
    pub(super) order: Option<Order>,
    /// Asks which services may use the client's streams and functions.
    pub(super) questions: Vec<Question>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Reply {
    /// The servers that are to vote in the group. Empty if the node that replies does not know
    /// them, or does not hold the group.
    pub keepers: Vec<Digest>,
    /// Whether the group has been founded or adopted.
    pub exists: bool,
    pub refusal: Option<Refusal>,
    /// The server's cluster and epoch, with the group's generation if the keepers have the group.
    pub(crate) stamp: Option<Stamp>,
    /// Whether the generation in the request has been dropped.
    pub(crate) is_dropped: bool,
    pub(crate) has_tombstone: bool,
    /// Whether another collection has the name, or could take it unnoticed.
    pub(crate) lacks_name: bool,
    pub(crate) named: Vec<Named>,
    /// Whether the client's copy has a history that the keepers lack.
    pub(crate) is_private: bool,
    /// The commands of the client's replica that the servers would discard, with the reasons.
    pub(crate) refusals: Vec<(Need, String)>,
    /// How many bytes one write of the client's replica may add, if a prefix limits that.
    pub(crate) room: Option<u64>,
    pub(super) outcome: Option<Box<Outcome>>,
    pub(super) verdicts: Option<Verdicts>,
}

impl From<Refusal> for Reply {
    fn from(refusal: Refusal) -> Self {
        Self {
            refusal: Some(refusal),
            ..Self::default()
        }
    }
}

/// What an administrator asks of the cluster as a whole.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Order {
    Show,
    Raise,
    Change {
        added: Option<Digest>,
        retired: Option<Digest>,
    },
    Pause {
        duration_ms: u64,
    },
    RequireTag {
        objects: String,
        tag: Option<String>,
    },
    /// The feature of [`Level::PRETENDED`](mosaik_state::cluster::Level::PRETENDED). It changes
    /// nothing.
    Pretend,
}

/// The cluster after an order.
#[derive(Clone, Serialize, Deserialize)]
pub struct Outcome {
    pub level: FeatureLevel,
    pub plan: Plan,
}

/// A collection that a lookup has found.
#[derive(Clone, Serialize, Deserialize)]
pub struct Named {
    pub group: GroupId,
    pub of: String,
    /// The shapes of the keys and values, if they are known and the client may read them.
    pub types: [String; 2],
    pub voters: (u32, u32),
    pub is_unwritten: bool,
    pub is_closed: bool,
    /// Whether only readers have opened the collection, so that its types must not guide this
    /// client.
    pub is_tentative: bool,
}

#[cfg(any(fuzzing, feature = "testing"))]
pub fn fuzz(bytes: &[u8]) -> bool {
    use {
        super::{positional::Message, registry::State},
        mosaik_primitives::Datum,
    };
    let (mut state, mut rest) = (State::default(), bytes);
    while let Ok((command, more)) = postcard::take_from_bytes(rest) {
        state.apply(command, 1);
        rest = more;
    }
    [
        Message::<Request>::decode(bytes).is_ok(),
        Message::<Reply>::decode(bytes).is_ok(),
        State::decode(bytes).is_ok(),
    ]
    .contains(&true)
}

mosaik_peers::util::pinned::shapes!("requests to keepers": Request, Reply);
