//! [`Overview`]: everything that the views show, and the output of `mosaik inspect --json`.
//!
//! Nodes are referred to by [`Node::name`], which is unique within an overview. All text may come
//! from peers. Control characters are already escaped, but markup is not. A rate is `None` until a
//! node has answered twice. Every list has a stable order, so that rows do not jump between frames.

use {
    mosaik::inspect::{MachineReport, QueueReport, TopicReport},
    serde::Serialize,
};

/// The state of all inspected nodes at one moment.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub(crate) struct Overview {
    /// When the overview was made, in milliseconds since the Unix epoch.
    pub(crate) time_ms: u64,
    /// The names of the nodes' networks.
    pub(crate) networks: Vec<String>,
    /// Errors first, then warnings.
    pub(crate) problems: Vec<Problem>,
    pub(crate) nodes: Vec<Node>,
    /// One entry for each pair of connected nodes.
    pub(crate) links: Vec<Link>,
    pub(crate) streams: Vec<Stream>,
    pub(crate) functions: Vec<Function>,
    /// Groups and collections.
    pub(crate) groups: Vec<Group>,
    pub(crate) tickets: Vec<Ticket>,
    /// The most recent first.
    pub(crate) refusals: Vec<Refusal>,
    pub(crate) waits: Vec<Wait>,
    /// One for each network in which a server with the role `server:N` has answered.
    pub(crate) plans: Vec<Plan>,
}

/// What the servers are doing to repair their cluster.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct Plan {
    pub(crate) network: String,
    /// `manual`, `steady`, `moving`, `waiting` or `paused`.
    pub(crate) state: String,
    /// What is happening, or why nothing is.
    pub(crate) summary: String,
    pub(crate) servers: Vec<Server>,
    /// The most recent first.
    pub(crate) steps: Vec<Step>,
    /// The tag that each name or prefix requires.
    pub(crate) tags: std::collections::BTreeMap<String, String>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct Server {
    pub(crate) node: String,
    /// The peer id.
    pub(crate) id: String,
    /// `keeper`, `holder`, `retiring`, `retired` or `spare`.
    pub(crate) standing: &'static str,
    pub(crate) is_running: bool,
    pub(crate) may_stop: bool,
    /// The number of groups, and of those that the server has in full.
    pub(crate) groups: u32,
    pub(crate) copied: u32,
    /// While objects are spread: the server's location, its data, and the groups that are leaving it.
    pub(crate) location: Option<String>,
    pub(crate) bytes: Option<u64>,
    pub(crate) leaving: u32,
    pub(crate) note: Option<String>,
}

/// A step that the servers have taken by themselves.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct Step {
    /// Milliseconds since the Unix epoch.
    pub(crate) at_ms: u64,
    pub(crate) text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Severity {
    /// Something does not work. `mosaik inspect --check` fails.
    Error,
    /// Everything works, but needs attention.
    Warning,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct Problem {
    pub(crate) severity: Severity,
    /// A few fixed words, such as `slow consumer` or `lost majority`.
    pub(crate) kind: String,
    /// The name of the stream, function, group, ticket or node.
    pub(crate) subject: String,
    /// The nodes to look at.
    pub(crate) nodes: Vec<String>,
    /// The facts, in one sentence.
    pub(crate) detail: String,
    /// What the operator can do. May be empty.
    pub(crate) remedy: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum NodeState {
    Up,
    /// The node does not answer in time. Its process may be suspended or overloaded.
    Silent,
    /// The node's process has ended without closing its network.
    Dead,
    /// The node has shut down. It is listed while other nodes mention it.
    Stopped,
    /// Only its peers report this node, because it is remote or another user's.
    Uninspected,
}

/// How the watcher knows that a node is [silent](NodeState::Silent).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Silence {
    /// The answer to a request is overdue or unusable.
    Unanswered,
    /// Discovery has dropped the node. Nothing shows whether its process has ended.
    Vanished,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct Node {
    pub(crate) name: String,
    /// The peer id, as 64 hex digits. Empty if a silent node has never answered.
    pub(crate) id: String,
    pub(crate) network: String,
    pub(crate) state: NodeState,
    /// Why the node is not `Up`.
    pub(crate) note: Option<String>,
    #[serde(skip)]
    pub(crate) silence: Option<Silence>,
    /// Whether the node was reached on this machine, not over the network.
    pub(crate) is_local: bool,
    pub(crate) process: Option<u32>,
    pub(crate) version: Option<String>,
    pub(crate) commit: Option<String>,
    pub(crate) uptime_s: Option<u64>,
    /// Whom the node admits, in words.
    pub(crate) admits: Option<String>,
    pub(crate) location: Option<String>,
    pub(crate) tags: Vec<String>,
    pub(crate) addresses: Vec<String>,
    /// The number of connected peers.
    pub(crate) peers: usize,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct Link {
    pub(crate) from: String,
    pub(crate) to: String,
    pub(crate) is_relayed: bool,
    /// The path in words, with its address or relay.
    pub(crate) path: String,
    pub(crate) rtt_ms: f64,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct Stream {
    pub(crate) name: String,
    pub(crate) network: String,
    /// A description of the item type, such as `{ celsius: f64 }`.
    pub(crate) item_type: String,
    pub(crate) producers: Vec<String>,
    pub(crate) consumers: Vec<String>,
    /// The sum over all producers.
    pub(crate) items_per_s: Option<f64>,
    /// The sum over all flows.
    pub(crate) bytes_per_s: Option<f64>,
    /// The largest lag of a flow, in items.
    pub(crate) lag: u64,
    /// The items that consumers have missed, in total.
    pub(crate) lost: u64,
    pub(crate) flows: Vec<Flow>,
}

/// One subscription: items that flow from a producer's node to a consumer's node.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct Flow {
    pub(crate) from: String,
    pub(crate) to: String,
    pub(crate) items_per_s: Option<f64>,
    /// The items that were sent, but that the consumer's program has not taken yet.
    pub(crate) lag: u64,
    pub(crate) lost: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct Function {
    pub(crate) name: String,
    pub(crate) network: String,
    pub(crate) handlers: Vec<String>,
    pub(crate) callers: Vec<String>,
    /// The calls that the handlers have finished, in total.
    pub(crate) calls: u64,
    /// The calls that failed or were cancelled, in total.
    pub(crate) errors: u64,
    pub(crate) calls_per_s: Option<f64>,
    pub(crate) errors_per_s: Option<f64>,
    /// The median time in the handler, over the most recent interval that had calls.
    pub(crate) p50_ms: Option<f64>,
    pub(crate) p99_ms: Option<f64>,
    pub(crate) running: u64,
    /// The age of the oldest running call.
    pub(crate) oldest_ms: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct Group {
    pub(crate) name: String,
    /// The id that `mosaik group` takes.
    pub(crate) id: String,
    pub(crate) network: String,
    /// `group`, `machine`, or the kind of collection, such as `map`.
    pub(crate) kind: String,
    /// A machine's active version, once it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) version: Option<u32>,
    /// The size and load of a machine's shard. The times are the longest among its members.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) machine: Option<MachineReport>,
    pub(crate) leader: Option<String>,
    pub(crate) voters: usize,
    /// How many more voters may fail. `None` without a leader.
    pub(crate) can_lose: Option<u32>,
    pub(crate) committed: u64,
    pub(crate) commits_per_s: Option<f64>,
    /// The largest lag of a member, in commands.
    pub(crate) lag: u64,
    /// Voters first.
    pub(crate) members: Vec<Member>,
    /// The writes that have failed on the inspected members, in total.
    pub(crate) failed_writes: u64,
    pub(crate) queue: Option<QueueReport>,
    pub(crate) locks: Option<Locks>,
    pub(crate) topic: Option<TopicReport>,
    /// Who may do what with a topic.
    pub(crate) access: String,
    /// The command that lists the unfinished work, for each consumer group that has any. A queue's has an empty name.
    pub(crate) pending: std::collections::BTreeMap<String, String>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct Locks {
    pub(crate) held: u64,
    pub(crate) holders: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct Member {
    pub(crate) node: String,
    /// `voter`, `learner` or `observer`.
    pub(crate) standing: String,
    pub(crate) is_missing: bool,
    /// The committed commands that the member has not applied. `None` if it is not inspected.
    pub(crate) lag: Option<u64>,
    /// `None` unless this is an inspected member of a machine.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) versions: Option<Versions>,
}

/// The versions of a machine that a member's build can run.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(crate) struct Versions {
    pub(crate) oldest: u32,
    pub(crate) newest: u32,
}

/// A ticket that a node presents.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct Ticket {
    pub(crate) node: String,
    /// The ticket's class and issuer, such as `JWT from acme`.
    pub(crate) name: String,
    /// Negative once the ticket has expired. `None` if it does not expire, or its expiry is unknown.
    pub(crate) expires_in_s: Option<i64>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct Refusal {
    /// The node that refused.
    pub(crate) node: String,
    /// The node that was refused.
    pub(crate) peer: String,
    /// What the peer was refused, such as `stream readings`.
    pub(crate) subject: String,
    pub(crate) reason: String,
    pub(crate) count: u64,
    /// The time since the last of these refusals.
    pub(crate) ago_s: u64,
}

/// Something that a node is waiting for.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct Wait {
    pub(crate) node: String,
    /// Such as `producers of readings`.
    pub(crate) subject: String,
    /// What the node has found instead.
    pub(crate) detail: String,
    pub(crate) for_s: u64,
}
