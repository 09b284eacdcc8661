//! The function through which clients reach the keepers.

use {
    crate::util::{FunctionId, GroupId},
    mosaik_primitives::Digest,
    serde::{Deserialize, Serialize},
};

/// The most groups that one request or command registers.
pub(super) const MAX_BATCH: usize = 1_024;

pub(crate) fn function() -> FunctionId {
    FunctionId::from("mosaik.keepers")
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Request {
    /// Groups that the client knows to have a history, and which must therefore never be founded.
    pub(super) existing: Vec<GroupId>,
    /// The group that the client wants kept.
    pub(super) group: Option<GroupId>,
    /// How a server opens that group. Empty for a custom state machine, or if the key is withheld.
    pub(super) description: Vec<u8>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Reply {
    /// Empty if the node that replies does not know the keepers.
    pub(crate) keepers: Vec<Digest>,
    /// Whether the group has been founded or adopted.
    pub(crate) exists: bool,
    pub(crate) obstacle: Option<Obstacle>,
}

/// Why a group is not kept as it should be.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{detail}. {remedy}")]
pub(crate) struct Obstacle {
    /// Whether a program or a setting must change, as opposed to a node starting or catching up.
    pub(crate) is_refusal: bool,
    pub(crate) detail: String,
    pub(crate) remedy: String,
}

impl Obstacle {
    pub(crate) fn waiting(detail: impl Into<String>, remedy: &str) -> Self {
        Self {
            is_refusal: false,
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

crate::util::pinned::shapes!("requests to keepers": Request, Reply);
