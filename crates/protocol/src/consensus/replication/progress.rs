//! The leader's replication state for one follower.

use {
    crate::consensus::{
        config::Config,
        ids::{LogIndex, Position},
        replication::delays::Excuse,
    },
    core::time::Duration,
    mosaik_primitives::time::Instant,
    std::collections::VecDeque,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    /// It is unknown how much of the follower's log matches, so appends are sent one at a time.
    Probe {
        /// Whether a response is outstanding.
        waiting: bool,
    },
    /// The follower's log matches, so appends are sent without waiting for each response.
    Replicate,
    /// Entries are being read from the store.
    Fetch {
        /// The first index being read.
        from: LogIndex,
        /// The position of the entry just before `from`, if it has already been read.
        prev: Option<Position>,
        /// Whether to return to the `Probe` mode once the entries have been read and sent.
        probing: bool,
    },
    /// A snapshot up to `last` was offered.
    Snapshot {
        /// The last index that the snapshot covers.
        last: LogIndex,
        /// When it was offered.
        since: Instant,
    },
}

#[derive(Debug)]
pub(crate) struct Progress {
    /// The last entry known to match and to be persisted by the follower.
    pub(crate) matched: LogIndex,
    pub(crate) next: LogIndex,
    pub(crate) mode: Mode,
    /// The last index and the size of each unacknowledged append.
    inflight: VecDeque<(LogIndex, usize)>,
    inflight_bytes: usize,
    pub(crate) heard: Instant,
    pub(crate) excuse: Excuse,
    /// How long the follower last took to answer a heartbeat. Zero until that is known.
    pub(crate) round_trip: Duration,
    /// The heartbeat round whose answer is being timed, and when it was sent.
    timed: Option<(u64, Instant)>,
    /// The first heartbeat round that includes the follower.
    pub(crate) first_round: u64,
    /// The first heartbeat round since the follower became a keeper, or zero if it was one before.
    pub(crate) listed_round: u64,
    /// The latest heartbeat round that the follower answered.
    pub(crate) acked_round: u64,
    /// The latest heartbeat sent to the follower.
    pub(crate) round_sent: Sent,
    /// The latest heartbeat round before the latest probe. Its answer says nothing about that probe.
    pub(crate) probed_after: u64,
    /// The latest commit index sent to the follower.
    pub(crate) commit_sent: LogIndex,
    /// The commit index that the follower has confirmed receiving.
    pub(crate) knows_commit: LogIndex,
    pub(crate) quiesced: bool,
    /// If the follower has lost entries, the highest index that it acknowledged before the loss.
    /// Such a follower no longer counts towards quorums.
    pub(crate) forgot: Option<LogIndex>,
    /// Since when the follower has lacked entries without storing any.
    pub(crate) behind_since: Option<Instant>,
}

/// A follower's progress at the time when a heartbeat was sent.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Sent {
    pub(crate) round: u64,
    /// The last entry sent.
    pub(crate) upto: LogIndex,
    /// The commit index in the heartbeat.
    pub(crate) commit: LogIndex,
    /// The last entry acknowledged.
    pub(crate) acked: LogIndex,
}

impl Progress {
    pub(crate) fn new(next: LogIndex, heard: Instant) -> Self {
        Self {
            matched: LogIndex::ZERO,
            next,
            mode: Mode::Probe { waiting: false },
            inflight: VecDeque::new(),
            inflight_bytes: 0,
            heard,
            excuse: Excuse::default(),
            round_trip: Duration::ZERO,
            timed: None,
            first_round: 0,
            listed_round: 0,
            acked_round: 0,
            round_sent: Sent::default(),
            probed_after: 0,
            knows_commit: LogIndex::ZERO,
            commit_sent: LogIndex::ZERO,
            quiesced: false,
            forgot: None,
            behind_since: None,
        }
    }

    pub(crate) fn since_round(mut self, round: u64) -> Self {
        self.first_round = round;
        self
    }

    /// Records that the follower lost entries after acknowledging up to `had`.
    pub(crate) fn forget(&mut self, had: LogIndex) {
        *self = Self {
            heard: self.heard,
            forgot: Some(had),
            ..Self::new(had.next(), self.heard)
        };
    }

    /// Starts to time heartbeat `round`, unless an earlier one is still unanswered.
    pub(crate) fn time_round(&mut self, round: u64, now: Instant) {
        self.timed.get_or_insert((round, now));
    }

    /// Records the answer to heartbeat `round`.
    pub(crate) fn answered(&mut self, round: u64, now: Instant) {
        self.heard = now;
        self.acked_round = self.acked_round.max(round);
        // An answer to a later round means that the timed heartbeat was lost.
        if let Some((timed, sent)) = self.timed.take_if(|(timed, _)| *timed <= round)
            && timed == round
        {
            self.round_trip = now.since(sent);
        }
    }

    /// Returns for how long the follower has stored none of the entries that it lacks.
    pub(crate) fn stuck_for(&self, now: Instant) -> Duration {
        now.since(self.behind_since.unwrap_or(now))
    }

    pub(crate) fn is_full(&self, config: &Config) -> bool {
        self.inflight.len() >= config.inflight_appends
            || self.inflight_bytes >= config.inflight_bytes
    }

    /// Records an in-flight append that ends at `last`.
    pub(crate) fn sent(&mut self, last: LogIndex, bytes: usize) {
        self.next = last.next();
        self.inflight.push_back((last, bytes));
        self.inflight_bytes += bytes;
    }

    /// Records that an append was sent to find out where the follower's log matches.
    pub(crate) const fn sent_probe(&mut self) {
        self.mode = Mode::Probe { waiting: true };
        self.probed_after = self.round_sent.round;
    }

    /// Records an acknowledgement up to `matched`. Returns whether the match index advanced.
    pub(crate) fn acked(&mut self, matched: LogIndex) -> bool {
        while let Some((_, bytes)) = self.inflight.pop_front_if(|(last, _)| *last <= matched) {
            self.inflight_bytes -= bytes;
        }
        let is_new = matched > self.matched;
        self.matched = self.matched.max(matched);
        self.behind_since.take_if(|_| is_new);
        match self.mode {
            Mode::Probe { .. } if is_new || matched.next() >= self.next => self.replicate(),
            Mode::Snapshot { last, .. } if matched >= last => self.replicate(),
            _ => {}
        }
        self.next = self.next.max(self.matched.next());
        is_new
    }

    fn replicate(&mut self) {
        self.mode = Mode::Replicate;
        self.next = self.matched.next();
        self.forget_inflight();
    }

    /// Restarts probing at `next`, after a lost append or a log mismatch.
    pub(crate) fn probe(&mut self, next: LogIndex) {
        self.mode = Mode::Probe { waiting: false };
        self.next = next.max(self.matched.next());
        self.forget_inflight();
    }

    fn forget_inflight(&mut self) {
        self.inflight.clear();
        self.inflight_bytes = 0;
    }

    pub(crate) fn shrink(&mut self) {
        self.inflight.shrink_to_fit();
    }
}
