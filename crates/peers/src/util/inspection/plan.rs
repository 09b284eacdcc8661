//! [`Plan`]: how the servers are repairing themselves.

use {
    core::fmt,
    mosaik_primitives::Digest,
    serde::{Deserialize, Serialize},
    std::collections::BTreeMap,
};

/// What the servers are doing to keep all copies, as one of them sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Plan {
    /// Whether a repair is running or waits.
    pub state: PlanState,
    /// The present step and its progress, or why there is none. The wording may change.
    pub summary: String,
    /// The servers that vote or hold data, and the running spares. Empty unless the answering server has the role `server:N`.
    pub servers: Vec<PlannedServer>,
    /// The latest automatic steps, the oldest first.
    pub steps: Vec<PlannedStep>,
    /// The tag that the servers of each name or prefix must have.
    pub tags: BTreeMap<String, String>,
}

/// The state of a [`Plan`]. Serializes as its name in lower case.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
#[non_exhaustive]
pub enum PlanState {
    /// Only an operator changes the servers.
    Manual,
    /// Every group has all its copies and votes.
    Steady,
    /// Copies or votes are on their way.
    Moving,
    /// A server is in trouble, and cannot be replaced yet. Also stands for the states of later releases.
    #[default]
    Waiting,
    /// An operator has suspended repairs.
    Paused,
}

/// A server in a [`Plan`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub struct PlannedServer {
    /// The node's id.
    pub id: Digest,
    /// The node's name.
    pub name: String,
    /// Whether the server is to vote in the registry. The others are spares, unless they are holders.
    pub is_listed: bool,
    /// Whether an operator has retired the server.
    pub is_retired: bool,
    /// Whether some server is connected to this one.
    pub is_running: bool,
    /// Whether the server is not listed, and no group needs its vote or its items. Unless the server is retired, the plan must also be steady.
    pub may_stop: bool,
    /// The number of groups of which the server is to have a copy, including the registry. Zero if the server's progress is unknown.
    pub groups: u32,
    /// The number of groups of which the server has an up-to-date copy with all items.
    pub copied: u32,
    /// Why this spare can replace no server. Continues a sentence that begins with its name.
    pub note: Option<String>,
    /// Whether there are more servers than copies, and this is one of those over which the objects spread.
    pub is_holder: bool,
    /// A holder's location, if it has one.
    pub location: Option<String>,
    /// The size of a holder's topics and collections, if it answers.
    pub bytes: Option<u64>,
    /// The number of groups that are moving away from the server.
    pub leaving: u32,
}

/// A step that the servers have taken by themselves.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct PlannedStep {
    /// The milliseconds since 1970.
    pub at_ms: u64,
    /// The step and its reason.
    pub text: String,
}

impl fmt::Display for PlanState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Manual => "manual",
            Self::Steady => "steady",
            Self::Moving => "moving",
            Self::Waiting => "waiting",
            Self::Paused => "paused",
        })
    }
}

#[doc(hidden)]
impl From<PlanState> for String {
    fn from(state: PlanState) -> Self {
        state.to_string()
    }
}

#[doc(hidden)]
impl From<String> for PlanState {
    fn from(name: String) -> Self {
        let states = [Self::Manual, Self::Steady, Self::Moving, Self::Paused];
        states
            .into_iter()
            .find(|state| state.to_string() == name)
            .unwrap_or_default()
    }
}
