//! The function through which clients reach the keepers.

use {
    super::orders::{Order, Outcome},
    crate::{
        credentials::{DENIED, Refused},
        functions::CallError,
        transport::close::functions::NotAllowed,
        util::{FunctionId, GroupId},
    },
    mosaik_primitives::Digest,
    mosaik_state::cluster::{Distrust, Stamp, grants::Need},
    serde::{Deserialize, Serialize},
};

/// The most groups that one request or command registers.
pub(super) const MAX_BATCH: usize = 1_024;

pub(crate) fn function() -> FunctionId {
    FunctionId::from(crate::groups::naming::KEEPERS)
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
    #[serde(default)]
    pub(super) stamp: Option<Stamp>,
    /// Asks for the collections that have this name.
    #[serde(default)]
    pub(super) lookup: Option<Digest>,
    /// The first lineage of the client's copy of the group.
    #[serde(default)]
    pub(super) root: Option<Digest>,
    /// Whether the client has a replica of the group.
    #[serde(default)]
    pub(super) has_replica: bool,
    #[serde(default)]
    pub(super) order: Option<Order>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Reply {
    /// Empty if the node that replies does not know the keepers.
    pub(crate) keepers: Vec<Digest>,
    /// Whether the group has been founded or adopted.
    pub(crate) exists: bool,
    pub(crate) obstacle: Option<Obstacle>,
    /// Has a generation if the keepers have the group.
    #[serde(default)]
    pub(crate) stamp: Option<Stamp>,
    /// Whether the generation in the request has been dropped.
    #[serde(default)]
    pub(crate) is_dropped: bool,
    #[serde(default)]
    pub(crate) has_tombstone: bool,
    /// Whether another collection has the name, or could take it unnoticed.
    #[serde(default)]
    pub(crate) lacks_name: bool,
    #[serde(default)]
    pub(crate) named: Vec<Named>,
    /// Whether the client's copy has a history that the keepers lack.
    #[serde(default)]
    pub(crate) is_private: bool,
    /// The commands of the client's replica that the servers would discard, with the reasons.
    #[serde(default)]
    pub(crate) refusals: Vec<(Need, String)>,
    /// How many bytes one write of the client's replica may add, if a prefix limits that.
    #[serde(default)]
    pub(crate) room: Option<u64>,
    #[serde(default)]
    pub(super) outcome: Option<Box<Outcome>>,
}

/// A collection that a lookup has found.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Named {
    pub(crate) group: GroupId,
    pub(crate) of: String,
    /// The shapes of the keys and values, if they are known and the client may read them.
    pub(crate) types: [String; 2],
    pub(crate) voters: (u32, u32),
    pub(crate) is_unwritten: bool,
    pub(crate) is_closed: bool,
    /// Whether only readers have opened the collection, so that its types must not guide this client.
    #[serde(default)]
    pub(crate) is_tentative: bool,
}

/// Why a group is not kept as it should be.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{detail}. {remedy}")]
pub(crate) struct Obstacle {
    /// Whether a program or a setting must change, as opposed to a node starting or catching up.
    pub(crate) is_refusal: bool,
    pub(crate) detail: String,
    pub(crate) remedy: String,
    /// Whether the client must not use its own copy either.
    #[serde(default)]
    pub(crate) is_exclusion: bool,
}

impl Obstacle {
    pub(crate) fn waiting(detail: impl Into<String>, remedy: &str) -> Self {
        Self {
            is_refusal: false,
            is_exclusion: false,
            detail: detail.into(),
            remedy: remedy.to_owned(),
        }
    }

    pub(crate) fn refusal(detail: impl Into<String>, remedy: &str) -> Self {
        Self {
            is_refusal: true,
            ..Self::waiting(detail, remedy)
        }
    }

    pub(crate) fn exclusion(detail: impl Into<String>, remedy: &str) -> Self {
        Self {
            is_exclusion: true,
            ..Self::refusal(detail, remedy)
        }
    }

    pub(crate) fn no_slot(limit: u32) -> Self {
        Self::refusal(
            format!("the servers have reached their limit of {limit} collections"),
            "Remove unused ones with `mosaik drop`, or raise --max-collections. For many locks, use one `Locks` collection.",
        )
    }

    pub(crate) fn full_prefix((pattern, max): (String, u64)) -> Self {
        Self::refusal(
            format!("{pattern:?} has reached its limit of {max} objects"),
            "Remove unused ones with `mosaik drop`, or raise it with `mosaik limit`.",
        )
    }

    /// Explains a call that a server has rejected because it does not admit this node to the network. A new ticket may be on its way, so this is no refusal.
    pub(crate) fn of_call<E>(error: &CallError<E>) -> Option<Self> {
        matches!(error, CallError::Rejected(close) if NotAllowed == *close).then(|| {
            Self::waiting(
                "the servers do not admit this node",
                "Give it a valid credentials file (--credentials, MOSAIK_CREDENTIALS_FILE), or the network's ticket.",
            )
        })
    }

    /// Returns whether the client lacks a grant or valid credentials.
    pub(crate) fn is_denial(&self) -> bool {
        self.is_refusal && self.detail.starts_with(DENIED)
    }

    /// An obstacle that the keepers' own reports explain, should it last.
    pub(crate) fn passing(detail: impl Into<String>) -> Self {
        Self::waiting(
            detail,
            "If this lasts, run `mosaik inspect` on the keepers' machines.",
        )
    }

    /// `who` has no rule for keepers, and so cannot handle a protected collection's key.
    pub(crate) fn unguarded(who: &str) -> Self {
        Self::refusal(
            format!(
                "the collection has a secret or validators, but {who} would accept any node as a keeper"
            ),
            "Give clients and servers --require-keeper-ticket or --keeper-id (`require_keeper_ticket`, \
             `with_keeper_ids`).",
        )
    }
}

impl From<Distrust> for Obstacle {
    fn from(why: Distrust) -> Self {
        Self::waiting(
            why.to_string(),
            "`mosaik keeper list` shows a server's cluster.",
        )
    }
}

impl From<Refused> for Obstacle {
    fn from(why: Refused) -> Self {
        match why {
            Refused::Unconfirmed => Self::passing(why.to_string()),
            Refused::Denied { detail, remedy } => {
                Self::exclusion(format!("{DENIED}{detail}"), &remedy)
            }
        }
    }
}

#[cfg(any(test, fuzzing))]
pub(crate) fn fuzz(bytes: &[u8]) -> bool {
    use {super::registry::State, mosaik_primitives::Datum};
    let (mut state, mut rest) = (State::default(), bytes);
    while let Ok((command, more)) = postcard::take_from_bytes(rest) {
        state.apply(command, 1);
        rest = more;
    }
    [
        Request::decode(bytes).is_ok(),
        Reply::decode(bytes).is_ok(),
        State::decode(bytes).is_ok(),
    ]
    .contains(&true)
}

crate::util::pinned::shapes!("requests to keepers": Request, Reply);
