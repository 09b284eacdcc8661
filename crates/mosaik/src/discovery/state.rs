//! [`State`]: the catalog machine, the local entry and the snapshot, kept consistent under one
//! lock.
//!
//! Programs ask discovery synchronously (`feed`, `insert`, `me`), so the machine does not live
//! inside the driver's task alone. Whoever feeds it an input applies what concerns memory at once
//! (snapshot, events); what concerns the network is queued for the driver, which is woken.

use {
    super::{
        AnnounceEvent, Catalog, Config, Error, Event,
        authority::{Keys, Verified, node_key, peer_id},
        bootstrap::attempts::Attempts,
        duplicate::{
            life::{Lives, Place, SharedKey, YIELD},
            twin::{Twin, leads_elsewhere},
        },
        gate::Gate,
        local::LocalEntry,
        metrics::Metrics,
        news::{Change, News},
    },
    crate::{
        peer::{
            PeerEntry, PeerInfo, SignedPeerEntry,
            consumed::Consumers,
            version::{date, unix_micros},
        },
        util::{PeerId, StreamId},
    },
    bytes::Bytes,
    iroh::EndpointAddr,
    mosaik_primitives::{
        Digest, Limits,
        codec::Versioned,
        time::{Instant, UnixMillis},
    },
    mosaik_protocol::catalog::{self, Departure, Input, NodeKey, Output, Outputs},
    parking_lot::{Mutex, MutexGuard},
    std::{
        collections::{HashMap, VecDeque},
        sync::{Arc, Weak},
        time::Duration,
    },
    tokio::sync::{Notify, broadcast, oneshot, watch},
};

/// Changes of the local entry that come within this time are published together.
const COALESCE: Duration = Duration::from_millis(5);
/// The entry is published again when the clock has moved this far, in milliseconds, since it was
/// dated last. Far less than the difference at which others refuse it.
const REDATE_MS: i64 = 5_000;
/// That a consumer is gone is no news that anybody waits for; another may take its place.
const FORGET: Duration = Duration::from_millis(250);

/// What the driver has to do for the machine.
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
    /// The local entry changed; publish it after this time.
    Publish(Duration),
    /// Consumers are gone; say so after this time.
    ForgetConsumers(Duration),
    /// The local entry yields to that of another process; publish it again after this time.
    Return(Duration),
    /// Call another process that may use this node's key.
    Call(EndpointAddr),
    /// A peer entered the catalog.
    Discovered,
    /// Ask a peer to become a gossip neighbour, soon.
    Join(PeerId),
    /// Tell when all of the above has been handed on.
    Acknowledge(oneshot::Sender<()>),
}

/// A function whose handlers are looked for.
#[must_use]
pub(crate) struct Sought {
    pub(super) state: Weak<State>,
    pub(super) function: Digest,
}

impl Drop for Sought {
    fn drop(&mut self) {
        if let Some(state) = self.state.upgrade() {
            state.seek_no_more(&self.function);
        }
    }
}

/// Everything that is guarded by the lock.
struct Core {
    machine: catalog::Catalog<Keys>,
    /// The wall clock at the machine's `Instant::ZERO`, milliseconds since the Unix epoch: as the
    /// machine knows it, and as it was when the local entry was dated last. Negative where the
    /// clock was set to a time before that.
    epoch_ms: i64,
    dated_epoch_ms: i64,
    outputs: Outputs,
    verified: Verified,
    local: LocalEntry,
    view: Catalog,
    view_changed: bool,
    /// Told once the view that shows it is published.
    news: News,
    publishing: bool,
    consumers: Consumers,
    forgetting: bool,
    /// The network is so large that nobody knows everybody.
    in_crowd: bool,
    lives: Lives,
    /// Whether this node goes on from what it has stored, which may be a copy of what another
    /// process goes on from.
    resumes: bool,
    /// Nothing is said to other catalogs, and nothing of theirs is taken.
    quiet: bool,
    /// The farewell was said: nothing follows it.
    left: bool,
    /// The round trips that were told of last, of peers in the view.
    told_rtts: HashMap<PeerId, Duration>,
    rtts_changed: bool,
    actions: VecDeque<Action>,
    /// Who waits for a comparison with a peer to end.
    syncs: HashMap<PeerId, Vec<oneshot::Sender<bool>>>,
}

/// The memory of discovery; the driver is its hands.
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
    place: watch::Sender<Place>,
    /// Wakes the driver.
    pub(super) wake: Notify,
    pub(super) metrics: Metrics,
    pub(super) gate: Gate,
    pub(super) attempts: Attempts,
}

/// The machine's clock: tokio's, from an origin.
#[derive(Clone, Copy, Debug)]
struct Clock {
    origin: tokio::time::Instant,
}

impl Clock {
    fn start() -> Self {
        Self {
            origin: tokio::time::Instant::now(),
        }
    }

    fn now(self) -> Instant {
        Instant::ZERO + self.origin.elapsed()
    }

    /// What the wall clock showed at `Instant::ZERO`, had it not been set since.
    fn epoch_ms(self) -> i64 {
        let shown = (unix_micros() / 1_000).cast_signed();
        shown - self.now().as_millis().cast_signed()
    }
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
        let mut machine_config = catalog::Config::new(key, network, seed(), epoch);
        machine_config.limits = limits.clone();
        machine_config.secret = Digest::random();
        if !gate.is_open() {
            // Nobody is listened to whose ticket is not known, and so whose entry is not kept.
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
        let news = News::new(config.events_backlog);
        let (events, announces) = news.senders();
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
                news,
                publishing: false,
                consumers: Consumers::default(),
                forgetting: false,
                in_crowd: false,
                lives: Lives::new(life),
                resumes,
                quiet: resumes,
                left: false,
                told_rtts: HashMap::new(),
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
            place: watch::Sender::new(if resumes {
                Place::Unknown
            } else {
                Place::First
            }),
            wake: Notify::new(),
            metrics: Metrics::new(&network),
            gate,
            attempts: Attempts::default(),
        };
        state.publish();
        Ok(state)
    }

    /// Feeds the machine.
    pub(super) fn handle(&self, input: Input) {
        let mut core = self.core.lock();
        self.feed_machine(&mut core, input);
        self.finish(core);
    }

    /// Feeds the machine several inputs, publishing one snapshot.
    pub(super) fn handle_all(&self, inputs: impl IntoIterator<Item = Input>) {
        let mut core = self.core.lock();
        for input in inputs {
            self.feed_machine(&mut core, input);
        }
        self.finish(core);
    }

    /// When the machine wants to be told the time.
    pub(super) fn next_deadline(&self) -> tokio::time::Instant {
        let core = self.core.lock();
        let deadline = if core.quiet {
            Instant::FAR_FUTURE
        } else {
            core.machine.next_deadline()
        };
        drop(core);
        // A deadline in the far future must not leave the clock's range.
        let wait = deadline
            .since(self.clock.now())
            .min(Duration::from_hours(1));
        tokio::time::Instant::now() + wait
    }

    /// Tells the machine the time.
    pub(super) fn tick(&self) {
        if !self.is_quiet() {
            self.handle(Input::Tick);
        }
    }

    /// What the driver has to do.
    pub(super) fn take_actions(&self) -> VecDeque<Action> {
        std::mem::take(&mut self.core.lock().actions)
    }

    /// Signs and publishes the local entry if it changed.
    pub(super) fn publish(&self) {
        let mut core = self.core.lock();
        self.publish_now(&mut core);
        self.finish(core);
    }

    fn publish_now(&self, core: &mut Core) {
        core.publishing = false;
        if core.left {
            return;
        }
        let entry = Arc::clone(core.local.signed());
        let bytes = entry.encode();
        if bytes.len() > self.limits.entry_bytes {
            tracing::error!(
                bytes = bytes.len(),
                limit = self.limits.entry_bytes,
                "the local entry is too large to be published; peers keep the last one"
            );
            return;
        }
        core.verified
            .remember(Digest::hash(&bytes), Arc::clone(&entry));
        core.view.set_local(entry);
        core.view_changed = true;
        if !core.quiet && !core.lives.yields(tokio::time::Instant::now()) {
            core.lives.published();
            self.feed_machine(core, Input::Publish(bytes));
        }
    }

    /// Publishes the local entry though another process with the same key was there first: it may
    /// be gone by now.
    pub(super) fn return_after_yielding(&self) {
        let mut core = self.core.lock();
        if !core.left {
            let latest = core.lives.latest();
            core.local.supersede(latest);
            schedule_publish(&mut core);
        }
        self.finish(core);
    }

    /// Takes note of another process that uses this node's key, however it was noticed.
    pub(super) fn key_is_shared(&self, shared: SharedKey) {
        self.shared_key.send_if_modified(|known| {
            if known.as_ref() == Some(&shared) {
                return false;
            }
            // Of the one for which it stays out, it has said so.
            if *self.place.borrow() != Place::After(shared.clone()) {
                shared.warn();
            }
            *known = Some(shared);
            true
        });
    }

    pub(super) fn shared_key(&self) -> watch::Receiver<Option<SharedKey>> {
        self.shared_key.subscribe()
    }

    pub(super) fn place(&self) -> watch::Receiver<Place> {
        self.place.subscribe()
    }

    /// Whether this node stays out, because another with its key may have been there first.
    pub(super) fn is_quiet(&self) -> bool {
        self.core.lock().quiet
    }

    /// Resolves once it is known whether this node takes part, with the process that was there first
    /// if it does not.
    pub(super) async fn takes_part(&self) -> Result<(), SharedKey> {
        let mut place = self.place.subscribe();
        // The sender is this state's, which is borrowed.
        let known = place.wait_for(|place| *place != Place::Unknown).await;
        match known.as_deref() {
            Ok(Place::After(first)) => Err(first.clone()),
            _ => Ok(()),
        }
    }

    /// A peer has said whom it takes for this node.
    pub(super) fn known_as(&self, entry: Option<&SignedPeerEntry>) {
        let mut core = self.core.lock();
        if *self.place.borrow() != Place::Unknown {
            return;
        }
        let own = core.local.signed();
        let other = entry.filter(|entry| {
            entry.life() != own.life() && leads_elsewhere(entry.address(), own.address())
        });
        if let Some(other) = other {
            core.actions
                .push_back(Action::Call(other.address().clone()));
            return self.finish(core);
        }
        if let Some(before) = entry {
            core.local.supersede(before.update_version());
        }
        self.finish(core);
        self.comes_first();
    }

    /// Nobody has said whom they take for this node, though somebody was asked.
    pub(super) fn is_not_told(&self) {
        if *self.place.borrow() == Place::Unknown {
            self.comes_first();
        }
    }

    /// There is no other process with this node's key that was there first, or not any more.
    pub(super) fn comes_first(&self) {
        let mut core = self.core.lock();
        if std::mem::replace(&mut core.quiet, false) && !core.left {
            let latest = core.lives.latest();
            core.local.supersede(latest);
            schedule_publish(&mut core);
        }
        self.finish(core);
        self.place.send_if_modified(|place| {
            let is_news = *place != Place::First;
            if matches!(place, Place::After(_)) {
                tracing::warn!(
                    "the other process with this node's key has ended: this one takes part"
                );
            }
            *place = Place::First;
            is_news
        });
    }

    /// What this process says of itself to another with its key; `None` once it is about to end.
    pub(super) fn as_twin(&self) -> Option<Twin> {
        let mut core = self.core.lock();
        let uptime = core.local.uptime();
        let entry = core.local.signed();
        let twin = Twin::new(entry.life(), entry.address().clone(), uptime);
        (!core.left).then_some(twin)
    }

    /// Has another process called that may have this node's key.
    pub(super) fn call(&self, address: EndpointAddr) {
        let mut core = self.core.lock();
        core.actions.push_back(Action::Call(address));
        self.finish(core);
    }

    /// Another process with this node's key has called or answered. Whether it was there first.
    pub(super) fn met_twin(&self, mine: &Twin, theirs: &Twin) -> bool {
        let shared = SharedKey {
            address: theirs.address.clone(),
            was_first: theirs.was_before(mine),
        };
        let was_first = shared.was_first;
        let mut core = self.core.lock();
        core.lives.decide(theirs.life, was_first);
        if was_first && !core.left {
            core.quiet = true;
            let after = Place::After(shared.clone());
            let is_news = self.place.send_if_modified(|place| {
                let is_news = !matches!(place, Place::After(_));
                *place = after;
                is_news
            });
            if is_news {
                tracing::error!(
                    "this node takes no part in the network until that process has ended: {shared}"
                );
            }
        }
        self.finish(core);
        self.key_is_shared(shared);
        was_first
    }

    /// Says farewell. From then on the entry stays as it is: a newer one would be taken for a
    /// return by whoever gets to see it.
    pub(super) fn leave(&self) {
        let mut core = self.core.lock();
        // Peers that ask get the entry with its last changes, so the farewell has to cover those.
        if core.publishing {
            self.publish_now(&mut core);
        }
        core.left = true;
        // The farewell would be taken for that of the process that was there first.
        if !core.quiet {
            self.feed_machine(&mut core, Input::Leave);
        }
        self.finish(core);
    }

    /// Changes the local entry; it is published soon, together with other changes.
    pub(super) fn update_local(&self, change: impl FnOnce(PeerEntry) -> PeerEntry) {
        let mut core = self.core.lock();
        if !core.left && core.local.update(change) {
            schedule_publish(&mut core);
        }
        self.finish(core);
    }

    /// Has the local entry tell of one more consumer of a stream.
    pub(super) fn consumer_opened(&self, stream: StreamId) {
        let mut core = self.core.lock();
        if core.consumers.open(stream) {
            core.tell_consumers();
        }
        self.finish(core);
    }

    /// As [`State::consumer_opened`], of one less; in a while.
    pub(super) fn consumer_closed(&self, stream: &StreamId) {
        let mut core = self.core.lock();
        if core.consumers.close(stream) && !std::mem::replace(&mut core.forgetting, true) {
            core.actions.push_back(Action::ForgetConsumers(FORGET));
        }
        self.finish(core);
    }

    /// Has the local entry tell of the consumers that there are now.
    pub(super) fn forget_consumers(&self) {
        let mut core = self.core.lock();
        core.forgetting = false;
        core.consumers.catch_up();
        core.tell_consumers();
        self.finish(core);
    }

    /// Has the handlers of a function found in a large network too.
    pub(super) fn seek(&self, function: Digest) {
        let mut core = self.core.lock();
        if core.consumers.seek(function) && core.in_crowd {
            core.tell_consumers();
        }
        self.finish(core);
    }

    /// Takes one [`State::seek`] back.
    pub(super) fn seek_no_more(&self, function: &Digest) {
        let mut core = self.core.lock();
        if core.consumers.seek_no_more(function) && core.in_crowd {
            core.tell_consumers();
        }
        self.finish(core);
    }

    pub(super) fn has_left(&self) -> bool {
        self.core.lock().left
    }

    /// The local entry as it is now, published or not yet.
    pub(super) fn me(&self) -> Arc<SignedPeerEntry> {
        Arc::clone(self.core.lock().local.signed())
    }

    /// Feeds a signed entry; whether it replaced what was known.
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
        core.news.push(Change::Inserted { entry, is_new });
        self.finish(core);
        true
    }

    /// Removes a peer, signed or not.
    pub(super) fn remove(&self, peer: &PeerId) -> bool {
        let mut core = self.core.lock();
        let removed = if core.view.remove_unsigned(peer) {
            core.told_rtts.remove(peer);
            core.view_changed = true;
            core.news.push(Change::Departed(*peer));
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

    /// Removes all unsigned entries.
    pub(super) fn clear_unsigned(&self) -> bool {
        let mut core = self.core.lock();
        let removed = core.view.clear_unsigned();
        core.view_changed |= !removed.is_empty();
        for peer in &removed {
            core.told_rtts.remove(peer);
            core.news.push(Change::Departed(*peer));
        }
        self.finish(core);
        !removed.is_empty()
    }

    /// Compares the catalog with a peer's; resolves with whether that worked.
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

    pub(super) fn snapshot(&self) -> Catalog {
        self.watch.borrow().clone()
    }

    pub(super) fn knows(&self, peer: &PeerId) -> bool {
        self.watch.borrow().get_signed(peer).is_some()
    }

    /// Whether a peer hears of the catalog's changes: it is in the catalog, or everybody does.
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

    /// Has the driver ask a peer to become a gossip neighbour.
    pub(super) fn want_neighbor(&self, peer: PeerId) {
        let mut core = self.core.lock();
        core.actions.push_back(Action::Join(peer));
        self.finish(core);
    }

    /// Resolves when the driver has handed on what it was given to do until now, or has ended.
    pub(super) fn handed_on(&self) -> oneshot::Receiver<()> {
        let (done, handed_on) = oneshot::channel();
        let mut core = self.core.lock();
        core.actions.push_back(Action::Acknowledge(done));
        self.finish(core);
        handed_on
    }

    /// A broadcast as a message to one peer; `None` for what is no broadcast.
    pub(super) fn as_direct(&self, gossip: &Bytes) -> Option<Bytes> {
        let gossip = catalog::Gossip::from_versioned(gossip, self.limits.entry_bytes).ok()?;
        catalog::Message::Direct(gossip).to_versioned().ok()
    }

    /// The local entry as a broadcast, if it fits one; a larger one is found by comparisons.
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
        self.look_at_clock(core);
        core.machine
            .handle(self.clock.now(), input, &mut core.outputs);
        while let Some(output) = core.outputs.pop_front() {
            self.apply(core, output);
        }
        if core.machine.is_in_crowd() != core.in_crowd {
            core.in_crowd = core.machine.is_in_crowd();
            let nodes = core.machine.network_size();
            if core.in_crowd {
                tracing::info!(
                    "this network has about {nodes} nodes: this one keeps the entries of those that \
                     share a stream, function, group or tag with it, and of a few others"
                );
            } else {
                tracing::info!(
                    "this network has about {nodes} nodes, and this one keeps all entries"
                );
            }
            core.tell_consumers();
        }
        if let Some(peer) = measured {
            with_peer(&peer, |peer| core.look_at_rtt(&peer));
        }
        if let Some(entry) = core.verified.take_other_life() {
            self.read_other_life(core, &entry);
        }
    }

    /// Tells the machine if the wall clock was set, before it judges anything by its date, and has
    /// the local entry dated anew.
    fn look_at_clock(&self, core: &mut Core) {
        let epoch_ms = self.clock.epoch_ms();
        if epoch_ms.abs_diff(core.epoch_ms) <= 1_000 {
            return;
        }
        core.epoch_ms = epoch_ms;
        let wall = UnixMillis(unix_micros() / 1_000);
        core.machine
            .handle(self.clock.now(), Input::WallClock(wall), &mut core.outputs);
        let moved_ms = epoch_ms.saturating_sub(core.dated_epoch_ms);
        if moved_ms.saturating_abs() > REDATE_MS && !core.left {
            tracing::info!(
                "this machine's clock was set {} {}",
                rough(moved_ms.unsigned_abs()),
                if moved_ms > 0 { "ahead" } else { "back" }
            );
            core.dated_epoch_ms = epoch_ms;
            core.local.redate();
            schedule_publish(core);
        }
    }

    fn read_other_life(&self, core: &mut Core, entry: &PeerEntry) {
        let now = tokio::time::Instant::now();
        let reading = core.lives.read(entry, now);
        if let Some(other) = reading.name
            && !core.left
            && core.local.update(|entry| entry.naming_life(other))
        {
            schedule_publish(core);
        }
        if reading.name.is_some()
            && core.resumes
            && leads_elsewhere(entry.address(), core.local.signed().address())
        {
            core.actions
                .push_back(Action::Call(entry.address().clone()));
        }
        if reading.yields {
            core.actions.push_back(Action::Return(YIELD));
        }
        if let Some(shared) = reading.shared {
            self.key_is_shared(shared);
        }
    }

    fn apply(&self, core: &mut Core, output: Output) {
        match output {
            Output::Broadcast(bytes) => core.actions.push_back(Action::Broadcast(bytes)),
            Output::Send { peer, bytes } => {
                with_peer(&peer, |peer| {
                    core.actions.push_back(Action::Send { peer, bytes });
                });
            }
            Output::Probe { peer, nonce } => {
                with_peer(&peer, |peer| {
                    core.actions.push_back(Action::Probe { peer, nonce });
                });
            }
            Output::Event(event) => self.apply_event(core, event),
            Output::Synced(peer) => {
                self.metrics.syncs.increment(1);
                with_peer(&peer, |peer| end_sync(core, &peer, true));
            }
            Output::SyncFailed(peer) => with_peer(&peer, |peer| end_sync(core, &peer, false)),
            Output::Refused { from, reason } => {
                tracing::debug!(?from, %reason, "refused");
                self.metrics.refused(reason);
            }
            Output::Superseded(_)
                if core.left || core.quiet || core.lives.yields(tokio::time::Instant::now()) => {}
            Output::Superseded(version) => {
                core.local.supersede(version.into());
                schedule_publish(core);
            }
            Output::ClockDiffers { peer, theirs, ours } => {
                with_peer(&peer, |peer| {
                    self.attempts.clocks_differ(&peer, theirs, ours);
                    warn_of_clock(&peer, theirs, ours);
                });
            }
            // The vocabulary may grow; what is not known here needs no driver.
            _ => {}
        }
    }

    fn apply_event(&self, core: &mut Core, event: catalog::Event) {
        core.view_changed = true;
        match event {
            catalog::Event::Discovered(record) => {
                let entry = core.verified.take(&record.digest, &record.bytes);
                self.metrics.discovered.increment(1);
                core.news.push(Change::Discovered(Arc::clone(&entry)));
                core.actions.push_back(Action::Discovered);
                core.view.put_signed(entry);
            }
            catalog::Event::Updated(record) => {
                let entry = core.verified.take(&record.digest, &record.bytes);
                self.metrics.updated.increment(1);
                core.news.push(Change::Updated(Arc::clone(&entry)));
                core.view.put_signed(entry);
            }
            catalog::Event::Departed {
                peer,
                version,
                departure,
            } => {
                with_peer(&peer, |peer| {
                    tracing::debug!(peer = %peer.fmt_short(), ?departure, "departed");
                    core.view.remove_signed(&peer);
                    core.told_rtts.remove(&peer);
                    self.metrics.departed.increment(1);
                    core.news.push(Change::Departed(peer));
                    if departure == Departure::Farewell {
                        core.news.push(Change::Farewell(peer, version.into()));
                    }
                });
            }
            _ => {}
        }
    }

    /// Makes what changed under the lock visible.
    fn finish(&self, mut core: MutexGuard<'_, Core>) {
        core.verified.clear();
        if std::mem::take(&mut core.view_changed) {
            // The size counts this node.
            self.metrics
                .catalog_size
                .set(core.view.iter().count() as f64);
            self.watch.send_replace(core.view.clone());
        }
        core.news.tell();
        if std::mem::take(&mut core.rtts_changed) {
            self.rtts.send_replace(());
        }
        let wake = !core.actions.is_empty();
        drop(core);
        if wake {
            self.wake.notify_one();
        }
    }
}

impl Core {
    fn tell_consumers(&mut self) {
        let consumed = self.consumers.told(self.in_crowd);
        if !self.left && self.local.update(|entry| entry.consuming(consumed)) {
            schedule_publish(self);
        }
    }

    /// Has it told that a peer's round trip is known, forgotten, or not nearly what it was.
    fn look_at_rtt(&mut self, peer: &PeerId) {
        if self.view.get(peer).is_none() {
            return;
        }
        let told = self.told_rtts.get(peer).copied();
        let now = rtt(&self.machine, peer);
        match (told, now) {
            (None, None) => return,
            (Some(told), Some(now)) if told.abs_diff(now) <= told / 8 => return,
            (_, Some(now)) => self.told_rtts.insert(*peer, now),
            (Some(_), None) => self.told_rtts.remove(peer),
        };
        self.rtts_changed = true;
    }
}

fn warn_of_clock(peer: &PeerId, theirs: UnixMillis, ours: UnixMillis) {
    tracing::warn!(
        peer = %peer.fmt_short(),
        there = %date(theirs.0).format("%FT%TZ"),
        here = %date(ours.0).format("%FT%TZ"),
        "the peer's clock is {} {} this node's. One of them is wrong, and until it is set right the \
         two nodes do not find each other",
        rough(theirs.0.abs_diff(ours.0)),
        if theirs > ours { "ahead of" } else { "behind" }
    );
}

/// A duration, rounded, in the largest unit of which there are about two at least.
fn rough(ms: u64) -> String {
    let seconds = (ms + 500) / 1_000;
    let units = [
        (365 * 86_400, "years"),
        (86_400, "days"),
        (3_600, "hours"),
        (60, "minutes"),
    ];
    let fitting = units.into_iter().find(|(unit, _)| seconds >= 2 * unit);
    let (unit, name) = fitting.unwrap_or((1, "seconds"));
    format!("{} {name}", (seconds + unit / 2) / unit)
}

fn schedule_publish(core: &mut Core) {
    if !std::mem::replace(&mut core.publishing, true) {
        core.actions.push_back(Action::Publish(COALESCE));
    }
}

fn end_sync(core: &mut Core, peer: &PeerId, worked: bool) {
    for waiter in core.syncs.remove(peer).into_iter().flatten() {
        // Whoever asked may have stopped waiting.
        let _ = waiter.send(worked);
    }
}

fn rtt(machine: &catalog::Catalog<Keys>, peer: &PeerId) -> Option<Duration> {
    machine.rtt(&node_key(peer)).and_then(|rtt| rtt.smoothed())
}

/// Keys that the machine names were public keys when it learnt them; anything else is nobody.
fn with_peer(key: &NodeKey, then: impl FnOnce(PeerId)) {
    if let Some(peer) = peer_id(key) {
        then(peer);
    }
}

/// Entropy for the machine's jitter and choices.
fn seed() -> u64 {
    let random = Digest::random();
    let (seed, _) = random
        .as_bytes()
        .split_first_chunk()
        .expect("a digest is longer than a seed");
    u64::from_le_bytes(*seed)
}
