//! Keeps terms and operation ids unique even if a store has lost writes without a trace.
//!
//! Two entries with the same term and index count as equal, and so do two commands with the same
//! operation id. A member that has forgotten an election or one of its starts would reuse both.

use crate::consensus::{
    client::proposals::SEQUENCES_BITS,
    core::Core,
    ids::{Origin, Term},
    mutants::mutant,
};

/// The most terms that an election skips. Fencing tokens derive from terms, so they are not free.
const SKIPPED_TERMS: u64 = 1_024;

/// Returns the number after which a process numbers its operations. After a restart, the number is
/// partly random, because an earlier process may have had the same count of `starts`.
pub(crate) fn first_sequence(starts: u64, seed: u64) -> u64 {
    let offset = if starts > 1 && !mutant!("loss-reuses-operations") {
        seed
    } else {
        0
    };
    (starts << SEQUENCES_BITS) + offset % (1 << (SEQUENCES_BITS - 2))
}

impl Core {
    /// Returns the term in which to campaign. If a voter may have restarted while another is out of
    /// reach, those two may have used the next terms already, so a random number is skipped.
    pub(crate) fn term_to_campaign_in(&mut self, transfer: bool) -> Term {
        let next = self.storing.hard().term.next();
        let is_unaware = |peer| {
            let mut fellows = self.fellows();
            peer == self.me().peer || fellows.any(|it| it.member.peer == peer && it.term < next)
        };
        let mut voters = self.log.membership().counted();
        let is_unused = transfer || voters.all(|voter| is_unaware(voter.peer));
        if is_unused
            || !core::mem::take(&mut self.damage.saw_restart)
            || mutant!("loss-reuses-term")
        {
            return next;
        }
        next.plus(self.rng.next() % SKIPPED_TERMS)
    }

    /// Continues after the operations of a start that this member has forgotten, if the log has any.
    pub(crate) fn skip_used_sequences(&mut self) {
        let last = self.log.window().last(&Origin::Member(self.me()));
        if last >= self.proposals.next && last < u64::MAX / 4 {
            let starts = (last >> SEQUENCES_BITS) + 1;
            self.storing.change().starts = starts;
            self.proposals.next = first_sequence(starts, self.config.seed) + 1;
        }
    }
}
