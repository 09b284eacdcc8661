//! The simulated world: nodes, time, network and disks, monitored by the invariants.
//!
//! Randomized runs ([`crate::run`]) and scripts ([`crate::scenario`]) decide what happens in it.

mod agreement;
mod clients;
mod damage;
mod drive;
mod events;
mod faults;
mod links;
mod twins;

pub use {
    clients::Ended,
    damage::Evidence,
    events::{Event, Halt, ProcessEvent},
    links::Filter,
};

use {
    crate::{
        chronicle::Chronicle,
        failure::Failure,
        history::{History, OperationId},
        invariants::{Fact, Invariants, Scene},
        network::Network,
        node::Node,
        queue::{MILLI, Nanos, Queue, SECOND},
        rng::Rng,
        trace::Trace,
    },
    bytes::Bytes,
    links::Links,
    mosaik_protocol::consensus::{Keeping, Lineage, Member, Outputs, Permit},
    std::collections::{BTreeMap, BTreeSet},
    twins::Duplicate,
};

/// How long a member may take to shut down. Matches the timeout used outside the simulator.
pub(crate) const STOP_TIMEOUT: Nanos = 2 * SECOND;

/// Settings for the simulated drivers, which connect each core to its disk, clock and links.
#[derive(Clone, Copy, Debug)]
pub struct Habits {
    /// The number of entries applied between snapshots. `None` disables automatic snapshots.
    pub snapshot_every: Option<u64>,
    /// How many of the log entries that a snapshot includes are kept when the log is compacted.
    pub keep_entries: u64,
    /// The maximum delay before an applied entry is reported to the core.
    pub apply_lag: Nanos,
    /// Whether a link that is cut in only one direction is still reported as up.
    pub one_way_unseen: bool,
    /// Longest time until a lost link is reported.
    pub link_loss: Nanos,
    /// The chance, out of 1,000, that a disk read stalls.
    pub stalled_reads: u32,
    /// The chance, out of 1,000, that a process starts with its wall clock far in the past.
    pub slow_clocks: u32,
    /// The chance, out of 1,000, that a process starts with its wall clock far in the future.
    pub fast_clocks: u32,
    /// Whether observers have no links to each other, as in groups with hundreds of observers.
    pub aloof_observers: bool,
    /// Whether the links of a paused process time out.
    pub pauses_lose_links: bool,
}

impl Default for Habits {
    fn default() -> Self {
        Self {
            snapshot_every: None,
            keep_entries: 0,
            apply_lag: 0,
            one_way_unseen: false,
            link_loss: 3_000 * MILLI,
            stalled_reads: 20,
            slow_clocks: 0,
            fast_clocks: 0,
            aloof_observers: false,
            pauses_lose_links: false,
        }
    }
}

impl Habits {
    /// Habits without stalled reads, which take frequent snapshots with a chance of `per_mille`.
    pub(crate) fn maybe_compacting(rng: &mut Rng, per_mille: u32) -> Self {
        Self {
            snapshot_every: rng.chance(per_mille).then_some(8),
            keep_entries: 4,
            stalled_reads: 0,
            ..Self::default()
        }
    }
}

/// The complete state of a simulation.
pub struct World {
    /// The scheduled events and the current virtual time.
    pub queue: Queue<Event>,
    /// The simulated network that carries messages between the nodes.
    pub network: Network,
    /// The nodes.
    pub nodes: Vec<Node>,
    /// The settings of the simulated drivers.
    pub habits: Habits,
    /// The event trace.
    pub trace: Trace,
    /// The run's committed entries, votes and leaders, against which the invariants are checked.
    pub chronicle: Chronicle,
    /// The requests and replies of all clients.
    pub history: History,
    /// For each answered client operation, the lineage (Raft history) in which it was executed.
    pub answered_in: BTreeMap<OperationId, Lineage>,
    /// Maps each acknowledged command's unique id to the lineage that acknowledged the command.
    pub acknowledged: BTreeMap<u64, Lineage>,
    /// Maps each command's unique id (its tag) to the client operation that submitted it.
    pub tags: BTreeMap<u64, OperationId>,
    /// Completed operations, each with its client, if any, and its outcome. Drained by the caller.
    pub ended: Vec<(OperationId, Option<usize>, Ended)>,
    /// Nodes that have just acted as leader, so that the fault injector can target them.
    pub acted: Vec<usize>,
    /// Whether `go_on` returns as soon as a node acts as leader, so that a fault can be injected.
    pub watch_leaders: bool,
    /// The number of commands dropped when lineages merged, as reported by non-observer nodes.
    pub dropped: u64,
    /// The events that nodes have reported. The caller drains this list.
    pub told: Vec<(usize, mosaik_protocol::consensus::Event)>,
    /// The requests of guarded nodes, as `(node, permit, token)`. The caller drains this list.
    pub permits: Vec<(usize, Permit, u64)>,
    /// The geneses that keepers have proposed. The caller drains this list.
    pub(crate) geneses: Vec<(usize, Bytes)>,
    /// The incarnations that have claimed their nodes' seats. The caller drains this list.
    pub(crate) claims: Vec<(usize, u64)>,
    /// The values whose commands count as large, and how often such a command has been sent.
    pub(crate) large: BTreeSet<u64>,
    pub(crate) large_transfers: u64,
    /// The first input of each node that has a role.
    pub(crate) roles: BTreeMap<usize, Keeping>,
    /// Members whose disks were lost.
    pub wiped: BTreeSet<Member>,
    /// Whether a disk has lost writes without a trace, after which Raft's invariants do not hold.
    pub has_silent_loss: bool,
    /// The tags of the commands that any node has applied since then.
    applied_since_loss: BTreeSet<u64>,
    /// The commands whose majority a fault has destroyed, by lineage and tag. An acknowledgement may still be on its way.
    destroyed: BTreeSet<(Lineage, u64)>,
    /// Rules with which a scripted scenario drops or holds back matching messages.
    pub filters: Vec<Filter>,
    /// The messages that `filters` have held back, as `(sender, receiver, bytes)`.
    pub held: Vec<(usize, usize, Bytes)>,
    pub(crate) links: Links,
    /// An extra process that runs with the same key as one of the nodes, if there is one.
    pub(crate) duplicate: Option<Duplicate>,
    invariants: Invariants,
    seed: u64,
    starts: u64,
    numbers: u64,
    net_rng: Rng,
    disk_rng: Rng,
    rng: Rng,
    outputs: Outputs,
}

impl World {
    /// Creates a world whose nodes have not started yet.
    pub fn new(seed: u64, nodes: Vec<Node>, habits: Habits, trace: Trace) -> Self {
        let len = nodes.len();
        Self {
            queue: Queue::default(),
            network: Network::new(len),
            links: Links::new(len),
            duplicate: None,
            nodes,
            habits,
            trace,
            chronicle: Chronicle::default(),
            history: History::default(),
            answered_in: BTreeMap::new(),
            acknowledged: BTreeMap::new(),
            tags: BTreeMap::new(),
            ended: Vec::new(),
            acted: Vec::new(),
            watch_leaders: false,
            dropped: 0,
            told: Vec::new(),
            permits: Vec::new(),
            geneses: Vec::new(),
            claims: Vec::new(),
            large: BTreeSet::new(),
            large_transfers: 0,
            roles: BTreeMap::new(),
            wiped: BTreeSet::new(),
            has_silent_loss: false,
            applied_since_loss: BTreeSet::new(),
            destroyed: BTreeSet::new(),
            filters: Vec::new(),
            held: Vec::new(),
            invariants: Invariants::default(),
            seed,
            starts: 0,
            numbers: 0,
            net_rng: Rng::split(seed, "network"),
            disk_rng: Rng::split(seed, "disk"),
            rng: Rng::split(seed, "world"),
            outputs: Outputs::new(),
        }
    }

    /// Returns the current virtual time, which is unaffected by the nodes' clock errors.
    pub fn now(&self) -> Nanos {
        self.queue.now()
    }

    /// Returns the indices of the nodes that are `wanted`.
    pub fn select(&self, wanted: impl Fn(&Node) -> bool) -> Vec<usize> {
        let nodes = self.nodes.iter().filter(|node| wanted(node));
        nodes.map(|node| node.id).collect()
    }

    /// Records an event in the trace.
    pub fn tell(&mut self, key: u64, text: impl FnOnce() -> String) {
        self.trace.event(self.queue.now(), key, text);
    }

    /// Checks that `fact`, an observation about `node`, violates no invariant.
    pub(crate) fn fact(&mut self, node: usize, fact: &Fact<'_>) -> Result<(), Failure> {
        let scene = Scene {
            chronicle: &self.chronicle,
            nodes: &self.nodes,
        };
        let subject = self.nodes[node].subject();
        self.invariants
            .see(&subject, fact, &scene)
            .map_err(|failure| self.failure(failure.what, failure.facts))
    }

    /// Creates a failure stamped with the current time.
    pub fn failure(&self, what: &'static str, facts: impl Into<String>) -> Failure {
        Failure {
            at: self.now(),
            what,
            facts: facts.into(),
        }
    }

    /// Returns a number that is unique within this run.
    pub(crate) fn number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }
}
