//! [`Peers`]: manages the lanes (one-way QUIC streams for group messages) to and from each peer.

use {
    crate::{
        Link,
        bond::PeerCell,
        driver::{
            inbox::{Command, Inbox, LaneEvent, LaneId, Slot},
            io::backoff,
            timers::{Timer, Timers},
        },
        lanes::{self, DELAY_INTERVAL, Flushes, Frame, LaneKind, LaneSender},
    },
    core::time::Duration,
    iroh::EndpointAddr,
    mosaik_peers::{
        discovery::Discovery,
        peer::SignedPeerEntry,
        transport::links::{LinkError, Links},
        util::PeerId,
    },
    mosaik_primitives::time::Instant,
    std::{
        collections::{BTreeSet, HashMap},
        sync::{
            Arc,
            atomic::{AtomicBool, AtomicU64, Ordering},
        },
    },
    tokio::sync::oneshot,
};

/// A lane that stays open this long resets the reconnect backoff.
const STABLE_LANE_AGE: Duration = Duration::from_secs(2);
/// Maximum number of group key probes handled per peer within [`PROBE_WINDOW`].
const MAX_PROBES: u32 = 64;
const PROBE_WINDOW: Duration = Duration::from_secs(1);
/// Maximum number of refusal messages queued for a peer while the stream to it is being opened.
const MAX_STASHED: usize = 16;

/// The state of an outgoing lane: a QUIC stream on which this node sends group messages to a peer.
#[derive(Debug, Default)]
pub(crate) enum Out {
    #[default]
    None,
    Opening(LaneId),
    Waiting,
    Open {
        lane: LaneId,
        sender: Arc<LaneSender>,
        link: Link,
    },
}

/// An incoming lane: a QUIC stream on which the peer sends group messages to this node.
#[derive(Debug)]
pub(crate) struct In {
    pub(crate) lane: LaneId,
    pub(crate) link: Link,
    proven: Arc<AtomicBool>,
    /// The lane's reader stops when this is dropped.
    _alive: oneshot::Sender<()>,
}

#[derive(Debug, Default)]
pub(crate) struct Peer {
    /// Groups that have or want a bond with the peer.
    slots: BTreeSet<Slot>,
    out: Out,
    bulk: Out,
    incoming: Option<In>,
    bulk_incoming: Option<In>,
    /// The peer's discovery entry, shared by all bonds with that peer.
    cell: Option<Arc<PeerCell>>,
    failures: u32,
    opened_at: Option<Instant>,
    retry: Option<Instant>,
    stash: Vec<Frame>,
    /// The probes waiting to be sent to this peer, as `(group, is_reply)`.
    probes: BTreeSet<(Slot, bool)>,
    /// The start of the rate-limit window, and the number of probes received in it.
    probed: (Instant, u32),
    /// When the groups were last told that a slow frame delays a lane.
    delayed_at: Instant,
}

impl Peer {
    fn out(&mut self, kind: LaneKind) -> &mut Out {
        match kind {
            LaneKind::Main => &mut self.out,
            LaneKind::Bulk => &mut self.bulk,
        }
    }

    fn incoming(&mut self, kind: LaneKind) -> &mut Option<In> {
        match kind {
            LaneKind::Main => &mut self.incoming,
            LaneKind::Bulk => &mut self.bulk_incoming,
        }
    }

    fn is_unused(&self) -> bool {
        self.slots.is_empty()
            && self.incoming.is_none()
            && self.bulk_incoming.is_none()
            && self.stash.is_empty()
            && self.probes.is_empty()
    }
}

/// How the opening or closing of a lane affects the groups that use it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Change {
    None,
    Opened,
    /// A main lane (the stream for regular group traffic) was lost, which invalidates the
    /// handshakes made on it.
    Lost,
}

#[derive(Debug)]
pub(crate) struct Peers {
    table: HashMap<PeerId, Peer>,
    inbox: Arc<Inbox>,
    links: Links,
    discovery: Discovery,
    lanes: Arc<AtomicU64>,
    /// The lanes with queued frames, which are written at the end of each driver loop iteration.
    flushes: Flushes,
}

impl Peers {
    pub(crate) fn new(inbox: Arc<Inbox>, links: Links, discovery: Discovery) -> Self {
        Self {
            table: HashMap::new(),
            inbox,
            links,
            discovery,
            lanes: Arc::default(),
            flushes: Flushes::default(),
        }
    }

    /// Writes the frames queued during this iteration of the driver loop. Returns when deferred
    /// frames are due.
    pub(crate) fn flush(&self, now: Instant) -> Option<Instant> {
        self.flushes.flush(now)
    }

    pub(crate) fn lane_ids(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.lanes)
    }

    pub(crate) fn main(&self, peer: &PeerId) -> Option<(&Arc<LaneSender>, &Link)> {
        match &self.table.get(peer)?.out {
            Out::Open { sender, link, .. } => Some((sender, link)),
            _ => None,
        }
    }

    pub(crate) fn incoming(&self, peer: &PeerId) -> Option<&Link> {
        Some(&self.table.get(peer)?.incoming.as_ref()?.link)
    }

    /// Returns whether `lane` is an incoming lane that has not been replaced or closed.
    pub(crate) fn is_current(&self, peer: &PeerId, lane: LaneId) -> bool {
        self.table.get(peer).is_some_and(|peer| {
            let mut incoming = peer.incoming.iter().chain(&peer.bulk_incoming);
            incoming.any(|one| one.lane == lane)
        })
    }

    pub(crate) fn slots(&self, peer: &PeerId) -> Vec<Slot> {
        self.table
            .get(peer)
            .map_or_default(|peer| peer.slots.iter().copied().collect())
    }

    /// Like [`Self::slots`], but returns nothing if called again too soon, because a peer can
    /// report delays at any rate.
    pub(crate) fn slots_to_delay(&mut self, peer: &PeerId, now: Instant) -> Vec<Slot> {
        match self.table.get_mut(peer) {
            Some(entry) if now.since(entry.delayed_at) >= DELAY_INTERVAL / 2 => {
                entry.delayed_at = now;
                self.slots(peer)
            }
            _ => Vec::new(),
        }
    }

    /// Returns those of the `given` groups that use `peer`.
    pub(crate) fn slots_among(&self, peer: &PeerId, given: &BTreeSet<Slot>) -> Vec<Slot> {
        let own = self.table.get(peer).map(|peer| &peer.slots);
        own.map_or_default(|own| own.intersection(given).copied().collect())
    }

    /// Records that the group in `slot` uses `peer`, and opens a stream to the peer if needed.
    pub(crate) fn join(&mut self, peer: PeerId, slot: Slot) {
        let entry = self.table.entry(peer).or_default();
        entry.slots.insert(slot);
        if matches!(entry.out, Out::None) {
            self.open(peer, LaneKind::Main);
        }
    }

    /// Records that a group no longer uses `peer`. Closes the lane to it if no other group does.
    pub(crate) fn leave(&mut self, peer: &PeerId, slot: Slot, timers: &mut Timers) {
        let Some(entry) = self.table.get_mut(peer) else {
            return;
        };
        entry.slots.remove(&slot);
        if entry.slots.is_empty() {
            entry.out = Out::None;
            entry.bulk = Out::None;
            entry.failures = 0;
            timers.set(Timer::Lane(*peer), &mut entry.retry, None);
        }
        self.forget_unused(peer);
    }

    fn forget_unused(&mut self, peer: &PeerId) {
        if self.table.get(peer).is_some_and(Peer::is_unused) {
            self.table.remove(peer);
        }
    }

    /// Allows large frames from a peer that has proven it holds a group key.
    pub(crate) fn set_proven(&self, peer: &PeerId) {
        let Some(peer) = self.table.get(peer) else {
            return;
        };
        for incoming in peer.incoming.iter().chain(&peer.bulk_incoming) {
            incoming.proven.store(true, Ordering::Release);
        }
    }

    /// Sends a reply that does not require a bond (a group session) with the peer, such as a
    /// refusal.
    pub(crate) fn answer(&mut self, peer: PeerId, frame: Frame) {
        let Some(entry) = self.table.get_mut(&peer) else {
            return;
        };
        if let Out::Open { sender, .. } = &entry.out {
            // Drop the reply if the peer reads too slowly.
            let _ = sender.send(frame);
        } else if entry.stash.len() < MAX_STASHED {
            entry.stash.push(frame);
            if matches!(entry.out, Out::None) {
                self.open(peer, LaneKind::Main);
            }
        }
    }

    /// Returns the discovery entry that all groups share for `peer`, storing `entry` on first use.
    pub(crate) fn cell(
        &mut self,
        peer: &PeerId,
        entry: &Arc<SignedPeerEntry>,
    ) -> Option<Arc<PeerCell>> {
        let known = self.table.get_mut(peer)?;
        let cell = known
            .cell
            .get_or_insert_with(|| PeerCell::new(Arc::clone(entry)));
        Some(Arc::clone(cell))
    }

    pub(crate) fn set_entry(&self, peer: &PeerId, entry: &Arc<SignedPeerEntry>) {
        if let Some(cell) = self.table.get(peer).and_then(|peer| peer.cell.as_ref()) {
            cell.set(Arc::clone(entry));
        }
    }

    /// Queues a probe that asks whether the peer holds the group's key.
    pub(crate) fn probe(&mut self, peer: PeerId, slot: Slot) {
        self.add_probe(peer, slot, false);
    }

    pub(crate) fn answer_probe(&mut self, peer: PeerId, slot: Slot) {
        self.add_probe(peer, slot, true);
    }

    fn add_probe(&mut self, peer: PeerId, slot: Slot, answer: bool) {
        let entry = self.table.entry(peer).or_default();
        entry.probes.insert((slot, answer));
        if matches!(entry.out, Out::None) {
            self.open(peer, LaneKind::Main);
        }
    }

    pub(crate) fn take_probes(&mut self, peer: &PeerId) -> BTreeSet<(Slot, bool)> {
        match self.table.get_mut(peer) {
            Some(entry) if matches!(entry.out, Out::Open { .. }) => {
                std::mem::take(&mut entry.probes)
            }
            _ => BTreeSet::new(),
        }
    }

    /// Counts a probe received from `peer`. Returns `false` if the peer is unknown or has
    /// exceeded its rate limit.
    pub(crate) fn may_probe(&mut self, peer: &PeerId, now: Instant) -> bool {
        let Some(entry) = self.table.get_mut(peer) else {
            return false;
        };
        let (since, count) = &mut entry.probed;
        if now.since(*since) >= PROBE_WINDOW {
            (*since, *count) = (now, 0);
        }
        *count += 1;
        *count <= MAX_PROBES
    }

    /// Closes the outgoing stream to `peer` if no group uses it. Queued frames are still written.
    pub(crate) fn close_unused(&mut self, peer: &PeerId) {
        if let Some(entry) = self.table.get_mut(peer)
            && entry.slots.is_empty()
            && matches!(entry.out, Out::Open { .. })
        {
            entry.out = Out::None;
            self.forget_unused(peer);
        }
    }

    /// Sends a frame on the bulk lane, the separate stream for catch-up traffic, and opens that
    /// lane if needed. Returns `false` if the frame was dropped.
    pub(crate) fn send_bulk(&mut self, peer: PeerId, frame: Frame) -> bool {
        let Some(entry) = self.table.get_mut(&peer) else {
            return false;
        };
        match &entry.bulk {
            Out::Open { sender, .. } => return sender.send(frame).is_ok(),
            Out::None => self.open(peer, LaneKind::Bulk),
            Out::Opening(_) | Out::Waiting => {}
        }
        // Use the main lane until the bulk lane is open. Requests are small enough for it, and are
        // repeated if no reply arrives.
        self.main(&peer)
            .is_some_and(|(sender, _)| sender.send(frame).is_ok())
    }

    /// Spawns a task that opens a lane and writes its frames.
    fn open(&mut self, peer: PeerId, kind: LaneKind) {
        let Some(entry) = self.table.get_mut(&peer) else {
            return;
        };
        let lane = self.lanes.fetch_add(1, Ordering::Relaxed);
        *entry.out(kind) = Out::Opening(lane);
        let (links, inbox) = (self.links.clone(), Arc::clone(&self.inbox));
        let flushes = self.flushes.clone();
        let known = self.discovery.entry(&peer);
        let address = known.map_or_else(|| EndpointAddr::from(peer), |info| info.address().clone());
        self.links.tasks().spawn(async move {
            let notify = |event| {
                inbox.notify(Command::Lane {
                    peer,
                    lane,
                    kind,
                    event,
                })
            };
            match lanes::open(&links, address, kind, &flushes).await {
                Ok(opened) => {
                    let link = opened.link.clone();
                    if notify(LaneEvent::Opened(Ok((opened.sender, link)))) {
                        opened.writer.run(opened.send, opened.link).await;
                        notify(LaneEvent::OutEnded);
                    }
                }
                Err(error) => {
                    notify(LaneEvent::Opened(Err(error)));
                }
            }
        });
    }

    /// Retries all unreachable peers immediately.
    pub(crate) fn try_again(&mut self, timers: &mut Timers) {
        let mut waiting = Vec::new();
        for (peer, entry) in &mut self.table {
            entry.failures = 0;
            if matches!(entry.out, Out::Waiting) {
                timers.set(Timer::Lane(*peer), &mut entry.retry, None);
                waiting.push(*peer);
            }
        }
        for peer in waiting {
            self.on_timer(peer);
        }
    }

    pub(crate) fn on_timer(&mut self, peer: PeerId) {
        let Some(entry) = self.table.get_mut(&peer) else {
            return;
        };
        entry.retry = None;
        if matches!(entry.out, Out::Waiting) && !entry.slots.is_empty() {
            self.open(peer, LaneKind::Main);
        } else if matches!(entry.out, Out::Waiting) {
            entry.out = Out::None;
        }
    }

    /// Registers an incoming lane, replacing the previous one.
    pub(crate) fn accepted(
        &mut self,
        kind: LaneKind,
        incoming: (LaneId, Link, Arc<AtomicBool>, oneshot::Sender<()>),
    ) -> Change {
        let (lane, link, proven, alive) = incoming;
        let entry = self.table.entry(link.remote_id()).or_default();
        let known = entry
            .incoming
            .as_ref()
            .is_some_and(|main| main.proven.load(Ordering::Acquire));
        if kind == LaneKind::Bulk && known {
            proven.store(true, Ordering::Release);
        }
        let before = entry.incoming(kind).replace(In {
            lane,
            link,
            proven,
            _alive: alive,
        });
        match (kind, before) {
            (LaneKind::Main, Some(_)) => Change::Lost,
            _ => Change::None,
        }
    }

    pub(crate) fn in_ended(&mut self, peer: &PeerId, lane: LaneId) -> Change {
        let Some(entry) = self.table.get_mut(peer) else {
            return Change::None;
        };
        for kind in [LaneKind::Main, LaneKind::Bulk] {
            let ended = entry
                .incoming(kind)
                .take_if(|incoming| incoming.lane == lane);
            if ended.is_some() {
                self.forget_unused(peer);
                return match kind {
                    LaneKind::Main => Change::Lost,
                    LaneKind::Bulk => Change::None,
                };
            }
        }
        Change::None
    }

    pub(crate) fn opened(
        &mut self,
        peer: PeerId,
        lane: LaneId,
        kind: LaneKind,
        result: Result<(LaneSender, Link), LinkError>,
        cx: (&mut Timers, Instant),
    ) -> Change {
        let Some(entry) = self.table.get_mut(&peer) else {
            return Change::None;
        };
        if !matches!(entry.out(kind), Out::Opening(opening) if *opening == lane) {
            return Change::None;
        }
        match (result, kind) {
            (Ok((sender, link)), _) => {
                let sender = Arc::new(sender);
                if kind == LaneKind::Main {
                    entry.opened_at = Some(cx.1);
                    for frame in entry.stash.drain(..) {
                        // Cannot fail: the few frames saved while the lane was opening fit in its
                        // queue.
                        let _ = sender.send(frame);
                    }
                }
                *entry.out(kind) = Out::Open { lane, sender, link };
                match kind {
                    LaneKind::Main => Change::Opened,
                    LaneKind::Bulk => Change::None,
                }
            }
            (Err(error), LaneKind::Bulk) => {
                debug!(peer = %peer.fmt_short(), %error, "failed to open bulk lane");
                entry.bulk = Out::None;
                Change::None
            }
            (Err(error), LaneKind::Main) => {
                debug!(peer = %peer.fmt_short(), %error, "failed to open main lane");
                entry.stash.clear();
                entry.probes.clear();
                self.wait(peer, cx);
                Change::None
            }
        }
    }

    fn wait(&mut self, peer: PeerId, (timers, now): (&mut Timers, Instant)) {
        let Some(entry) = self.table.get_mut(&peer) else {
            return;
        };
        entry.failures += 1;
        entry.out = Out::Waiting;
        let at = now + backoff(entry.failures);
        timers.set(Timer::Lane(peer), &mut entry.retry, Some(at));
    }

    /// Handles the end of an outgoing lane. A main lane that is still needed is reopened: at
    /// once if it stayed open for at least `STABLE_LANE_AGE`, and after a backoff otherwise.
    pub(crate) fn out_ended(
        &mut self,
        peer: PeerId,
        lane: LaneId,
        kind: LaneKind,
        cx: (&mut Timers, Instant),
    ) -> Change {
        let Some(entry) = self.table.get_mut(&peer) else {
            return Change::None;
        };
        let is_open = matches!(entry.out(kind), Out::Open { lane: open, .. } if *open == lane);
        if !is_open {
            return Change::None;
        }
        *entry.out(kind) = Out::None;
        if kind == LaneKind::Bulk {
            return Change::None;
        }
        if entry.slots.is_empty() {
            return Change::Lost;
        }
        let lasted = entry
            .opened_at
            .is_some_and(|at| cx.1.since(at) >= STABLE_LANE_AGE);
        if lasted {
            entry.failures = 0;
            self.open(peer, LaneKind::Main);
        } else {
            self.wait(peer, cx);
        }
        Change::Lost
    }

    /// Aborts the stream to `peer`. Used when the send queue is too full for a frame that must
    /// not be dropped.
    pub(crate) fn abort(&mut self, peer: &PeerId, code: u32) {
        if let Some(Out::Open { sender, .. }) = self.table.get(peer).map(|peer| &peer.out) {
            debug!(peer = %peer.fmt_short(), "aborting lane: peer is not reading");
            sender.abort(code);
        }
    }
}
