//! The interface between the consensus driver, a group's handles and its state machine task.

use {
    super::{
        Command, ErasedQuery, Inbox, Reply, Slot, blocked::Blocked,
        membership::admission::Admission, proposing::results::Awaited,
    },
    crate::{
        bond::BondsSender,
        carrier::Carrier,
        config::GroupConfig,
        error::Halted,
        event::Event,
        index::Index,
        keeping::RoleState,
        metrics::Metrics,
        shard::{Logged, MachineShard},
        status::{GroupStatus, Role},
        store::{NodeStore, Saved},
        when::{Leadership, Progress},
    },
    bytes::Bytes,
    core::ops::Deref,
    mosaik_peers::{
        discovery::TicketVersion,
        transport::close::Cancelled,
        util::{
            GroupId, PeerId, impl_debug,
            inspection::{FailedWrites, report::GroupReport},
        },
    },
    mosaik_primitives::Digest,
    mosaik_protocol::consensus::{
        self, CommittedEntry, LogIndex, Member, Outcome, ReadOutcome, SnapshotMeta,
    },
    parking_lot::Mutex,
    std::sync::{Arc, OnceLock},
    tokio::{
        sync::{broadcast, watch},
        time::Instant,
    },
};

/// Events kept for a receiver that lags.
const EVENTS_BACKLOG: usize = 256;

/// The driver's type-erased interface to the task that runs the state machine. No method blocks.
///
/// Requests run in order, so a proposal's outcome is delivered after earlier entries are applied.
pub(crate) trait Machine: Send + Sync {
    fn apply(&self, entries: Vec<CommittedEntry>, awaited: Awaited);

    /// Resets the state, because the following entries belong to another lineage.
    fn start_over(&self);

    fn resolve(&self, reply: Reply, outcome: Outcome);

    fn answer(&self, question: ErasedQuery);

    /// Fails a query with strong consistency, giving `outcome` as the reason.
    fn refuse(&self, question: ErasedQuery, outcome: ReadOutcome);

    /// Returns the last index applied in `epoch`. Each reset of the machine starts a new epoch.
    fn applied(&self, epoch: u64) -> LogIndex;

    fn receive(&self, peer: PeerId, message: Bytes);

    /// Fetches state from other members until the machine reaches the position in `meta`.
    fn synchronise(&self, meta: SnapshotMeta, source: Member);

    /// Moves to a different lineage (a history of the group), abandoning any running state sync.
    fn change_lineage(&self, lineage: Digest);

    /// Moves to a lineage (a history of the group) that extends this one, keeping log and state.
    fn continue_lineage(&self, lineage: Digest);

    /// Asks how far the log may be compacted. The reply is [`Command::MayCompact`].
    fn check_compaction(&self, epoch: u64);

    /// Reports that the log was compacted up to command `upto`.
    fn compact(&self, upto: Index);

    /// Writes a snapshot of the state to the store, for the driver to install afterwards.
    fn save(&self, request: SaveRequest);

    fn restore(&self, state: StoredState);

    /// Returns the hook that rewrites a collection's commands when two forks of it merge.
    fn carrier(&self) -> Option<Arc<dyn Carrier>>;

    /// Closes the queue of requests to the task that runs the state machine.
    fn close(&self);
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SaveError {
    Cannot,
    NoSpace,
    Failed(String),
    /// Cancelled because the group is ending or the state is being replaced.
    Ended,
}

/// A request to write a snapshot to the store. Dropping it sends the result to the driver.
pub(crate) struct SaveRequest {
    slot: Slot,
    attempt: u64,
    pub(crate) group: Digest,
    store: Option<NodeStore>,
    inbox: Arc<Inbox>,
    saved: Result<Saved, SaveError>,
}

impl SaveRequest {
    pub(crate) const fn new(
        (slot, attempt): (Slot, u64),
        group: Digest,
        store: NodeStore,
        inbox: Arc<Inbox>,
    ) -> Self {
        Self {
            slot,
            attempt,
            group,
            store: Some(store),
            inbox,
            saved: Err(SaveError::Ended),
        }
    }

    /// Takes the store handle. Drop it before reporting the result, so that the store can close.
    pub(crate) const fn take_store(&mut self) -> Option<NodeStore> {
        self.store.take()
    }

    /// Sets the result and drops the request, which sends the result to the driver.
    pub(crate) fn end(mut self, saved: Result<Saved, SaveError>) {
        self.saved = saved;
    }
}

impl Drop for SaveRequest {
    fn drop(&mut self) {
        self.store = None;
        self.inbox.notify(Command::Saved {
            slot: self.slot,
            group: self.group,
            attempt: self.attempt,
            saved: self.saved.clone(),
        });
    }
}

pub(crate) struct StoredState {
    pub(crate) store: NodeStore,
    pub(crate) group: Digest,
    pub(crate) chunks: u32,
    /// The state reflects at least the entries up to this index.
    pub(crate) last: LogIndex,
}

type Describe = dyn Fn(&mut GroupReport) + Send + Sync;

/// State that the driver and the applier publish to a group's handles.
pub struct Shared {
    pub leadership: watch::Sender<Leadership>,
    pub progress: watch::Sender<Progress>,
    pub blocked: watch::Sender<Blocked>,
    pub bonds: BondsSender,
    /// The event channel. Created on first subscription, so that a group without subscribers
    /// buffers no events.
    events: OnceLock<broadcast::Sender<Event>>,
    pub status: Mutex<GroupStatus>,
    pub(crate) metrics: Metrics,
    /// The name of a peer's state machine, if the peer has our group key but another machine.
    pub(crate) other_machine: Mutex<Option<String>>,
    /// Decides whether the stored group may be erased when it stops. See `Group::dispose_if`.
    pub(crate) can_discard: OnceLock<Box<dyn Fn(Index) -> bool + Send + Sync>>,
    /// Adds a collection's jobs or lock holders, or a machine's versions, to its report.
    pub describe: OnceLock<Box<Describe>>,
    pub topics: OnceLock<Box<dyn crate::keeping::HeldTopics>>,
    /// Set for every machine.
    pub tables: OnceLock<Arc<dyn crate::keeping::HeldTables>>,
    pub writes: FailedWrites,
    pub origin: Mutex<Option<crate::founding::directories::Origin>>,
    /// Whether a majority of the voters has another state than this member.
    pub(crate) is_outvoted: core::sync::atomic::AtomicBool,
    /// The number of the state machine's calls that have run for too long, and have not returned.
    pub(crate) stuck_calls: Mutex<u32>,
    /// Whether there are such calls. Can be read while `status` is locked.
    pub(crate) is_stuck: core::sync::atomic::AtomicBool,
    /// Whether a machine cannot read or write its tables, so that another member should lead.
    pub(crate) is_unfit: core::sync::atomic::AtomicBool,
    /// Set if the group is a machine's shard.
    pub(crate) shard: Option<(MachineShard, Arc<Logged>)>,
    /// When this member last gave up its side of a fork, and began to join the other.
    pub merged_at: Mutex<Option<Instant>>,
    /// The collections whose content has moved or will move into this one.
    pub predecessors: Mutex<Vec<GroupId>>,
    /// The stored groups whose names conflict with this one's, each with the difference. They
    /// prevent its founding.
    pub namesakes: Mutex<Vec<(GroupId, String)>>,
    pub(crate) changes: Option<crate::sweep::OwnChanges>,
    /// Set if the group is under keepers.
    pub kept: Option<RoleState>,
    /// Set when the group has ended on this node.
    pub ended: watch::Sender<bool>,
}

impl Shared {
    pub(crate) fn new(metrics: Metrics) -> Self {
        Self {
            leadership: watch::Sender::default(),
            progress: watch::Sender::default(),
            blocked: watch::Sender::default(),
            bonds: BondsSender::new(),
            events: OnceLock::new(),
            status: Mutex::default(),
            metrics,
            other_machine: Mutex::default(),
            can_discard: OnceLock::new(),
            describe: OnceLock::new(),
            topics: OnceLock::new(),
            tables: OnceLock::new(),
            writes: FailedWrites::default(),
            origin: Mutex::default(),
            is_outvoted: false.into(),
            stuck_calls: Mutex::new(0),
            is_stuck: false.into(),
            is_unfit: false.into(),
            shard: None,
            merged_at: Mutex::default(),
            predecessors: Mutex::default(),
            namesakes: Mutex::default(),
            changes: None,
            kept: None,
            ended: watch::Sender::new(false),
        }
    }

    pub(crate) fn end(&self, why: Option<Halted>) {
        self.leadership.send_modify(|shown| {
            shown.online = false;
            shown.leader = None;
        });
        let mut status = self.status.lock();
        status.role = Role::Stopped;
        status.leader = None;
        status.halted.clone_from(&why);
        drop(status);
        self.notify(why.map_or(Event::Left, Event::Halted));
        self.ended.send_replace(true);
        self.note_change();
    }

    /// Makes the node's periodic tasks visit the group in their next round.
    pub fn note_change(&self) {
        if let Some(changes) = &self.changes {
            changes.note();
        }
    }

    /// Returns whether the group has ended on this node.
    pub fn has_ended(&self) -> bool {
        *self.ended.borrow()
    }

    /// Returns whether this member can execute commands.
    pub fn is_online(&self) -> bool {
        self.leadership.borrow().online
    }

    /// Returns the leader, if this member knows one.
    pub fn leader(&self) -> Option<PeerId> {
        self.leadership.borrow().leader
    }

    /// Records in the group's status which member, if any, refuses to admit this node.
    pub(crate) fn set_refused(&self, by: Option<PeerId>, tickets: Option<TicketVersion>) {
        self.status.lock().refused_by = by;
        self.blocked.send_if_modified(|blocked| {
            let is_changed = (blocked.refused_by, &blocked.refused_tickets) != (by, &tickets);
            (blocked.refused_by, blocked.refused_tickets) = (by, tickets);
            is_changed
        });
    }

    pub(crate) fn is_refused(&self) -> bool {
        self.blocked.borrow().refuser().is_some()
    }

    pub(crate) fn notify(&self, event: Event) {
        match &event {
            Event::Stalled(stall) => self
                .blocked
                .send_modify(|now| now.stall = Some(stall.clone())),
            Event::Merged { .. } => *self.merged_at.lock() = Some(Instant::now()),
            Event::Resumed => self.blocked.send_modify(|now| now.stall = None),
            _ => {}
        }
        if let Some(events) = self.events.get() {
            // Fails only if there are no receivers.
            let _ = events.send(event);
        }
    }

    pub(crate) fn events(&self) -> broadcast::Receiver<Event> {
        let events = self
            .events
            .get_or_init(|| broadcast::Sender::new(EVENTS_BACKLOG));
        events.subscribe()
    }
}

/// The driver's reference to [`Shared`]. Dropping it ends the group and wakes all waiters.
pub(crate) struct SharedGuard(Arc<Shared>);

impl SharedGuard {
    pub(crate) const fn new(shared: Arc<Shared>) -> Self {
        Self(shared)
    }
}

impl Deref for SharedGuard {
    type Target = Arc<Shared>;

    fn deref(&self) -> &Arc<Shared> {
        &self.0
    }
}

impl Drop for SharedGuard {
    fn drop(&mut self) {
        // Close any bonds that were not shut down cleanly.
        self.0.bonds.end(&Cancelled::REASON.into());
        if !self.0.has_ended() {
            self.0.end(None);
        }
    }
}

pub(crate) struct Join {
    pub slot: Slot,
    pub config: Arc<GroupConfig>,
    pub(crate) admission: Admission,
    pub(crate) core: consensus::Config,
    pub(crate) machine: Arc<dyn Machine>,
    pub(crate) shared: SharedGuard,
    /// Why the stored group must not start.
    pub(crate) objection: Option<Halted>,
}

impl Join {
    /// Ends the group without starting it.
    pub(crate) fn refuse(&self, why: Option<Halted>) {
        static REFUSED: mosaik_peers::util::Unlogged = mosaik_peers::util::Unlogged::new();
        if let Some(why) = why.as_ref().filter(|why| self.shared.should_log_halt(why)) {
            let (group, machine) = (self.config.group_id(), self.shared.machine_name());
            error!(?group, machine, %why, "group cannot start on this node");
            REFUSED.tell(format_args!(
                "{} cannot start on this node: {why}",
                self.config.subject().label()
            ));
        }
        self.shared.end(why);
        self.machine.close();
    }
}

impl_debug! { Join { slot, group: .config.group_id(), .. } }
