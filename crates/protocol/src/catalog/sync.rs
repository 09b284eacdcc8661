//! Anti-entropy: schedules and tracks catalog comparisons with peers.
//!
//! The opener sends a fingerprint of all its entries. If the fingerprints of a range differ, the
//! receiver replies with subranges or, for a small range, with a list of items. Missing entries are
//! pushed if they are small and offered otherwise. Only the opener keeps state: a session that
//! tracks when the comparison is complete.

use {
    super::{
        compare::{MAX_ITEMS, comparison},
        io::{Output, Outputs},
        machine::Catalog,
        message::{AgeWindow, Gossip, Item, Message, Range, RangeContent},
        pulls::Claim,
        receive::Route,
        scope::Scope,
        transfer::age,
        types::{Authority, NodeKey, Topic},
    },
    bytes::Bytes,
    core::time::Duration,
    mosaik_primitives::{prng::Prng, time::Instant},
    std::collections::{BTreeMap, BTreeSet, VecDeque},
};

/// Maximum number of announcements covered by one comparison or sent in one message.
pub(super) const WINDOW: usize = 2_048;
/// Interval between catalog comparisons while they keep finding new entries. Once they find
/// none, the interval doubles until it reaches `Config::sync_interval`.
const PACE_MIN: Duration = Duration::from_millis(250);
/// One in this many catalog comparisons is with any connected peer instead of a monitored one.
const LINKED_EVERY: usize = 8;
pub(super) const SYNC_TIMEOUT: Duration = Duration::from_secs(3);
/// Limits on the running and the queued comparisons requested with `Input::SyncWith`.
const MAX_REQUESTED: usize = 8;
const MAX_WAITING: usize = 1_024;
/// Maximum number of times that a comparison restarts because the reply was truncated.
const MAX_REPEATS: u16 = 256;

pub(super) const LOWEST: NodeKey = NodeKey([0; 32]);

#[derive(Debug)]
pub(super) struct Session {
    pub(super) peer: NodeKey,
    pub(super) deadline: Instant,
    /// The topics being compared, or `None` for the whole catalog.
    topics: Option<Vec<Topic>>,
    /// Whether the program requested this comparison and must be notified of the result.
    requested: bool,
    /// Whether all key ranges have been compared. Requested entries may still be on their way.
    pub(super) ended: bool,
    /// Entries requested from the partner that have not arrived yet.
    pub(super) awaiting: BTreeSet<NodeKey>,
    /// Whether to restart the comparison when it completes.
    again: bool,
    /// Whether the partner was told during this comparison that it is marked down.
    notified: bool,
    repeats: u16,
}

/// The catalog comparisons that this node has started, and the schedule for the next one.
#[derive(Debug)]
pub(super) struct Syncs {
    pub(super) sessions: BTreeMap<u32, Session>,
    waiting: VecDeque<NodeKey>,
    next: Instant,
    pace: Duration,
}

impl Syncs {
    pub(super) fn new(now: Instant, prng: &mut Prng) -> Self {
        let next = now + prng.jittered(PACE_MIN, 0.5);
        Self {
            sessions: BTreeMap::new(),
            waiting: VecDeque::new(),
            next,
            pace: PACE_MIN,
        }
    }

    pub(super) fn next_deadline(&self) -> Instant {
        let sessions = self.sessions.values().map(|session| session.deadline);
        sessions
            .chain([self.next])
            .min()
            .expect("a comparison is queued")
    }

    /// Resets the interval between comparisons to its minimum, because more changes are likely.
    pub(super) fn hurry(&mut self, now: Instant) {
        self.pace = PACE_MIN;
        self.next = self.next.min(now + PACE_MIN);
    }

    fn with(&mut self, peer: &NodeKey) -> Option<&mut Session> {
        let mut running = self.sessions.values_mut();
        running.find(|session| session.peer == *peer)
    }

    fn requested(&self) -> usize {
        self.sessions
            .values()
            .filter(|session| session.requested)
            .count()
    }
}

impl<A: Authority> Catalog<A> {
    pub(super) fn request_sync(&mut self, now: Instant, peer: NodeKey, out: &mut Outputs) {
        if let Some(session) = self.syncs.with(&peer) {
            // A concurrent comparison would transfer the same entries twice. Repeat the running one
            // instead, to pick up entries that the partner received after it began.
            session.requested = true;
            session.again = true;
        } else if peer == self.config.me || self.syncs.waiting.len() >= MAX_WAITING {
            out.push_back(Output::SyncFailed(peer));
        } else if self.syncs.requested() < MAX_REQUESTED {
            self.open_sync(now, peer, true, out);
        } else {
            self.syncs.waiting.push_back(peer);
        }
    }

    pub(super) fn open_sync(
        &mut self,
        now: Instant,
        peer: NodeKey,
        requested: bool,
        out: &mut Outputs,
    ) {
        let topics = self.view.is_on.then(|| self.topics_with(&peer));
        self.open(now, peer, requested, topics, out);
    }

    /// Starts a comparison. With `topics`, it covers only the entries that have one of them or
    /// that every node keeps.
    pub(super) fn open(
        &mut self,
        now: Instant,
        peer: NodeKey,
        requested: bool,
        topics: Option<Vec<Topic>>,
        out: &mut Outputs,
    ) {
        let id = self.prng.next() as u32;
        let session = Session {
            topics,
            peer,
            deadline: now + SYNC_TIMEOUT + self.detector.grace,
            requested,
            ended: false,
            awaiting: BTreeSet::new(),
            again: false,
            notified: false,
            repeats: 0,
        };
        if self.syncs.sessions.contains_key(&id)
            || self.syncs.sessions.len() >= 2 * MAX_REQUESTED + usize::from(requested)
        {
            if requested {
                out.push_back(Output::SyncFailed(peer));
            }
            return;
        }
        self.syncs.sessions.insert(id, session);
        self.counters.syncs += 1;
        self.send_opening(id, peer, out);
    }

    fn send_opening(&mut self, session: u32, peer: NodeKey, out: &mut Outputs) {
        let known = self.syncs.sessions.get(&session);
        let topics = known.and_then(|known| known.topics.clone());
        let scope = self.scope(topics.as_deref());
        let sum = if scope == Scope::All {
            *self.store.sum()
        } else {
            self.store.part_sum(&scope, LOWEST, None)
        };
        let content = if sum.count() <= 1 {
            // List a lone entry (as on a new node) instead of hashing it, to save a round trip.
            RangeContent::Items(
                self.store
                    .part(&scope, LOWEST, None)
                    .map(super::store::Slot::item)
                    .collect(),
            )
        } else {
            RangeContent::Fingerprint {
                count: sum.count(),
                fingerprint: sum.finish(),
            }
        };
        let windows = (sum.count() as usize).div_ceil(WINDOW).max(1);
        let first = self.prng.below(windows) * WINDOW;
        let entries = self.store.part(&scope, LOWEST, None);
        let run = entries.skip(first).take(WINDOW);
        let ages: Bytes = run.map(|slot| age(slot.latest.issued)).collect();
        let ranges = vec![Range { end: None, content }];
        let ages = Some(AgeWindow {
            first: first as u32,
            ages,
        });
        let message = comparison(topics, session, true, ranges, ages);
        self.send(peer, &message, out);
    }

    pub(super) fn sync_unreachable(&mut self, peer: &NodeKey, out: &mut Outputs) {
        self.syncs.sessions.retain(|_, session| {
            if session.peer == *peer && session.requested {
                out.push_back(Output::SyncFailed(*peer));
            }
            session.peer != *peer
        });
    }

    pub(super) fn run_syncs(&mut self, now: Instant, out: &mut Outputs) {
        self.syncs.sessions.retain(|_, session| {
            let live = session.deadline > now;
            if !live && session.requested {
                out.push_back(Output::SyncFailed(session.peer));
            }
            live
        });
        while self.syncs.requested() < MAX_REQUESTED
            && let Some(peer) = self.syncs.waiting.pop_front()
        {
            self.open_sync(now, peer, true, out);
        }
        if self.syncs.pace > self.sync_interval(now).max(PACE_MIN) {
            // This node is no longer idle.
            self.syncs.pace = self.config.sync_interval;
            self.syncs.next = self.syncs.next.min(now + self.syncs.pace);
        }
        if self.syncs.next > now {
            return;
        }
        if let Some(peer) = self.choose_partner() {
            let is_free = self.syncs.sessions.values().all(|session| {
                let other = session.peer != peer;
                session.requested && other
            });
            if !is_free {
                // Another comparison is still running. Retry soon, without backing off.
                self.syncs.next = now + self.prng.jittered(PACE_MIN, 0.25);
                return;
            }
            self.open_sync(now, peer, false, out);
        }
        self.look_for_down_peer(out);
        let interval = self.prng.jittered(self.syncs.pace, 0.25);
        self.syncs.next = now + interval + self.detector.grace / 2;
        self.syncs.pace = (self.syncs.pace * 2).min(self.sync_interval(now));
    }

    /// Picks the partner for the next comparison.
    ///
    /// This is usually a ring neighbour, which spreads the load evenly, and occasionally any
    /// connected peer. While new entries keep arriving, connected peers are preferred, because the
    /// rings are still changing and an existing connection needs no handshake.
    fn choose_partner(&mut self) -> Option<NodeKey> {
        let growing = self.syncs.pace < self.config.sync_interval;
        let mut partners = self.watched();
        partners.extend(self.watchers());
        if self.view.is_on {
            return self.choose_in_partial_view(partners, growing);
        }
        let linked = growing || self.prng.below(LINKED_EVERY) == 0;
        if partners.is_empty() || (linked && !self.links.is_empty()) {
            partners.clone_from(&self.links);
        }
        self.choose(partners)
    }

    /// Picks the peer to compare catalogs with in a large network: with equal probability, one of
    /// `topic_peers` or one from a random sample. Prefers `topic_peers` while the catalog is
    /// `growing`.
    fn choose_in_partial_view(
        &mut self,
        topic_peers: BTreeSet<NodeKey>,
        growing: bool,
    ) -> Option<NodeKey> {
        let mut others = self.sample_partners();
        if others.is_empty() {
            others.clone_from(&self.links);
        }
        let is_topic_peer = !topic_peers.is_empty() && (growing || self.prng.below(2) == 0);
        let is_topic_peer = is_topic_peer || others.is_empty();
        let partners = if is_topic_peer { topic_peers } else { others };
        self.choose(partners)
    }

    fn choose(&mut self, partners: BTreeSet<NodeKey>) -> Option<NodeKey> {
        if partners.is_empty() {
            return None;
        }
        let chosen = self.prng.below(partners.len());
        partners.into_iter().nth(chosen)
    }

    /// Occasionally probes a peer that is marked down, in case it was only partitioned. The
    /// probability is chosen so that all nodes together probe each down peer about once per
    /// round of catalog comparisons.
    fn look_for_down_peer(&mut self, out: &mut Outputs) {
        let (down, up) = (self.store.down().len(), self.store.up().len().max(1));
        if down > 0 && self.prng.below(up) < down {
            let chosen = self.prng.below(down);
            let peer = *self
                .store
                .down()
                .keys()
                .nth(chosen)
                .expect("the position is in bounds");
            out.push_back(Output::Probe {
                peer,
                nonce: self.prng.next(),
            });
        }
    }

    /// If `peer` is marked down, tells it so, which prompts it to announce that it is alive, and
    /// compares catalogs with it.
    ///
    /// The peer is told once per comparison. That includes a comparison with another cause, which
    /// would not bring the peer back by itself, and may be the only traffic from the peer.
    pub(super) fn notify_down_peer(&mut self, now: Instant, peer: NodeKey, out: &mut Outputs) {
        let Some(slot) = self.store.down().get(&peer) else {
            return;
        };
        let notified = self.syncs.with(&peer).map(|session| session.notified);
        if notified == Some(true) {
            return;
        }
        let suspicion = self.suspicion_of(slot);
        self.send(peer, &Message::Direct(Gossip::Suspicion(suspicion)), out);
        if notified.is_none() {
            self.open_sync(now, peer, false, out);
        }
        if let Some(session) = self.syncs.with(&peer) {
            session.notified = true;
        }
    }

    pub(super) fn receive_message(
        &mut self,
        now: Instant,
        from: NodeKey,
        message: Message,
        out: &mut Outputs,
    ) {
        match message {
            Message::Direct(gossip) => self.receive(now, Route::direct(from), gossip, out),
            Message::Compare {
                session,
                opener: true,
                ranges,
                ..
            } if self.view.is_on => self.answer_newcomer(now, from, session, &ranges, out),
            Message::Compare {
                session,
                opener,
                ranges,
                ages,
            } => {
                self.compare(now, from, None, session, opener, ranges, ages, out);
            }
            Message::CompareShared {
                mut topics,
                session,
                opener,
                ranges,
                ages,
            } => {
                self.large_network_claimed(now, out);
                topics.sort_unstable();
                self.compare(now, from, Some(topics), session, opener, ranges, ages, out);
            }
            Message::End { session, more } => self.sync_ended(now, from, session, more, out),
            Message::Announcements { fresh, wanted } => {
                self.take_announcements(now, from, &fresh, &wanted, out);
            }
            Message::Clock { wall, asks } => self.take_clock(now, from, wall, asks, out),
            Message::Entries(entries) => self.take_entries(now, from, &entries, out),
            Message::Offer(items) => self.take_offer(now, from, &items, out),
            Message::Pull(requests) => self.answer_pull(from, &requests, out),
            Message::Lacking(peers) => {
                let running = self.running(now);
                for peer in &peers {
                    self.pulls.lacking(running, &from, peer);
                    self.no_longer_awaited(&from, peer, out);
                }
            }
        }
    }

    fn take_offer(&mut self, now: Instant, from: NodeKey, items: &[Item], out: &mut Outputs) {
        let wall = self.wall(now);
        let mut own = None;
        for item in items.iter().take(MAX_ITEMS) {
            if item.peer == self.config.me {
                let newer = self.is_newer_than_own((item.version, item.digest));
                own = own.max(newer.then_some(item.version));
            } else if self.store.lacks(wall, item) {
                self.pull(now, item.peer, item.version, from, Claim::Offered);
            }
        }
        if let Some(version) = own {
            self.pull_own(from, version, out);
        }
    }

    /// Removes the entry of `peer` from the entries that running comparisons wait for, unless a
    /// request for it is still pending. This is needed because an awaited entry often arrives
    /// by broadcast instead of from the comparison's partner.
    pub(super) fn awaited_no_more(&mut self, peer: &NodeKey, out: &mut Outputs) {
        if self.pulls.is_waiting_for(peer) {
            return;
        }
        let sessions = self.syncs.sessions.values();
        let awaiting = sessions.filter(|session| session.awaiting.contains(peer));
        let partners: BTreeSet<NodeKey> = awaiting.map(|session| session.peer).collect();
        for partner in partners {
            self.no_longer_awaited(&partner, peer, out);
        }
    }

    pub(super) fn no_longer_awaited(&mut self, from: &NodeKey, peer: &NodeKey, out: &mut Outputs) {
        let mut touched = Vec::new();
        for (id, session) in &mut self.syncs.sessions {
            if session.peer == *from && session.awaiting.remove(peer) {
                touched.push(*id);
            }
        }
        for id in touched {
            self.close_if_complete(id, out);
        }
    }

    fn sync_ended(&mut self, now: Instant, from: NodeKey, id: u32, more: bool, out: &mut Outputs) {
        let Some(session) = self.syncs.sessions.get_mut(&id) else {
            return;
        };
        if session.peer != from {
            return;
        }
        session.deadline = now + SYNC_TIMEOUT;
        if more && session.repeats < MAX_REPEATS {
            session.repeats += 1;
            self.send_opening(id, from, out);
        } else {
            session.ended = true;
            self.close_if_complete(id, out);
        }
    }

    pub(super) fn close_if_complete(&mut self, id: u32, out: &mut Outputs) {
        let Some(session) = self.syncs.sessions.get_mut(&id) else {
            return;
        };
        if session.ended && session.awaiting.is_empty() {
            if core::mem::take(&mut session.again) {
                session.ended = false;
                let peer = session.peer;
                return self.send_opening(id, peer, out);
            }
            if session.requested {
                out.push_back(Output::Synced(session.peer));
            }
            self.syncs.sessions.remove(&id);
        }
    }
}
