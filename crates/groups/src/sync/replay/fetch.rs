//! [`Fetch`]: downloads a snapshot from one or more members.
//!
//! The download starts with one member. If no further commands have been committed, other members
//! can serve parts of an identical snapshot. Disconnected and unresponsive members are dropped.
//!
//! The caller sends the requests and restores the snapshot.

use {
    super::{
        message::MAX_PARTS,
        window::{MIN_PARTS, Window},
    },
    crate::{cursor::Cursor, index::Index},
    bytes::{Buf, Bytes},
    core::time::Duration,
    mosaik_peers::util::PeerId,
    mosaik_primitives::{Digest, UniqueId},
    parking_lot::Mutex,
    std::{
        collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque},
        io::{self, Read},
        sync::Arc,
    },
    tokio::time::Instant,
};

/// Maximum number of additional members to download the same snapshot from.
const MAX_EXTRA_SOURCES: usize = 3;
/// Minimum number of missing parts for downloading a snapshot from several members. Each member
/// must first save a snapshot of its own, which is not worth it for a small download.
const MIN_PARTS_TO_SHARE: usize = 16;
/// Rate limit for snapshot parts (48 MiB/s), applied while the group is committing commands so that
/// the download does not slow them down.
const PARTS_PER_SECOND: f64 = 192.0;
/// How long the snapshot parts of an abandoned download are kept for reuse by the next one.
const LEFTOVER_TTL: Duration = Duration::from_secs(30);
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Parts left by an abandoned fetch. A newer snapshot may share many of them.
#[derive(Debug, Default)]
pub(super) struct LeftoverParts(Mutex<Option<(Instant, HashMap<UniqueId, Bytes>)>>);

impl LeftoverParts {
    /// Drops expired parts and returns the next expiry.
    pub(super) fn expire(&self) -> Option<Instant> {
        let mut leftovers = self.0.lock();
        leftovers.take_if(|(since, _)| since.elapsed() >= LEFTOVER_TTL);
        leftovers.as_ref().map(|(since, _)| *since + LEFTOVER_TTL)
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Timeouts {
    /// How long a member may take to save a snapshot and report that it is available.
    pub(super) state: Duration,
    /// Timeout for one part.
    pub(super) part: Duration,
}

#[derive(Debug, Default)]
enum Stage {
    #[default]
    Idle,
    /// Waiting for a member to offer a snapshot.
    Asked { peer: PeerId, since: Instant },
    /// Downloading the snapshot.
    Parts(Parts),
}

#[derive(Debug)]
struct Parts {
    first: PeerId,
    position: Cursor,
    all: Vec<UniqueId>,
    /// Parts not yet requested.
    missing: VecDeque<UniqueId>,
    sources: BTreeMap<PeerId, Source>,
    /// The additional members that were asked to serve this snapshot. `None` until they are
    /// asked.
    invited: Option<BTreeSet<PeerId>>,
    /// Whether requests are rate-limited because the group is still committing.
    is_paced: bool,
    since: Instant,
    asked: usize,
}

#[derive(Debug)]
struct Source {
    /// The requested parts, and when each was requested.
    in_flight: HashMap<UniqueId, Instant>,
    window: Window,
    /// The start of the member's reply timeout: the time of its last reply, or of the first
    /// request that was sent to it while it had none outstanding.
    since: Instant,
}

impl Source {
    fn new(since: Instant) -> Self {
        Self {
            in_flight: HashMap::new(),
            window: Window::default(),
            since,
        }
    }
}

impl Parts {
    fn is_complete(&self) -> bool {
        self.missing.is_empty() && self.sources.values().all(|one| one.in_flight.is_empty())
    }

    /// Stops downloading from `peer`, and queues its unanswered part requests for other members.
    fn lose(&mut self, peer: &PeerId) {
        let lost = self.sources.remove(peer).map(|source| source.in_flight);
        for (part, _) in lost.into_iter().flatten() {
            let is_asked = |other: &Source| other.in_flight.contains_key(&part);
            if !self.sources.values().any(is_asked) {
                self.missing.push_back(part);
            }
        }
    }

    /// Returns how many parts the rate limit allows requesting now.
    fn allowed(&self, now: Instant) -> usize {
        let earned = now.duration_since(self.since).as_secs_f64() * PARTS_PER_SECOND;
        if self.is_paced {
            (MIN_PARTS + earned as usize).saturating_sub(self.asked)
        } else {
            usize::MAX
        }
    }

    fn requests(&mut self, now: Instant) -> Vec<(PeerId, Wanted)> {
        let mut requests = Vec::new();
        let peers: Vec<_> = self.sources.keys().copied().collect();
        for peer in peers {
            let open = self
                .sources
                .values()
                .flat_map(|source| source.in_flight.keys());
            let open: Vec<_> = open.take(MIN_PARTS).copied().collect();
            let allowed = self.allowed(now).min(self.missing.len());
            let Some(source) = self.sources.get_mut(&peer) else {
                continue;
            };
            let was_idle = source.in_flight.is_empty();
            let capacity = source
                .window
                .parts(now)
                .saturating_sub(source.in_flight.len());
            let mut next: Vec<_> = self.missing.drain(..capacity.min(allowed)).collect();
            self.asked += next.len();
            if self.missing.is_empty() && next.is_empty() && was_idle {
                // Every part has been requested, and this member has no requests outstanding. Also
                // request the parts that have not arrived yet from this member, in case the others
                // are slow.
                next = open;
            }
            if was_idle {
                source.since = now;
            }
            let next = next
                .into_iter()
                .filter(|part| source.in_flight.insert(*part, now).is_none());
            requests.extend(next.map(|part| (peer, Wanted::Part(part))));
        }
        requests
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wanted {
    State,
    Part(UniqueId),
}

#[derive(Debug)]
pub(super) struct Fetch {
    /// The snapshot must include all commands up to at least this index.
    min_index: Index,
    timeouts: Timeouts,
    stage: Stage,
    received: HashMap<UniqueId, Bytes>,
    /// Members that have failed in this round of attempts.
    tried: BTreeSet<PeerId>,
    tried_at: Option<Instant>,
    /// Members whose snapshots failed to restore.
    unreadable: BTreeSet<PeerId>,
    /// Whether the download may use several members at once. That is cheap only if members save
    /// snapshots in the background.
    is_shared: bool,
    leftovers: Arc<LeftoverParts>,
}

impl Drop for Fetch {
    fn drop(&mut self) {
        if !self.received.is_empty() {
            let received = core::mem::take(&mut self.received);
            *self.leftovers.0.lock() = Some((Instant::now(), received));
        }
    }
}

impl Fetch {
    pub(super) fn new(min_index: Index, timeouts: Timeouts, leftovers: Arc<LeftoverParts>) -> Self {
        let received = leftovers.0.lock().take().map(|(_, received)| received);
        Self {
            min_index,
            timeouts,
            stage: Stage::Idle,
            received: received.unwrap_or_default(),
            leftovers,
            tried: BTreeSet::new(),
            tried_at: None,
            unreadable: BTreeSet::new(),
            is_shared: false,
        }
    }

    /// Sets whether the download may use several members at once.
    pub(super) const fn shared(mut self, is_shared: bool) -> Self {
        self.is_shared = is_shared;
        self
    }

    /// Returns the requests to send, preferring earlier entries of `peers`.
    pub(super) fn requests(&mut self, peers: &[PeerId], now: Instant) -> Vec<(PeerId, Wanted)> {
        let timeouts = self.timeouts;
        match &mut self.stage {
            Stage::Asked { peer, since } => {
                let (peer, since) = (*peer, *since);
                if now.duration_since(since) >= timeouts.state || !peers.contains(&peer) {
                    self.give_up(peer, now);
                }
            }
            Stage::Parts(parts) => {
                let is_lost = |(peer, source): &(&PeerId, &Source)| {
                    let is_late = now.duration_since(source.since) >= timeouts.part;
                    !peers.contains(peer) || is_late && !source.in_flight.is_empty()
                };
                let lost = parts.sources.iter().filter(is_lost);
                let lost: Vec<_> = lost.map(|(peer, _)| *peer).collect();
                for peer in lost {
                    self.give_up(peer, now);
                }
            }
            Stage::Idle => {}
        }
        let mut invitations = self.invite(peers);
        match &mut self.stage {
            Stage::Asked { .. } => Vec::new(),
            Stage::Idle => self.next(peers, now).into_iter().collect(),
            Stage::Parts(parts) => {
                invitations.extend(parts.requests(now));
                invitations
            }
        }
    }

    /// Asks more members to serve the same snapshot and share the load. Does so once per download.
    fn invite(&mut self, peers: &[PeerId]) -> Vec<(PeerId, Wanted)> {
        let Stage::Parts(parts) = &mut self.stage else {
            return Vec::new();
        };
        let is_quiet = parts.position.index() == self.min_index;
        let is_worth_it = self.is_shared && is_quiet && parts.missing.len() >= MIN_PARTS_TO_SHARE;
        if parts.invited.is_some() || !is_worth_it {
            return Vec::new();
        }
        let others = peers.iter().copied().filter(|peer| {
            *peer != parts.first && !self.tried.contains(peer) && !self.unreadable.contains(peer)
        });
        let invited = parts
            .invited
            .insert(others.take(MAX_EXTRA_SOURCES).collect());
        invited.iter().map(|peer| (*peer, Wanted::State)).collect()
    }

    /// Picks the next member to ask for a snapshot.
    fn next(&mut self, peers: &[PeerId], now: Instant) -> Option<(PeerId, Wanted)> {
        let all_tried = peers.iter().all(|peer| self.tried.contains(peer));
        if all_tried && self.tried_at.is_none_or(|at| now >= at + RETRY_DELAY) {
            self.tried.clear();
        }
        let is_new = |peer: &PeerId| !self.tried.contains(peer) && !self.unreadable.contains(peer);
        let peer = peers.iter().copied().find(is_new)?;
        self.stage = Stage::Asked { peer, since: now };
        Some((peer, Wanted::State))
    }

    /// Stops downloading from `peer`, and continues with any other members that serve the snapshot.
    fn give_up(&mut self, peer: PeerId, now: Instant) {
        if let Stage::Parts(parts) = &mut self.stage {
            parts.lose(&peer);
        }
        let is_left = matches!(&self.stage, Stage::Parts(parts) if !parts.sources.is_empty());
        if !is_left {
            self.stage = Stage::Idle;
        }
        self.tried.insert(peer);
        self.tried_at = Some(now);
    }

    pub(super) fn unavailable(&mut self, from: PeerId, now: Instant) {
        if matches!(self.stage, Stage::Asked { peer, .. } if peer == from) {
            self.give_up(from, now);
        }
    }

    /// Handles a snapshot offer. Parts that were already received are reused.
    pub(super) fn available(
        &mut self,
        from: PeerId,
        position: Cursor,
        parts: Vec<UniqueId>,
        now: Instant,
    ) {
        if let Stage::Parts(fetched) = &mut self.stage {
            let invited = fetched.invited.as_ref();
            if invited.is_some_and(|invited| invited.contains(&from)) && fetched.all == parts {
                let source = fetched.sources.entry(from);
                source.or_insert_with(|| Source::new(now));
            }
            return;
        }
        if !matches!(self.stage, Stage::Asked { peer, .. } if peer == from) {
            return;
        }
        if position.index() < self.min_index || parts.len() > MAX_PARTS {
            self.give_up(from, now);
            return;
        }
        let mut all = HashSet::new();
        let first = parts.iter().copied().filter(|part| all.insert(*part));
        let missing = first.filter(|part| !self.received.contains_key(part));
        let missing = missing.collect();
        self.received.retain(|part, _| all.contains(part));
        self.stage = Stage::Parts(Parts {
            first: from,
            position,
            all: parts,
            missing,
            sources: BTreeMap::from([(from, Source::new(now))]),
            invited: None,
            is_paced: position.index() > self.min_index,
            since: now,
            asked: 0,
        });
    }

    /// Handles a part response. `None` means that the member no longer holds the part.
    pub(super) fn part(&mut self, from: PeerId, hash: UniqueId, part: Option<Bytes>, now: Instant) {
        let Stage::Parts(parts) = &mut self.stage else {
            return;
        };
        let Some(source) = parts.sources.get_mut(&from) else {
            return;
        };
        let Some(&asked) = source.in_flight.get(&hash) else {
            return;
        };
        source.window.arrived(asked, now);
        source.since = now;
        match part.filter(|part| Digest::hash(part) == hash) {
            Some(part) => {
                for source in parts.sources.values_mut() {
                    source.in_flight.remove(&hash);
                }
                self.received.insert(hash, part);
            }
            None => self.give_up(from, now),
        }
    }

    /// Returns when the rate limit allows the next request.
    pub(super) fn due(&self, now: Instant) -> Option<Instant> {
        let Stage::Parts(parts) = &self.stage else {
            return None;
        };
        let waits = parts.is_paced && !parts.missing.is_empty();
        waits.then(|| now + Duration::from_secs_f64(MIN_PARTS as f64 / 2.0 / PARTS_PER_SECOND))
    }

    /// Returns the snapshot and its source once all parts have arrived.
    pub(super) fn complete(&self) -> Option<(PeerId, Cursor, State)> {
        let Stage::Parts(parts) = &self.stage else {
            return None;
        };
        if !parts.is_complete() {
            return None;
        }
        let all = parts.all.iter().map(|part| self.received[part].clone());
        Some((parts.first, parts.position, State(all.collect())))
    }

    pub(super) fn done(&mut self) {
        self.stage = Stage::Idle;
        self.received.clear();
    }

    /// Drops a complete snapshot, and asks the other members before `from` again.
    pub(super) fn retry_later(&mut self, from: PeerId, now: Instant) {
        self.done();
        self.give_up(from, now);
    }

    /// Records that the snapshot from `from` could not be restored. Returns whether that has
    /// now happened with the snapshots of all `peers`.
    pub(super) fn refuse(&mut self, from: PeerId, peers: &[PeerId]) -> bool {
        self.done();
        self.unreadable.insert(from);
        peers.iter().all(|peer| self.unreadable.contains(peer))
    }
}

/// A reader over a downloaded snapshot.
#[derive(Debug)]
pub(super) struct State(VecDeque<Bytes>);

impl Read for State {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.0.front().is_some_and(Bytes::is_empty) {
            self.0.pop_front();
        }
        let Some(part) = self.0.front_mut() else {
            return Ok(0);
        };
        let len = into.len().min(part.len());
        part.copy_to_slice(&mut into[..len]);
        Ok(len)
    }
}
