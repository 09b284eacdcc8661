//! Partial views, for networks too large for every node to keep every entry.
//!
//! A network of more than `Limits::crowd_above` nodes is called a *crowd*. In it, a node keeps only
//! the entries of:
//! - its **topic peers**, which share a topic with it. They behave like a small network: they
//!   monitor each other, forward changes and compare catalogs;
//! - the **landmarks**, which are the same for all nodes (see `scope`);
//! - a **random sample** of other peers, which keeps the network connected if all topic peers fail.
//!   The sample holds the live peers with the lowest keyed hashes seen so far. The key is secret,
//!   so an attacker cannot bias the choice (Bortnikov et al., "Brahms: Byzantine Resilient Random
//!   Membership Sampling", 2009).
//!
//! A node that gains a topic broadcasts its entry to the whole network; this is a **call**. Its
//! topic peers store the entry, and a few of them start a comparison to send it their entries.
//! Finding peers is therefore as fast as in a small network, and needs no directory of topics.
//! Other changes go to topic peers only.

use {
    super::{
        io::{Departure, Outputs, Refusal},
        machine::{Catalog, Purpose},
        message::{Carried, Gossip, Item, Message, Range, RangeContent, Request},
        rings::RINGS,
        scope::{common, landmark_position, share},
        store::Slot,
        types::{Authority, NodeKey, Record, Topic},
    },
    core::time::Duration,
    mosaik_primitives::{Digest, backoff::Backoff, time::Instant},
    std::{
        collections::{BTreeMap, BTreeSet, VecDeque},
        ops::Bound::{Excluded, Unbounded},
    },
};

const MAX_SAMPLE: usize = 16;
/// Number of sampled peers that a node regularly syncs with, to keep the network connected.
const SAMPLE_PARTNERS: usize = 3;
/// How many entries from outside the partial view are cached. They are sent to joining
/// nodes, which need some peers to start with.
const MAX_RECENT: usize = 64;
/// Maximum number and total size of the sample entries sent to one joining node.
const MAX_SEED_ENTRIES: usize = 24;
const MAX_SEED_BYTES: usize = 24 << 10;
/// Rate limit for topic broadcasts: at most this many per `CALL_WINDOW`.
const MAX_CALLS: usize = 8;
const CALL_WINDOW: Duration = Duration::from_mins(4);
/// Bounds of the backoff with which a node repeats the broadcast of its topics. Early
/// repeats help if the node had no gossip neighbours at first. Late repeats let peers find
/// each other again after a long partition.
const CALL_BACKOFF_MIN: Duration = Duration::from_secs(3);
const CALL_BACKOFF_MAX: Duration = Duration::from_hours(1);
/// A broadcast of this node's entry is assumed to have reached the network after this long.
const DELIVERED_AFTER: Duration = Duration::from_secs(10);
/// Limits the replies to a node's broadcast of its topics. A peer replies only if it
/// monitors that node on one of the failure detector's first `ANSWERING_RINGS` hash rings.
/// Using more than one ring ensures a reply even if one such peer is dead.
const ANSWERING_RINGS: usize = 2;
const MAX_CALL_TOPICS: usize = 512;

/// The state with which a node maintains its partial view of a large network.
#[derive(Debug)]
pub(super) struct PartialView {
    pub(super) is_on: bool,
    /// Whether a peer has sent `CompareShared`, which implies that the network is large. This node
    /// checks that claim against its own size estimate before it switches to a partial view.
    is_claimed: bool,
    secret: Digest,
    max_sample: usize,
    sample: BTreeMap<u64, NodeKey>,
    /// The key in `sample` of the peer that was refreshed last. The next refresh starts after it.
    asked: u64,
    /// Peers that the program added with `Input::Feed`. They are kept regardless of their topics.
    fed: BTreeSet<NodeKey>,
    recent: VecDeque<(NodeKey, Carried)>,
    /// This node's topics that at least one known peer shares.
    shared_topics: Vec<Topic>,
    /// This node's topics that have already been broadcast.
    called: BTreeSet<Topic>,
    /// Whether this node must broadcast its topics at `next_call`. If `false`, the next
    /// broadcast is only a periodic repeat, which may be skipped.
    must_call: bool,
    calls: VecDeque<Instant>,
    next_call: Instant,
    backoff: Backoff,
    next_round: Instant,
}

impl PartialView {
    pub(super) fn new(secret: Digest, crowd_above: usize) -> Self {
        Self {
            is_on: false,
            is_claimed: false,
            secret,
            max_sample: (crowd_above / 8).clamp(2, MAX_SAMPLE),
            sample: BTreeMap::new(),
            asked: 0,
            fed: BTreeSet::new(),
            recent: VecDeque::new(),
            shared_topics: Vec::new(),
            called: BTreeSet::new(),
            must_call: false,
            calls: VecDeque::new(),
            next_call: Instant::FAR_FUTURE,
            backoff: Backoff::new(CALL_BACKOFF_MIN, CALL_BACKOFF_MAX),
            next_round: Instant::FAR_FUTURE,
        }
    }

    pub(super) fn next_deadline(&self) -> Instant {
        if self.is_on {
            self.next_round.min(self.next_call)
        } else if self.is_claimed {
            self.next_call
        } else {
            Instant::FAR_FUTURE
        }
    }

    fn rank(&self, peer: &NodeKey) -> u64 {
        let hash = Digest::from_parts(&[self.secret.as_bytes(), &peer.0]);
        let bytes = hash.as_bytes().first_chunk();
        u64::from_le_bytes(*bytes.expect("a digest has 32 bytes"))
    }

    fn would_sample(&self, peer: &NodeKey) -> bool {
        let last = self.sample.last_key_value();
        self.sample.len() < self.max_sample
            || last.is_some_and(|(last, _)| self.rank(peer) <= *last)
    }

    fn add_to_sample(&mut self, peer: NodeKey) -> Option<NodeKey> {
        self.sample.insert(self.rank(&peer), peer);
        if self.sample.len() <= self.max_sample {
            return None;
        }
        self.sample.pop_last().map(|(_, peer)| peer)
    }

    pub(super) fn departed(&mut self, peer: &NodeKey) {
        self.sample.remove(&self.rank(peer));
        self.fed.remove(peer);
    }

    /// Records whether `peer`, which the application supplied, is in the catalog (`is_in`).
    /// Such a peer is kept in the partial view regardless of its topics.
    pub(super) fn fed(&mut self, peer: NodeKey, is_in: bool) {
        if is_in {
            self.fed.insert(peer);
        } else {
            self.fed.remove(&peer);
        }
    }

    /// Returns the next peer whose entry should be refreshed, cycling through `sample` in order.
    fn next_to_ask(&mut self) -> Option<NodeKey> {
        let mut later = self.sample.range((Excluded(self.asked), Unbounded));
        let next = later.next().or_else(|| self.sample.first_key_value());
        let (rank, peer) = next?;
        self.asked = *rank;
        Some(*peer)
    }

    pub(super) fn call_at(&mut self, when: Instant) {
        self.must_call = true;
        self.next_call = self.next_call.min(when);
    }

    /// Returns the earliest time at which the rate limit allows another topic broadcast.
    fn may_call(&self) -> Instant {
        match self.calls.front() {
            Some(first) if self.calls.len() >= MAX_CALLS => *first + CALL_WINDOW,
            _ => Instant::ZERO,
        }
    }
}

impl<A: Authority> Catalog<A> {
    /// Returns whether the network is so large that this node keeps only a partial view: the peers
    /// that share a topic with it, and a few others.
    pub const fn is_in_crowd(&self) -> bool {
        self.view.is_on
    }

    /// Returns an estimate of the number of nodes in the network.
    pub fn network_size(&self) -> usize {
        self.store.network_size()
    }

    pub(super) fn own_topics(&self) -> &[Topic] {
        self.own().map_or(&[], |own| &own.record.topics)
    }

    fn topics_of(&self, peer: &NodeKey) -> &[Topic] {
        let slot = self.store.slot(peer);
        slot.map_or(&[], |slot| &slot.record.topics)
    }

    fn is_topic_peer(&self, topics: &[Topic]) -> bool {
        share(self.own_topics(), topics)
    }

    /// Returns whether `peer` belongs on this node's failure detection rings.
    pub(super) fn belongs_on_rings(&self, peer: &NodeKey) -> bool {
        !self.view.is_on || self.is_topic_peer(self.topics_of(peer))
    }

    fn keeps(&self, peer: &NodeKey, topics: &[Topic]) -> bool {
        *peer == self.config.me
            || self.is_topic_peer(topics)
            || self.view.fed.contains(peer)
            || self.view.sample.contains_key(&self.view.rank(peer))
            || landmark_position(peer) <= self.store.last_landmark()
    }

    pub(super) fn should_store(&self, record: &Record) -> bool {
        let peer = &record.peer;
        !self.view.is_on || self.view.would_sample(peer) || self.keeps(peer, &record.topics)
    }

    /// Returns whether to request an entry that a peer listed in a comparison limited to
    /// `topics`. If this node has none of those topics, it requests only the entries of
    /// landmarks, the few peers that every node keeps.
    pub(super) fn may_keep(&self, topics: Option<&[Topic]>, item: &Item) -> bool {
        topics.is_none_or(|topics| self.is_topic_peer(topics))
            || landmark_position(&item.peer) <= self.store.last_landmark()
    }

    /// Returns the peers that this node monitors.
    pub(super) fn watched(&self) -> BTreeSet<NodeKey> {
        let (rings, me) = (&self.detector.rings, self.config.me);
        if self.view.is_on {
            let of = |peer: &NodeKey| self.topics_of(peer);
            rings.monitored_in_each(me, &self.view.shared_topics, of, RINGS)
        } else {
            rings.monitored_by(me)
        }
    }

    /// Returns the peers that monitor this node.
    pub(super) fn watchers(&self) -> BTreeSet<NodeKey> {
        let (rings, me) = (&self.detector.rings, self.config.me);
        if self.view.is_on {
            let of = |peer: &NodeKey| self.topics_of(peer);
            rings.monitors_in_each(me, &self.view.shared_topics, of)
        } else {
            rings.monitors_of(me)
        }
    }

    /// Returns whether gossip about peer `about` is relevant to peer `to`, going by their topics.
    pub(super) fn concerns(&self, about: &NodeKey, to: &NodeKey) -> bool {
        let about = self.topics_of(about);
        !self.view.is_on || about.is_empty() || share(about, self.topics_of(to))
    }

    /// Handles a peer's implicit claim that the network is large.
    ///
    /// In a large network, this node may never discover enough peers to notice the size by itself.
    /// It therefore trusts the claim enough to broadcast its topics, which finds the peers that
    /// share them. A false claim only wastes a few broadcasts.
    pub(super) fn large_network_claimed(&mut self, now: Instant, out: &mut Outputs) {
        if self.is_small() {
            self.view.is_claimed = true;
            self.plan_call(now);
        }
        self.update_view_mode(now, out);
    }

    /// Returns whether this node keeps a full view and no peer has reported a large network.
    pub(super) const fn is_small(&self) -> bool {
        !self.view.is_on && !self.view.is_claimed
    }

    /// Switches between keeping all entries (small network) and only some (large network).
    ///
    /// A peer's claim that the network is large is ignored if this node's own size estimate shows
    /// that it already knows most nodes.
    pub(super) fn update_view_mode(&mut self, now: Instant, out: &mut Outputs) {
        let (limit, known) = (self.config.limits.crowd_above, self.len());
        if self.view.is_on {
            if self.store.network_size() < limit / 2 {
                self.leave_partial_view(now);
            }
        } else if known > limit {
            self.enter_partial_view(now, out);
        } else if self.view.is_claimed {
            let size = self.store.network_size();
            if size >= limit / 2 && size > known + known / 2 {
                self.enter_partial_view(now, out);
            }
        }
    }

    fn enter_partial_view(&mut self, now: Instant, out: &mut Outputs) {
        self.view.is_on = true;
        let round = self.round();
        self.view.next_round = now + self.prng.jittered(round, 0.5);
        if !self.view.is_claimed {
            self.plan_call(now);
        }
        let peers: Vec<_> = self.store.up().keys().copied().collect();
        for peer in peers {
            self.offer_to_sample(peer);
        }
        self.prune_view(out);
        self.update_rings();
        self.syncs.hurry(now);
    }

    /// Schedules the first topic broadcast after learning that the network is large.
    fn plan_call(&mut self, now: Instant) {
        self.view.next_call = now + self.prng.jittered(CALL_BACKOFF_MIN, 0.25);
        self.view.called = self.own_topics().iter().copied().collect();
        let fits = |own: &Slot| self.config.fits_gossip(own.record.bytes.len());
        // Broadcast now unless peers can be assumed to have this node's topics. They may not if the
        // last broadcast is pending or recent, or if the entry is too large for gossip, in which
        // case only an announcement without topics went out.
        let last = self.last_broadcast;
        let is_delivered = last.is_some_and(|last| now.since(last) > DELIVERED_AFTER);
        if self.broadcast_due.is_some() || !is_delivered || !self.own().is_none_or(fits) {
            self.view.call_at(now);
        }
    }

    fn leave_partial_view(&mut self, now: Instant) {
        self.view.is_on = false;
        self.view.is_claimed = false;
        self.view.sample.clear();
        self.update_rings();
        self.syncs.hurry(now);
    }

    /// Returns the interval between refreshes of the random sample. Each refresh requests one
    /// entry, and the interval is chosen so that each is requested twice per `purge_after`.
    fn round(&self) -> Duration {
        self.config.purge_after / (2 * self.view.max_sample as u32)
    }

    /// Adds a new or changed `peer` to the failure detector's rings, or removes it from them.
    pub(super) fn update_ring_member(&mut self, peer: NodeKey) {
        if self.belongs_on_rings(&peer) {
            self.detector.rings.insert(peer);
        } else {
            self.detector.rings.remove(peer);
        }
        self.detector.members_changed = true;
    }

    pub(super) fn update_rings(&mut self) {
        let me = self.config.me;
        let peers: Vec<_> = self.store.up().keys().copied().collect();
        for peer in peers {
            self.update_ring_member(peer);
        }
        self.detector.rings.insert(me);
    }

    /// Recomputes which of this node's topics any peer shares, for choosing the peers to monitor.
    pub(super) fn update_shared_topics(&mut self) {
        if !self.view.is_on {
            return;
        }
        let me = self.config.me;
        let own = self.own_topics();
        let mut shared_topics = BTreeSet::new();
        for (peer, slot) in self.store.up() {
            if shared_topics.len() == own.len() {
                break;
            }
            if *peer != me {
                shared_topics.extend(common(own, &slot.record.topics));
            }
        }
        self.view.shared_topics = shared_topics.into_iter().collect();
    }

    /// Considers `peer` for the random sample, unless it is this node, a topic peer or a
    /// landmark, whose entries are kept anyway. Returns the peer evicted from the sample, if
    /// any. The caller decides whether to drop that peer's entry.
    fn offer_to_sample(&mut self, peer: NodeKey) -> Option<NodeKey> {
        let is_other = peer == self.config.me
            || self.is_topic_peer(self.topics_of(&peer))
            || landmark_position(&peer) <= self.store.last_landmark();
        if is_other || !self.view.would_sample(&peer) {
            return None;
        }
        self.view.add_to_sample(peer)
    }

    /// Fits a newly discovered peer into the partial view and drops the entries that it displaces.
    pub(super) fn add_to_view(&mut self, peer: NodeKey, out: &mut Outputs) {
        let displaced = self.offer_to_sample(peer);
        for other in displaced.into_iter().chain(self.store.former_landmark()) {
            if !self.keeps(&other, self.topics_of(&other)) {
                self.forget(&other, out);
            }
        }
    }

    fn forget(&mut self, peer: &NodeKey, out: &mut Outputs) {
        if let Some(version) = self.store.forget(peer) {
            self.departed(*peer, version, Departure::Stranger, out);
        }
    }

    fn prune_view(&mut self, out: &mut Outputs) {
        let records = self.store.up().values().map(|slot| &slot.record);
        let others = records.filter(|record| !self.keeps(&record.peer, &record.topics));
        let others: Vec<_> = others.map(|record| record.peer).collect();
        for peer in others {
            self.forget(&peer, out);
        }
    }

    /// Discards a received entry that is outside the partial view, and returns the reason.
    pub(super) fn discard(
        &mut self,
        now: Instant,
        record: &Record,
        carried: &Carried,
        out: &mut Outputs,
    ) -> Refusal {
        // If an older entry of this peer is stored, remove it too. This happens when the peer has
        // just dropped the last topic that it shared with this node.
        let known = self.store.up().get(&record.peer);
        if known.is_some_and(|slot| slot.record.version < record.version) {
            self.forget(&record.peer, out);
        }
        if let Err(reason) = self.store.check_time(self.wall(now), record.issued) {
            return reason;
        }
        if carried.entry.len() <= self.config.max_gossip_bytes() {
            self.view.recent.retain(|(peer, _)| *peer != record.peer);
            self.view.recent.push_back((record.peer, carried.clone()));
            if self.view.recent.len() > MAX_RECENT {
                self.view.recent.pop_front();
            }
        }
        Refusal::OfNoInterest
    }

    /// Publishes a change of this node's entry: to the whole network if it has a new topic,
    /// otherwise to topic peers only.
    pub(super) fn publish_change(&mut self, now: Instant, out: &mut Outputs) {
        let Some(own) = self.own() else { return };
        let is_new = |topic| !self.view.called.contains(topic);
        let has_new_topic = own.record.topics.iter().any(is_new);
        if has_new_topic && self.view.may_call() <= now {
            return self.call(now, out);
        }
        if has_new_topic {
            self.view.call_at(self.view.may_call());
        }
        if let Some(gossip) = self.own_gossip(now) {
            self.flood(None, &self.config.me, &gossip, out);
        }
    }

    /// Broadcasts this node's entry or, if that is too large, an announcement with its topics.
    fn call(&mut self, now: Instant, out: &mut Outputs) {
        let Some(own) = self.own() else { return };
        let (bytes, topics) = (own.record.bytes.clone(), own.record.topics.clone());
        if self.config.fits_gossip(bytes.len()) {
            Self::broadcast(&Gossip::Entry(bytes), out);
        } else if let Some(announcement) = self.announce(now, Purpose::Alive) {
            let per_call = MAX_CALL_TOPICS.min((self.config.max_gossip_bytes() - 384) / 5);
            for topics in topics.chunks(per_call) {
                let topics = topics.to_vec();
                let call = Gossip::Call {
                    announcement,
                    topics,
                };
                Self::broadcast(&call, out);
            }
        }
        self.counters.calls += 1;
        self.view.must_call = false;
        self.view.called = topics.iter().copied().collect();
        if self.view.calls.len() >= MAX_CALLS {
            self.view.calls.pop_front();
        }
        self.view.calls.push_back(now);
        self.view.next_call = now + self.prng.jittered(CALL_BACKOFF_MIN, 0.25);
    }

    /// Returns whether this node has any of `topics`.
    pub(super) fn is_called(&self, topics: &[Topic]) -> bool {
        let own = self.own_topics();
        topics.iter().any(|topic| own.binary_search(topic).is_ok())
    }

    /// Answers the topic broadcast of `caller` by comparing catalogs with it. To limit replies,
    /// only nodes that monitor `caller` on one of the first `ANSWERING_RINGS` hash rings do this.
    pub(super) fn answer_call(&mut self, now: Instant, caller: NodeKey, out: &mut Outputs) {
        self.update_shared_topics();
        let of = |peer: &NodeKey| self.topics_of(peer);
        let (rings, shared_topics) = (&self.detector.rings, &self.view.shared_topics);
        let next = rings.monitored_in_each(self.config.me, shared_topics, of, ANSWERING_RINGS);
        if next.contains(&caller) {
            self.open_sync(now, caller, false, out);
        }
    }

    /// Returns whether this node has the lowest key among the peers of one of its topics. That node
    /// repeats its broadcast periodically, to recover from lost broadcasts and long partitions.
    fn has_lowest_key_in_a_topic(&self) -> bool {
        let me = self.config.me;
        let mut topics: Vec<_> = self.own_topics().to_vec();
        let earlier = self.store.up().range(..me);
        for (_, slot) in earlier {
            topics.retain(|topic| slot.record.topics.binary_search(topic).is_err());
        }
        !topics.is_empty()
    }

    pub(super) fn run_partial_view(&mut self, now: Instant, out: &mut Outputs) {
        if self.is_small() {
            return;
        }
        if self.view.next_call <= now {
            let may_call = self.view.may_call();
            if self.view.must_call && may_call > now {
                self.view.next_call = may_call;
            } else {
                let is_again = !self.view.must_call;
                if !is_again || (may_call <= now && self.has_lowest_key_in_a_topic()) {
                    self.call(now, out);
                }
                if is_again {
                    self.view.backoff.double();
                    self.view.backoff.double();
                } else {
                    self.view.backoff.reset();
                }
                self.view.next_call = now + self.prng.jittered(self.view.backoff.delay(), 0.25);
                self.view.must_call = false;
            }
        }
        if self.view.is_on && self.view.next_round <= now {
            let round = self.round();
            self.view.next_round = now + self.prng.jittered(round, 0.25);
            self.prune_view(out);
            self.refresh_sample(out);
            self.update_view_mode(now, out);
        }
    }

    /// Refreshes one sampled entry. If the sample is under half full, asks a random peer for more.
    fn refresh_sample(&mut self, out: &mut Outputs) {
        let next = self.view.next_to_ask();
        if let Some(slot) = next.and_then(|peer| self.store.up().get(&peer)) {
            let (peer, version) = (slot.record.peer, slot.record.version);
            self.send(peer, &Message::Pull(vec![Request { peer, version }]), out);
        }
        if self.view.sample.len() >= self.view.max_sample / 2 {
            return;
        }
        let others: Vec<_> = self.store.up().keys().copied().collect();
        let chosen = others[self.prng.below(others.len())];
        let session = self.prng.next() as u32;
        if let Some(own) = self.own().filter(|_| chosen != self.config.me) {
            // Ask to compare whole catalogs, as a joining node does. A peer in a large network
            // responds with some random entries, which refill the sample.
            let content = RangeContent::Items(vec![own.item()]);
            let message = Message::Compare {
                session,
                opener: true,
                ranges: vec![Range { end: None, content }],
                ages: None,
            };
            self.send(chosen, &message, out);
        }
    }

    /// Answers a request to compare whole catalogs while this node has only a partial view. The
    /// sender has just joined.
    pub(super) fn answer_newcomer(
        &mut self,
        now: Instant,
        from: NodeKey,
        session: u32,
        ranges: &[Range],
        out: &mut Outputs,
    ) {
        let known = ranges.iter().map(|range| match &range.content {
            RangeContent::Skip => 0,
            RangeContent::Fingerprint { count, .. } => *count as usize,
            RangeContent::Items(items) => items.len(),
        });
        // Send some random entries to get the peer started, unless it already has more than
        // `crowd_above` entries.
        if known.sum::<usize>() <= self.config.limits.crowd_above {
            self.send_sample(from, out);
        }
        let more = false;
        self.send(from, &Message::End { session, more }, out);
        let topics = common(self.own_topics(), self.topics_of(&from));
        self.open(now, from, false, Some(topics), out);
    }

    fn send_sample(&mut self, to: NodeKey, out: &mut Outputs) {
        let kept = self.view.sample.values();
        let kept = kept.filter_map(|peer| Some(self.store.up().get(peer)?.carried()));
        let mut entries: Vec<_> = kept.collect();
        // Also draw from recently discarded entries, so that joining nodes get different peers.
        let recent = self.view.recent.iter().map(|(_, carried)| carried.clone());
        entries.extend(recent);
        let mut given = Vec::new();
        let mut bytes = 0;
        while given.len() < MAX_SEED_ENTRIES && !entries.is_empty() {
            let entry = entries.swap_remove(self.prng.below(entries.len()));
            bytes += entry.entry.len();
            if bytes > MAX_SEED_BYTES {
                break;
            }
            given.push(entry);
        }
        if !given.is_empty() {
            self.send(to, &Message::Entries(given), out);
        }
    }

    /// Drops an unreachable peer from the sample, so that another can replace it.
    pub(super) fn sample_unreachable(&mut self, peer: &NodeKey, out: &mut Outputs) {
        let is_sampled = self.view.sample.values().any(|sampled| sampled == peer);
        if self.view.is_on && is_sampled && !self.belongs_on_rings(peer) {
            self.forget(peer, out);
        }
    }

    /// Returns the few peers of the random sample that this node regularly syncs with. The same
    /// peers are chosen each time, so that connections are reused.
    pub(super) fn sample_partners(&self) -> BTreeSet<NodeKey> {
        let sample = self.view.sample.values();
        sample.take(SAMPLE_PARTNERS).copied().collect()
    }

    /// Returns the topics to compare with `peer`: the shared ones, or all if the peer is unknown.
    pub(super) fn topics_with(&self, peer: &NodeKey) -> Vec<Topic> {
        let own = self.own_topics();
        match self.store.up().get(peer) {
            Some(slot) => common(own, &slot.record.topics),
            None => own.to_vec(),
        }
    }
}
