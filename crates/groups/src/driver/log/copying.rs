//! [`Copying`]: holds back the old entries and the snapshots that a server sends to a learner,
//! until the node's `Throttle` allows them.
//!
//! Heartbeats and recent entries are not delayed, nor is anything that a voter or a client's
//! replica needs. To the consensus core, the delay looks like a slow disk or link.

use {
    super::throttle::QueuePosition,
    crate::driver::{
        io::{Io, peer_key},
        member::Member,
    },
    bytes::Bytes,
    core::time::Duration,
    mosaik_peers::util::PeerId,
    mosaik_primitives::time::Instant,
    mosaik_protocol::consensus::{Body, CommittedEntry, Entry, LogIndex, Message, PeerKey},
    std::collections::{BTreeMap, VecDeque},
};

/// The size of one read of the log. It is charged in advance, which limits the reads that run at
/// once.
const READ_BYTES: usize = 256 << 10;
/// The bytes charged for offering a snapshot, which account for the work of saving it.
const OFFER_BYTES: usize = 64 << 10;
/// Smaller messages of a state sync wait only behind larger ones.
const MIN_PART_BYTES: usize = 4 << 10;
/// Beyond this delay or [`MAX_PARTS`], a part is sent despite the throttle, because its receiver
/// has a timeout and may lack flow control.
const MAX_PART_DELAY: Duration = Duration::from_secs(2);
const MAX_PARTS: usize = 64;
/// How long after a throttled read other reads are still charged. A learner gets its vote shortly
/// before it has caught up, and its reads then no longer wait.
const CHARGE_WINDOW: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Copying {
    /// The first and last index of each waiting read.
    reads: BTreeMap<LogIndex, LogIndex>,
    offers: BTreeMap<PeerKey, Box<Message>>,
    /// Messages of the state sync, with their deadlines.
    parts: VecDeque<(PeerId, Bytes, Instant)>,
    /// The number of running reads that were charged in advance.
    prepaid: usize,
    charged_until: Instant,
    position: Option<QueuePosition>,
}

impl Copying {
    pub(super) fn forget(&mut self, peer: &PeerKey) {
        self.offers.remove(peer);
        self.parts.retain(|(to, ..)| peer_key(to) != *peer);
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.parts.front().map(|(.., deadline)| *deadline)
    }

    fn is_empty(&self) -> bool {
        self.reads.is_empty() && self.offers.is_empty() && self.parts.is_empty()
    }
}

impl Member {
    /// Returns whether this is a server's member, whose copying is throttled. The registry is
    /// exempt, because a new server can do nothing without it.
    fn is_throttled(&self) -> bool {
        self.shared.is_keeper() && !self.config.is_registry()
    }

    fn is_copying_to(&self, peer: &PeerKey) -> bool {
        self.is_throttled() && self.core.is_learner(peer)
    }

    pub(crate) fn note_load(&self, entries: &[CommittedEntry], io: &mut Io) {
        if self.is_throttled() && entries.iter().any(|committed| committed.count > 0) {
            let bytes = entries.iter().map(|committed| committed.entry.body.len());
            io.throttle.note_committed(bytes.sum(), io.now);
        }
    }

    pub(crate) fn fetch_throttled(
        &mut self,
        range: (LogIndex, LogIndex),
        max_bytes: usize,
        io: &Io,
    ) {
        if self.is_throttled() && self.core.fetches_for_learners(range.0) {
            self.log.copying.reads.insert(range.0, range.1);
        } else {
            self.fetch(range, max_bytes, io);
        }
    }

    pub(crate) fn send_throttled(&mut self, message: Message, now: Instant) {
        if matches!(message.body, Body::Snapshot(_)) && self.is_copying_to(&message.to.peer) {
            self.log
                .copying
                .offers
                .insert(message.to.peer, Box::new(message));
        } else {
            self.send(message, now);
        }
    }

    pub(crate) fn send_sync_throttled(&mut self, peer: PeerId, message: Bytes, io: &mut Io) {
        if self.log.copying.parts.iter().any(|(to, ..)| *to == peer)
            || message.len() >= MIN_PART_BYTES && self.is_copying_to(&peer_key(&peer))
        {
            self.log
                .copying
                .parts
                .push_back((peer, message, io.now + MAX_PART_DELAY));
        } else {
            self.send_sync(peer, message, io);
        }
    }

    pub(crate) fn charge_read(&mut self, entries: &[Entry], io: &mut Io) {
        let copying = &mut self.log.copying;
        if copying.prepaid > 0 {
            copying.prepaid -= 1;
            io.throttle.refund(READ_BYTES);
        } else if io.now >= copying.charged_until {
            return;
        }
        // Skip the first entry, which the core reads only for its term. A large one is read by
        // itself, so a single entry is charged half.
        io.throttle.charge(match entries {
            [only] => only.body.len() / 2,
            _ => entries.iter().skip(1).map(|entry| entry.body.len()).sum(),
        });
    }

    /// Sends the data that must not wait any longer, and queues the group in the throttle for the
    /// rest.
    pub(crate) fn review_copying(&mut self, io: &mut Io) {
        if self.log.copying.is_empty() && self.log.copying.position.is_none() {
            return;
        }
        while self.log.copying.parts.len() > MAX_PARTS
            || self.log.copying.deadline().is_some_and(|at| at <= io.now)
        {
            self.copy_next(io);
        }
        for range in core::mem::take(&mut self.log.copying.reads) {
            self.fetch_throttled(range, READ_BYTES, io);
        }
        if !self.core.is_leader() {
            self.log.copying.offers.clear();
        }
        let status = self.core.status();
        let live = status.membership.voters().iter();
        let live =
            live.filter(|voter| **voter == status.me || self.is_connected_voter(&voter.peer));
        let position = QueuePosition {
            can_lose_a_voter: live.count() > status.membership.quorum(),
            is_new: self.log.copying.parts.is_empty(),
            slot: self.slot,
        };
        let position = (!self.log.copying.is_empty()).then_some(position);
        io.throttle.queue(&mut self.log.copying.position, position);
    }

    pub(crate) fn copy_next(&mut self, io: &mut Io) {
        let copying = &mut self.log.copying;
        if let Some((peer, message, _)) = copying.parts.pop_front() {
            io.throttle.charge(message.len());
            self.send_sync(peer, message, io);
        } else if let Some(range) = copying.reads.pop_first() {
            copying.prepaid += 1;
            copying.charged_until = io.now + CHARGE_WINDOW;
            io.throttle.charge(READ_BYTES);
            self.fetch(range, READ_BYTES, io);
        } else if let Some((_, offer)) = copying.offers.pop_first() {
            io.throttle.charge(OFFER_BYTES);
            self.send(*offer, io.now);
        }
    }
}
