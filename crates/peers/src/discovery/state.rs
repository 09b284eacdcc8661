//! [`State`]: the catalog state machine, this node's own entry and the catalog snapshot for
//! readers. One lock guards all three and keeps them consistent.
//!
//! Calls such as `feed`, `insert` and `me` are synchronous, so the driver task cannot own
//! the state machine. Instead, each caller that passes it an input also updates the
//! snapshot, emits the events, and queues any network I/O for the driver.

mod clock;
mod outputs;
mod own_entry;
mod shared_key;

use {
    super::{
        AnnounceEvent, Catalog, Config, Error, Event,
        authority::{Keys, Verified, node_key, peer_id},
        bootstrap::attempts::Attempts,
        duplicate::incarnations::{Incarnations, SharedKey, StartOrder},
        event_queue::{Change, EventQueue},
        gate::Gate,
        joins::Candidate,
        local::LocalEntry,
        metrics::Metrics,
    },
    crate::{
        peer::{PeerEntry, PeerInfo, SignedPeerEntry, consumed::Consumers},
        util::{PeerId, label, random_u64},
    },
    bytes::Bytes,
    clock::Clock,
    iroh::EndpointAddr,
    mosaik_primitives::{
        Digest, Limits,
        codec::Versioned,
        time::{Instant, UnixMillis},
    },
    mosaik_protocol::catalog::{self, Input, NodeKey, Outputs},
    own_entry::schedule_publish,
    parking_lot::Mutex,
    std::{
        collections::{HashMap, VecDeque},
        sync::{Arc, Weak},
        time::Duration,
    },
    tokio::sync::{Notify, broadcast, oneshot, watch},
};

/// I/O or a timer that the state requests from the driver.
#[derive(Debug)]
pub(super) enum Action {
    Broadcast(Bytes),
    Send {
        peer: PeerId,
        bytes: Bytes,
    },
    Probe {
        peer: PeerId,
        nonce: u64,
    },
    /// Start or restart this timer, with this delay.
    Start(Timer, Duration),
    /// Contact the process at this address to find out whether it uses this node's key.
    Call(EndpointAddr),
    Discovered,
    /// Ask this peer to become a direct neighbour in the gossip overlay.
    Join(Candidate),
    /// Signal once all previously queued actions have been dispatched.
    Acknowledge(oneshot::Sender<()>),
}

/// Work that the driver does after a delay. Timers that are due together run in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timer {
    /// Remove closed consumers from the counts in this node's catalog entry.
    ForgetConsumers,
    /// Resume publishing, which was paused because another process has our key.
    Return,
    /// Assume that the other process with our key has ended, unless it is seen again.
    ForgetDuplicate,
    /// Publish this node's changed catalog entry.
    Publish,
}

/// Keeps discovery looking for a function's handlers until dropped.
#[must_use]
pub struct SeekGuard {
    pub(super) state: Weak<State>,
    pub(super) function: Digest,
}

impl Drop for SeekGuard {
    fn drop(&mut self) {
        if let Some(state) = self.state.upgrade() {
            state.stop_seeking(&self.function);
        }
    }
}

struct Core {
    machine: catalog::Catalog<Keys>,
    /// The wall-clock time, in milliseconds since the Unix epoch, at which the monotonic clock
    /// read `Instant::ZERO`. Negative if before 1970.
    epoch_ms: i64,
    /// The value of `epoch_ms` when this node's catalog entry was last timestamped. The
    /// difference between the two shows how far the wall clock has jumped since.
    dated_epoch_ms: i64,
    outputs: Outputs,
    verified: Verified,
    local: LocalEntry,
    view: Catalog,
    view_changed: bool,
    /// Events held back until the updated catalog is visible to readers.
    event_queue: EventQueue,
    publishing: bool,
    consumers: Consumers,
    forgetting: bool,
    /// Whether the network is so large that this node's catalog holds only some of the peers.
    has_partial_view: bool,
    incarnations: Incarnations,
    /// Whether this node resumes from stored state, which another process may have a copy of.
    resumes: bool,
    /// Whether catalog traffic is paused because an older process may be using this node's key.
    suspended: bool,
    /// Set once the node has left. Nothing is published afterwards.
    left: bool,
    /// The round-trip time last reported to watchers, for each peer in the catalog.
    reported_rtts: HashMap<PeerId, Duration>,
    rtts_changed: bool,
    actions: VecDeque<Action>,
    syncs: HashMap<PeerId, Vec<oneshot::Sender<bool>>>,
}

/// Discovery's shared in-memory state. The driver performs its I/O.
pub(super) struct State {
    core: Mutex<Core>,
    clock: Clock,
    limits: Limits,
    pub(super) max_message_bytes: usize,
    watch: watch::Sender<Catalog>,
    rtts: watch::Sender<()>,
    events: broadcast::Sender<Event>,
    announces: broadcast::Sender<AnnounceEvent>,
    shared_key: watch::Sender<Option<SharedKey>>,
    start_order: watch::Sender<StartOrder>,
    pub(super) wake: Notify,
    pub(super) metrics: Metrics,
    pub(super) gate: Gate,
    pub(super) attempts: Attempts,
}

impl State {
    pub(super) fn new(
        config: &Config,
        limits: &Limits,
        secret: iroh::SecretKey,
        entry: PeerEntry,
        resumes: bool,
        gate: Gate,
    ) -> Result<Self, Error> {
        let clock = Clock::start();
        let epoch_ms = clock.epoch_ms();
        let epoch = UnixMillis(u64::try_from(epoch_ms).unwrap_or(0));
        let network = *entry.network_id();
        let key = node_key(entry.id());
        let mut machine_config = catalog::Config::new(key, network, random_u64(), epoch);
        machine_config.limits = limits.clone();
        machine_config.secret = Digest::random();
        if !gate.is_open() {
            // Keep all peers in the catalog, even in a large network, because the tickets that
            // admit a peer are in its catalog entry.
            machine_config.limits.crowd_above = limits.catalog_entries;
        }
        machine_config.announce_interval = config.announce_interval;
        machine_config.announce_jitter = config.announce_jitter;
        machine_config.purge_after = config.purge_after;
        machine_config.max_time_drift = config.max_time_drift;
        let life = entry.life();
        let (keys, verified) = Keys::new(secret.clone(), network, life, gate.clone());
        let machine = catalog::Catalog::new(clock.now(), machine_config, keys)
            .map_err(|error| Error::Other(error.into()))?;
        let mut local = LocalEntry::new(secret, entry);
        let view = Catalog::new(Arc::clone(local.signed()));
        let event_queue = EventQueue::new(config.events_backlog);
        let (events, announces) = event_queue.senders();
        let state = Self {
            max_message_bytes: machine.max_message_bytes(),
            watch: watch::Sender::new(view.clone()),
            core: Mutex::new(Core {
                machine,
                epoch_ms,
                dated_epoch_ms: epoch_ms,
                outputs: Outputs::new(),
                verified,
                local,
                view,
                view_changed: false,
                event_queue,
                publishing: false,
                consumers: Consumers::default(),
                forgetting: false,
                has_partial_view: false,
                incarnations: Incarnations::new(life),
                resumes,
                suspended: resumes,
                left: false,
                reported_rtts: HashMap::new(),
                rtts_changed: false,
                actions: VecDeque::new(),
                syncs: HashMap::new(),
            }),
            clock,
            limits: limits.clone(),
            rtts: watch::Sender::new(()),
            events,
            announces,
            shared_key: watch::Sender::new(None),
            start_order: watch::Sender::new(if resumes {
                StartOrder::Unknown
            } else {
                StartOrder::First
            }),
            wake: Notify::new(),
            metrics: Metrics::new(&[label("network", &network)]),
            gate,
            attempts: Attempts::default(),
        };
        state.publish();
        Ok(state)
    }

    pub(super) fn handle(&self, input: Input) {
        self.handle_all([input]);
    }

    /// Passes all `inputs` to the catalog state machine, then publishes the resulting catalog once.
    pub(super) fn handle_all(&self, inputs: impl IntoIterator<Item = Input>) {
        let mut core = self.core.lock();
        for input in inputs {
            self.feed_machine(&mut core, input);
        }
        self.finish(core);
    }

    pub(super) fn next_deadline(&self) -> tokio::time::Instant {
        let core = self.core.lock();
        let deadline = if core.suspended {
            Instant::FAR_FUTURE
        } else {
            core.machine.next_deadline()
        };
        drop(core);
        // Cap the wait, since a far-future deadline would overflow Tokio's `Instant`.
        let wait = deadline
            .since(self.clock.now())
            .min(Duration::from_hours(1));
        tokio::time::Instant::now() + wait
    }

    pub(super) fn is_idle(&self) -> bool {
        self.core.lock().machine.is_idle(self.clock.now())
    }

    pub(super) fn tick(&self) {
        if !self.is_suspended() {
            self.handle(Input::Tick);
        }
    }

    pub(super) fn take_actions(&self) -> VecDeque<Action> {
        std::mem::take(&mut self.core.lock().actions)
    }

    /// Registers interest in a function, so that its handlers are discovered even in a large
    /// network, where the catalog holds only some of the peers.
    pub(super) fn seek(&self, function: Digest) {
        let mut core = self.core.lock();
        if core.consumers.seek(function) && core.has_partial_view {
            core.publish_consumers();
        }
        self.finish(core);
    }

    /// Reverts one call of [`State::seek`].
    pub(super) fn stop_seeking(&self, function: &Digest) {
        let mut core = self.core.lock();
        if core.consumers.stop_seeking(function) && core.has_partial_view {
            core.publish_consumers();
        }
        self.finish(core);
    }

    /// Offers a peer's signed entry to the catalog, and returns whether the catalog changed.
    pub(super) fn feed(&self, entry: SignedPeerEntry) -> bool {
        let mut core = self.core.lock();
        let key = node_key(entry.id());
        if *entry.network_id() != core.view.network_id() || *entry.id() == core.view.local_id() {
            return false;
        }
        let before = core
            .view
            .get_signed(entry.id())
            .map(|known| known.update_version());
        let version = entry.update_version();
        let bytes = entry.encode();
        core.verified
            .remember(Digest::hash(&bytes), Arc::new(entry));
        self.feed_machine(&mut core, Input::Feed(bytes));
        let after = core.machine.get(&key).map(|record| record.version);
        self.finish(core);
        before != Some(version) && after == Some(version.into())
    }

    /// Inserts an unsigned entry that only this node sees.
    pub(super) fn insert(&self, entry: PeerEntry) -> bool {
        let mut core = self.core.lock();
        if *entry.network_id() != core.view.network_id() {
            return false;
        }
        let entry = Arc::new(entry);
        let Some(was_there) = core.view.put_unsigned(Arc::clone(&entry)) else {
            return false;
        };
        core.view_changed = true;
        let is_new = !was_there;
        core.event_queue.push(Change::Inserted { entry, is_new });
        self.finish(core);
        true
    }

    /// Removes a peer's signed or unsigned entry from the catalog. Returns whether it was removed.
    pub(super) fn remove(&self, peer: &PeerId) -> bool {
        let mut core = self.core.lock();
        let removed = if core.view.remove_unsigned(peer) {
            core.reported_rtts.remove(peer);
            core.view_changed = true;
            core.event_queue.push(Change::Departed(*peer));
            true
        } else {
            let known = *peer != core.view.local_id() && core.view.get_signed(peer).is_some();
            if known {
                self.feed_machine(&mut core, Input::Remove(node_key(peer)));
            }
            known
        };
        self.finish(core);
        removed
    }

    pub(super) fn clear_unsigned(&self) -> bool {
        let mut core = self.core.lock();
        let removed = core.view.clear_unsigned();
        core.view_changed |= !removed.is_empty();
        for peer in &removed {
            core.reported_rtts.remove(peer);
            core.event_queue.push(Change::Departed(*peer));
        }
        self.finish(core);
        !removed.is_empty()
    }

    /// Starts a catalog sync with a peer. The receiver yields whether it succeeded.
    pub(super) fn sync_with(&self, peer: &PeerId) -> oneshot::Receiver<bool> {
        let (done, outcome) = oneshot::channel();
        let mut core = self.core.lock();
        let waiting = core.syncs.entry(*peer).or_default();
        waiting.retain(|waiter| !waiter.is_closed());
        waiting.push(done);
        self.feed_machine(&mut core, Input::SyncWith(node_key(peer)));
        self.finish(core);
        outcome
    }

    /// Returns whether a sync that [`State::sync_with`] started is still running.
    pub(super) fn is_syncing(&self) -> bool {
        !self.core.lock().syncs.is_empty()
    }

    pub(super) fn snapshot(&self) -> Catalog {
        self.watch.borrow().clone()
    }

    pub(super) fn knows(&self, peer: &PeerId) -> bool {
        self.watch.borrow().get_signed(peer).is_some()
    }

    /// Returns whether `peer` may receive updates: it is in the catalog, or no ticket is required.
    pub(super) fn talks_to(&self, peer: &PeerId) -> bool {
        self.gate.is_open() || self.knows(peer)
    }

    pub(super) fn watch(&self) -> watch::Receiver<Catalog> {
        self.watch.subscribe()
    }

    pub(super) fn rtts_watch(&self) -> watch::Receiver<()> {
        self.rtts.subscribe()
    }

    pub(super) fn events(&self) -> broadcast::Receiver<Event> {
        self.events.subscribe()
    }

    pub(super) fn announces(&self) -> broadcast::Receiver<AnnounceEvent> {
        self.announces.subscribe()
    }

    pub(super) fn rtt(&self, peer: &PeerId) -> Option<Duration> {
        rtt(&self.core.lock().machine, peer)
    }

    /// Queues a request that a peer become a gossip neighbour. The driver task sends it.
    pub(super) fn want_neighbor(&self, candidate: Candidate) {
        self.queue(Action::Join(candidate));
    }

    /// Queues `action` for the driver.
    fn queue(&self, action: Action) {
        let mut core = self.core.lock();
        core.actions.push_back(action);
        self.finish(core);
    }

    /// Resolves when the driver has dispatched all actions queued so far, or has stopped.
    pub(super) fn dispatched(&self) -> oneshot::Receiver<()> {
        let (done, dispatched) = oneshot::channel();
        self.queue(Action::Acknowledge(done));
        dispatched
    }

    /// Re-encodes a broadcast as a direct message. Returns `None` if `gossip` is not a broadcast.
    pub(super) fn as_direct(&self, gossip: &Bytes) -> Option<Bytes> {
        let gossip = catalog::Gossip::from_versioned(gossip, self.limits.entry_bytes).ok()?;
        catalog::Message::Direct(gossip).to_versioned().ok()
    }

    /// Encodes the local entry as a broadcast if it fits. Larger entries spread by catalog sync.
    pub(super) fn introduction(&self) -> Option<Bytes> {
        let entry = self.core.lock().view.local().encode();
        let bytes = catalog::Gossip::Entry(entry).to_versioned().ok()?;
        (bytes.len() <= self.limits.gossip_bytes).then_some(bytes)
    }

    pub(super) fn info(&self, peer: &PeerId) -> Option<PeerInfo> {
        let core = self.core.lock();
        core.view.info(peer, rtt(&core.machine, peer))
    }

    pub(super) fn infos(&self) -> Vec<PeerInfo> {
        let core = self.core.lock();
        core.view.infos(|peer| rtt(&core.machine, peer)).collect()
    }

    fn feed_machine(&self, core: &mut Core, input: Input) {
        let measured = match &input {
            Input::RttSample { peer, .. }
            | Input::ProbeAck { peer, .. }
            | Input::LinkDown { peer, .. } => Some(*peer),
            _ => None,
        };
        self.check_clock(core);
        core.machine
            .handle(self.clock.now(), input, &mut core.outputs);
        while let Some(output) = core.outputs.pop_front() {
            self.apply(core, output);
        }
        if core.machine.is_in_crowd() != core.has_partial_view {
            core.has_partial_view = core.machine.is_in_crowd();
            let nodes = core.machine.network_size();
            if core.has_partial_view {
                info!(
                    "this network has about {nodes} nodes; keeping only the entries of peers that \
                     share a stream, function, group or tag with this node, and a small sample"
                );
            } else {
                info!("this network has about {nodes} nodes; keeping all entries");
            }
            core.publish_consumers();
        }
        if let Some(peer) = measured {
            with_peer(&peer, |peer| core.check_rtt(&peer));
        }
        if let Some(entry) = core.verified.take_other_incarnation() {
            self.read_other_incarnation(core, &entry);
        }
    }
}

impl Core {
    fn publish_consumers(&mut self) {
        let consumed = self.consumers.listed(self.has_partial_view);
        if !self.left && self.local.update(|entry| entry.consuming(consumed)) {
            schedule_publish(self);
        }
    }

    /// Sets `rtts_changed` if a peer's RTT is new, was dropped or changed significantly.
    fn check_rtt(&mut self, peer: &PeerId) {
        if self.view.get(peer).is_none() {
            return;
        }
        let reported = self.reported_rtts.get(peer).copied();
        let now = rtt(&self.machine, peer);
        match (reported, now) {
            (None, None) => return,
            (Some(reported), Some(now)) if reported.abs_diff(now) <= reported / 8 => return,
            (_, Some(now)) => self.reported_rtts.insert(*peer, now),
            (Some(_), None) => self.reported_rtts.remove(peer),
        };
        self.rtts_changed = true;
    }
}

fn rtt(machine: &catalog::Catalog<Keys>, peer: &PeerId) -> Option<Duration> {
    machine.rtt(&node_key(peer)).and_then(|rtt| rtt.smoothed())
}

/// Converts `key` to a `PeerId` and passes it to `then`. Does nothing if the key is invalid.
fn with_peer(key: &NodeKey, then: impl FnOnce(PeerId)) {
    if let Some(peer) = peer_id(key) {
        then(peer);
    }
}
