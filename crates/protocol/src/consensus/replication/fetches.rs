//! Tracks pending reads of log entries from the store.
//!
//! Only evicted entries are read. They are committed and immutable, so a late response is still
//! valid, unless the member has left the lineage. Reads therefore stay tracked until they complete.
//! At most one read per start index is in flight, so each response matches one request.

use {
    crate::consensus::{
        config::{Config, limits},
        core::Core,
        ids::{LogIndex, Member, PeerKey, Position},
        input::{Output, Outputs},
        replication::log::Log,
    },
    mosaik_primitives::time::Instant,
    std::mem,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Apply,
    /// To send the entries to a member that has fallen behind.
    Peer(Member),
    /// To propose the entries' commands again to the winning side of a merge.
    Resubmit,
    /// To send the entries to a peer that is copying the log after this position.
    Copy(Member, Position),
    /// The read was cancelled.
    Nothing,
    /// The read is stale, because the member has since left the lineage.
    Left,
}

/// Pending reads, by start index.
#[derive(Debug, Default)]
pub(crate) struct Fetches {
    asked: Vec<(LogIndex, Purpose)>,
    /// When to retry a failed read of entries to apply.
    pub(crate) again_at: Option<Instant>,
}

/// Maximum number of pending reads. Allows one active and one cancelled read per member.
const MAX_PENDING_FETCHES: usize = 2 * limits::MEMBERS;

impl Fetches {
    pub(crate) fn is_asked(&self, from: LogIndex, purpose: Purpose) -> bool {
        self.asked.contains(&(from, purpose))
    }

    fn is_under_way(&self, from: LogIndex) -> bool {
        self.asked.iter().any(|(at, _)| *at == from)
    }

    /// Reads entries from the store starting at `from`, replacing any earlier read for `purpose`.
    /// Returns `false` if too many reads are pending, in which case the caller must retry later.
    pub(crate) fn ask(
        &mut self,
        from: LogIndex,
        purpose: Purpose,
        log: &Log,
        config: &Config,
        out: &mut Outputs,
    ) -> bool {
        if self.is_asked(from, purpose) {
            return true;
        }
        self.give_up(|other| other == purpose);
        if !self.is_under_way(from) {
            if self.asked.len() >= MAX_PENDING_FETCHES {
                return false;
            }
            out.push(Output::Fetch {
                from,
                upto: log.first_cached().prev(),
                max_bytes: config.append_bytes,
            });
        }
        self.asked.push((from, purpose));
        true
    }

    pub(crate) fn give_up(&mut self, given_up: impl Fn(Purpose) -> bool) {
        for (from, purpose) in mem::take(&mut self.asked) {
            if purpose == Purpose::Left || !given_up(purpose) {
                self.asked.push((from, purpose));
            } else if !self.is_asked(from, Purpose::Nothing) {
                self.asked.push((from, Purpose::Nothing));
            }
        }
    }

    /// Marks all pending reads as stale when the member leaves its lineage.
    pub(crate) fn leave(&mut self) {
        for (_, purpose) in &mut self.asked {
            *purpose = Purpose::Left;
        }
    }

    /// Completes the read at `from`. Returns what it was for, and whether it is still valid.
    pub(crate) fn answered(&mut self, from: LogIndex) -> (Vec<Purpose>, bool) {
        let answered = self.asked.extract_if(.., |(at, _)| *at == from);
        let wanted: Vec<_> = answered.map(|(_, purpose)| purpose).collect();
        let current = !wanted.contains(&Purpose::Left);
        (wanted, current)
    }
}

impl Core {
    /// Returns whether `peer` is catching up or on standby, so that no commit waits for it.
    pub fn is_learner(&self, peer: &PeerKey) -> bool {
        let learners = self.log.membership().learners();
        learners.iter().any(|learner| learner.peer == *peer)
    }

    /// Returns whether only learners wait for the [`Output::Fetch`] that starts at `from`. Any input can change that.
    pub fn fetches_for_learners(&self, from: LogIndex) -> bool {
        let mut waiting = self.fetches.asked.iter().filter(|(at, _)| *at == from);
        self.is_leader()
            && waiting.all(|(_, purpose)| matches!(purpose, Purpose::Peer(member) if self.is_learner(&member.peer)))
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::consensus::ids::{GroupKeyId, PeerKey},
    };

    fn ask(fetches: &mut Fetches, from: u64, purpose: Purpose) -> (bool, usize) {
        let config = Config::new(GroupKeyId::default(), PeerKey::default(), 1, 1);
        let (log, mut out) = (Log::default(), Vec::new());
        let asked = fetches.ask(LogIndex(from), purpose, &log, &config, &mut out);
        (asked, out.len())
    }

    #[test]
    fn fetch_result_from_a_previous_lineage_is_stale() {
        let mut fetches = Fetches::default();
        assert_eq!(ask(&mut fetches, 5, Purpose::Resubmit), (true, 1));
        fetches.give_up(|_| true);
        fetches.leave();
        assert_eq!(ask(&mut fetches, 5, Purpose::Apply), (true, 0));
        let (wanted, current) = fetches.answered(LogIndex(5));
        assert!(wanted.contains(&Purpose::Apply) && !current);
        assert_eq!(ask(&mut fetches, 5, Purpose::Apply), (true, 1));
        let answer = fetches.answered(LogIndex(5));
        assert_eq!(answer, (vec![Purpose::Apply], true));
    }

    #[test]
    fn pending_fetches_are_bounded() {
        let mut fetches = Fetches::default();
        for from in 0..3 * MAX_PENDING_FETCHES as u64 {
            ask(
                &mut fetches,
                from % (2 * MAX_PENDING_FETCHES as u64),
                Purpose::Apply,
            );
        }
        assert!(
            fetches.asked.len() <= MAX_PENDING_FETCHES + 1,
            "{}",
            fetches.asked.len()
        );
    }
}
