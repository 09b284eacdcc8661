//! [`Report`]: what a node says about itself.
//!
//! A report may be read by another version, which decodes it by field name. Every field therefore
//! has a default, and no field is an enum. Counters start when their owner is created, so a rate is
//! the difference between two reports.

use {
    super::plan::Plan,
    mosaik_primitives::{Digest, ShortFmtExt},
    serde::{Deserialize, Serialize},
};

macro_rules! reports {
    ($($(#[$doc:meta])* pub struct $name:ident $fields:tt)*) => {$(
        $(#[$doc])*
        #[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(default)]
        #[non_exhaustive]
        pub struct $name $fields
    )*};
}

/// Builds a part of a report from a struct literal. Fields that are left out keep their defaults.
///
/// The types are `non_exhaustive`, so the other crates of the library cannot use literals themselves.
#[macro_export]
macro_rules! report {
    ($name:path { $($field:ident $(: $value:expr)?),+ $(,)? }) => {
        $crate::util::report!($name { $($field $(: $value)?,)+ ..Default::default() })
    };
    ($name:path { $($field:ident $(: $value:expr)?,)+ ..$base:expr }) => {{
        let mut report: $name = $base;
        $(report.$field = $crate::util::report!(@value $field $($value)?);)+
        report
    }};
    (@value $field:ident) => { $field };
    (@value $field:ident $value:expr) => { $value };
}
pub use report;

reports! {
    /// The state of one node. It contains names and counts, but no items, requests, values, keys or
    /// tickets, unless the program quotes one in a [panic's message](Problem::panic_message).
    pub struct Report {
        /// The node's peer id and name.
        pub node: Subject,
        /// The node's network.
        pub network: Subject,
        /// The node's version of mosaik.
        pub version: String,
        /// The wire version of that release. Only nodes with equal ones work together. 0 up to mosaik 0.8.0.
        pub wire_version: u8,
        /// Whom the node admits, as its `Audience` is displayed.
        pub audience: String,
        /// The abbreviated commit from which mosaik was built. Empty if unknown.
        pub commit: String,
        /// The id of the node's process.
        pub process: u32,
        /// The time since the node started.
        pub uptime_ms: u64,
        /// The names of the node's tags.
        pub tags: Vec<String>,
        /// The addresses at which the node can be reached.
        pub addresses: Vec<String>,
        /// What is wrong, errors first.
        pub problems: Vec<Problem>,
        /// The connected peers.
        pub peers: Vec<PeerReport>,
        /// The node's producers.
        pub producers: Vec<ProducerReport>,
        /// The node's consumers.
        pub consumers: Vec<ConsumerReport>,
        /// The node's handlers.
        pub handlers: Vec<HandlerReport>,
        /// The node's callers.
        pub callers: Vec<CallerReport>,
        /// The node's groups and collections.
        pub groups: Vec<GroupReport>,
        /// The tickets that the node presents.
        pub tickets: Vec<TicketReport>,
        /// The last 64 kinds of refusal within ten minutes, the most recent first.
        pub refusals: Vec<RefusalReport>,
        /// The peers that the node is waiting for.
        pub waits: Vec<WaitReport>,
        /// The node's [location](crate::discovery::Location). Empty if it states none.
        pub location: String,
        /// Up to 64 servers that the node has discovered.
        pub servers: Vec<Digest>,
        /// Whether the node depends on servers: it has the role `client`, and no credentials that say `no-servers`.
        pub is_client: bool,
        /// What the servers are doing to repair their cluster, if this node has the role `server:N`.
        pub plan: Option<Plan>,
    }

    /// Something that has an id and a name, such as a stream.
    pub struct Subject {
        /// The id.
        pub id: Digest,
        /// The text from which the program made the id, or the name of the type that stands for it.
        /// Empty if the program gave only the id.
        pub name: String,
    }

    /// Something that needs an operator's attention.
    pub struct Problem {
        /// Whether something does not work. Otherwise, the problem is a warning.
        pub is_error: bool,
        /// A few fixed words, such as `slow consumer`. Later versions may add kinds.
        pub kind: String,
        /// The stream, function, group, ticket or node that has the problem.
        pub subject: Subject,
        /// The peers that are involved.
        pub peers: Vec<Digest>,
        /// The facts. Nodes are named by the first ten digits of their ids.
        pub detail: String,
        /// What the operator can do.
        pub remedy: String,
        /// The message of the program's panic, if one has caused the problem. The message may quote
        /// the program's data, so unlike `detail` it is never passed on to clients.
        pub panic_message: String,
    }

    /// A connection to a peer.
    pub struct PeerReport {
        /// The peer's id.
        pub id: Digest,
        /// Whether the path leads through a relay.
        pub is_relayed: bool,
        /// The path, in words.
        pub path: String,
        /// The round-trip time.
        pub rtt_us: u64,
    }

    /// A producer of a stream.
    pub struct ProducerReport {
        /// The stream.
        pub stream: Subject,
        /// A description of the item type.
        pub item_type: String,
        /// The items that the program has sent.
        pub items: u64,
        /// How long the program has been waiting for room in the buffer.
        pub blocked_ms: u64,
        /// One entry for each subscription.
        pub consumers: Vec<FlowReport>,
    }

    /// A consumer of a stream.
    pub struct ConsumerReport {
        /// The stream.
        pub stream: Subject,
        /// A description of the item type.
        pub item_type: String,
        /// The items that have arrived.
        pub items: u64,
        /// The items that the consumer is known to have missed.
        pub lost: u64,
        /// The items that have arrived, but that the program has not taken.
        pub unread: u64,
        /// An upper bound on the age of the oldest unread item.
        pub delay_ms: u64,
        /// The time since the program last found no item to take. Zero if no item is unread.
        pub behind_ms: u64,
        /// Whether the buffer is full, so that producers have to wait.
        pub is_full: bool,
        /// One entry for each subscription.
        pub producers: Vec<FlowReport>,
    }

    /// One subscription, as its producer or its consumer sees it.
    pub struct FlowReport {
        /// The node at the other end.
        pub peer: Digest,
        /// The items transferred since the subscription began or was resumed.
        pub items: u64,
        /// The encoded size of those items.
        pub bytes: u64,
        /// The items that the consumer has not confirmed. Only the producer knows them.
        pub lag: u64,
        /// The items that the consumer is known to have missed.
        pub lost: u64,
    }

    /// A handler of a function.
    pub struct HandlerReport {
        /// The function. Its id does not depend on the required tickets.
        pub function: Subject,
        /// The calls that have ended.
        pub calls: u64,
        /// The calls that returned an error, panicked or were cancelled.
        pub errors: u64,
        /// The calls that are running.
        pub running: u64,
        /// The age of the oldest running call. Streaming calls are not timed.
        pub oldest_ms: Option<u64>,
        /// The timeout of that call.
        pub oldest_timeout_ms: Option<u64>,
        /// The longest time that the function has taken to return.
        pub longest_ms: u64,
        /// How many callers in a row have given up waiting, the last within a minute.
        pub abandoned: u64,
        /// How long the last of those callers waited.
        pub abandoned_ms: u64,
        /// The time that calls spent in the handler: pairs of an upper bound in microseconds and a
        /// number of calls, in ascending order. Bounds are at most a quarter apart.
        pub latency: Vec<(u64, u64)>,
    }

    /// A caller of a function.
    pub struct CallerReport {
        /// The function. Its id does not depend on the required tickets.
        pub function: Subject,
        /// The number of handlers that the caller knows.
        pub handlers: u64,
        /// The calls that failed because no handler accepted them.
        pub unserved: u64,
    }

    /// A group or collection, as one member sees it.
    pub struct GroupReport {
        /// The group.
        pub group: Subject,
        /// `group`, or the kind and types of a collection.
        pub kind: String,
        /// The key type of a map or queue as the text of a [`Shape`](crate::dynamic::Shape), if it
        /// has fields or variants, which `kind` omits. Otherwise empty.
        pub key_type: String,
        /// The value type, like `key_type`.
        pub value_type: String,
        /// This member's role, as one word.
        pub role: String,
        /// The leader, if this member knows one.
        pub leader: Option<Digest>,
        /// How many more voters may fail.
        pub can_lose: Option<u32>,
        /// The number of commands known to be committed.
        pub committed: u64,
        /// The number of commands that this member has applied.
        pub applied: u64,
        /// The members, voters first.
        pub members: Vec<MemberReport>,
        /// Whether this member keeps the group on disk.
        pub is_durable: bool,
        /// This node's writes that failed, or whose outcome is not known.
        pub failed_writes: u64,
        /// The jobs, if the group is a queue.
        pub queue: Option<QueueReport>,
        /// The holders, if the group is a lock or a set of named locks.
        pub locks: Option<LocksReport>,
        /// The items and consumer groups, if the group is a topic.
        pub topic: Option<TopicReport>,
        /// Who may do what, in words, if the group is a topic.
        pub access: String,
        /// The versions, size and load, if the group is a machine or one of its shards.
        pub machine: Option<MachineReport>,
    }

    /// A member of a machine, or of one of its shards.
    pub struct MachineReport {
        /// The machine's name.
        pub name: String,
        /// The shard's index, which is 0 for a machine without shards.
        pub shard: u32,
        /// The active version, or 0 if this member has none yet.
        pub active: u32,
        /// The oldest version that this member's build can run.
        pub oldest: u32,
        /// The newest version that this member's build can run.
        pub newest: u32,
        /// The number of outputs so far.
        pub outputs: u64,
        /// The outputs that the machine's topic has yet to store.
        pub unstored_outputs: u64,
        /// The commands to other shards that those have not confirmed.
        pub unconfirmed_commands: u64,
        /// The encoded size of the state, as of its latest digest. `None` before the first.
        pub bytes: Option<u64>,
        /// The timers that are set.
        pub timers: u64,
        /// The commands that have been skipped so far.
        pub skips: u64,
        /// The longest time that this member has taken to apply a log entry, which can hold a batch
        /// of commands. Covers the last one to two minutes.
        pub longest_apply_us: u64,
        /// The longest time that this member has taken to answer a query, like `longest_apply_us`.
        pub longest_query_us: u64,
        /// The program's own gauges.
        pub gauges: Vec<GaugeReport>,
    }

    /// A topic.
    pub struct TopicReport {
        /// The topic's name.
        pub name: String,
        /// `false` if the topic has been deleted, or is being created.
        pub exists: bool,
        /// The name of the latest item type. Empty if only dynamic handles have published.
        pub item_type: String,
        /// The offset of the oldest item.
        pub first: u64,
        /// The offset that the next item will get.
        pub next: u64,
        /// The size of the items on each keeper's disk.
        pub bytes: u64,
        /// The limit on `bytes`.
        pub max_bytes: u64,
        /// The limit on the items' age.
        pub max_age_ms: Option<u64>,
        /// Whether the limits also remove unacknowledged items.
        pub drops_oldest: bool,
        /// Whether the topic has access rules of its own.
        pub requires_tickets: bool,
        /// The slowest consumer group, while the topic is full and refuses items. Empty if delayed items fill it.
        pub blocked_by: Option<String>,
        /// The consumer groups, by name.
        pub groups: Vec<ConsumerGroupReport>,
        /// The keepers that are not known to have every item.
        pub incomplete: Vec<Digest>,
        /// The items that are not due yet. They count towards no group's lag.
        pub delayed: u64,
    }

    /// A consumer group of a topic. Its counts start when it is created or reset.
    pub struct ConsumerGroupReport {
        /// The group's name.
        pub name: String,
        /// The oldest offset that the group has not acknowledged.
        pub offset: u64,
        /// The items that the group has not acknowledged. A group that has a filter and is more than 1,024 items
        /// behind also counts the later ones that it will not select.
        pub lag: u64,
        /// The items that workers hold.
        pub leased: u64,
        /// The items that have become dead letters, less those that were retried or discarded.
        pub dead_letters: u64,
        /// The unacknowledged items that retention has removed.
        pub missed: u64,
        /// How long the group has had items without finishing any.
        pub stalled_ms: u64,
        /// The items that wait for another attempt after a failure.
        pub failing: u64,
        /// Whether the group selects items by their keys.
        pub has_filter: bool,
    }

    /// The jobs of a queue.
    pub struct QueueReport {
        /// The jobs that are waiting, delayed or claimed.
        pub depth: u64,
        /// The jobs that workers have claimed.
        pub claimed: u64,
        /// The jobs that have used up their attempts. They do not count towards `depth`.
        pub dead_letters: u64,
        /// A lower bound on the age of the oldest job that is not a dead letter. A job's age starts
        /// when it is inserted, or its priority is changed.
        pub oldest_ms: Option<u64>,
    }

    /// The locks of one group that are held.
    pub struct LocksReport {
        /// The number of those locks.
        pub held: u64,
        /// The nodes that hold the first 256 of them.
        pub holders: Vec<Digest>,
    }

    /// A member of a group.
    pub struct MemberReport {
        /// The member's peer id.
        pub node: Digest,
        /// `voter`, `learner` or `observer`.
        pub standing: String,
        /// Whether the member is disconnected from the reporting node, or has lost its data.
        pub is_missing: bool,
    }

    /// A JSON Web Token that the node presents, or its admission to a network that requires another
    /// class of ticket.
    pub struct TicketReport {
        /// The class and the issuer.
        pub name: String,
        /// Negative once the ticket has expired. `None` if it never expires.
        pub expires_in_ms: Option<i64>,
        /// The time from issue to expiry, if the ticket states both.
        pub lifetime_ms: Option<u64>,
    }

    /// Refusals of one peer for one reason.
    pub struct RefusalReport {
        /// The peer that this node refused.
        pub peer: Digest,
        /// `stream`, `function`, `group` or `network`.
        pub class: String,
        /// What the peer was refused.
        pub subject: Subject,
        /// Why.
        pub reason: String,
        /// How often.
        pub count: u64,
        /// The time since the last refusal.
        pub ago_ms: u64,
    }

    /// A wait for peers.
    pub struct WaitReport {
        /// `producers`, `consumers`, `handlers` or `members`.
        pub wanted: String,
        /// The stream, function or group that lacks them.
        pub subject: Subject,
        /// What the node has found instead.
        pub detail: String,
        /// How long the node has waited.
        pub for_ms: u64,
    }
}

/// A gauge that a program's machine reports.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct GaugeReport {
    /// The name that the program has given the gauge.
    pub name: String,
    /// The latest value.
    pub value: f64,
}

impl PartialEq for GaugeReport {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name && self.value.to_bits() == other.value.to_bits()
    }
}

impl Eq for GaugeReport {}

impl MachineReport {
    /// Returns the commands and outputs that wait to leave the shard.
    pub const fn backlog(&self) -> u64 {
        self.unconfirmed_commands
            .saturating_add(self.unstored_outputs)
    }
}

impl Subject {
    /// Names `id` by the text from which the program made it. Call this while the program is
    /// setting the subject up, because that text is remembered only for a while.
    #[doc(hidden)]
    pub fn of(id: Digest) -> Self {
        let name = id.name().as_deref().unwrap_or_default().to_owned();
        Self { id, name }
    }

    /// Returns the name, or the first ten digits of the id if there is none.
    pub fn label(&self) -> String {
        if self.name.is_empty() {
            self.id.short().to_string()
        } else {
            self.name.clone()
        }
    }
}

impl LocksReport {
    /// Describes `held` locks, given the id of each one's holder.
    #[doc(hidden)]
    pub fn of<'a>(held: usize, holders: impl Iterator<Item = &'a [u8]>) -> Self {
        const MAX_LOCKS: usize = 256;
        let ids = holders.take(MAX_LOCKS).filter_map(|id| id.try_into().ok());
        let mut holders: Vec<_> = ids.map(Digest::from_bytes).collect();
        holders.sort_unstable();
        holders.dedup();
        Self {
            held: held as u64,
            holders,
        }
    }
}

impl Report {
    /// Returns `true` if no problem is an error.
    pub fn is_healthy(&self) -> bool {
        !self.problems.iter().any(|problem| problem.is_error)
    }
}

#[doc(hidden)]
impl Problem {
    /// Sets the peers that are involved.
    #[must_use]
    pub fn involving(self, peers: Vec<Digest>) -> Self {
        Self { peers, ..self }
    }

    /// Makes the problem an error, or else a warning.
    #[must_use]
    pub fn error_if(self, is_error: bool) -> Self {
        Self { is_error, ..self }
    }
}
