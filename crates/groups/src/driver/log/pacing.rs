//! [`Pacing`]: limits how fast non-voters catch up while the group is committing.
//!
//! Commits never wait for a non-voter, but its catch-up competes with them for CPU and
//! bandwidth. The leader therefore holds back a non-voter's acknowledgements, which makes
//! the consensus core send it the next entries later. Voters and idle groups are not paced.
//!
//! The limit is a fixed minimum rate plus twice the commit rate, so a lagging member always
//! catches up and an up-to-date member is never delayed.

use {
    core::time::Duration,
    mosaik_primitives::time::Instant,
    mosaik_protocol::consensus::{Body, LogIndex, Message, PeerKey},
    std::collections::{BTreeMap, VecDeque},
};

/// Minimum catch-up rate, in bytes per second.
const MIN_RATE: f64 = (12 << 20) as f64;
/// For each byte that the group commits, lagging non-voters may receive this many additional bytes.
const COMMIT_RATE_FACTOR: f64 = 2.0;
/// The token bucket's burst size, expressed as seconds of traffic at `MIN_RATE`.
const BURST_S: f64 = 0.05;
/// The group counts as active for this long after a commit.
const ACTIVE_WINDOW: Duration = Duration::from_millis(100);
/// Maximum number of delayed messages per member. The leader never has this many appends
/// awaiting acknowledgement, so only a misbehaving member exceeds the limit. That member's
/// messages are then released without delay.
const MAX_DELAYED: usize = 256;
/// Maximum total size of one member's delayed messages. A size limit is needed because the
/// messages can include large commands that the member forwards to the leader.
const MAX_DELAYED_BYTES: usize = 16 << 20;
const MAX_TRACKED_APPENDS: usize = 256;

#[derive(Debug, Default)]
struct Paced {
    /// The last index and size of each in-flight append.
    sent: VecDeque<(LogIndex, usize)>,
    /// Delayed messages and their sizes.
    held: VecDeque<(Message, usize)>,
    held_bytes: usize,
    /// Set once the member has become a voter or left. Its messages are then no longer delayed.
    is_exempt: bool,
}

/// A token bucket that limits how fast non-voters catch up, by delaying their acknowledgements.
#[derive(Debug, Default)]
pub(crate) struct Pacing {
    peers: BTreeMap<PeerKey, Paced>,
    /// The token bucket's balance: how many bytes of entries may be acknowledged now. Can be
    /// negative.
    allowed: f64,
    refilled: Instant,
    last_commit: Option<Instant>,
    /// When the driver next checks for messages to release.
    pub(crate) timer: Option<Instant>,
}

impl Pacing {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            refilled: now,
            ..Self::default()
        }
    }

    /// Sets the non-voters whose catch-up is rate-limited. All other members become exempt.
    pub(crate) fn pace(&mut self, peers: impl Iterator<Item = PeerKey>) {
        for paced in self.peers.values_mut() {
            paced.is_exempt = true;
        }
        for peer in peers {
            self.peers.entry(peer).or_default().is_exempt = false;
        }
        self.peers
            .retain(|_, paced| !paced.is_exempt || !paced.held.is_empty());
    }

    /// Discards a member's delayed messages. Called when the connection to that member closes.
    pub(crate) fn forget(&mut self, peer: &PeerKey) {
        if let Some(paced) = self.peers.get_mut(peer) {
            *paced = Paced::default();
        }
    }

    /// Records the size of an outgoing `Append`, which counts against the limit once acknowledged.
    pub(crate) fn note_sent(&mut self, message: &Message) {
        let Body::Append { entries, .. } = &message.body else {
            return;
        };
        let (Some(paced), Some(last)) = (self.peers.get_mut(&message.to.peer), entries.last())
        else {
            return;
        };
        // Do not count retransmitted entries twice.
        paced.sent.retain(|(sent, _)| *sent < last.index);
        if paced.sent.len() < MAX_TRACKED_APPENDS {
            let bytes = entries.iter().map(|entry| entry.body.len()).sum();
            paced.sent.push_back((last.index, bytes));
        }
    }

    pub(crate) fn note_committed(&mut self, bytes: usize, now: Instant) {
        self.last_commit = Some(now);
        self.refill(now);
        if !self.peers.is_empty() {
            self.allowed += COMMIT_RATE_FACTOR * bytes as f64;
        }
    }

    /// Rate-limits an incoming message: returns it now, or keeps it for [`Pacing::next`] to return.
    pub(crate) fn take(&mut self, message: Message, bytes: usize, now: Instant) -> Option<Message> {
        let Some(paced) = self.peers.get_mut(&message.from.peer) else {
            return Some(message);
        };
        paced.held.push_back((message, bytes));
        paced.held_bytes += bytes;
        self.next(now)
    }

    /// Returns the next delayed message that may be released.
    pub(crate) fn next(&mut self, now: Instant) -> Option<Message> {
        self.refill(now);
        let free = self
            .last_commit
            .is_none_or(|at| now.since(at) > ACTIVE_WINDOW);
        for paced in self.peers.values_mut() {
            let Some((message, bytes)) = paced.held.front() else {
                continue;
            };
            let cost = paced.cost(message);
            let fits = paced.held.len() <= MAX_DELAYED && paced.held_bytes <= MAX_DELAYED_BYTES;
            let is_paced = !free && !paced.is_exempt && fits;
            if is_paced && cost > 0 && self.allowed < 0.0 {
                continue;
            }
            if let Some(upto) = acknowledged(message) {
                paced.sent.retain(|(sent, _)| *sent > upto);
            }
            self.allowed -= cost as f64;
            paced.held_bytes -= bytes;
            return paced.held.pop_front().map(|(message, _)| message);
        }
        None
    }

    /// Returns when the next delayed message can be released.
    pub(crate) fn wake_at(&self, now: Instant) -> Option<Instant> {
        let holds = self.peers.values().any(|paced| !paced.held.is_empty());
        let wait = Duration::from_secs_f64((-self.allowed).max(0.0) / MIN_RATE);
        holds.then(|| now + wait.min(ACTIVE_WINDOW) + Duration::from_millis(1))
    }

    fn refill(&mut self, now: Instant) {
        let elapsed = now.since(self.refilled).as_secs_f64();
        self.refilled = now;
        self.allowed = elapsed
            .mul_add(MIN_RATE, self.allowed)
            .min(BURST_S * MIN_RATE);
    }
}

impl Paced {
    /// Returns the number of entry bytes that `message` acknowledges.
    fn cost(&self, message: &Message) -> usize {
        let Some(upto) = acknowledged(message) else {
            return 0;
        };
        let sent = self.sent.iter().take_while(|(last, _)| *last <= upto);
        sent.map(|(_, bytes)| bytes).sum()
    }
}

fn acknowledged(message: &Message) -> Option<LogIndex> {
    match message.body {
        Body::AppendAck { matched } => Some(matched),
        Body::HeartbeatAck { stored, .. } => Some(stored),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        mosaik_protocol::consensus::{Entry, Lineage, Member, Position, Term},
    };

    const ENTRY: usize = 256 << 10;

    fn peer(id: u8) -> PeerKey {
        PeerKey([id; 32])
    }

    fn message(from: u8, to: u8, body: Body) -> Message {
        Message {
            lineage: Lineage::NONE,
            from: Member::new(peer(from), 1),
            to: Member::new(peer(to), 1),
            term: Term(1),
            body,
        }
    }

    fn append(to: u8, index: u64) -> Message {
        let body = Body::Append {
            prev: Position::default(),
            commit: LogIndex(0),
            entries: vec![Entry {
                index: LogIndex(index),
                term: Term(1),
                body: vec![0; ENTRY].into(),
            }],
        };
        message(0, to, body)
    }

    fn ack(from: u8, index: u64) -> Message {
        let matched = LogIndex(index);
        message(from, 0, Body::AppendAck { matched })
    }

    fn at(millis: u64) -> Instant {
        Instant::from_millis(1_000 + millis)
    }

    /// Simulates one second of catch-up by peer `id`, and returns how many entries it acknowledged.
    /// One entry is sent per millisecond, with at most eight in flight. If `committed` is set, the
    /// group also commits that many bytes every 10 ms.
    fn second(id: u8, committed: Option<usize>) -> u64 {
        let mut pacing = Pacing::new(at(0));
        pacing.pace([peer(1)].into_iter());
        let (mut sent, mut acknowledged) = (0, 0);
        for millis in 0..1_000 {
            if let Some(bytes) = committed
                && millis % 10 == 0
            {
                pacing.note_committed(bytes, at(millis));
            }
            let mut out = None;
            if sent < acknowledged + 8 {
                sent += 1;
                pacing.note_sent(&append(id, sent));
                out = pacing.take(ack(id, sent), 20, at(millis));
            }
            while let Some(message) = out.or_else(|| pacing.next(at(millis))) {
                acknowledged = super::acknowledged(&message).expect("an acknowledgement").0;
                out = None;
            }
        }
        acknowledged
    }

    #[test]
    fn non_voter_catch_up_is_paced_while_the_group_is_busy() {
        let floor = MIN_RATE as u64 / ENTRY as u64;
        assert_eq!(second(1, None), 1_000, "an idle group is not paced");
        assert_eq!(second(2, Some(100)), 1_000, "a voter is not paced");
        let paced = second(1, Some(100));
        assert!((floor..floor + 6).contains(&paced), "{paced}, not {floor}");
        // The group commits 100 entries per second. The limit rises by twice the commit rate, so
        // the member gets 200 entries more than at the minimum rate.
        let writing = second(1, Some(ENTRY));
        assert!(
            (floor + 190..floor + 210).contains(&writing),
            "{writing}, not {floor} and 200"
        );
    }

    #[test]
    fn delayed_acks_are_released_when_idle_or_promoted_to_voter() {
        for votes in [false, true] {
            let mut pacing = Pacing::new(at(0));
            pacing.pace([peer(1)].into_iter());
            pacing.note_committed(1, at(0));
            let mut went = 0;
            for index in 1..=20 {
                pacing.note_sent(&append(1, index));
                went += u64::from(pacing.take(ack(1, index), 20, at(0)).is_some());
            }
            assert!(went < 10, "{went} acks were not delayed");
            assert!(pacing.next(at(1)).is_none());
            let wake_at = pacing.wake_at(at(1)).expect("acks are delayed");
            assert!(wake_at > at(1) && wake_at <= at(102));
            if votes {
                pacing.pace([].into_iter());
            }
            let now = if votes { at(2) } else { at(102) };
            while let Some(message) = pacing.next(now) {
                went += 1;
                assert_eq!(
                    super::acknowledged(&message),
                    Some(LogIndex(went)),
                    "in order"
                );
            }
            assert_eq!(went, 20);
            assert_eq!(pacing.wake_at(now), None);
        }
    }

    #[test]
    fn delayed_acks_are_bounded_in_count_and_bytes() {
        let mut pacing = Pacing::new(at(0));
        pacing.pace([peer(1)].into_iter());
        pacing.note_committed(1, at(0));
        pacing.note_sent(&append(1, 1));
        pacing.allowed = -1e12;
        for _ in 0..10 * MAX_DELAYED {
            pacing.note_sent(&append(1, 1));
            pacing.take(ack(1, 1), 20, at(0));
        }
        assert!(pacing.peers[&peer(1)].held.len() <= MAX_DELAYED);
        for _ in 0..8 {
            pacing.take(ack(1, 1), MAX_DELAYED_BYTES / 4, at(0));
            while pacing.next(at(0)).is_some() {}
        }
        assert!(pacing.peers[&peer(1)].held_bytes <= MAX_DELAYED_BYTES);
    }
}
