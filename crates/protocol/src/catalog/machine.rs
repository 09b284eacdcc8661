//! The [`Catalog`] state machine: input dispatch and timers.

use {
    super::{
        clocks::Clocks,
        crowd::PartialView,
        detector::{Detector, FEW_NODES},
        false_alarms::FalseAlarms,
        io::{
            Config, ConfigError, Counters, Departure, Event, Input, LinkLoss, Output, Outputs,
            Refusal,
        },
        message::{Gossip, Message},
        pulls::Pulls,
        receive::Route,
        rtt::Rtt,
        store::{Latest, Merged, Slot, Store},
        sync::Syncs,
        types::{Announcement, Authority, Farewell, NodeKey, Record, Suspicion, Version},
        unproven::Unproven,
    },
    bytes::Bytes,
    core::time::Duration,
    mosaik_primitives::{
        codec::Versioned,
        lag::Lag,
        prng::Prng,
        time::{Instant, UnixMillis},
    },
    std::collections::BTreeSet,
};

/// Minimum interval between broadcasts of this node's entry. Changes in between are coalesced.
const BROADCAST_EVERY: Duration = Duration::from_millis(100);
/// Suspicions are refuted at most this often.
const REFUTE_EVERY: Duration = Duration::from_millis(200);
/// A tick may be this late before the node counts as stalled.
const STALL_THRESHOLD: Duration = Duration::from_millis(50);
/// Target announcements per second of all nodes together. In large networks, each announces less.
const ANNOUNCEMENTS_PER_S: f64 = 14.0;
/// Periodic announcements are broadcast in networks of up to this many nodes.
const SMALL_NETWORK_NODES: usize = 64;
const MAX_DIRECT_LEAVES: usize = 16;
/// Maximum number of peers that get a refutation as a direct reply, besides the broadcast.
const MAX_DIRECT_REFUTATIONS: usize = 8;

#[derive(Debug)]
struct Refutation {
    due: Instant,
    /// Peers that sent the suspicion directly. They get the refutation directly too, because its
    /// broadcast may not reach them.
    to: BTreeSet<NodeKey>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// Confirms that this node is alive.
    Alive,
    /// Refutes a suspicion by incrementing the incarnation.
    Refuted,
}

/// The catalog of peers of one node. See the module's documentation.
#[derive(Debug)]
pub struct Catalog<A> {
    pub(super) config: Config,
    pub(super) authority: A,
    pub(super) store: Store,
    pub(super) detector: Detector,
    pub(super) pulls: Pulls,
    pub(super) unproven: Unproven,
    pub(super) syncs: Syncs,
    pub(super) clocks: Clocks,
    pub(super) prng: Prng,
    pub(super) counters: Counters,
    pub(super) links: BTreeSet<NodeKey>,
    pub(super) view: PartialView,
    epoch: UnixMillis,
    /// Total time for which this node was stalled, for example by CPU starvation.
    stalled: Duration,
    lag: Lag,
    pub(super) false_alarms: FalseAlarms,
    planned: Instant,
    next_announcement: Instant,
    pub(super) broadcast_due: Option<Instant>,
    pub(super) last_broadcast: Option<Instant>,
    refutation: Option<Refutation>,
    last_refutation: Option<Instant>,
    left: bool,
    /// When this node published its entry, if that is idle.
    pub(super) idle_since: Option<Instant>,
}

impl<A: Authority> Catalog<A> {
    /// Creates an empty catalog. The first [`Input::Publish`] adds this node's own entry.
    pub fn new(now: Instant, config: Config, authority: A) -> Result<Self, ConfigError> {
        config.validate()?;
        let mut prng = Prng::new(config.seed);
        Ok(Self {
            store: Store::new(&config),
            detector: Detector::new(&config),
            pulls: Pulls::new(config.pulls),
            unproven: Unproven::default(),
            syncs: Syncs::new(now, &mut prng),
            clocks: Clocks::default(),
            prng,
            authority,
            counters: Counters::default(),
            links: BTreeSet::new(),
            view: PartialView::new(config.secret, config.limits.crowd_above),
            epoch: config.epoch,
            stalled: Duration::ZERO,
            lag: Lag::default(),
            false_alarms: FalseAlarms::default(),
            planned: Instant::FAR_FUTURE,
            next_announcement: Instant::FAR_FUTURE,
            broadcast_due: None,
            last_broadcast: None,
            refutation: None,
            last_refutation: None,
            left: false,
            idle_since: None,
            config,
        })
    }

    /// Handles one input, then runs all timers that are due at `now`.
    ///
    /// `now` must never decrease between calls.
    pub fn handle(&mut self, now: Instant, input: Input, out: &mut Outputs) {
        self.account_for_stall(now);
        match input {
            Input::Tick => {}
            Input::WallClock(wall) => self.set_clock(now, wall),
            Input::Publish(bytes) => self.publish(now, bytes, out),
            Input::Leave => self.leave(now, out),
            Input::Feed(bytes) => self.feed(now, &bytes, out),
            Input::Remove(peer) => self.set_down(now, &peer, Departure::Removed, out),
            Input::SyncWith(peer) => self.request_sync(now, peer, out),
            Input::Gossip { from, bytes } => {
                self.heard(now, from, out);
                match Gossip::from_versioned(&bytes, self.config.max_gossip_bytes()) {
                    Ok(gossip) => self.receive(now, Route::broadcast(from), gossip, out),
                    Err(_) => self.refuse(Some(from), Refusal::Message, out),
                }
            }
            Input::Message { from, bytes } => {
                self.heard(now, from, out);
                match Message::from_versioned(&bytes, self.max_message_bytes()) {
                    Ok(message) => self.receive_message(now, from, message, out),
                    Err(_) => self.refuse(Some(from), Refusal::Message, out),
                }
            }
            Input::Unreachable(peer) => {
                self.pulls.unreachable(self.running(now), &peer);
                self.sync_unreachable(&peer, out);
                self.sample_unreachable(&peer, out);
            }
            Input::LinkUp(peer) => self.link_up(now, peer, out),
            Input::LinkDown { peer, loss } => {
                self.links.remove(&peer);
                if !self.store.up().contains_key(&peer) {
                    self.detector.forget(&peer);
                } else if loss == LinkLoss::Lost {
                    self.detector.probe_now(self.running(now), peer);
                } else {
                    self.detector.disconnected(self.running(now), &peer);
                }
            }
            Input::Silent(peer) => {
                if self.store.up().contains_key(&peer) {
                    self.detector.probe_now(self.running(now), peer);
                }
            }
            Input::ProbeAck { peer, nonce } => {
                let running = self.running(now);
                self.answered_after(now, peer, self.detector.unanswered_for(running, &peer));
                self.detector.ack(running, peer, nonce, &mut self.prng);
                self.heard(now, peer, out);
            }
            Input::Heard(peer) => self.heard(now, peer, out),
            Input::RttSample { peer, rtt } => {
                self.answered_after(now, peer, rtt);
                self.detector.sample(peer, rtt);
            }
        }
        self.run_due(now, out);
        self.planned = self.plan(now);
    }

    /// Returns when the next [`Input::Tick`] is due. Any input can change this deadline.
    pub const fn next_deadline(&self) -> Instant {
        self.planned
    }

    /// Returns the entry of a visible peer or of this node.
    pub fn get(&self, peer: &NodeKey) -> Option<&Record> {
        self.store.up().get(peer).map(|slot| &slot.record)
    }

    /// Iterates over the visible entries in key order, including this node's.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Record> {
        self.store.up().values().map(|slot| &slot.record)
    }

    /// Returns the number of visible entries, including this node's.
    pub fn len(&self) -> usize {
        self.store.up().len()
    }

    /// Returns whether the catalog has no visible entries, not even this node's.
    pub fn is_empty(&self) -> bool {
        self.store.up().is_empty()
    }

    /// Returns the timestamp of a visible peer's latest announcement, by that peer's clock.
    pub fn last_announced(&self, peer: &NodeKey) -> Option<UnixMillis> {
        self.store.up().get(peer).map(|slot| slot.latest.issued)
    }

    /// Returns the round-trip time to a peer, if it has been measured.
    pub fn rtt(&self, peer: &NodeKey) -> Option<Rtt> {
        self.detector.rtt(peer)
    }

    /// Returns the counters accumulated since the catalog was created.
    pub fn counters(&self) -> Counters {
        Counters {
            pulls: self.pulls.asked,
            pulls_dropped: self.pulls.dropped,
            tombstones_dropped: self.store.tombstones_dropped,
            evicted: self.store.evicted,
            ..self.counters
        }
    }

    /// Returns the maximum size of an [`Output::Send`]. A larger [`Input::Message`] is refused.
    pub fn max_message_bytes(&self) -> usize {
        self.config.max_message_bytes()
    }

    pub(super) fn wall(&self, now: Instant) -> UnixMillis {
        UnixMillis(self.epoch.0.saturating_add(now.as_millis()))
    }

    fn set_clock(&mut self, now: Instant, wall: UnixMillis) {
        if wall < self.wall(now) {
            self.store.clock_was_set_back(wall);
        }
        self.epoch = UnixMillis(wall.0 - now.as_millis().min(wall.0));
        self.clocks.clear();
        // Sync soon, to fetch any entries that were refused for their timestamps before the clock
        // was changed.
        self.syncs.hurry(now);
    }

    pub(super) const fn has_left(&self) -> bool {
        self.left
    }

    /// Returns `now` on a clock that stops while this process is stalled, e.g. by CPU starvation.
    pub(super) fn running(&self, now: Instant) -> Instant {
        Instant::ZERO + now.since(Instant::ZERO).saturating_sub(self.stalled)
    }

    fn account_for_stall(&mut self, now: Instant) {
        if now >= self.planned {
            self.lag.woke(self.planned, now);
        }
        self.detector.grace = self.lag.grace(now) + self.false_alarms.grace(now);
        if now > self.planned + STALL_THRESHOLD {
            self.stalled += now.since(self.planned + STALL_THRESHOLD);
        }
    }

    /// Counts a late answer as a false alarm, before the suspicion is flooded. Few nodes cannot overload
    /// each other with floods.
    fn answered_after(&mut self, now: Instant, peer: NodeKey, delay: Duration) {
        if delay > self.config.suspect_after && self.len() > FEW_NODES && self.get(&peer).is_some()
        {
            self.false_alarms.record(now, peer);
        }
    }

    /// Records that `peer` is alive. If it is suspected or down, notifies it so that it can refute.
    fn heard(&mut self, now: Instant, peer: NodeKey, out: &mut Outputs) {
        let running = self.running(now);
        self.answered_after(now, peer, self.detector.unanswered_for(running, &peer));
        self.detector.heard(running, peer, &mut self.prng);
        if !self.left {
            self.notify_suspect(peer, out);
            self.notify_down_peer(now, peer, out);
        }
    }

    pub(super) fn own(&self) -> Option<&Slot> {
        self.store.up().get(&self.config.me)
    }

    pub(super) fn refuse(&mut self, from: Option<NodeKey>, reason: Refusal, out: &mut Outputs) {
        self.counters.count(reason);
        // Duplicate, outdated and irrelevant gossip is normal, so count it without reporting it.
        let is_usual = matches!(
            reason,
            Refusal::Superseded | Refusal::Departed | Refusal::OfNoInterest
        );
        if !is_usual {
            out.push_back(Output::Refused { from, reason });
        }
    }

    pub(super) fn send(&self, peer: NodeKey, message: &Message, out: &mut Outputs) {
        let bytes = message.to_versioned().expect("messages are plain data");
        assert!(
            bytes.len() <= self.max_message_bytes(),
            "message exceeds the size limit"
        );
        out.push_back(Output::Send { peer, bytes });
    }

    /// Broadcasts `gossip`. Does nothing in a large network, where few nodes would need it.
    fn spread(&self, gossip: &Gossip, out: &mut Outputs) {
        if !self.view.is_on {
            Self::broadcast(gossip, out);
        }
    }

    pub(super) fn broadcast(gossip: &Gossip, out: &mut Outputs) {
        out.push_back(Output::Broadcast(
            gossip.to_versioned().expect("gossip is plain data"),
        ));
    }

    /// Sends `gossip` about a peer directly to this node's ring neighbours.
    ///
    /// Receivers forward gossip that is new to them, so it spreads along the rings. This
    /// complements the broadcast overlay, which is slow to route around dead nodes.
    pub(super) fn flood(
        &self,
        from: Option<NodeKey>,
        about: &NodeKey,
        gossip: &Gossip,
        out: &mut Outputs,
    ) {
        let mut to = self.watched();
        to.extend(self.watchers());
        to.retain(|peer| peer != about && Some(*peer) != from && self.concerns(about, peer));
        for peer in to {
            self.send(peer, &Message::Direct(gossip.clone()), out);
        }
    }

    fn publish(&mut self, now: Instant, bytes: Bytes, out: &mut Outputs) {
        let head = match self.authority.inspect(&bytes) {
            Ok(head) => head,
            Err(fault) => return self.refuse(None, fault.into(), out),
        };
        let newer = self
            .own()
            .is_none_or(|own| own.record.version < head.version);
        if head.peer != self.config.me || !newer {
            return self.refuse(None, Refusal::NotMine, out);
        }
        let first = self.own().is_none();
        let topics = self.authority.topics(&bytes);
        let is_idle = self.authority.is_idle(&bytes);
        let latest = Latest::of_entry(head.issued);
        match self.store.admit(
            self.wall(now),
            Record::new(head, bytes).about(topics),
            latest,
        ) {
            Ok(_) => {
                self.left = false;
                self.idle_since = is_idle.then_some(now);
                if self.view.is_on {
                    self.update_rings();
                }
                if first {
                    self.detector.rings.insert(self.config.me);
                    self.detector.members_changed = true;
                }
                self.schedule_announcement(now);
                let earliest = self
                    .last_broadcast
                    .map_or(now, |last| last + BROADCAST_EVERY);
                self.broadcast_due.get_or_insert(earliest);
            }
            Err(reason) => self.refuse(None, reason, out),
        }
    }

    fn leave(&mut self, now: Instant, out: &mut Outputs) {
        let Some(own) = self.own() else { return };
        let (peer, version) = (self.config.me, own.record.version);
        // Date the leave message no earlier than the last announcement. If a peer refused that
        // announcement for being dated in the future, it will then refuse the leave message too.
        let issued = self.wall(now).max(own.latest.issued);
        let text = Farewell::statement(&self.config.network, &peer, version, issued);
        let signature = self.authority.sign(&text);
        let farewell = Gossip::Farewell(Farewell {
            peer,
            version,
            issued,
            signature,
        });
        self.spread(&farewell, out);
        let mut recipients = self.watchers();
        recipients.extend(self.links.iter().copied().take(MAX_DIRECT_LEAVES));
        for peer in recipients.into_iter().take(MAX_DIRECT_LEAVES) {
            self.send(peer, &Message::Direct(farewell.clone()), out);
        }
        self.left = true;
        self.broadcast_due = None;
        self.refutation = None;
        self.next_announcement = Instant::FAR_FUTURE;
    }

    fn link_up(&mut self, now: Instant, peer: NodeKey, out: &mut Outputs) {
        if self.links.len() >= self.config.limits.connections || peer == self.config.me {
            return;
        }
        let is_new = self.links.insert(peer) && !self.view.is_on;
        if is_new && !self.store.up().contains_key(&peer) && !self.left {
            self.open_sync(now, peer, false, out);
        }
    }

    /// Signs and stores a new announcement of this node's entry. A refutation increments the
    /// incarnation.
    pub(super) fn announce(&mut self, now: Instant, purpose: Purpose) -> Option<Announcement> {
        let wall = self.wall(now);
        let own = self.own()?;
        let (peer, version, digest) = (own.record.peer, own.record.version, own.record.digest);
        let issued = UnixMillis(wall.0.max(own.latest.issued.0 + 1));
        let incarnation = match purpose {
            Purpose::Alive => own.latest.incarnation,
            // Cannot overflow: only this node's own rate-limited refutations increment it.
            Purpose::Refuted => own.latest.incarnation + 1,
        };
        let network = &self.config.network;
        let text = Announcement::statement(network, &peer, version, &digest, issued, incarnation);
        let signature = self.authority.sign(&text);
        let announcement = Announcement {
            peer,
            version,
            digest,
            issued,
            incarnation,
            signature,
        };
        let refreshed = self.store.refresh(&peer, Latest::of(&announcement));
        assert_eq!(
            refreshed,
            Ok(Merged::Refreshed),
            "this node's new announcement must be its latest"
        );
        Some(announcement)
    }

    /// Signs the periodic announcement. Peers normally receive it through catalog comparisons.
    ///
    /// It is also broadcast if the previous one is so old that peers may have purged this node.
    /// In a small network it is broadcast too, in case peers use a shorter `purge_after`.
    fn announce_alive(&mut self, now: Instant, out: &mut Outputs) {
        let before = self.own().map(|own| own.latest.issued);
        let Some(announcement) = self.announce(now, Purpose::Alive) else {
            return;
        };
        let silence = before.map_or(0, |before| announcement.issued.0.saturating_sub(before.0));
        let may_be_purged = u128::from(silence) >= self.config.purge_after.as_millis();
        if self.view.is_on {
            if may_be_purged {
                self.view.call_at(now);
            }
        } else if may_be_purged
            || (self.len() <= SMALL_NETWORK_NODES && !self.announces_quietly(now))
        {
            Self::broadcast(&Gossip::Announcement(announcement), out);
        }
    }

    fn schedule_announcement(&mut self, now: Instant) {
        let fair = Duration::from_secs_f64(self.len() as f64 / ANNOUNCEMENTS_PER_S);
        let stretched = fair.min(self.config.purge_after / 4);
        let interval = self.config.announce_interval.max(stretched);
        let jitter = f64::from(self.config.announce_jitter);
        self.next_announcement = now + self.prng.jittered(interval, jitter);
    }

    /// Broadcasts this node's entry, or an announcement if the entry is too large for gossip.
    fn broadcast_own(&mut self, now: Instant, out: &mut Outputs) {
        if self.view.is_on {
            return self.publish_change(now, out);
        }
        if let Some(gossip) = self.own_gossip(now) {
            Self::broadcast(&gossip, out);
        }
    }

    /// Returns this node's entry, or a new announcement if the entry is too large for gossip.
    pub(super) fn own_gossip(&mut self, now: Instant) -> Option<Gossip> {
        let bytes = &self.own()?.record.bytes;
        if self.config.fits_gossip(bytes.len()) {
            Some(Gossip::Entry(bytes.clone()))
        } else {
            self.announce(now, Purpose::Alive).map(Gossip::Announcement)
        }
    }

    /// Schedules a rate-limited refutation of a suspicion about this node.
    pub(super) fn refute(&mut self, now: Instant, from: Option<NodeKey>) {
        if self.left {
            return;
        }
        let earliest = self.last_refutation.map_or(now, |last| last + REFUTE_EVERY);
        let refutation = self.refutation.get_or_insert_with(|| Refutation {
            due: earliest.max(now),
            to: BTreeSet::new(),
        });
        if refutation.to.len() < MAX_DIRECT_REFUTATIONS {
            refutation.to.extend(from);
        }
    }

    /// Sends `peer` the pending suspicion about it, if any, so that it can refute it.
    pub(super) fn notify_suspect(&mut self, peer: NodeKey, out: &mut Outputs) {
        if let Some(report) = self.detector.take_notification(&peer) {
            self.send(peer, &Message::Direct(Gossip::Suspicion(report)), out);
        }
    }

    fn set_down(&mut self, now: Instant, peer: &NodeKey, departure: Departure, out: &mut Outputs) {
        if *peer == self.config.me {
            return;
        }
        if let Some(version) = self.store.set_down(self.wall(now), peer) {
            self.departed(*peer, version, departure, out);
        }
    }

    pub(super) fn departed(
        &mut self,
        peer: NodeKey,
        version: Version,
        departure: Departure,
        out: &mut Outputs,
    ) {
        self.counters.departed += 1;
        self.counters.down += u64::from(departure == Departure::Down);
        self.detector.forget(&peer);
        self.view.departed(&peer);
        self.detector.rings.remove(peer);
        self.detector.members_changed = true;
        out.push_back(Output::Event(Event::Departed {
            peer,
            version,
            departure,
        }));
    }

    /// Creates a signed report that the peer in `slot` does not respond.
    pub(super) fn suspicion_of(&self, slot: &Slot) -> Suspicion {
        let (peer, version) = (slot.record.peer, slot.record.version);
        let (incarnation, reporter) = (slot.latest.incarnation, self.config.me);
        let network = &self.config.network;
        let text = Suspicion::statement(network, &peer, version, incarnation, &reporter);
        Suspicion {
            peer,
            version,
            incarnation,
            reporter,
            signature: self.authority.sign(&text),
        }
    }

    fn run_due(&mut self, now: Instant, out: &mut Outputs) {
        if self.broadcast_due.is_some_and(|due| due <= now) {
            self.broadcast_due = None;
            self.last_broadcast = Some(now);
            self.broadcast_own(now, out);
        }
        if let Some(refutation) = self.refutation.take_if(|refutation| refutation.due <= now) {
            self.last_refutation = Some(now);
            self.counters.refutations += 1;
            if let Some(announcement) = self.announce(now, Purpose::Refuted) {
                let gossip = Gossip::Announcement(announcement);
                self.spread(&gossip, out);
                self.flood(None, &self.config.me, &gossip, out);
                for peer in refutation.to {
                    self.send(peer, &Message::Direct(gossip.clone()), out);
                }
            }
        }
        if self.next_announcement <= now {
            self.announce_alive(now, out);
            self.schedule_announcement(now);
        }
        while let Some((peer, visible)) = self.store.purge_one(self.wall(now)) {
            if let Some(version) = visible {
                // In a large network, this node receives announcements only from peers on its
                // failure detection rings. Any other peer may be alive, so do not call it silent.
                let departure = if self.view.is_on && !self.detector.rings.contains(&peer) {
                    Departure::Stranger
                } else {
                    Departure::Silent
                };
                self.departed(peer, version, departure, out);
            }
        }
        if !self.left {
            self.run_partial_view(now, out);
            self.run_detector(now, out);
            self.run_syncs(now, out);
        }
        for from in self.unproven.expired(now) {
            self.refuse(from, Refusal::Unannounced, out);
        }
        for (source, requests) in self.pulls.ready(self.running(now)) {
            self.send(source, &Message::Pull(requests), out);
        }
    }

    fn run_detector(&mut self, now: Instant, out: &mut Outputs) {
        let running = self.running(now);
        if self.detector.members_changed {
            self.update_shared_topics();
            let is_idle = |peer: &NodeKey| {
                self.get(peer)
                    .is_some_and(|it| self.authority.is_idle(&it.bytes))
            };
            let targets = self
                .watched()
                .into_iter()
                .map(|peer| (peer, is_idle(&peer)))
                .collect();
            self.detector
                .retarget(running, &targets, &self.links, &mut self.prng);
        }
        for (peer, nonce) in self.detector.probe(running, &mut self.prng) {
            out.push_back(Output::Probe { peer, nonce });
        }
        for peer in self.detector.silent(running) {
            let Some(slot) = self.store.up().get(&peer) else {
                continue;
            };
            let suspicion = self.suspicion_of(slot);
            let is_corroborated = self.detector.reporters(&peer) >= 3;
            self.detector.suspect(running, &suspicion);
            self.counters.suspicions += 1;
            if !is_corroborated {
                self.spread(&Gossip::Suspicion(suspicion), out);
                self.flood(None, &peer, &Gossip::Suspicion(suspicion), out);
                self.send(peer, &Message::Direct(Gossip::Suspicion(suspicion)), out);
            }
        }
        // Repeat, because removing a peer can lower the number of reports that are needed to
        // declare another peer dead.
        loop {
            let decided = self.detector.decided(running);
            if decided.is_empty() {
                break;
            }
            for peer in decided {
                self.set_down(now, &peer, Departure::Down, out);
            }
        }
    }

    fn plan(&self, now: Instant) -> Instant {
        let epoch = self.epoch;
        let purge = self.store.next_purge().map_or(Instant::FAR_FUTURE, |wall| {
            Instant::ZERO + Duration::from_millis(wall.0.saturating_sub(epoch.0))
        });
        let active = if self.left {
            Instant::FAR_FUTURE
        } else {
            let detection = self.detector.next_deadline();
            // The clock of `detector` and `pulls` stops while this process is stalled. Adding
            // `stalled` converts their deadlines to real time.
            let others = self.syncs.next_deadline().min(self.view.next_deadline());
            (detection + self.stalled).min(others)
        };
        [
            purge,
            active,
            self.next_announcement,
            self.pulls.next_deadline(self.running(now)) + self.stalled,
            self.unproven.next_deadline(),
            self.broadcast_due.unwrap_or(Instant::FAR_FUTURE),
            self.refutation
                .as_ref()
                .map_or(Instant::FAR_FUTURE, |refutation| refutation.due),
        ]
        .into_iter()
        .min()
        .expect("the list of deadlines is not empty")
    }
}
